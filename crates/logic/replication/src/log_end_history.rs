//! Remembers the end of the leader's flushed log at recent points in time. A replica that has flushed up to such an
//! offset has all records that the leader's own disk had at that time.
//!
//! *Which core*: the leader's shard.
//! *Invariants*: times and offsets both rise along the ring; the ring covers its whole time span, or everything since
//! the leadership began.
//! *Why* not the end in memory: if all disks pause or are overloaded, no follower is to blame for what the leader has not
//! flushed either, and the high watermark would not move without that follower.
//! *Why* a history and not the time of the last fetch, as in Kafka: our followers do not fetch, so an ack may refer to
//! an append several round trips ago. And an idle partition needs neither acks nor a timer to stay in sync.

use std::time::Duration;

use model::Monotonic;

/// The number of entries in the ring. Entries are a seventh of the covered time apart, so a replica may be considered
/// lagging up to that much too early.
const ENTRIES: usize = 9;

/// The ring of entries. An append costs one comparison, an idle partition nothing.
#[derive(Clone, Debug)]
pub(crate) struct LogEndHistory {
    entries: [(Monotonic, i64); ENTRIES],
    count: usize,
    spacing: Duration,
}

impl LogEndHistory {
    /// An empty ring that will cover `time`.
    pub(crate) fn covering(time: Duration) -> LogEndHistory {
        LogEndHistory { entries: [(Monotonic(0), 0); ENTRIES], count: 0, spacing: time / (ENTRIES as u32 - 2) }
    }

    /// The leader has flushed up to `end_offset` at `now`, and that offset is about to grow.
    pub(crate) fn note(&mut self, now: Monotonic, end_offset: i64) {
        if let Some((newest, _)) = self.newest_first().next()
            && now.since(*newest) < self.spacing
        {
            return;
        }
        if self.count == ENTRIES {
            self.entries.rotate_left(1);
            self.count -= 1;
        }
        self.entries[self.count] = (now, end_offset);
        self.count += 1;
    }

    /// Returns when a replica that has flushed up to `flushed_end` last had all records; `None`: before the oldest
    /// entry.
    pub(crate) fn caught_up_at(&self, flushed_end: i64) -> Option<Monotonic> {
        self.newest_first().find(|(_, end)| *end <= flushed_end).map(|(time, _)| *time)
    }

    fn newest_first(&self) -> impl Iterator<Item = &(Monotonic, i64)> {
        self.entries[..self.count].iter().rev()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn a_replica_is_caught_up_as_of_the_newest_entry_that_it_has_flushed() {
        let mut history = LogEndHistory::covering(Duration::from_secs(7));
        for second in 1..=4 {
            history.note(Monotonic(second * SECOND), second as i64 * 100);
        }
        assert_eq!(history.caught_up_at(99), None);
        assert_eq!(history.caught_up_at(250), Some(Monotonic(2 * SECOND)));
        assert_eq!(history.caught_up_at(400), Some(Monotonic(4 * SECOND)));
    }

    /// However fast appends come, the ring covers its time span, and results are off by less than the spacing.
    #[test]
    fn the_ring_covers_its_time() {
        let mut history = LogEndHistory::covering(Duration::from_secs(7));
        for tenth in 0..1000 {
            history.note(Monotonic(tenth * SECOND / 10), tenth as i64);
            if tenth >= 80 {
                let known = history.caught_up_at(tenth as i64 - 70).expect("seven seconds ago is covered");
                let true_time = Monotonic((tenth - 70) * SECOND / 10);
                assert!(known <= true_time && true_time.since(known) < Duration::from_secs(1), "{tenth}");
            }
        }
    }
}
