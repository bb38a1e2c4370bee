//! Keeps the first write of a log out of the flush cycles, because it creates the log's directory, which is slow. First
//! writes are made in small groups, beside the cycles.
//!
//! *Invariants*: one group is in flight at a time, and no flush cycle waits for it. The work of a group is bounded,
//! however many logs wait.
//! *Not here*: the writing (`logs::flush`).
//! *Why* topics take turns: the first record of a small topic must not wait for the thousands of logs of a large one.
//!
//! Once a topic's logs have waited for 30 s, those that are still waiting refuse records with an error that clients retry.

use std::collections::{BTreeMap, VecDeque};

use model::{Monotonic, PartitionId, TopicId};

/// The most directories that one group creates. Their flushes take turns on the two threads of the blocking pool, which
/// other logs need to open their files.
pub(super) const CREATIONS_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Deferred {
    /// Each topic's partitions, with the times since which they wait. No queue is empty.
    waiting: BTreeMap<TopicId, VecDeque<(i32, Monotonic)>>,
    turns: VecDeque<TopicId>,
    /// When the group in flight was planned.
    pub(super) begun: Option<Monotonic>,
}

impl Deferred {
    pub(super) fn push(&mut self, id: PartitionId, now: Monotonic) {
        let queue = self.waiting.entry(id.topic_id).or_default();
        if queue.is_empty() {
            self.turns.push_back(id.topic_id);
        }
        queue.push_back((id.partition, now));
    }

    /// The logs of the next group; none while one is in flight. The caller ends it with [`Deferred::on_written`].
    pub(crate) fn group(&mut self, now: Monotonic) -> Vec<PartitionId> {
        let logs = if self.begun.is_none() { CREATIONS_MAX } else { 0 };
        let group = Vec::from_iter(std::iter::from_fn(|| self.pop()).take(logs));
        self.begun = self.begun.or(group.first().map(|_| now));
        group
    }

    pub(crate) fn on_written(&mut self) {
        self.begun = None;
    }

    /// Since when the next log of a topic waits.
    pub(crate) fn waits_since(&self, topic_id: TopicId) -> Option<Monotonic> {
        self.waiting.get(&topic_id)?.front().map(|(_, since)| *since)
    }

    fn pop(&mut self) -> Option<PartitionId> {
        let topic_id = self.turns.pop_front()?;
        let queue = self.waiting.get_mut(&topic_id)?;
        let (partition, _) = queue.pop_front()?;
        match queue.is_empty() {
            true => _ = self.waiting.remove(&topic_id),
            false => self.turns.push_back(topic_id),
        }
        Some(PartitionId { topic_id, partition })
    }
}
