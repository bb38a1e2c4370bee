//! One share group (KIP-932): its members, their assignments, and its progress in each partition.
//!
//! *Invariants*: a request only plans records; the durable fields change when those are replayed. A partition is
//! assigned only with or after two records: the one that counts its topic's partitions, and the one with its start
//! offset (see `start`).
//! *Why* the assignor's targets are not in the log: members may share a partition, so none waits for another. Each takes
//! its target at its next heartbeat, and a new coordinator assigns again from what the members were told.
//! *Not here*: locks and deliveries, which the leader of each partition keeps.

mod assign;
mod heartbeat;
mod progress;
mod replay;
mod sessions;
mod start;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::TopicId;

pub(crate) use heartbeat::validate;
pub(crate) use progress::after_store;

use crate::assignor::Assignment;
use crate::membership::{Session, SessionTimeout};
use crate::memory::GROUP_BYTES;
use crate::record::share::{Change, Current, GroupEpoch, Profile};
use crate::{Budget, Catalog, Error, Memory, Record, Refusal, Settings, Topics};
use progress::Topic;

#[derive(Debug, Default)]
pub(crate) struct Group {
    id: Arc<str>,
    epoch: Option<GroupEpoch>,
    members: BTreeMap<Arc<str>, Member>,
    /// By member id. In a compacted log, such a record may come before that of its member.
    currents: BTreeMap<Arc<str>, Current>,
    /// By the first id of each topic.
    topics: BTreeMap<TopicId, Topic>,
    /// The offset after the last record that is not a partition's state. Heartbeats need not wait for acknowledgements.
    members_end_offset: i64,
    /// Without `ranges_bytes`.
    memory: Memory,
    ranges_bytes: usize,

    session_timeout: SessionTimeout,
    /// The version of the catalog for which the members' targets are right.
    assigned_version: Option<i64>,
    /// The assignor does not run before this time.
    assign_at: u64,
    /// The first start that each partition's leader has named, until one is stored.
    noted_starts: BTreeMap<model::PartitionId, model::share::Progress>,
}

#[derive(Debug)]
struct Member {
    profile: Arc<Profile>,
    /// `None`: the member keeps what it has.
    target: Option<Arc<Assignment>>,
    session: Session,
}

impl Group {
    pub(crate) fn new(id: &str) -> Group {
        Group { id: id.into(), memory: Memory { groups: GROUP_BYTES + id.len(), members: 0 }, ..Group::default() }
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.id
    }

    pub(crate) fn memory(&self) -> Memory {
        self.memory + Memory { groups: self.ranges_bytes, members: 0 }
    }

    pub(crate) fn ranges_bytes(&self) -> usize {
        self.ranges_bytes
    }

    pub(crate) fn members_end_offset(&self) -> i64 {
        self.members_end_offset
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether the log has no record of the group.
    pub(crate) fn is_vacant(&self) -> bool {
        self.epoch.is_none() && self.members.is_empty() && self.currents.is_empty() && self.topics.is_empty()
    }

    fn group_epoch(&self) -> i32 {
        self.epoch.map_or(0, |epoch| epoch.0)
    }

    fn next_epoch(&self) -> i32 {
        self.group_epoch().saturating_add(1)
    }

    fn raise_epoch(&self) -> Record {
        Change::Epoch(Some(GroupEpoch(self.next_epoch()))).write(&self.id)
    }

    fn current(&self, member_id: &str) -> Current {
        self.currents.get(member_id).cloned().unwrap_or_default()
    }
}

/// What a request may rely on beside the group, and what it has planned so far.
pub(crate) struct Surroundings<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) catalog: &'a dyn Catalog,
    pub(crate) topics: &'a dyn Topics,
    /// By how many bytes the budgets let the group grow.
    pub(crate) room: Memory,
    pub(crate) exceeded: Option<Budget>,
    pub(crate) records: Vec<Record>,
}

impl Surroundings<'_> {
    pub(crate) fn take(&mut self, budget: Budget, bytes: usize) -> Result<(), Refusal> {
        let (room, what) = match budget {
            Budget::Groups => (&mut self.room.groups, "groups and their progress"),
            Budget::Members => (&mut self.room.members, "members"),
        };
        if bytes > *room {
            self.exceeded = Some(budget);
            return Err(Refusal::new(
                Error::GroupMaxSizeReached,
                format!("the coordinator has no memory left for {what}"),
            ));
        }
        *room -= bytes;
        Ok(())
    }
}
