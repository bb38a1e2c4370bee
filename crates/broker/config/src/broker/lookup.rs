//! Finds a setting by its name, checks its value, and says why a name is ignored, refused or unknown.

use super::{BrokerConfig, ignored, refused};
use crate::security::{self, ListenerSettings, SecuritySettings};
use crate::setting::Setting;
use crate::suggest;
use crate::value::Value;

/// Settings that a broker can only be started with at their defaults. Other brokers act on them too, so their values
/// must be in the metadata, where clients put them.
pub(crate) const RUN_TIME_ONLY: [&str; 8] = [
    "active.site",
    "broker.demoted",
    "broker.draining",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "log.cleanup.policy",
    "replica.placement",
    "unclean.leader.election.enable",
];

/// Kafka's names for `node-id`.
pub(crate) const NODE_ID_NAMES: [&str; 2] = ["broker.id", "node.id"];

/// Every Kafka setting that has no effect here, with the reason.
pub fn without_effect() -> impl Iterator<Item = (&'static str, &'static str)> {
    ignored::GROUPS.iter().chain(refused::GROUPS).flat_map(|(why, names)| names.iter().map(|name| (*name, *why)))
}

/// The settings that are ignored whatever their value, each with the reason.
pub fn always_ignored() -> impl Iterator<Item = (&'static str, &'static str)> {
    ignored::GROUPS.iter().flat_map(|(why, names)| names.iter().map(|name| (*name, *why)))
}

/// Why a starting broker ignores this setting; `None` if the broker uses or refuses it.
pub fn why_ignored(name: &str, text: &str) -> Option<&'static str> {
    let is_harmless = refused::HARMLESS_VALUES.contains(&(name, &text.replace(' ', "").to_lowercase()));
    let groups = if is_harmless { refused::GROUPS } else { ignored::GROUPS };
    groups.iter().find(|(_, names)| names.contains(&name)).map(|(why, _)| *why)
}

/// The table's row for a setting that has an effect here.
pub fn setting(name: &str) -> Option<&'static Setting> {
    BrokerConfig::TABLE.iter().find(|setting| setting.name == name).or_else(|| security::setting(name))
}

/// The rows of all settings with names like Kafka's.
pub(crate) fn table() -> impl Iterator<Item = &'static Setting> {
    BrokerConfig::TABLE.iter().chain(SecuritySettings::TABLE).chain(ListenerSettings::TABLE)
}

/// Every name in Kafka's configuration, for suggestions and environment variables.
pub fn names() -> impl Iterator<Item = &'static str> {
    let acting = table().map(|setting| setting.name);
    acting.chain(NODE_ID_NAMES).chain(without_effect().map(|(name, _)| name))
}

/// Checks a name and a value from the operator. The error is a sentence for the operator.
pub fn check(name: &str, text: &str) -> Result<Value, String> {
    match setting(name) {
        Some(setting) => setting.kind.parse(name, text),
        None if NODE_ID_NAMES.contains(&name) => Err(format!("{name} cannot be changed: it identifies the broker")),
        None => Err(refusal(name).unwrap_or_else(|| unknown(name, names()))),
    }
}

/// As [`check`], for a setting that a broker is started with.
pub(crate) fn check_at_start(name: &str, text: &str) -> Result<Value, String> {
    let value = check(name, text)?;
    if RUN_TIME_ONLY.contains(&name) && setting(name).and_then(|it| it.default) != Some(&value.to_string()) {
        return Err(format!(
            "{name} cannot be set at a start, because other brokers must know it too: set it in the running cluster \
             (chronik config set)"
        ));
    }
    Ok(value)
}

/// The error for a setting of Kafka's that has no effect here; `None` for any other name.
pub(crate) fn refusal(name: &str) -> Option<String> {
    if name.starts_with("listener.name.") && name.ends_with(".max.connection.creation.rate") {
        return Some(format!("{name} does nothing here: set max.connection.creation.rate for the whole broker"));
    }
    let (_, why) = without_effect().find(|(refused, _)| {
        *refused == name || (name.starts_with("listener.name.") && name.ends_with(&format!(".{refused}")))
    })?;
    Some(format!("{name} is a setting of Kafka's that does nothing here: {why}"))
}

/// Builds the error message for an unknown setting, suggesting the closest match among `candidates`.
pub(crate) fn unknown(name: &str, candidates: impl Iterator<Item = &'static str>) -> String {
    let hint = suggest::nearest(name, candidates).map_or_else(String::new, |nearest| suggestion(nearest, nearest));
    format!("there is no setting {name}{hint}")
}

/// Suggests the setting `name`, spelled as `written`. If that setting has no effect, gives the reason instead.
pub(crate) fn suggestion(written: &str, name: &str) -> String {
    refusal(name).map_or_else(|| format!("; did you mean {written}?"), |why| format!("; {why}"))
}
