//! The table of share groups, and the requests of their members and of operators.
//!
//! *Invariants*: a share group is in the table exactly while the log has a record of it. No request gives an id to both
//! a share group and a group of another kind. A request that is refused writes nothing.
//! *Why* a table of their own: share groups have no committed offsets, never change their kind, and do not expire.

mod progress;
mod timer;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use model::share::{ShareConfig, Starts};
use model::{PartitionId, TopicId};

pub(crate) use writes::ShareWrite;

use super::{Deadlines, Groups};
use crate::effects::Notices;
use crate::record::share::Change;
use crate::share::{self, Group, Surroundings};
use crate::{Budget, Catalog, Effects, Error, Memory, Now, Record, Refusal, Response, ShareHeartbeat, Ticket};
use timer::Session;

#[derive(Debug, Default)]
pub(super) struct Shares {
    entries: BTreeMap<Arc<str>, Box<Entry>>,
    deadlines: Deadlines,
}

#[derive(Debug)]
struct Entry {
    group: Group,
    /// The time stored for this group in `deadlines`; `u64::MAX` if there is none.
    armed_at: u64,
}

impl Shares {
    pub(super) fn get(&self, group_id: &str) -> Option<&Group> {
        self.entries.get(group_id).map(|entry| &entry.group)
    }

    fn get_mut(&mut self, group_id: &str) -> Option<&mut Group> {
        self.entries.get_mut(group_id).map(|entry| &mut entry.group)
    }

    pub(super) fn has(&self, group_id: &str) -> bool {
        self.entries.contains_key(group_id)
    }

    /// The groups after `group_id`, or all of them, sorted by id.
    pub(super) fn after<'a>(&'a self, group_id: Option<&str>) -> impl Iterator<Item = &'a Group> + use<'a> {
        let bound = group_id.map_or(Bound::Unbounded, Bound::Excluded);
        self.entries.range::<str, _>((bound, Bound::Unbounded)).map(|(_, entry)| &entry.group)
    }
}

impl Groups {
    pub fn share_heartbeat(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: &ShareHeartbeat<'_>,
        catalog: &dyn Catalog,
        config: &ShareConfig,
        effects: &mut Effects,
    ) {
        let group_id = request.group_id;
        let planned = share::validate(request).and_then(|()| {
            self.plan_share(group_id, catalog, effects, |group, around| group.heartbeat(now, around, request, config))
        });
        let (beat, records) = match planned {
            Ok(planned) => planned,
            Err(refusal) => {
                return self.write_shares(ticket, Response::ShareHeartbeat(Err(refusal)), Vec::new(), effects);
            }
        };
        let session = Session {
            group_id: group_id.into(),
            member_id: request.member_id.into(),
            timeout_ms: config.session_timeout_ms,
        };
        self.shares.renew(now, &session);
        let response = Response::ShareHeartbeat(Ok(beat));
        if records.is_empty() {
            effects.answer_after(ticket, response, self.shares.get(group_id).map_or(0, Group::members_end_offset));
        } else {
            self.write_heartbeat((ticket, response), session, records, effects);
        }
    }

    /// Handles ShareGroupDescribe for one group.
    pub fn describe_share_group(&self, ticket: Ticket, group_id: &str, catalog: &dyn Catalog, effects: &mut Effects) {
        let described = self.share(group_id).map(|group| group.describe(catalog));
        effects.answer_after(ticket, Response::DescribeShareGroup(described), self.read_at(None));
    }

    /// Answers with the progress in all topics that clients can see. An id without a share group has none.
    pub fn describe_share_offsets(&self, ticket: Ticket, group_id: &str, effects: &mut Effects) {
        let is_listed = |id: TopicId| self.topics.find(id.into()).is_some_and(|topic| !topic.is_hidden);
        let group = self.check_loaded().map(|()| self.shares.get(group_id));
        let progress = group.map(|group| group.map_or_else(Vec::new, |group| group.progress(is_listed)));
        effects.answer_after(ticket, Response::DescribeShareOffsets(progress), self.shown_at(None));
    }

