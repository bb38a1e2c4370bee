//! The groups of one partition of `__consumer_offsets`: handles their requests and timers.
//!
//! *Owns*: the table of groups, and when each group's next deadline is due. `classic` and `consumer` handle the requests to a
//! group. Share groups have a table of their own, in `shares`.
//! *Invariants*: a group is in the table while the log has a record of it or a client uses it. The time stored for a
//! group in `deadlines` is never later than the group's next deadline.

mod budgets;
mod cleanup;
mod consumers;
mod deadlines;
mod load;
mod observe;
mod offsets;
mod outcome;
mod shares;
mod strays;
mod transactional;
mod unreplicated;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

pub use observe::{Assigned, GroupStatus, MemberStatus, OffsetStatus, ProgressStatus, Rebalances};
pub(crate) use shares::ShareWrite;

use cleanup::Cleanup;
use deadlines::Deadlines;
use shares::Shares;
use unreplicated::Unreplicated;

use crate::classic::left;
use crate::context::{Context, Writes};
use crate::group::Group;
use crate::offsets::{Offsets, TopicNames};
use crate::pending::Pending;
use crate::{
    Allowance, Effects, Error, Heartbeat, Join, JoinRefused, Leave, ListGroups, Memory, Now, Response, Settings, Sync,
    Ticket, Topics, limits,
};

/// The groups of one partition of `__consumer_offsets`, for one leadership.
#[derive(Debug)]
pub struct Groups {
    settings: Settings,
    stage: Stage,
    entries: BTreeMap<Arc<str>, Box<Entry>>,
    shares: Shares,
    pending: Pending,
    topic_names: TopicNames,
    topics: Rc<dyn Topics>,
    unreplicated: Unreplicated,
    deadlines: Deadlines,
    cleanup: Cleanup,
    writes: Writes,
    rebalances: Rebalances,
    /// The charges of all entries and their offsets.
    memory: Memory,
    allowance: Allowance,
    /// The offset after the last replayed record.
    end_offset: i64,
}

/// Whether the partition's records are loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Loading,
    Loaded,
    Unloaded,
}

/// A group with its offsets.
#[derive(Debug)]
struct Entry {
    group: Group,
    offsets: Offsets,
    /// The offset after the group's last record.
    end_offset: i64,
    /// The time stored for this group in `deadlines`; `u64::MAX` if there is none.
    armed_at: u64,
}

impl Groups {
    /// Creates an empty table of groups. Before [`Groups::on_loaded`], requests get COORDINATOR_LOAD_IN_PROGRESS,
    /// except heartbeats, which succeed.
    pub fn new(settings: Settings, topics: Rc<dyn Topics>) -> Groups {
        Groups {
            settings,
            stage: Stage::Loading,
            entries: BTreeMap::new(),
            shares: Shares::default(),
            pending: Pending::default(),
            topic_names: TopicNames::default(),
            topics,
            unreplicated: Unreplicated::default(),
            deadlines: Deadlines::default(),
            cleanup: Cleanup::default(),
            writes: Writes::default(),
            rebalances: Rebalances::default(),
            memory: Memory::default(),
            allowance: Allowance::default(),
            end_offset: 0,
        }
    }

    /// Handles a JoinGroup request. The response may be delayed until a rebalance completes. A KIP-848 group with members
    /// refuses it: see [`Groups::join_with_catalog`].
    pub fn join(&mut self, now: Now, ticket: Ticket, request: &Join<'_>, effects: &mut Effects) {
        if let Err(error) = self.check_join(request).and_then(|()| self.afford_join(request, effects)) {
            let refused = JoinRefused { error, member_id: request.member_id.into() };
            return effects.answer(ticket, Response::Join(Err(refused)));
        }
        if self.has_consumers(request.group_id) {
            return effects.answer(ticket, Response::Join(Err(Error::InconsistentGroupProtocol.into())));
        }
        self.give_way(request.group_id, effects);
        self.create(request.group_id);
        self.call(request.group_id, now, effects, |group, cx| group.classic.join(cx, ticket, request));
    }

    /// A member asks for its assignment; the leader's request contains the assignments of all members.
    pub fn sync(&mut self, now: Now, ticket: Ticket, request: &Sync<'_>, effects: &mut Effects) {
        let names_protocol = request.protocol_type.is_some() && request.protocol.is_some();
        let error = match self.check_member_request(request.group_id).and_then(|()| self.afford_sync(request, effects))
        {
            Err(error) => error,
            Ok(()) if request.must_name_protocol && !names_protocol => Error::InconsistentGroupProtocol,
            Ok(()) => {
                let handled =
                    self.call(request.group_id, now, effects, |group, cx| group.classic.sync(cx, ticket, request));
                if handled.is_some() {
                    return;
                }
                Error::UnknownMemberId
            }
        };
        effects.answer(ticket, Response::Sync(Err(error)));
    }

