//! Counts locks and outcomes by group and topic, for operators.
//!
//! *Why* the counts outlast their share-partitions: a record is often given up just when its last consumer dies.
//! *Invariants*: an entry that counts locks is never dropped, and its memory is charged to its share-partition. Entries
//! without locks have a memory limit of their own.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{QueueCounts, QueueFigures};
use model::{Monotonic, TopicId};

use super::Queues;

/// How long the counts of a group without locks are kept after their last change.
const IDLE_COUNTS_RETENTION_MAX: Duration = Duration::from_secs(24 * 3600);
/// The memory limit for the counts of groups without locks.
const IDLE_BYTES_MAX: usize = 256 << 10;
/// The memory for one entry of counts and its copy in the metrics, without the group's id.
const ENTRY_BYTES: usize = 256;

/// The counts of locks and outcomes for each topic and share group, each with the time of its last change.
#[derive(Default)]
pub(super) struct CountsByGroup(BTreeMap<(TopicId, Arc<str>), (QueueCounts, Monotonic)>);

impl CountsByGroup {
    pub(super) fn add(&mut self, now: Monotonic, group_id: &Arc<str>, topic_id: TopicId, change: QueueCounts) {
        if change != QueueCounts::default() {
            let (counts, changed) = self.0.entry((topic_id, group_id.clone())).or_insert((QueueCounts::default(), now));
            *counts += change;
            *changed = now;
        }
    }

    /// Among the entries whose groups hold no locks, drops those that have not changed for too long, and those beyond
    /// [`IDLE_BYTES_MAX`]. Entries must expire, because a leader does not learn that a group was deleted. They last at
    /// most `offsets_retention`, like the offsets of a consumer group.
    fn forget_idle(&mut self, now: Monotonic, offsets_retention: Duration) {
        let mut idle = Vec::from_iter(self.0.iter().filter(|(_, (counts, _))| counts.locked == 0));
        idle.sort_by_key(|(_, (counts, changed))| (counts.given_up == 0, Reverse(*changed)));
        let mut bytes = 0;
        let forgotten = idle.into_iter().filter(|((_, group_id), (_, changed))| {
            bytes += ENTRY_BYTES + group_id.len();
            bytes > IDLE_BYTES_MAX || now.since(*changed) >= offsets_retention.min(IDLE_COUNTS_RETENTION_MAX)
        });
        for key in Vec::from_iter(forgotten.map(|(key, _)| key.clone())) {
            self.0.remove(&key);
        }
    }
}

impl Queues {
    pub(crate) fn update_metrics(&self) {
        let all = &mut *self.counts.borrow_mut();
        let image = self.cx.image();
        if all.0.is_empty() {
            return;
        }
        let minutes = self.cx.running(&image).broker().offsets_retention_minutes;
        all.forget_idle(self.cx.rt.now(), Duration::from_secs(60) * minutes.unsigned_abs());
        let figures = all.0.iter().filter_map(|((topic_id, group_id), (counts, _))| {
            let topic = image.listed_topic(*topic_id)?.name.clone();
            Some(QueueFigures { group_id: group_id.clone(), topic, counts: *counts })
        });
        self.cx.metrics.queues.put(figures.collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_of_groups_displaces_neither_locks_nor_records_given_up() {
        let mut all = CountsByGroup::default();
        let none = QueueCounts::default();
        let topic_id = TopicId(Default::default());
        all.add(Monotonic(0), &"holds".into(), topic_id, QueueCounts { locked: 1, ..none });
        all.add(Monotonic(0), &"fails".into(), topic_id, QueueCounts { given_up: 1, ..none });
        for number in 0..2_000 {
            all.add(Monotonic(1), &number.to_string().into(), topic_id, QueueCounts { accepted: 1, ..none });
        }
        all.forget_idle(Monotonic(1), Duration::MAX);
        assert!(all.0.len() <= IDLE_BYTES_MAX / ENTRY_BYTES && all.0.contains_key(&(topic_id, "fails".into())));
        all.forget_idle(Monotonic(1).after(IDLE_COUNTS_RETENTION_MAX), Duration::MAX);
        assert_eq!(Vec::from_iter(all.0.keys().map(|(_, group_id)| &**group_id)), ["holds"]);
    }

    #[test]
    fn idle_counts_end_with_a_short_retention_of_offsets() {
        let mut all = CountsByGroup::default();
        let retention = Duration::from_secs(120);
        let accepted = QueueCounts { accepted: 1, ..QueueCounts::default() };
        all.add(Monotonic(0), &"gone".into(), TopicId(Default::default()), accepted);
        all.forget_idle(Monotonic(0).after(retention / 2), retention);
        assert_eq!(all.0.len(), 1);
        all.forget_idle(Monotonic(0).after(retention), retention);
        assert!(all.0.is_empty());
    }
}