    /// Sets the start offsets of a share group without members to `offsets`, and creates the group if necessary. Each
    /// topic is identified by the id with which it was created. For each partition whose leader has answered, `starts`
    /// has the same offset together with the leader epochs of the leader's log.
    pub fn alter_share_offsets(
        &mut self,
        ticket: Ticket,
        group_id: &str,
        offsets: &[(PartitionId, i64)],
        starts: &Starts,
        catalog: &dyn Catalog,
        effects: &mut Effects,
    ) {
        let (result, records) = split(self.plan_share(group_id, catalog, effects, |group, around| {
            group.reset_start_offsets(around, offsets, starts)
        }));
        self.write_shares(ticket, Response::AlterShareOffsets(result), records, effects);
    }

    /// Makes topics new to an empty group again. Topics go by their first ids.
    pub fn delete_share_offsets(&mut self, ticket: Ticket, group_id: &str, topics: &[TopicId], effects: &mut Effects) {
        let (result, records) = split(self.empty_share(group_id).map(|group| {
            let deleted: BTreeSet<_> = topics.iter().copied().collect();
            (topics.iter().map(|id| group.has_topic(*id)).collect(), group.delete_topics(|id| deleted.contains(&id)))
        }));
        self.write_shares(ticket, Response::DeleteShareOffsets(result), records, effects);
    }

    pub(super) fn delete_share_group(&mut self, ticket: Ticket, group_id: &str, effects: &mut Effects) {
        let tombstones = |group: &Group| ((), group.changes().map(|change| change.tombstone(group_id)).collect());
        let (result, records) = split(self.empty_share(group_id).map(tombstones));
        self.write_shares(ticket, Response::DeleteGroup(result.map_err(|refusal| refusal.error)), records, effects);
    }

    pub(super) fn replay_share(&mut self, offset: i64, group_id: &str, change: Change<'_>) {
        let Shares { entries, deadlines } = &mut self.shares;
        if !entries.contains_key(group_id) {
            let group = Group::new(group_id);
            self.memory = self.memory + group.memory();
            entries.insert(group.id().clone(), Box::new(Entry { group, armed_at: u64::MAX }));
        }
        let Some(entry) = entries.get_mut(group_id) else { return };
        self.memory = self.memory - entry.group.memory();
        entry.group.replay(offset, change);
        if entry.group.is_vacant() {
            deadlines.set(entry.group.id(), &mut entry.armed_at, u64::MAX);
            entries.remove(group_id);
        } else {
            self.memory = self.memory + entry.group.memory();
        }
    }

    fn share(&self, group_id: &str) -> Result<&Group, Error> {
        self.check_member_request(group_id).and_then(|()| self.shares.get(group_id).ok_or(Error::GroupIdNotFound))
    }

    fn empty_share(&self, group_id: &str) -> Result<&Group, Refusal> {
        let group = self.share(group_id)?;
        group.check_empty().map(|()| group)
    }

    /// Plans the records of a request that may create its group.
    fn plan_share<T>(
        &mut self,
        group_id: &str,
        catalog: &dyn Catalog,
        effects: &mut Effects,
        plan: impl FnOnce(&mut Group, &mut Surroundings<'_>) -> Result<T, Refusal>,
    ) -> Result<(T, Vec<Record>), Refusal> {
        self.check_member_request(group_id)?;
        if self.entries.contains_key(group_id) {
            let why =
                "the group is a consumer group, not a share group: use another group id, or delete the group first";
            return Err(Refusal::new(Error::GroupIdNotFound, why));
        }
        let room = |budget| self.allowance.room(budget, !self.shares.has(group_id));
        let room = Memory { groups: room(Budget::Groups), members: room(Budget::Members) };
        let (settings, topics) = (&self.settings, &*self.topics);
        let mut around = Surroundings { settings, catalog, topics, room, exceeded: None, records: Vec::new() };
        let result = match self.shares.get_mut(group_id) {
            Some(group) => plan(group, &mut around),
            None => {
                let mut group = Group::new(group_id);
                around.take(Budget::Groups, group.memory().groups).and_then(|()| plan(&mut group, &mut around))
            }
        };
        around.exceeded.into_iter().for_each(|budget| effects.over_budget(group_id, budget));
        Ok((result?, around.records))
    }
}

fn split<T, E>(planned: Result<(T, Vec<Record>), E>) -> (Result<T, E>, Vec<Record>) {
    planned.map_or_else(|error| (Err(error), Vec::new()), |(value, records)| (Ok(value), records))
}
