//! Decides which configs of a source's topic its copy gets.
//!
//! *Invariants*: the copy behaves as the source does, wherever a value comes from there. Only replication and tiering
//! stay this cluster's own.

use std::collections::BTreeMap;

use crate::topic::Configs;

/// Kafka before 3.6 has one limit for both directions. Up to 3.9, that limit applies wherever a new one is unlimited.
const OLD_LIMIT: &str = "message.timestamp.difference.max.ms";
const NEW_LIMITS: [&str; 2] = ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];

/// The effective value of a config in the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    pub text: String,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Topic,
    Broker,
    /// The default of Kafka's release.
    BuiltIn,
}

pub type SourceConfigs = BTreeMap<String, Value>;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// What the copy must be given.
    pub set: Configs,
    /// Why a config that is set on the topic or on the brokers is not taken, by its name.
    pub left: BTreeMap<String, String>,
}

/// Chooses the copy's configs. `here` has its effective configs, or the defaults for a new copy. `check` fails for a
/// value that this cluster would refuse.
pub fn take(
    source: &SourceConfigs,
    here: &Configs,
    is_new: bool,
    check: impl Fn(&str, &str) -> Result<(), String>,
) -> Taken {
    let is_replaced = |name: &str| {
        NEW_LIMITS.contains(&name)
            && source.get(OLD_LIMIT).is_some_and(|old| {
                source.get(name).is_none_or(|new| new.text.parse() == Ok(i64::MAX) && new.text != old.text)
            })
    };
    let renamed = source.iter().flat_map(|(name, value)| match name.as_str() {
        OLD_LIMIT => NEW_LIMITS.into_iter().filter(|name| is_replaced(name)).map(|name| (name, value)).collect(),
        name if is_replaced(name) => Vec::new(),
        name => vec![(name, value)],
    });
    let mut taken = Taken::default();
    for (name, Value { text, origin }) in renamed {
        let ours = here.get(name);
        // Kafka writes 0.0001 as 1.0E-4.
        let fraction = |text: &String| text.parse::<f64>().ok().filter(|_| name.ends_with(".ratio"));
        let is_same =
            ours.is_some_and(|ours| ours == text || fraction(ours).is_some_and(|it| Some(it) == fraction(text)));
        match own_matter(name, text, ours).map_or_else(|| check(name, text), |why| Err(why.to_owned())) {
            Err(_) if *origin == Origin::BuiltIn || is_same => {}
            Err(why) => _ = taken.left.insert(name.to_owned(), why),
            // Copy a config that is set on the topic even if it equals our default, because the default may change.
            Ok(()) if !is_same || (is_new && *origin == Origin::Topic) => {
                taken.set.insert(name.to_owned(), text.clone());
            }
            Ok(()) => {}
        }
    }
    taken
}

fn own_matter(name: &str, value: &str, ours: Option<&String>) -> Option<&'static str> {
    let is_lower = || value.parse::<i32>().ok() < ours.and_then(|ours| ours.parse().ok());
    match name {
        "min.insync.replicas" if is_lower() => Some("Chronik's higher value stays"),
        "replica.placement" => Some("it names Kafka's sites"),
        _ if name.ends_with(".throttled.replicas") => Some("it names Kafka's brokers"),
        _ if is_of_tiering(name) => Some("tiering depends on Chronik's store; give it with --set"),
        _ => None,
    }
}

pub fn is_of_tiering(name: &str) -> bool {
    name.starts_with("remote.") || name.starts_with("local.retention.")
}

/// The source's `delete.retention.ms`, if it compacts the topic.
pub fn delete_retention_ms(source: &SourceConfigs) -> Option<i64> {
    let is_compacted = source.get("cleanup.policy")?.text.contains("compact");
    is_compacted.then(|| source.get("delete.retention.ms").and_then(|it| it.text.parse().ok()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_limit_of_timestamps_applies_where_a_new_one_is_unlimited() {
        let source = [(OLD_LIMIT, 99), (NEW_LIMITS[0], 5), (NEW_LIMITS[1], i64::MAX)]
            .map(|(name, ms)| (name.to_owned(), Value { text: ms.to_string(), origin: Origin::Topic }));
        let taken = take(&source.into(), &Configs::new(), true, |_, _| Ok(()));
        assert_eq!(NEW_LIMITS.map(|name| taken.set[name].as_str()), ["5", "99"]);
    }

    #[test]
    fn a_copy_gets_the_effective_values_but_keeps_its_own_replication() {
        let source = [
            ("retention.ms", "-1", Origin::Broker),
            ("segment.ms", "7", Origin::Topic),
            ("segment.bytes", "9", Origin::BuiltIn),
            ("min.insync.replicas", "1", Origin::Broker),
            ("remote.storage.enable", "true", Origin::Topic),
            (OLD_LIMIT, "99", Origin::BuiltIn),
            ("min.cleanable.dirty.ratio", "1.0E-4", Origin::Broker),
            ("unknown.set", "1", Origin::Topic),
            ("unknown.unset", "1", Origin::BuiltIn),
        ];
        let source =
            source.map(|(name, text, origin)| (name.to_owned(), Value { text: text.to_owned(), origin })).into();
        let here = [("retention.ms", "5"), ("segment.ms", "7"), ("segment.bytes", "9"), ("min.insync.replicas", "2")];
        let mut here = Configs::from(here.map(|(name, text)| (name.to_owned(), text.to_owned())));
        here.insert("min.cleanable.dirty.ratio".to_owned(), "0.0001".to_owned());
        let check = |name: &str, _: &str| if name.starts_with("unknown") { Err("unknown".to_owned()) } else { Ok(()) };
        let taken = take(&source, &here, true, check);
        assert_eq!(Vec::from_iter(taken.set.keys()), [NEW_LIMITS[0], NEW_LIMITS[1], "retention.ms", "segment.ms"]);
        assert_eq!(Vec::from_iter(taken.left.keys()), ["min.insync.replicas", "remote.storage.enable", "unknown.set"]);
        here.extend(taken.set);
        assert_eq!(take(&source, &here, false, check).set, Configs::new());
    }
}
