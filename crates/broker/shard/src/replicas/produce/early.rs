//! Keeps batches for partitions that this shard leads according to the metadata, but cannot lead yet: the log of a new
//! topic is being opened, the leader epoch is being made durable, or the leader is on probation. The batches wait for
//! the leadership for a moment, so that the client need not send them again.
//!
//! *Invariants*: the batches of a partition are appended in the order in which they came. Each is appended or refused
//! once, and nothing of a refused batch was written. Waiting batches count towards the memory budget of requests.
//! *Why*: a client that creates a topic learns its leader from one broker, and may reach that leader a few ms before it
//! is ready to lead.

use mesh::message::{ProduceError, ProducePart};
use model::{Monotonic, PartitionId};
use replication::ProduceTicket;

use super::AppendOptions;
use crate::replicas::{Replicas, Table};

/// A batch that waits for the leadership.
pub(super) struct Early {
    part: ProducePart,
    ticket: ProduceTicket,
    options: AppendOptions,
    /// When the batch is refused, if the leadership has not begun by then.
    until: Monotonic,
}

impl Early {
    pub(super) fn new(part: ProducePart, ticket: ProduceTicket, options: AppendOptions) -> Early {
        let until = options.now.after(limits::LEADERSHIP_AWAITED_MAX);
        Early { part, ticket, options, until }
    }
}

impl Replicas {
    /// Does the metadata name this broker as the partition's leader, although this shard does not lead it yet?
    pub(super) fn is_about_to_lead(&self, table: &Table, id: PartitionId) -> bool {
        let is_to_lead = self.cx.image().partition(id).is_some_and(|partition| partition.leader == Some(self.cx.me));
        let leads = table.get(id).is_some_and(|replica| replica.role.serves());
        is_to_lead && !leads && !self.is_down(id)
    }

    /// The leadership has begun: appends the batches that have waited for it.
    pub(crate) fn append_early(&self, id: PartitionId) {
        let waiting: Vec<Early> =
            self.produces.borrow_mut().early.extract_if(.., |early| early.part.partition == id).collect();
        let (now, now_ms) = (self.cx.rt.now(), self.cx.rt.wall_ms());
        self.update(|table, effects| {
            for Early { part, ticket, options, .. } in waiting {
                self.place(table, (part, ticket, AppendOptions { now, now_ms, ..options }), None, effects);
            }
        });
    }

    /// Refuses batches that have waited for too long, or whose partition this shard will not lead.
    pub(crate) fn refuse_early(&self, now: Monotonic) {
        let is_over =
            |early: &mut Early| now >= early.until || !self.is_about_to_lead(&self.table(), early.part.partition);
        let refused: Vec<Early> = self.produces.borrow_mut().early.extract_if(.., is_over).collect();
        for Early { part, ticket, .. } in refused {
            self.refuse_part(&part, ticket, ProduceError::NotLeader);
        }
    }

    /// Number of batches that wait until this shard leads their partition.
    #[cfg(test)]
    pub(crate) fn early_batches(&self) -> usize {
        self.produces.borrow().early.len()
    }
}
