//! The checkers that compare the replicas' disks with what clients were told, and with each other.
//!
//! `enough-copies` and `in-sync`: every acknowledged or consumed record is always on at least `min.insync.replicas`
//! disks, and on the disk of every replica that may become the leader. In a compacted topic, a newer record of the same
//! key takes its place.
//! `leader-epochs`: such a replica has also recorded the leader epochs of those records.
//! `equal-replicas`: idle replicas are equal, byte for byte. Each compacts its own log, so those of a compacted topic
//! only end at the same offset.

use anyhow::{Result, bail, ensure};
use records::batch::HEADER_BYTES;

use super::history::History;
use crate::record::Record;
use crate::replicas::{Batch, ReplicaLog};

pub(super) fn holds(history: &History, log: &ReplicaLog, offset: i64, record: &Record) -> bool {
    match log.records.get(&offset) {
        Some(stored) => stored == record,
        None => offset < log.end_offset && history.keys.may_lack(&log.table, offset, record),
    }
}

/// Checks that every acknowledged or consumed record is in at least `copies_min` of the logs.
pub(crate) fn check_copies(history: &History, logs: &[ReplicaLog], copies_min: usize) -> Result<()> {
    for (offset, record) in history.kept() {
        let copies = logs.iter().filter(|log| holds(history, log, offset, record)).count();
        ensure!(
            copies >= copies_min,
            "clients were told of {record} at offset {offset}, but {copies} disks hold it; the logs end at {:?}",
            ends(logs)
        );
    }
    Ok(())
}

/// Checks that every acknowledged or consumed record is in this log.
pub(crate) fn check_complete(history: &History, log: &ReplicaLog) -> Result<()> {
    let Some((offset, record)) = history.kept().find(|(offset, record)| !holds(history, log, *offset, record)) else {
        return Ok(());
    };
    let ReplicaLog { start_offset, end_offset, .. } = log;
    bail!("clients were told of {record} at offset {offset}, but the log ({start_offset} to {end_offset}) lacks it")
}

/// Checks that the leader epoch of every acknowledged or consumed batch is recorded outside the batch.
pub(crate) fn check_epochs(history: &History, log: &ReplicaLog) -> Result<()> {
    let told = log.batches_after(history.deleted.possible_end().max(log.local_start_offset));
    for Batch { end_offset, leader_epoch, .. } in told.take_while(|batch| batch.end_offset <= history.told_end()) {
        let recorded = &log.recorded_epochs;
        ensure!(
            recorded.contains(leader_epoch),
            "the batch that ends at {end_offset} is of leader epoch {leader_epoch}, but only {recorded:?} are recorded"
        );
    }
    Ok(())
}

/// Checks that all replicas are equal, except for batches below `deleted_end`, which some replicas may have removed
/// already.
pub(crate) fn check_equal(logs: &[ReplicaLog], deleted_end: i64, is_compacted: bool) -> Result<()> {
    let end = |log: &ReplicaLog| log.end_offset.max(deleted_end);
    ensure!(logs.iter().all(|log| end(log) == end(&logs[0])), "the replicas end at {:?}", ends(logs));
    // A replica that begins inside a gap batch has only the rest of it.
    let is_no_gap = |batch: &&Batch| batch.bytes.len() != HEADER_BYTES;
    let is_like_first = |log: &ReplicaLog| {
        log.batches_after(deleted_end).filter(is_no_gap).eq(logs[0].batches_after(deleted_end).filter(is_no_gap))
    };
    ensure!(is_compacted || logs.iter().all(is_like_first), "the replicas differ; they end at {:?}", ends(logs));
    Ok(())
}

fn ends(logs: &[ReplicaLog]) -> Vec<i64> {
    logs.iter().map(|log| log.end_offset).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_clients_were_told_of_must_be_on_enough_disks() {
        let history = History::of(&["a", "b"]);
        let logs = [ReplicaLog::of(&["a", "b", "c"]), ReplicaLog::of(&["a", "b"]), ReplicaLog::of(&["a", "x"])];
        assert!(check_copies(&history, &logs, 2).is_ok());
        assert!(check_copies(&history, &logs, 3).is_err());
    }

    #[test]
    fn a_complete_log_lacks_only_what_compaction_may_remove() {
        let history = History::of(&["a=1", "b=2", "a=3"]);
        let mut log = ReplicaLog::of(&["a=1", "b=2", "a=3"]);
        assert!(check_complete(&history, &ReplicaLog::of(&["a=1", "b=2"])).is_err());
        log.records.remove(&0);
        assert!(check_complete(&history, &log).is_ok());
        log.records.remove(&1);
        assert!(check_complete(&history, &log).is_err());
    }

    #[test]
    fn different_or_lagging_replicas_are_detected() {
        let passes = |one, other| check_equal(&[ReplicaLog::of(one), ReplicaLog::of(other)], 0, false).is_ok();
        assert!(passes(&["a"], &["a"]));
        assert!(!passes(&["a"], &["b"]));
        assert!(!passes(&["a"], &["a", "b"]));
    }
}
