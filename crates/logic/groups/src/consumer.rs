//! One KIP-848 group, which Kafka calls a consumer group: the coordinator assigns, and each member moves to its target
//! by itself.
//!
//! ```text
//! group epoch         rises when the members, their subscriptions or the subscribed topics change
//! assignment epoch    follows when the assignor has given each member a target
//! member epoch        follows when the member has given up what is not in its target
//! ```
//!
//! *Invariants*: a request only plans records; the durable fields change when those are replayed. A partition is given to
//! a member only while no other member holds it.
//! *Not here*: offsets.
//!
//! While partitions move, the coordinator asks for more frequent heartbeats, every 200 ms in a small group. A member
//! with a `group.instance.id` keeps its partitions for one session timeout after it closes, and its successor gets
//! them without a rebalance.

mod advance;
mod assign;
mod check;
mod convert;
mod deadline;
mod heartbeat;
mod member;
mod mixed;
mod reconcile;
mod regex;
mod remove;
mod replay;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::TopicId;

pub(crate) use heartbeat::validate;

use crate::assignor::Assignment;
use crate::membership::SessionTimeout;
use crate::record::consumer::{AssignmentEpoch, Change, GroupEpoch};
use crate::{Catalog, Error, GroupState, Record};
use member::Member;
use regex::Regex;

/// The epochs of a group without records. A member epoch of 0 would mean that the member joins.
const FIRST_EPOCH: i32 = 1;
/// The member epoch of a static member that has left and will return.
const AWAY: i32 = -2;

#[derive(Debug, Default)]
pub(crate) struct Group {
    id: Arc<str>,
    epoch: Option<GroupEpoch>,
    assigned: Option<AssignmentEpoch>,
    members: BTreeMap<Arc<str>, Member>,
    regexes: BTreeMap<Arc<str>, Regex>,
    /// The offset after the last record of the fields above.
    end_offset: i64,

    /// How many members hold each partition, assigned or revoking. During a load there may be several.
    holders: BTreeMap<(TopicId, i32), u32>,
    /// How many members are stable, by member epoch.
    stable_members: BTreeMap<i32, u32>,
    classic_members: usize,
    /// The charge for members and regular expressions.
    bytes: usize,

    session_timeout: SessionTimeout,
    /// Members whose records were replayed, and whose timers [`Group::settle`] has yet to start.
    unsettled: BTreeSet<Arc<str>>,
    /// The version of the catalog for which the hash of the topics is known to be right.
    checked_version: Option<i64>,
    /// The assignor does not run before this time.
    assign_at: u64,
    /// Targets for the present group epoch that need more than one batch.
    unwritten: Option<Targets>,
    /// No member expires before this time, because a removal has not been appended.
    expire_at: u64,
    /// The last group epoch that was counted as a rebalance, and whether that rebalance is under way.
    counted: (i32, bool),
}

type Targets = Vec<(Arc<str>, Arc<Assignment>)>;

/// What a request may rely on, beside the group.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) catalog: &'a dyn Catalog,
    /// By how many bytes the budget lets the group grow.
    pub(crate) room: usize,
}

/// The records that one call plans.
#[derive(Debug)]
pub(crate) struct Batch {
    group_id: Arc<str>,
    pub(crate) records: Vec<Record>,
    bytes: usize,
}

impl Batch {
    pub(crate) fn new(group_id: &str) -> Batch {
        Batch { group_id: group_id.into(), records: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, change: &Change<'_>) {
        self.push_record(change.write(&self.group_id));
    }

    fn push_record(&mut self, record: Record) {
        self.bytes += record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
        self.records.push(record);
    }
}

impl Group {
    pub(crate) fn new(id: Arc<str>) -> Group {
        Group { id, ..Group::default() }
    }

    fn group_epoch(&self) -> i32 {
        self.epoch.map_or(FIRST_EPOCH, |epoch| epoch.group_epoch)
    }

    fn assignment_epoch(&self) -> i32 {
        self.assigned.map_or(FIRST_EPOCH, |assigned| assigned.assignment_epoch)
    }

    /// The record of the group epoch, raised by one if `is_raised`.
    fn next_epoch(&self, is_raised: bool) -> GroupEpoch {
        let topics_hash = self.epoch.map_or(0, |epoch| epoch.topics_hash);
        GroupEpoch { group_epoch: self.group_epoch().saturating_add(is_raised.into()), topics_hash }
    }

    pub(crate) fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.group_epoch() > self.assignment_epoch() {
            GroupState::Assigning
        } else if self.stable_in(self.assignment_epoch()) < self.members.len() {
            GroupState::Reconciling
        } else {
            GroupState::Stable
        }
    }

    fn stable_in(&self, member_epoch: i32) -> usize {
        self.stable_members.get(&member_epoch).map_or(0, |count| *count as usize)
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Whether the log has no record of the group.
    pub(crate) fn is_vacant(&self) -> bool {
        self.epoch.is_none() && self.assigned.is_none() && self.members.is_empty() && self.regexes.is_empty()
    }

    fn with_instance_id(&self, instance_id: &str) -> Option<&Member> {
        self.members.values().find(|member| member.profile.instance_id.as_deref() == Some(instance_id))
    }

    /// Checks that the member exists and, if `instance_id` is given, that the member holds it.
    fn member(&self, member_id: &str, instance_id: Option<&str>) -> Result<&Member, Error> {
        match (self.members.get(member_id), instance_id) {
            (Some(member), None) => Ok(member),
            (Some(member), Some(_)) if member.profile.instance_id.as_deref() == instance_id => Ok(member),
            (_, Some(instance_id)) if self.with_instance_id(instance_id).is_some() => Err(Error::FencedInstanceId),
            _ => Err(Error::UnknownMemberId),
        }
    }
}
