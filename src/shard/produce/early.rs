//! Keeps batches for partitions that this shard leads according to the metadata, but cannot lead yet: the log of a new
//! topic is being opened, the leader epoch is being made durable, or the leader is on probation. The batches wait for
//! the leadership for a moment, so that the client need not send them again.
//!
//! *Invariants*: the batches of a partition are appended in the order in which they came. Each is appended or refused
//! once, and nothing of a refused batch was written. Waiting batches count towards the memory budget of requests.
//! *Why*: a client that creates a topic learns its leader from one broker, and may reach that leader a few ms before it
//! is ready to lead.

use model::{BrokerId, Monotonic, PartitionId};
use replication::{Effects, ProduceTicket};

use super::Terms;
use crate::limits;
use crate::message::{ProduceError, ProducePart};
use crate::shard::{Shard, State};

/// A batch that waits for the leadership.
pub(super) struct Early {
    part: ProducePart,
    ticket: ProduceTicket,
    terms: Terms,
    /// When the batch is refused, if the leadership has not begun by then.
    until: Monotonic,
}

impl Early {
    pub(super) fn new(part: ProducePart, ticket: ProduceTicket, terms: Terms) -> Early {
        let until = terms.now.after(limits::LEADERSHIP_AWAITED_MAX);
        Early { part, ticket, terms, until }
    }
}

impl State {
    /// Does the metadata name `me` as the partition's leader, although this shard does not lead it yet?
    pub(super) fn is_about_to_lead(&self, me: BrokerId, id: PartitionId) -> bool {
        let is_to_lead = self.image.partition(id).is_some_and(|partition| partition.leader == Some(me));
        let leads = self.partitions.get(&id).is_some_and(|replica| replica.role.serves());
        is_to_lead && !leads && !self.is_down(&id)
    }
}

impl Shard {
    /// The leadership has begun: appends the batches that have waited for it.
    pub(crate) fn append_early(&self, state: &mut State, id: PartitionId, effects: &mut Effects) {
        let waiting = std::mem::take(&mut state.produces.early).into_iter();
        let (mine, others): (Vec<Early>, Vec<Early>) = waiting.partition(|early| early.part.partition == id);
        state.produces.early = others;
        let (now, now_ms) = (self.rt.now(), self.rt.wall_ms());
        for Early { part, ticket, terms, .. } in mine {
            if let Err(error) = self.take_part(state, &part, ticket, Terms { now, now_ms, ..terms }, effects) {
                self.refuse_part(state, &part, ticket, error);
            }
        }
    }

    /// Refuses batches that have waited for too long, or whose partition this shard will not lead.
    pub(crate) fn refuse_early(&self, state: &mut State, now: Monotonic) {
        for early in std::mem::take(&mut state.produces.early) {
            if now < early.until && state.is_about_to_lead(self.me, early.part.partition) {
                state.produces.early.push(early);
            } else {
                self.refuse_part(state, &early.part, early.ticket, ProduceError::NotLeader);
            }
        }
    }
}