    pub fn heartbeat(&mut self, now: Now, ticket: Ticket, request: &Heartbeat<'_>, effects: &mut Effects) {
        let result = match self.check_member_request(request.group_id) {
            Ok(()) => {
                let result = self.touch(request.group_id, now, effects, |group, cx| group.heartbeat(cx, request));
                result.unwrap_or(Err(Error::UnknownMemberId))
            }
            // It is not known yet whether the member exists. If it does not, its next heartbeat gets the error.
            Err(Error::CoordinatorLoadInProgress) => Ok(()),
            Err(error) => Err(error),
        };
        effects.answer(ticket, Response::Heartbeat(result));
    }

    /// Handles a LeaveGroup request, from a member or from an administrator who removes members.
    pub fn leave(&mut self, now: Now, ticket: Ticket, request: &Leave<'_>, effects: &mut Effects) {
        if self.has_consumers(request.group_id) {
            return self.leave_consumers(now, ticket, request, effects);
        }
        let result = self.check_member_request(request.group_id).map(|()| {
            let members = self.call(request.group_id, now, effects, |group, cx| group.classic.leave(cx, request));
            let unknown = || request.members.iter().map(|member| left(member, Err(Error::UnknownMemberId))).collect();
            members.unwrap_or_else(unknown)
        });
        effects.answer(ticket, Response::Leave(result));
    }

    /// Handles DescribeGroups for one group. A KIP-848 group is not found.
    pub fn describe_group(&self, ticket: Ticket, group_id: &str, effects: &mut Effects) {
        let entry = self.entries.get(group_id).filter(|entry| entry.group.consumer().is_none());
        let result = self.check_loaded().and(entry.ok_or(Error::GroupIdNotFound)).map(|it| it.group.classic.describe());
        effects.answer_after(ticket, Response::DescribeGroup(result), self.read_at(Some(group_id)));
    }

    pub fn list_groups(&self, ticket: Ticket, request: &ListGroups<'_>, effects: &mut Effects) {
        let matches =
            |names: &[&str], name| names.is_empty() || names.iter().any(|asked| asked.eq_ignore_ascii_case(name));
        let result = self.check_loaded().map(|()| {
            let groups = self.entries.values().map(|entry| entry.group.list());
            let groups = groups.chain(self.shares.after(None).map(|group| group.list()));
            let groups = groups.filter(|group| matches(&request.types, group.group_type.name()));
            let mut groups: Vec<_> = groups.filter(|group| matches(&request.states, group.state.name())).collect();
            groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
            groups
        });
        effects.answer_after(ticket, Response::ListGroups(result), self.read_at(None));
    }

    /// When to call [`Groups::on_timer`], in monotonic milliseconds; `None`: no timer is needed until the next call.
    pub fn next_deadline(&self) -> Option<u64> {
        let cleanup = if self.stage == Stage::Loaded { self.cleanup.deadline() } else { u64::MAX };
        let of_groups = self.deadlines.first().unwrap_or(u64::MAX).min(self.shares.next_deadline());
        Some(of_groups.min(cleanup)).filter(|deadline| *deadline != u64::MAX)
    }

    /// Handles expired deadlines for a limited number of groups. If more groups are due, `next_deadline` returns a time
    /// in the past. Calling this early is harmless.
    pub fn on_timer(&mut self, now: Now, effects: &mut Effects) {
        for _ in 0..limits::GROUPS_PER_TIMER {
            let Some(group_id) = self.deadlines.due(now.monotonic_ms) else { break };
            self.call(&group_id, now, effects, |group, cx| group.on_deadline(cx));
            self.rearm(&group_id);
        }
        if self.stage == Stage::Loaded {
            self.on_share_timer(now, effects);
            self.clean_up(now, effects);
        }
    }

    fn check_loaded(&self) -> Result<(), Error> {
        match self.stage {
            Stage::Loading => Err(Error::CoordinatorLoadInProgress),
            Stage::Loaded => Ok(()),
            Stage::Unloaded => Err(Error::NotCoordinator),
        }
    }

    fn check_member_request(&self, group_id: &str) -> Result<(), Error> {
        self.check_loaded()?;
        if group_id.is_empty() || group_id.len() > limits::TEXT_BYTES { Err(Error::InvalidGroupId) } else { Ok(()) }
    }

