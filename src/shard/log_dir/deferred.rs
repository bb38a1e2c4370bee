//! The logs whose writes would make a flush cycle long: the first write of a log, which creates its directory, and the
//! writes for which a cycle has no room. They are written in small groups, beside the cycles.
//!
//! *Invariants*: one group is in flight at a time, and no flush cycle waits for it. The work of a cycle and of a group is
//! bounded, so their age shows whether the disk stalls, however many logs wait.
//! *Not here*: the writing (`logs::flush`).
//! *Why* topics take turns: the first record of a small topic must not wait for the thousands of logs of a large one.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use model::{Monotonic, PartitionId, TopicId};

use crate::shard::replicas::LocalReplica;

#[derive(Default)]
pub(crate) struct Deferred {
    /// Each topic's partitions, with the times since which they wait. No queue is empty.
    waiting: BTreeMap<TopicId, VecDeque<(i32, Monotonic)>>,
    turns: VecDeque<TopicId>,
    /// When the group in flight was planned.
    pub(crate) begun: Option<Monotonic>,
}

impl Deferred {
    pub(crate) fn push(&mut self, id: PartitionId, now: Monotonic) {
        let queue = self.waiting.entry(id.topic_id).or_default();
        if queue.is_empty() {
            self.turns.push_back(id.topic_id);
        }
        queue.push_back((id.partition, now));
    }

    pub(crate) fn pop(&mut self) -> Option<PartitionId> {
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

impl LocalReplica {
    /// Whether a new batch would be written only after others that have already waited for `time`.
    pub(crate) fn is_backed_up(&self, now: Monotonic, time: Duration) -> bool {
        let deferred = self.dir.deferred.borrow();
        let next = deferred.waiting.get(&self.id.topic_id).and_then(VecDeque::front);
        let is_topic_late = next.is_some_and(|(_, since)| now.since(*since) >= time);
        self.dir.has_stalled(now, time) || (is_topic_late && (self.is_dirty || !self.log.has_directory()))
    }
}
