//! The checkers `deleted-records` and `retention`: deleted records stay deleted, and the log start passes a record only
//! if a client had it deleted or its retention time expired.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::history::History;

/// What is known about the deleted records of a partition.
#[derive(Default)]
pub(crate) struct Deleted {
    /// Clients asked for the deletion of all records below this offset.
    asked_end: i64,
    /// For each leader epoch, the offset below which its leader has confirmed that all records are deleted. A leader of
    /// an older epoch may not know of the deletion, if it does not know yet that it was replaced.
    told_ends: BTreeMap<i32, i64>,
    /// The highest log start that a broker has returned, or has on its disk.
    log_start: i64,
}

impl Deleted {
    /// A client is about to ask for the deletion of all records below `end`.
    pub(crate) fn on_asked(&mut self, end: i64) {
        self.asked_end = self.asked_end.max(end);
    }

    /// The leader of `leader_epoch` told a client that all records below `end` are deleted.
    pub(crate) fn on_told(&mut self, leader_epoch: i32, end: i64) {
        let told_end = self.told_ends.entry(leader_epoch).or_default();
        *told_end = end.max(*told_end);
        self.on_trimmed(end);
    }

    /// A replica that may lead has gone back to this log start, and no broker can know it (docs/operate/recovery.md).
    pub(crate) fn on_rolled_back(&mut self, log_start: i64) {
        self.told_ends.values_mut().for_each(|end| *end = log_start.min(*end));
    }

    /// A replica's log begins at this offset.
    pub(crate) fn on_trimmed(&mut self, log_start: i64) {
        self.log_start = self.log_start.max(log_start);
    }

    /// A broker returned the log start. All records below `deleted_end` were already deleted when the client sent its
    /// request.
    pub(crate) fn on_log_start(&mut self, log_start: i64, deleted_end: i64) -> Result<()> {
        self.on_trimmed(log_start);
        ensure!(log_start >= deleted_end, "the log starts at {log_start}, but all below {deleted_end} was deleted");
        Ok(())
    }

    /// Returns the offset below which the leader of `leader_epoch` must know that all records are deleted.
    pub(crate) fn end(&self, leader_epoch: i32) -> i64 {
        self.told_ends.range(..=leader_epoch).map(|(_, end)| *end).max().unwrap_or(0)
    }

    pub(crate) fn asked_end(&self) -> i64 {
        self.asked_end
    }

    /// Records below this offset may have been deleted.
    pub(crate) fn possible_end(&self) -> i64 {
        self.asked_end.max(self.log_start)
    }
}

/// Checks that retention deleted only records that were older than `retention_ms`. `latest_wall_ms` is the latest time
/// that the wall clock has shown.
pub(crate) fn check_retention(history: &History, retention_ms: i64, latest_wall_ms: i64) -> Result<()> {
    let Deleted { asked_end, log_start, .. } = history.deleted;
    for (offset, record) in history.told().range(asked_end..log_start.max(asked_end)) {
        let age_ms = latest_wall_ms - record.timestamp_ms;
        ensure!(
            age_ms > retention_ms || history.keys.is_superseded(*offset, record),
            "the log starts at {log_start}, but offset {offset} was {age_ms} ms old at most"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_reappear_are_detected() {
        let mut deleted = Deleted::default();
        deleted.on_asked(3);
        assert_eq!((deleted.end(7), deleted.possible_end()), (0, 3));
        deleted.on_told(7, 3);
        assert_eq!((deleted.end(6), deleted.end(7), deleted.end(8)), (0, 3, 3), "an older leader need not know it");
        assert!(deleted.on_log_start(2, 0).is_ok(), "an answer that was long on its way");
        assert!(deleted.on_log_start(2, 3).is_err());
    }

    #[test]
    fn records_that_are_deleted_early_are_detected() {
        let mut history = History::of(&["a", "b", "c"]);
        history.deleted.on_asked(1);
        history.deleted.on_trimmed(1);
        assert!(check_retention(&history, 100, 0).is_ok());
        history.deleted.on_trimmed(2);
        assert!(check_retention(&history, 100, 101).is_ok());
        assert!(check_retention(&history, 100, 100).is_err());
    }
}
