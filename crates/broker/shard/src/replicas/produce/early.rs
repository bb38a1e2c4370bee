//! Keeps batches for partitions that this shard leads according to the metadata, but cannot lead yet: the log of a new
//! topic is being opened, the leader epoch is being made durable, or the leader is on probation. The batches wait for
//! the leadership for a moment, so that the client need not send them again.
//!
//! *Invariants*: the batches of a partition are appended in the order in which they came. Each is appended or refused
//! once, and nothing of a refused batch was written. Waiting batches count towards the memory budget of requests.
//! *Why*: a client that creates a topic learns its leader from one broker, and may reach that leader a few ms before it
//! is ready to lead.

use mesh::message::ProduceError;
use model::{Monotonic, PartitionId};

use super::{IncomingBatch, Produces};
use crate::replicas::{Replicas, Table};

/// A batch that waits until this shard leads its partition.
pub(super) struct BatchAwaitingLeadership {
    batch: IncomingBatch,
    /// When the batch is refused, if the leadership has not begun by then.
    until: Monotonic,
}

impl BatchAwaitingLeadership {
    pub(super) fn new(batch: IncomingBatch) -> BatchAwaitingLeadership {
        let until = batch.options.now.after(limits::LEADERSHIP_AWAITED_MAX);
        BatchAwaitingLeadership { batch, until }
    }
}

impl Produces {
    /// Does the metadata name this broker as the partition's leader, although this shard does not lead it yet?
    pub(super) fn is_about_to_lead(&self, table: &Table, id: PartitionId) -> bool {
        let is_to_lead = self.cx.image().partition(id).is_some_and(|partition| partition.leader == Some(self.cx.me));
        let leads = table.get(id).is_some_and(|replica| replica.role.serves());
        is_to_lead && !leads && !self.states.is_down(id)
    }

    /// Removes the early batches that meet `is_wanted`, and returns them in the order in which they came.
    fn take_awaiting_leadership(&self, is_wanted: impl Fn(&BatchAwaitingLeadership) -> bool) -> Vec<IncomingBatch> {
        self.awaiting_leadership
            .borrow_mut()
            .extract_if(.., |early| is_wanted(early))
            .map(|early| early.batch)
            .collect()
    }

    /// Number of batches that wait until this shard leads their partition.
    #[cfg(test)]
    pub(crate) fn count_awaiting_leadership(&self) -> usize {
        self.awaiting_leadership.borrow().len()
    }
}

impl Replicas {
    /// Appends the batches that have waited for this shard to lead the partition. Called when the leadership begins.
    pub(crate) fn append_early(&self, id: PartitionId) {
        let waiting = self.produces.take_awaiting_leadership(|early| early.batch.part.partition == id);
        let now = self.cx.rt.now();
        let now_ms = self.cx.wall_ms();
        self.update(|table, effects| {
            for mut batch in waiting {
                batch.refresh_current_time(now, now_ms);
                self.produces.append_hold_or_refuse(table, batch, None, effects);
            }
        });
    }

    /// Refuses the batches that have waited too long for this shard to lead their partition, or that wait in vain.
    pub(crate) fn refuse_early(&self, now: Monotonic) {
        let is_over = |early: &BatchAwaitingLeadership| {
            now >= early.until || !self.produces.is_about_to_lead(&self.table(), early.batch.part.partition)
        };
        for batch in self.produces.take_awaiting_leadership(is_over) {
            self.produces.refuse(&batch, ProduceError::NotLeader);
        }
    }
}
