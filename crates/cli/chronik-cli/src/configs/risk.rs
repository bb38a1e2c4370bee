//! Tells which changes of configs can delete something or make something unavailable.
//!
//! *Invariants*: an unknown value counts as the worst one.

const TIERING: &str = "remote.storage.enable";

/// What a change can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Risk {
    /// Completes "this would ...".
    pub deed: &'static str,
    /// Whether the change can destroy records. Other risks do not stop a script that lacks `--yes`.
    pub stops_scripts: bool,
}

/// `None` is an unknown value.
pub(super) fn of(name: &str, old: Option<&str>, new: Option<&str>) -> Option<Risk> {
    const RETENTIONS: [&str; 7] = [
        "retention.ms",
        "retention.minutes",
        "retention.hours",
        "retention.bytes",
        "min.compaction.lag.ms",
        "undo.ms",
        "remote.log.delete.delay.ms",
    ];
    const DELETE: &str = "allow brokers to delete data that they keep now";
    // A negative limit is none.
    let limit = |value: Option<&str>| Some(u64::try_from(value?.trim().parse::<i64>().ok()?).unwrap_or(u64::MAX));
    let falls = limit(new).unwrap_or(0) < limit(old).unwrap_or(u64::MAX);
    let differs = new.is_none() || new != old;
    let leaves = |safe| new != Some(safe) && new != old;
    let stops = |is_risky: bool, deed| is_risky.then_some(Risk { deed, stops_scripts: true });
    let warns = |is_risky: bool, deed| is_risky.then_some(Risk { deed, stops_scripts: false });
    // A broker's setting is often the topic's config with this prefix.
    match name.strip_prefix("log.").unwrap_or(name) {
        // The store has the records that these remove.
        "local.retention.ms" | "local.retention.bytes" => None,
        name if RETENTIONS.iter().any(|it| name.ends_with(it)) => stops(falls, DELETE),
        "cleanup.policy" => stops(differs, DELETE),
        "dir.usage.policy" => stops(leaves("refuse"), DELETE),
        TIERING => stops(
            new != Some("true") && old != Some("false"),
            "switch tiering off, and destroy all records that only the remote store has",
        ),
        "remote.log.delete.inherited" => {
            stops(leaves("false"), "let this cluster remove objects that the original cluster has uploaded")
        }
        "unclean.leader.election.enable" => {
            stops(leaves("false"), "let a replica lead that lacks acknowledged records, which are then lost")
        }
        "dir.usage.max.percent" => stops(
            falls,
            "make a disk above the new limit refuse producers, or lose its oldest records under delete-oldest",
        ),
        config::topic::loss::NAME => stops(new.is_some() && differs, "give up these offsets if they are damaged"),
        "producer.id.expiration.ms" => {
            warns(falls, "forget idle producers sooner, whose retries can then be stored twice")
        }
        "min.insync.replicas" if falls => warns(true, "let brokers acknowledge records that fewer replicas have"),
        "min.insync.replicas" => warns(
            differs,
            "refuse producers with acks=-1 whenever fewer replicas are in sync; \
             a topic without a replica to spare then refuses them during every restart",
        ),
        "replica.placement" => warns(differs, "move replicas, and remove those that the new placement leaves out"),
        "max.message.bytes" | "message.max.bytes" => warns(falls, "refuse larger record batches"),
        "message.timestamp.before.max.ms" | "message.timestamp.after.max.ms" => {
            warns(falls, "refuse records whose timestamps are further from the broker's time")
        }
        name if name.contains("max.connection") => warns(falls && differs, "refuse connections beyond the new limit"),
        _ => None,
    }
}

/// Whether a topic may keep fewer records after this change.
pub(crate) fn can_delete(name: &str, old: Option<&str>, new: Option<&str>) -> bool {
    of(name, old, new).is_some_and(|risk| risk.stops_scripts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_needs_consent_to_keep_less() {
        for (name, old, new, expected) in [
            ("retention.ms", Some("10"), Some("9"), true),
            ("retention.ms", Some("10"), Some("11"), false),
            ("retention.ms", Some("10"), None, true),
            ("log.retention.bytes", Some("-1"), Some("99"), true),
            ("log.retention.ms", None, Some("99"), true),
            ("log.retention.ms", None, Some("-1"), false),
            ("cleanup.policy", Some("compact"), Some("delete"), true),
            ("cleanup.policy", Some("compact"), Some("compact"), false),
            ("unclean.leader.election.enable", Some("false"), Some("TRUE"), true),
            ("local.retention.ms", Some("-2"), Some("9"), false),
            (TIERING, Some("true"), Some("false"), true),
            (TIERING, None, None, true),
            (TIERING, Some("false"), Some("true"), false),
            ("remote.log.delete.inherited", Some("false"), Some("true"), true),
            ("log.dir.usage.max.percent", Some("90"), Some("19"), true),
            ("segment.ms", Some("10"), Some("9"), false),
        ] {
            assert_eq!(can_delete(name, old, new), expected, "{name}: {old:?} to {new:?}");
        }
    }

    #[test]
    fn a_change_that_refuses_clients_asks_but_stops_no_script() {
        for (name, lenient, strict) in [
            ("max.message.bytes", "2000", "1000"),
            ("log.message.timestamp.after.max.ms", "2000", "1000"),
            ("max.connections.per.ip", "100", "4"),
        ] {
            assert_eq!(of(name, Some(lenient), Some(strict)).map(|it| it.stops_scripts), Some(false), "{name}");
            assert_eq!(of(name, Some(strict), Some(lenient)), None, "{name}");
        }
        let asks = |new| of("min.insync.replicas", Some("2"), Some(new)).is_some();
        assert_eq!(["1", "2", "4"].map(asks), [true, false, true]);
    }
}
