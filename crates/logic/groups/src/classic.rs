//! One classic group: its generation, its members, and the phase of its rebalance.
//!
//! ```text
//! Empty -> Preparing -> Completing -> Stable       members join, the leader assigns, the assignment is replicated
//!             ^-------------+-----------+           a member joins, leaves or fails
//!             +-> Empty                             the last member has left
//! ```
//!
//! *Invariants*: the generation, members and assignments of a stable or empty group match its most recently appended
//! record. A rebalance in progress exists only in memory. Each parked request belongs to a member, and is answered when
//! the member is removed.
//! *Not here*: offsets.

mod deadline;
mod handover;
mod join;
mod leave;
mod members;
mod memory;
mod rebalance;
mod replay;
mod static_member;
mod sync;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

pub(crate) use leave::left;
pub(crate) use members::Member;
pub(crate) use static_member::StaticJoin;
pub(crate) use view::{Subscriptions, UnusedSince};

use crate::context::Context;
use crate::{Effects, Error, GroupState, Heartbeat, JoinRefused, Response, Ticket, WriteId};
use members::{Members, Parked};

/// The protocol type whose subscriptions name topics.
pub(crate) const CONSUMER: &str = "consumer";

#[derive(Debug)]
pub(crate) struct Group {
    id: Arc<str>,
    /// Empty if the group never had members.
    protocol_type: Arc<str>,
    generation: i32,
    protocol: Option<Arc<str>>,
    leader: Option<Arc<str>>,
    /// Wall-clock time of the last state change; -1 if the group's record is in an old version without this field.
    state_timestamp_ms: i64,
    members: Members,
    /// The value of the group's newest record in the log. During a rebalance the fields above are newer than it.
    /// The members' subscriptions and assignments share its memory.
    recorded: Option<Bytes>,

    phase: Phase,
    /// Member ids that were issued to clients that have not joined with them yet, each with its expiry time.
    pending: BTreeMap<Arc<str>, u64>,
}

/// The phase of the group's rebalance. Deadlines are in monotonic time.
#[derive(Debug)]
enum Phase {
    Empty,
    Preparing {
        deadline: u64,
        initial: Option<InitialDelay>,
    },
    /// Waits for the leader's assignment, and then for its replication.
    Completing {
        sync_deadline: u64,
        write: Option<WriteId>,
    },
    /// Members that have not synced by the deadline are removed.
    Stable {
        sync_deadline: u64,
    },
}

/// The first rebalance of an empty group is delayed, so that more members can join.
#[derive(Debug)]
struct InitialDelay {
    /// How much longer the delay may be extended.
    remaining_ms: i64,
    /// Whether a member has joined since the last extension.
    has_new_member: bool,
}

impl Group {
    pub(crate) fn new(id: Arc<str>) -> Group {
        Group {
            id,
            protocol_type: Arc::default(),
            generation: 0,
            protocol: None,
            leader: None,
            state_timestamp_ms: -1,
            members: Members::default(),
            recorded: None,
            phase: Phase::Empty,
            pending: BTreeMap::new(),
        }
    }

    pub(crate) fn state(&self) -> GroupState {
        match self.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Preparing { .. } => GroupState::PreparingRebalance,
            Phase::Completing { .. } => GroupState::CompletingRebalance,
            Phase::Stable { .. } => GroupState::Stable,
        }
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.id
    }

    /// Whether the group has no members. Clients that got a member id may still join.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.phase, Phase::Empty)
    }

    /// Whether the group has no replicated assignment for its members yet.
    pub(crate) fn is_rebalancing(&self) -> bool {
        matches!(self.phase, Phase::Preparing { .. } | Phase::Completing { .. })
    }

    /// Whether the group has neither members nor clients that are about to join.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_empty() && self.pending.is_empty()
    }

    /// Whether the group is unused and the log has no record of it.
    pub(crate) fn is_vacant(&self) -> bool {
        self.is_unused() && self.recorded.is_none()
    }

    pub(crate) fn heartbeat(&mut self, cx: &mut Context<'_>, request: &Heartbeat<'_>) -> Result<(), Error> {
        self.members.check(request.member_id, request.instance_id)?;
        if request.generation != self.generation {
            return Err(Error::IllegalGeneration);
        }
        self.touch(cx, request.member_id);
        if matches!(self.phase, Phase::Preparing { .. }) { Err(Error::RebalanceInProgress) } else { Ok(()) }
    }

    /// Checks an offset commit, which counts as a heartbeat. A commit without a generation is allowed only if the group
    /// is empty.
    pub(crate) fn check_commit(
        &mut self,
        cx: &mut Context<'_>,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(), Error> {
        if (generation < 0 && self.is_empty()) || cx.settings.injected.take_any_commit.is_on() {
            return Ok(());
        }
        self.members.check(member_id, instance_id)?;
        if generation != self.generation {
            return Err(Error::IllegalGeneration);
        }
        if matches!(self.phase, Phase::Completing { .. }) {
            return Err(Error::RebalanceInProgress);
        }
        self.touch(cx, member_id);
        Ok(())
    }

    /// Checks a commit within a transaction. Older producers name no member, and a rebalance refuses nothing.
    pub(crate) fn check_transactional_commit(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(), Error> {
        if generation < 0 && (self.is_empty() || (member_id.is_empty() && instance_id.is_none())) {
            return Ok(());
        }
        self.members.check(member_id, instance_id)?;
        if generation == self.generation { Ok(()) } else { Err(Error::IllegalGeneration) }
    }

    /// Extends the member's session, unless the member has a parked request. In that case the session deadline is
    /// ignored or, for a new member, limits how long its join may stay parked.
    fn touch(&mut self, cx: &mut Context<'_>, member_id: &str) {
        if let Some(member) = self.members.get_mut(member_id).filter(|member| member.parked == Parked::None) {
            member.session_deadline = cx.deadline_in(member.session_timeout_ms);
        }
    }

    /// Removes a member or a pending member, and answers its parked request. Returns true only if a full member was
    /// removed.
    fn remove(&mut self, cx: &mut Context<'_>, member_id: &str) -> bool {
        self.pending.remove(member_id);
        let mut removed = self.members.remove(member_id);
        if let Some(member) = &mut removed {
            refuse(cx.effects, member, Error::UnknownMemberId);
        }
        removed.is_some()
    }

    /// Starts a rebalance if a member was removed. If a rebalance was already waiting for clients to join, and all
    /// others have joined, completes its join phase.
    fn on_removed(&mut self, cx: &mut Context<'_>, was_member: bool) {
        if was_member || matches!(self.phase, Phase::Preparing { .. }) {
            self.rebalance(cx);
        }
    }
}

/// Answers the member's parked request, if it has one, with an error.
fn refuse(effects: &mut Effects, member: &mut Member, error: Error) {
    match std::mem::take(&mut member.parked) {
        Parked::None => {}
        Parked::Join(ticket) => {
            // Without an id the client joins as a new member.
            let is_removed = error == Error::UnknownMemberId;
            refuse_join(effects, ticket, error, if is_removed { Arc::default() } else { member.id.clone() });
        }
        Parked::Sync(ticket) => effects.answer(ticket, Response::Sync(Err(error))),
    }
}

fn refuse_join(effects: &mut Effects, ticket: Ticket, error: Error, member_id: Arc<str>) {
    effects.answer(ticket, Response::Join(Err(JoinRefused { error, member_id })));
}
