//! What the coordinator asks of its caller: responses to send and batches to append.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Budget, Response};

/// The time of a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time, used for deadlines.
    pub monotonic_ms: u64,
    /// Time since the Unix epoch, used for record timestamps.
    pub wall_ms: i64,
}

/// Identifies a response that the caller owes to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// Identifies a write that the coordinator requested. The same [`crate::Groups`] never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WriteId(pub u64);

/// A record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Never empty: the topic is compacted.
    pub key: Bytes,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
}

/// An action that the caller must take.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    Answer {
        /// The ticket that the caller passed in with the request.
        ticket: Ticket,
        response: Response,
        /// Send the response once the partition's high watermark reaches this offset; 0 means immediately. If the
        /// leadership ends first, answer with [`crate::Error::NotCoordinator`]; if it takes longer than a write may
        /// take, with [`crate::Error::CoordinatorNotAvailable`].
        after: i64,
    },
    /// Append the records as one batch, for acks=-1, with the current time as their timestamps.
    Write {
        /// The caller reports the outcome with this id, for example to [`crate::Groups::on_replicated`].
        id: WriteId,
        /// Never empty.
        records: Vec<Record>,
    },
    /// Report the removal of members to operators.
    Report(Removal),
    /// Tell operators that a request was refused: the responses have no field for the reason.
    OverBudget { group_id: Arc<str>, budget: Budget },
}

/// A group has removed members that missed a deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub group_id: Arc<str>,
    pub missed: Missed,
    /// Never empty.
    pub member_ids: Vec<Arc<str>>,
}

/// The deadline that a member missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missed {
    /// No heartbeat arrived within the session timeout.
    Heartbeat,
    /// A new member's join was not answered for so long that its client has probably given up.
    FirstJoin,
    /// No JoinGroup arrived within the rebalance timeout.
    Join,
    /// No SyncGroup arrived within the rebalance timeout.
    Sync,
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Missed::Heartbeat => "session timed out",
            Missed::FirstJoin => "waited too long for their first rebalance",
            Missed::Join => "did not rejoin in time",
            Missed::Sync => "did not sync in time",
        })
    }
}

/// An ordered queue of the effects of one or more calls. The caller owns and reuses the queue.
#[derive(Debug, Default)]
pub struct Effects(VecDeque<Effect>);

impl Effects {
    pub fn new() -> Effects {
        Effects::default()
    }

    /// Takes out the next effect. Handling it may push more, for example through [`crate::Groups::on_refused`].
    pub fn pop(&mut self) -> Option<Effect> {
        self.0.pop_front()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn answer(&mut self, ticket: Ticket, response: Response) {
        self.answer_after(ticket, response, 0);
    }

    pub(crate) fn answer_after(&mut self, ticket: Ticket, response: Response, after: i64) {
        self.0.push_back(Effect::Answer { ticket, response, after });
    }

    pub(crate) fn report(&mut self, group_id: &Arc<str>, missed: Missed, member_ids: Vec<Arc<str>>) {
        if !member_ids.is_empty() {
            self.0.push_back(Effect::Report(Removal { group_id: group_id.clone(), missed, member_ids }));
        }
    }

    pub(crate) fn over_budget(&mut self, group_id: &str, budget: Budget) {
        self.0.push_back(Effect::OverBudget { group_id: group_id.into(), budget });
    }

    pub(crate) fn write(&mut self, id: WriteId, records: Vec<Record>) {
        self.0.push_back(Effect::Write { id, records });
    }
}
