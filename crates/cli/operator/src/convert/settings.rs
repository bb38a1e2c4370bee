//! Converts the properties that keep their names, and says why the others are dropped.
//!
//! *Invariants*: a setting that is added to the broker's table is carried over without a change here. Those of
//! security, which may be secret, have been taken before.

use config::broker;
use config::value::{Kind, Value};

use super::draft::Draft;
use super::properties::{Properties, Property};

/// Settings for one value, in order of precedence.
const FAMILIES: [&[&str]; 3] = [
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
];

/// Settings of earlier releases, each with those that replace it unless they are set themselves.
const RENAMED: [(&str, &[&str]); 1] = [(
    "log.message.timestamp.difference.max.ms",
    &["log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"],
)];

/// Kafka reads every negative value of these as "no limit"; this broker takes only -1.
const UNLIMITED_IF_NEGATIVE: [&str; 3] = ["log.retention.", "connections.max.idle.ms", "queued.max.request.bytes"];

/// Settings that this broker takes only from a running cluster's metadata.
const RUN_TIME: [&str; 2] = ["log.cleanup.policy", "unclean.leader.election.enable"];

const ZOOKEEPER: &str = "there is no ZooKeeper: the brokers agree on metadata themselves";
const FORMAT: &str = "there is one format of records, and one protocol between brokers";

/// Beginnings of the names that Kafka 4 does not have any more, or that are a plugin's, with the reason to drop them.
const OBSOLETE: [(&str, &str); 9] = [
    ("zookeeper.", ZOOKEEPER),
    ("broker.id.generation.enable", ZOOKEEPER),
    ("reserved.broker.max.id", ZOOKEEPER),
    ("inter.broker.protocol.version", FORMAT),
    ("log.message.format.version", FORMAT),
    ("log.message.downconversion.enable", FORMAT),
    ("replica.lag.max.messages", "Kafka ignores it, but here it would take healthy followers out of the ISR"),
    ("config.providers", "config providers cannot be loaded into this broker"),
    ("confluent.", "it is a setting of Confluent's broker"),
];

/// Whether Kafka has or had a broker setting of this name.
pub(super) fn is_kafkas(name: &str) -> bool {
    broker::names().any(|known| known == name) || ["zookeeper.connect", "port"].contains(&name)
}

/// Takes all properties that are left.
pub(super) fn convert(mut properties: Properties, draft: &mut Draft) {
    for family in FAMILIES {
        if let Some(property) = properties.take_first(family, draft) {
            carry_over(&property, &property.name, draft);
        }
    }
    // Before the rest, so that the newer names override these values.
    for (older, newer) in RENAMED {
        if let Some(property) = properties.take(older) {
            newer.iter().for_each(|name| carry_over(&property, name, draft));
        }
    }
    if let Some(property) = properties.take("remote.log.storage.system.enable") {
        draft.discard(&property, "remote-storage enables tiered storage");
        if property.value().is_ok_and(|text| text.eq_ignore_ascii_case("true")) {
            let why = "tiered storage needs a path of its own: this broker cannot read the objects of Kafka's plugin";
            draft.gap("remote-storage", why, Some("s3://bucket/chronik"));
        }
    }
    for property in properties.into_rest() {
        if would_be_refused(&property) {
            draft.notes.push(format!("Check whether you depend on {}, which is dropped.", property.origin()));
        }
        match reason_to_drop(&property) {
            Some(why) => draft.discard(&property, why),
            None => carry_over(&property, &property.name, draft),
        }
    }
}

/// Whether a broker would not start with this property, because ignoring it changes what happens to records or users.
fn would_be_refused(property: &Property) -> bool {
    let has_no_effect = broker::without_effect().any(|(name, _)| name == property.name);
    let is_ignored = |text| broker::why_ignored(&property.name, text).is_some();
    has_no_effect && !property.is_empty() && !property.value().is_ok_and(is_ignored)
}

fn reason_to_drop(property: &Property) -> Option<&'static str> {
    let name = property.name.as_str();
    if let Some((_, why)) = OBSOLETE.iter().find(|(beginning, _)| name.starts_with(beginning)) {
        return Some(why);
    }
    // Nearly every file has these from Kafka's example.
    if name.ends_with(".buffer.bytes") && name.contains("socket.") && matches!(property.value(), Ok("102400" | "65536"))
    {
        return Some("Kafka's default slows down fast links; without it, the kernel adapts the buffer");
    }
    match broker::setting(name) {
        // An empty list is a value: `log.cleanup.policy=` keeps records for ever.
        Some(setting) if !property.is_empty() || matches!(setting.kind, Kind::ListOf(_)) => None,
        _ if property.is_empty() && is_kafkas(name) => Some("it is empty"),
        _ => {
            let refusal = broker::without_effect().find(|(refused, _)| *refused == name);
            Some(refusal.map_or("neither Kafka 4 nor this broker has such a setting", |(_, why)| why))
        }
    }
}

fn carry_over(property: &Property, name: &str, draft: &mut Draft) {
    let setting = broker::setting(name).expect("the tables name the broker's settings");
    let value = property.value().and_then(|text| {
        let is_unlimited = UNLIMITED_IF_NEGATIVE.iter().any(|beginning| name.starts_with(beginning))
            && text.parse().is_ok_and(|number: i64| number < 0);
        // The parser's own message would quote the value.
        let parsed = setting.kind.parse(name, if is_unlimited { "-1" } else { text });
        parsed.map_err(|_| {
            format!("{} has a value that this broker refuses; allowed: {}", property.origin(), setting.kind)
        })
    });
    match value {
        Ok(value) if RUN_TIME.contains(&name) && Some(value.to_string().as_str()) != setting.default => {
            draft.commands.push(command(name, &value));
        }
        Ok(value) => draft.set(name, value.to_string(), property.origin()),
        Err(why) => draft.gap(name, why, None),
    }
}

fn command(name: &str, value: &Value) -> String {
    format!("chronik config set '{name}={value}' -b \"$CHRONIK\"")
}
