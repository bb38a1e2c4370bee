//! What the coordinator asks of its caller: responses to send and batches to append.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::Response;

/// The time of a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Never goes back. Deadlines are in this time.
    pub monotonic_ms: u64,
    /// Since the Unix epoch. Timestamps in records are in this time.
    pub wall_ms: i64,
}

/// Identifies a response that the caller owes to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// A batch that the coordinator asked for. Ids are never reused by the same [`crate::Groups`].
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
        /// Wait until the partition's high watermark has reached this offset; 0: send at once. If the leadership ends
        /// before, answer [`crate::Error::NotCoordinator`].
        after: i64,
    },
    /// Append the records as one batch, for acks=-1, with the current time as their timestamps.
    Write {
        /// The caller reports the outcome with this id, for example to [`crate::Groups::on_replicated`].
        id: WriteId,
        /// Never empty.
        records: Vec<Record>,
    },
    /// Tell operators.
    Report(Removal),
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
    /// A heartbeat, within the session timeout.
    Heartbeat,
    /// A new member's join was not answered for so long that its client has probably given up.
    FirstJoin,
    /// A JoinGroup, within the rebalance timeout.
    Join,
    /// A SyncGroup, within the rebalance timeout.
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

/// The effects of one or more calls, in order. The caller owns it and reuses it.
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

    pub(crate) fn write(&mut self, id: WriteId, records: Vec<Record>) {
        self.0.push_back(Effect::Write { id, records });
    }
}
