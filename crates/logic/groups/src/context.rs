//! The context in which a group handles one call: the time, the settings, and the buffers for its effects.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::transaction::Producer;

use crate::classic::StaticJoin;
use crate::coordinator::ShareWrite;
use crate::{
    Effects, Memory, Missed, Now, Rebalances, Record, Response, Settings, Ticket, TopicResult, WriteId, membership,
};

/// The current time, the settings, and the buffers that collect the call's effects.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) settings: &'a Settings,
    pub(crate) effects: &'a mut Effects,
    pub(crate) writes: &'a mut Writes,
    pub(crate) rebalances: &'a mut Rebalances,
    /// The charges of all groups.
    pub(crate) memory: &'a mut Memory,
    /// The earliest deadline that this call has set.
    pub(crate) earliest_deadline: u64,
}

impl Context<'_> {
    /// Returns the monotonic time `ms` milliseconds from now, and schedules the group's `on_deadline` to run by then.
    pub(crate) fn deadline_in(&mut self, ms: impl Into<i64>) -> u64 {
        let deadline = self.now.monotonic_ms.saturating_add_signed(ms.into().max(0));
        self.earliest_deadline = self.earliest_deadline.min(deadline);
        deadline
    }

    pub(crate) fn max_members(&self) -> usize {
        membership::members_max(self.settings.max_group_size)
    }

    pub(crate) fn answer(&mut self, ticket: Ticket, response: Response) {
        self.effects.answer(ticket, response);
    }

    /// Asks the caller to append `records`; `purpose` decides what happens when the outcome is known.
    pub(crate) fn write(&mut self, records: Vec<Record>, purpose: Purpose) -> WriteId {
        self.writes.start(records, purpose, self.effects)
    }
}

/// Why a batch was written. This decides what happens when it is replicated or fails.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// The offsets of a commit; `topics` is for the response.
    CommitOffsets {
        ticket: Ticket,
        topics: Vec<TopicResult>,
    },
    /// Tombstones of offsets; `topics` is for the response.
    DeleteOffsets {
        ticket: Ticket,
        topics: Vec<TopicResult>,
    },
    /// Tombstones of a group and its offsets. A large group needs several batches.
    DeleteGroup {
        ticket: Ticket,
        group_id: Arc<str>,
        is_last: bool,
    },
    /// The assignments of a generation.
    Assignment {
        group_id: Arc<str>,
    },
    /// A static member's new member id.
    StaticJoin(Box<StaticJoin>),
    /// Records that no request waits for, such as that of a group whose last member has left.
    Unawaited,
    /// Tombstones of offsets that have expired, and the moves of strays.
    Cleanup,
    /// The moves of strays that precede a commit.
    Parking,
    /// Records of a KIP-848 group, or those that change a group's protocol.
    Consumer(Box<Written>),
    Share(Box<ShareWrite>),
}

/// What follows a write of a KIP-848 group.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) group_id: Arc<str>,
    /// The response, if the batch is replicated.
    pub(crate) answer: Option<(Ticket, Response)>,
    /// From the group's config. The group may exist only once the batch is replayed.
    pub(crate) session_timeout_ms: Option<i32>,
    /// The members that the batch removes for a missed deadline.
    pub(crate) removed: Vec<(Missed, Arc<str>)>,
}

impl Written {
    pub(crate) fn new(group_id: &str) -> Written {
        Written { group_id: group_id.into(), answer: None, session_timeout_ms: None, removed: Vec::new() }
    }
}

/// The batches whose outcome is not known yet.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    last_id: u64,
    purposes: BTreeMap<WriteId, Purpose>,
}

impl Writes {
    pub(crate) fn start(&mut self, records: Vec<Record>, purpose: Purpose, effects: &mut Effects) -> WriteId {
        self.start_in(None, records, purpose, effects)
    }

    pub(crate) fn start_in(
        &mut self,
        transaction: Option<Producer>,
        records: Vec<Record>,
        purpose: Purpose,
        effects: &mut Effects,
    ) -> WriteId {
        self.last_id += 1;
        let id = WriteId(self.last_id);
        self.purposes.insert(id, purpose);
        effects.write_in(transaction, id, records);
        id
    }

    pub(crate) fn purpose(&self, id: WriteId) -> Option<&Purpose> {
        self.purposes.get(&id)
    }

    /// Removes a write whose outcome is known, and returns its purpose; `None` if the write belongs to an earlier
    /// leadership.
    pub(crate) fn finish(&mut self, id: WriteId) -> Option<Purpose> {
        self.purposes.remove(&id)
    }

    /// Removes all writes and returns their purposes, oldest first.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Purpose> + use<> {
        std::mem::take(&mut self.purposes).into_values()
    }
}
