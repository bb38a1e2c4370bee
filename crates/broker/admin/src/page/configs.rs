//! Shows configs and settings with their units. Defaults are folded away.

use config::running::Running;
use config::topic::describe;
use maud::{Html, html};
use metadata::image::Topic;
use units::shown_value;

use super::cells::{DASH, card, grid};
use super::units::count;
use crate::report::broker::Setting;

pub(super) fn section(title: &str, note: &str, all: &[Setting]) -> Html {
    let row = |it: &Setting| {
        html! {
            td title=(it.meaning) { (it.name) }
            td .name title=(it.value) { (value(&it.name, &it.value)) }
            td .note { (it.source.as_deref().unwrap_or("default")) }
        }
    };
    let (set, defaults): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.source.is_some());
    let list = |some: Vec<&Setting>| grid(&["Name", "Value", "Source"], some.into_iter().map(row));
    let content = html! {
        @if !set.is_empty() { (list(set)) }
        details #defaults { summary { (count(defaults.len(), "default")) } (list(defaults)) }
    };
    card("configs", title, &html! { (note) }, &content)
}

/// Also puts into words the numbers that have no unit, but a meaning.
fn value(name: &str, value: &str) -> String {
    match value {
        "" => DASH.to_owned(),
        "-2" if name.contains("local.retention") => format!("as {}", name.replace("local.", "")),
        _ if value.parse() == Ok(i64::MAX) => "unlimited".to_owned(),
        _ if value.parse() == Ok(i32::MAX) && name.starts_with("max.connection") => "unlimited".to_owned(),
        _ => shown_value(name, value),
    }
}

/// What a topic keeps, such as `compact, 7 d`.
pub(super) fn retention(topic: &Topic, running: &Running<'_>) -> String {
    let configs = describe::topic(&topic.configs, running);
    let value = |name: &str| configs.iter().find(|it| it.name == name).and_then(|it| it.value.as_deref()).unwrap_or("");
    let policy = value("cleanup.policy");
    let mut parts = Vec::from_iter(policy.contains("compact").then(|| "compact".to_owned()));
    for (name, scope) in [("retention.ms", ""), ("retention.bytes", " per partition")] {
        if policy.contains("delete") && value(name).parse().is_ok_and(|limit| (0..i64::MAX).contains(&limit)) {
            parts.push(shown_value(name, value(name)) + scope);
        }
    }
    if parts.is_empty() { "unlimited".to_owned() } else { parts.join(", ") }
}
