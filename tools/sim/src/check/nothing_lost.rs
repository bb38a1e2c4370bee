//! The checker `nothing-lost`: a record that was acknowledged or consumed is on some disk, unless a stated reason covers
//! it: a client's DeleteRecords, its topic's retention, or a newer record of its key.
//!
//! *Why* it needs no metadata: it must hold whatever the operator has done. A record counts wherever it is, also on a
//! broker that has no replica, in another data directory, or in a directory that is set aside.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::history::History;
use super::replicas::holds;
use crate::record::Record;
use crate::replicas::ReplicaLog;

/// Takes no more of `logs` than it needs. `has_retention`: the topic's own configs delete within the run. The checker
/// `retention` then says how much they may.
pub(crate) fn check(history: &History, has_retention: bool, logs: impl Iterator<Item = ReplicaLog>) -> Result<()> {
    check_none(&missing(history.told(), history, has_retention, logs))
}

/// Those of `told` that no log has, and no reason covers.
pub(crate) fn missing<'a>(
    told: &'a BTreeMap<i64, Record>,
    history: &History,
    has_retention: bool,
    logs: impl Iterator<Item = ReplicaLog>,
) -> Vec<(&'a i64, &'a Record)> {
    let deleted_end = if has_retention { history.deleted.possible_end() } else { history.deleted.asked_end() };
    let mut missing = Vec::from_iter(told.range(deleted_end..));
    for log in logs {
        // Retention may have deleted records since a client last asked for the log start.
        let is_expired = |offset: i64| has_retention && !log.is_tail && offset < log.start_offset;
        missing.retain(|(offset, record)| !is_expired(**offset) && !holds(history, &log, **offset, record));
        if missing.is_empty() {
            break;
        }
    }
    missing
}

pub(crate) fn check_none(missing: &[(&i64, &Record)]) -> Result<()> {
    let Some((offset, record)) = missing.first() else { return Ok(()) };
    bail!("clients were told of {record} at offset {offset}, but no disk has it; {} records are gone", missing.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_may_be_spread_over_the_disks_and_only_a_request_excuses_one() {
        let mut history = History::of(&["a", "b", "c"]);
        let passes = |history: &History, logs: &[&[&str]]| {
            check(history, false, logs.iter().map(|records| ReplicaLog::of(records))).is_ok()
        };
        assert!(passes(&history, &[&["a", "b"], &["x", "x", "c"]]));
        history.deleted.on_trimmed(1);
        assert!(!passes(&history, &[&["x", "b", "c"]]), "a broker's word is no reason");
        history.deleted.on_asked(1);
        assert!(passes(&history, &[&["x", "b", "c"]]));
    }
}
