//! The page of one topic: its consumer groups, partitions and configs.
//!
//! *Invariants*: it shows no record, and no config that DescribeConfigs withholds.

use config::running::Running;
use config::topic::describe::{self, Described, Source};
use maud::{Markup, html};
use metadata::image::Topic;

use super::cells::{DASH, badge, ids, pages, table};
use super::{View, tables};

/// Longer values, such as lists of throttled replicas, are cut.
const VALUE_CHARS_MAX: usize = 500;

pub(super) fn sections(view: &View<'_>) -> Markup {
    let Some(row) = view.rows.topics.rows.first() else {
        return html! { p .note { "There is no such topic." } };
    };
    let earlier = Vec::from_iter(view.answers().filter(|(_, report)| report.groups_of.is_none()).map(|(id, _)| id));
    let partitions = &view.rows.of_topic;
    html! {
        (tables::topics(view))
        (tables::groups(view))
        @if !earlier.is_empty() {
            p .note { "This list lacks the groups of broker " (ids(&earlier)) ": an earlier build cannot list groups by topic." }
        }
        (tables::moves(view))
        (tables::partitions(view, "Partitions", partitions, &pages(partitions, |page| view.query.link(page))))
        (configs(view, row.topic))
    }
}

/// The topic's own configs come first, and the defaults last.
fn configs(view: &View<'_>, topic: &Topic) -> Markup {
    let mut configs = describe::topic(&topic.configs, &Running::of(view.config, view.image, view.me));
    configs.retain(|config| !config.is_sensitive());
    configs.sort_by_key(|config| config.source as i8);
    let row = |config: &Described| {
        let mut value = config.value.as_deref().filter(|value| !value.is_empty()).unwrap_or(DASH).chars();
        let shown = String::from_iter(value.by_ref().take(VALUE_CHARS_MAX));
        html! {
            td title=(config.documentation) { (config.name) }
            td .name { (shown) @if value.next().is_some() { "…" } }
            td { @match config.source {
                Source::DynamicTopic => { (badge("notice", "this topic")) }
                Source::DynamicDefaultBroker => { "cluster config" }
                Source::DynamicBroker | Source::StaticBroker => { "broker setting" }
                _ => { span .note { "default" } }
            } }
        }
    };
    table("configs", "Configs", &html! {}, &["Name", "Value", "Source"], configs.iter().map(row))
}