    fn check_join(&self, request: &Join<'_>) -> Result<(), Error> {
        self.check_member_request(request.group_id)?;
        let allowed = self.settings.min_session_timeout_ms..=self.settings.max_session_timeout_ms;
        if !allowed.contains(&request.session_timeout_ms) {
            return Err(Error::InvalidSessionTimeout);
        }
        let texts = [request.client_id, request.client_host, request.fresh_uuid, request.protocol_type];
        let texts =
            texts.into_iter().chain(request.instance_id).chain(request.protocols.iter().map(|known| known.name));
        if texts.into_iter().any(|text| text.len() > limits::TEXT_BYTES) {
            return Err(Error::InvalidRequest);
        }
        if self.shares.has(request.group_id) {
            return Err(Error::InconsistentGroupProtocol);
        }
        let is_known = request.member_id.is_empty() || self.entries.contains_key(request.group_id);
        if is_known { Ok(()) } else { Err(Error::UnknownMemberId) }
    }

    /// The high watermark that a response must wait for, so that it exposes only replicated state. `group_id` is `None`
    /// for a response that covers all groups.
    fn shown_at(&self, group_id: Option<&str>) -> i64 {
        let entry = group_id.and_then(|group_id| self.entries.get(group_id));
        match self.stage {
            // An unknown group may just have been deleted, and its tombstone could be the last record in the log.
            Stage::Loaded => entry.map_or(self.end_offset, |entry| entry.end_offset),
            Stage::Loading | Stage::Unloaded => 0,
        }
    }

    /// As [`Groups::shown_at`], for a request that only reads. It does not wait while replication is stalled.
    fn read_at(&self, group_id: Option<&str>) -> i64 {
        if self.unreplicated.is_stalled() { 0 } else { self.shown_at(group_id) }
    }

    /// Runs `handle` on a group. Returns `None` if the group does not exist.
    fn call<R>(
        &mut self,
        group_id: &str,
        now: Now,
        effects: &mut Effects,
        handle: impl FnOnce(&mut Group, &mut Context<'_>) -> R,
    ) -> Option<R> {
        self.touch(group_id, now, effects, |group, cx| {
            let before = group.memory();
            let result = handle(group, cx);
            *cx.memory = *cx.memory + group.memory() - before;
            result
        })
    }

    /// As [`Groups::call`], for the frequent requests that change only deadlines: counting visits every member.
    fn touch<R>(
        &mut self,
        group_id: &str,
        now: Now,
        effects: &mut Effects,
        handle: impl FnOnce(&mut Group, &mut Context<'_>) -> R,
    ) -> Option<R> {
        let entry = self.entries.get_mut(group_id)?;
        let Groups { settings, writes, rebalances, memory, .. } = self;
        let mut cx = Context { now, settings, effects, writes, rebalances, memory, earliest_deadline: u64::MAX };
        let result = handle(&mut entry.group, &mut cx);
        if cx.earliest_deadline < entry.armed_at {
            self.deadlines.set(entry.group.id(), &mut entry.armed_at, cx.earliest_deadline);
        }
        if entry.is_vacant() {
            self.remove(group_id);
        }
        Some(result)
    }

    /// Sets the group's entry in `deadlines` to its next deadline.
    fn rearm(&mut self, group_id: &str) {
        if let Some(entry) = self.entries.get_mut(group_id) {
            let deadline = entry.group.next_deadline(&self.settings);
            self.deadlines.set(entry.group.id(), &mut entry.armed_at, deadline);
        }
    }

    /// Adds the group to the table if it is not there.
    fn create(&mut self, group_id: &str) {
        if !self.entries.contains_key(group_id) {
            let group_id = Arc::<str>::from(group_id);
            let group = Group::new(group_id.clone());
            self.memory = self.memory + group.memory();
            let entry = Entry { group, offsets: Offsets::default(), end_offset: 0, armed_at: u64::MAX };
            self.entries.insert(group_id, Box::new(entry));
        }
    }

    /// Removes a vacant group, unless an open transaction has offsets for it.
    fn remove(&mut self, group_id: &str) {
        if !self.pending.has_group(&group_id.into())
            && let Some(mut entry) = self.entries.remove(group_id)
        {
            self.memory = self.memory - entry.group.memory();
            self.deadlines.set(entry.group.id(), &mut entry.armed_at, u64::MAX);
        }
    }
}

impl Entry {
    /// Whether the group can be removed from the table: the log has no records of it, and no client uses it.
    fn is_vacant(&self) -> bool {
        self.group.is_vacant() && self.offsets.is_empty()
    }
}
