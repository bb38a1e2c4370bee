//! Deleted records stay deleted, and a record disappears only if a client had it deleted or its retention time expired.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::by_time::Times;

/// Kafka's default for `retention.ms`, which applies to the topic.
const RETENTION_MS: i64 = 7 * 24 * 3_600_000;

/// What is known about the deleted records of each partition.
#[derive(Default)]
pub(crate) struct Deleted(BTreeMap<i32, Partition>);

#[derive(Default)]
struct Partition {
    /// Clients asked for the deletion of all records below this offset.
    asked_end: i64,
    /// For each leader epoch, the offset below which its leader has confirmed that all records are deleted. A leader of
    /// an older epoch may not know of the deletion, if it does not know yet that it was replaced.
    told_ends: BTreeMap<i32, i64>,
    /// The highest log start that a broker has returned.
    log_start: i64,
}

impl Deleted {
    /// A client is about to ask for the deletion of all records below `end`.
    pub(crate) fn on_asked(&mut self, partition: i32, end: i64) {
        let known = self.0.entry(partition).or_default();
        known.asked_end = known.asked_end.max(end);
    }

    /// The leader of `leader_epoch` told a client that all records below `end` are deleted.
    pub(crate) fn on_told(&mut self, partition: i32, leader_epoch: i32, end: i64) {
        let known = self.0.entry(partition).or_default();
        let told_end = known.told_ends.entry(leader_epoch).or_default();
        (*told_end, known.log_start) = (end.max(*told_end), end.max(known.log_start));
    }

    /// A broker returned a partition's log start. All records below `deleted_end` were already deleted when the client
    /// sent its request.
    pub(crate) fn on_log_start(&mut self, partition: i32, log_start: i64, deleted_end: i64) -> Result<()> {
        let known = self.0.entry(partition).or_default();
        known.log_start = known.log_start.max(log_start);
        ensure!(
            log_start >= deleted_end,
            "partition {partition} starts at {log_start}, all below {deleted_end} was deleted"
        );
        Ok(())
    }

    /// Returns the offset below which the leader of `leader_epoch` must know that all records are deleted.
    pub(crate) fn end(&self, partition: i32, leader_epoch: i32) -> i64 {
        let known = self.0.get(&partition);
        known.and_then(|known| known.told_ends.range(..=leader_epoch).map(|(_, end)| *end).max()).unwrap_or(0)
    }

    /// Records below this offset may have been deleted.
    pub(crate) fn possible_end(&self, partition: i32) -> i64 {
        self.0.get(&partition).map_or(0, |known| known.asked_end.max(known.log_start))
    }

    /// Checks that retention deleted only records that were older than the retention time. `latest_wall_ms` is the
    /// latest time that the wall clock has shown.
    pub(crate) fn check(&self, times: &Times, latest_wall_ms: i64) -> Result<()> {
        for (partition, known) in &self.0 {
            for (offset, timestamp) in times.between(*partition, known.asked_end, known.log_start) {
                let age_ms = latest_wall_ms - timestamp;
                ensure!(
                    age_ms > RETENTION_MS,
                    "partition {partition} starts at {}, but offset {offset} was {age_ms} ms old at most",
                    known.log_start
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_reappear_or_are_deleted_early_are_detected() {
        let (mut deleted, mut times) = (Deleted::default(), Times::default());
        (0..9).for_each(|offset| times.on_told(0, offset, format!("i0-{offset} {offset}").as_bytes()));
        deleted.on_asked(0, 3);
        assert_eq!((deleted.end(0, 7), deleted.possible_end(0)), (0, 3));
        deleted.on_told(0, 7, 3);
        assert_eq!((deleted.end(0, 7), deleted.possible_end(0)), (3, 3));
        assert_eq!((deleted.end(0, 6), deleted.end(0, 8)), (0, 3), "a leader that was replaced need not know it");
        assert!(deleted.check(&times, 0).is_ok());
        assert!(deleted.on_log_start(0, 2, 0).is_ok(), "an answer that was long on its way");
        assert!(deleted.on_log_start(0, 2, 3).is_err());
        assert!(deleted.on_log_start(0, 5, 3).is_ok());
        assert!(deleted.check(&times, RETENTION_MS + 5).is_ok());
        assert!(deleted.check(&times, RETENTION_MS + 4).is_err(), "offset 4 was kept for no more than that");
    }
}
