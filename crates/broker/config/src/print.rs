//! `--print-config`: every setting, its value, and where the value comes from.
//!
//! *Which core*: the main thread. *Invariants*: the output is a valid configuration file that gives the same settings,
//! apart from the secrets.
//! *Why* defaults are commented out: some are derived from the machine or from other settings. They must still be
//! derived when the file is used on another machine or for a cluster.

use auth::misplaced::HIDDEN;

use super::{Line, Origin, Setting, broker, process::ProcessSettings};
use crate::value::Kind;

/// Width to which `name = value` is padded, in characters. A longer entry pushes its comment to the right.
const COLUMN: usize = 60;

pub(super) fn print(lines: &[Line]) -> String {
    let mut text = String::new();
    for line in lines {
        let is_given = !matches!(line.origin, Origin::Default | Origin::Derived(_));
        let setting = match &line.value {
            Some(value) if is_secret(&line.name) || value == HIDDEN => {
                format!("# {} is set, and not shown", key(&line.name))
            }
            Some(value) if is_given => format!("{} = {}", key(&line.name), literal(&line.name, value)),
            Some(value) => format!("# {} = {}", key(&line.name), literal(&line.name, value)),
            None => format!("# {} is not set", key(&line.name)),
        };
        let comment = if line.value.is_some() { format!("# {}", line.origin) } else { String::new() };
        text.push_str(format!("{setting:COLUMN$} {comment}").trim_end());
        text.push('\n');
    }
    text
}

fn is_secret(name: &str) -> bool {
    broker::setting(name).is_some_and(|setting| matches!(setting.kind, Kind::Secret))
}

/// Quotes names with dots, because TOML would read them as tables.
fn key(name: &str) -> String {
    if name.contains('.') { format!("\"{name}\"") } else { name.into() }
}

fn literal(name: &str, value: &str) -> String {
    let is_text = |setting: &Setting| matches!(setting.kind, Kind::Text(_) | Kind::OneOf(_) | Kind::ListOf(_));
    if ProcessSettings::TABLE.iter().find(|setting| setting.name == name).or(broker::setting(name)).is_some_and(is_text)
    {
        toml::Value::from(value).to_string()
    } else {
        value.into()
    }
}
