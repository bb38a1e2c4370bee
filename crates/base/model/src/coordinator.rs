//! What the coordinators of groups and of transactions have in common. Each is a pure state machine over one partition of
//! an internal topic, and asks its caller for responses to send and batches to append.

mod hash;

use std::collections::VecDeque;

use bytes::Bytes;

use crate::transaction::Producer;

pub use hash::partition_for;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time, used for deadlines.
    pub monotonic_ms: u64,
    /// Time since the Unix epoch, used for record timestamps.
    pub wall_ms: i64,
    /// The wall clock has jumped forward, and may yet be corrected. Nothing expires meanwhile.
    pub has_jumped: bool,
}

/// Identifies a response that the caller owes to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// Identifies a write that the coordinator requested. The same coordinator never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WriteId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Never empty: the topic is compacted.
    pub key: Bytes,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
}

/// Why a batch was not appended, or not replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum WriteError {
    /// Too few replicas are in sync, before or after the append.
    #[error("too few replicas are in sync")]
    NotEnoughReplicas,
    #[error("the batch was not replicated in time")]
    TimedOut,
    #[error("the partition does not exist")]
    UnknownPartition,
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the log is offline")]
    Storage,
    /// The batch is larger than `max.message.bytes`.
    #[error("the batch is too large")]
    TooLarge,
}

/// What the caller must do. `R` is the coordinator's response, and `A` an action that only its kind has.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect<R, A> {
    Answer {
        /// The ticket that the caller passed in with the request.
        ticket: Ticket,
        response: R,
        /// Send the response once the partition's high watermark reaches this offset; 0 means immediately. If the
        /// leadership ends first, answer NOT_COORDINATOR; if it takes longer than a write may take,
        /// COORDINATOR_NOT_AVAILABLE.
        after: i64,
    },
    /// Append the records as one batch, for acks=-1, with the current time as their timestamps.
    Write {
        /// The caller reports the outcome with this id.
        id: WriteId,
        /// Never empty.
        records: Vec<Record>,
        /// The producer to whose transaction the batch belongs.
        transaction: Option<Producer>,
    },
    Act(A),
}

/// An ordered queue of the effects of one or more calls. The caller owns and reuses the queue.
#[derive(Debug)]
pub struct Effects<R, A>(VecDeque<Effect<R, A>>);

impl<R, A> Default for Effects<R, A> {
    fn default() -> Self {
        Effects(VecDeque::new())
    }
}

impl<R, A> Effects<R, A> {
    pub fn new() -> Self {
        Effects::default()
    }

    /// Takes out the next effect. Handling it may push more, for example if an append is refused.
    pub fn pop(&mut self) -> Option<Effect<R, A>> {
        self.0.pop_front()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn answer(&mut self, ticket: Ticket, response: R) {
        self.answer_after(ticket, response, 0);
    }

    pub fn answer_after(&mut self, ticket: Ticket, response: R, after: i64) {
        self.0.push_back(Effect::Answer { ticket, response, after });
    }

    pub fn write(&mut self, id: WriteId, records: Vec<Record>) {
        self.write_in(None, id, records);
    }

    pub fn write_in(&mut self, transaction: Option<Producer>, id: WriteId, records: Vec<Record>) {
        self.0.push_back(Effect::Write { id, records, transaction });
    }

    pub fn act(&mut self, action: A) {
        self.0.push_back(Effect::Act(action));
    }
}
