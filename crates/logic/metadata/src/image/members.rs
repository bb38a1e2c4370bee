//! The members of the metadata group. Every broker is one: a voter, or a learner, which gets the log but has no vote.
//!
//! *Which core*: any. Pure.
//! *Invariants*: there is a voter; a node has at most one member; a raft id is never used again.
//! *Not here*: when members change (`controller::members`, `controller::voters`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::BrokerId;
use uuid::Uuid;

use super::{Delta, Image};
use crate::change::{BindVoter, ChangeMember, MemberStep, SetSeats, VoterGoal};

/// The raft ids of initial voters are below this, those of brokers that joined later above.
const JOINED: u64 = 1 << 32;

/// A member of the metadata group: a broker with a specific data directory (KIP-853).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's id in raft; never 0.
    pub raft_id: u64,
    pub node_id: BrokerId,
    /// The id of the member's data directory; `None` until an initial voter first connects. Its messages are ignored
    /// until then.
    pub directory_id: Option<Uuid>,
}

impl Member {
    /// A voter of the initial configuration. `directory_id` is `None` if it is not known yet.
    pub fn initial(node_id: BrokerId, directory_id: Option<Uuid>) -> Member {
        Member { raft_id: u64::from(node_id.0.unsigned_abs()) + 1, node_id, directory_id }
    }

    /// The member that the log entry `index` admits.
    pub fn joined(index: u64, node_id: BrokerId, directory_id: Uuid) -> Member {
        Member { raft_id: JOINED + index, node_id, directory_id: Some(directory_id) }
    }

    /// The index of the log entry that admitted the member with this raft id; `None` for an initial voter.
    pub fn admitted_at(raft_id: u64) -> Option<u64> {
        raft_id.checked_sub(JOINED)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Members {
    pub(super) voters: BTreeMap<u64, Member>,
    pub(super) learners: BTreeMap<u64, Member>,
    /// Empty until the members first change.
    pub(super) seats: BTreeSet<BrokerId>,
    pub(super) goal: Option<VoterGoal>,
    pub(super) are_chosen: bool,
}

impl Members {
    pub(super) fn initial(voters: impl IntoIterator<Item = Member>) -> Members {
        Members { voters: voters.into_iter().map(|voter| (voter.raft_id, voter)).collect(), ..Members::default() }
    }
}

impl Image {
    /// The members that vote, by raft id.
    pub fn voters(&self) -> &BTreeMap<u64, Member> {
        &self.members.voters
    }

    /// The members that do not vote, by raft id.
    pub fn learners(&self) -> &BTreeMap<u64, Member> {
        &self.members.learners
    }

    /// The voters, and then the learners.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.voters().values().chain(self.learners().values())
    }

    pub fn member(&self, raft_id: u64) -> Option<&Member> {
        self.voters().get(&raft_id).or_else(|| self.learners().get(&raft_id))
    }

    pub fn member_on(&self, node: BrokerId) -> Option<&Member> {
        self.members().find(|member| member.node_id == node)
    }

    /// The member of a broker, if it votes.
    pub fn voter(&self, node: BrokerId) -> Option<&Member> {
        self.voters().values().find(|voter| voter.node_id == node)
    }

    pub fn is_only_voter(&self, raft_id: u64) -> bool {
        self.voters().keys().eq([&raft_id])
    }

    /// The brokers that should vote. A seat outlasts the loss of a disk, and its learner is promoted once it is ready.
    pub fn seats(&self) -> BTreeSet<BrokerId> {
        self.members.seats.iter().copied().chain(self.voters().values().map(|voter| voter.node_id)).collect()
    }

    /// `None` while the seats are the goal.
    pub fn voter_goal(&self) -> Option<&VoterGoal> {
        self.members.goal.as_ref()
    }

    /// Whether an operator has added or removed a voter. Earlier releases kept no record, so their operators may have.
    pub fn are_voters_chosen(&self) -> bool {
        self.members.are_chosen || !self.was_created_with_choices()
    }

    pub(super) fn set_seats(&mut self, set: &SetSeats) {
        let members = Arc::make_mut(&mut self.members);
        (members.seats, members.goal) = (set.seats.iter().copied().map(BrokerId).collect(), set.goal.clone());
        members.are_chosen |= set.are_chosen;
    }

    /// Whether a member with this raft id has been removed, as opposed to one that a later entry admits.
    pub fn has_removed(&self, raft_id: u64) -> bool {
        self.member(raft_id).is_none() && Member::admitted_at(raft_id).is_none_or(|index| index <= self.version)
    }

    pub(super) fn bind_voter(&mut self, bind: &BindVoter) -> Result<(), String> {
        let voter = Arc::make_mut(&mut self.members).voters.get_mut(&bind.raft_id);
        let voter = voter.ok_or_else(|| format!("no voter {} to bind", bind.raft_id))?;
        let directory_id = bind.directory_id.into();
        if *voter.directory_id.get_or_insert(directory_id) != directory_id {
            return Err(format!("{voter:?} is not bound to {directory_id}"));
        }
        Ok(())
    }

    pub(super) fn change_member(&mut self, change: &ChangeMember) -> Result<(), String> {
        let (raft_id, node_id) = (change.raft_id, BrokerId(change.node));
        let member = Member { raft_id, node_id, directory_id: change.directory_id.map(Into::into) };
        let is_new = self.member_on(node_id).is_none() && Member::admitted_at(raft_id) == Some(self.version);
        let Members { voters, learners, seats, .. } = Arc::make_mut(&mut self.members);
        let take = |from: &mut BTreeMap<u64, Member>| from.remove(&raft_id) == Some(member);
        let fits = match change.step() {
            MemberStep::Admit => is_new && learners.insert(raft_id, member).is_none(),
            MemberStep::Promote => take(learners) && voters.insert(raft_id, member).is_none(),
            MemberStep::Demote => take(voters) && learners.insert(raft_id, member).is_none() && !voters.is_empty(),
            MemberStep::Remove => take(learners),
        };
        *seats = change.seats.iter().copied().map(BrokerId).collect();
        if fits { Ok(()) } else { Err(format!("{change:?} does not fit the members")) }
    }

    pub(super) fn unregister(&mut self, broker: BrokerId, delta: &mut Delta) -> Result<(), String> {
        Arc::make_mut(&mut self.brokers).remove(&broker).ok_or_else(|| format!("no broker {}", broker.0))?;
        self.recount_if_shards_changed();
        Arc::make_mut(&mut self.broker_configs).remove(&Some(broker));
        Arc::make_mut(&mut self.defaults).remove(&broker);
        Arc::make_mut(&mut self.declared_settings).remove(&broker);
        Arc::make_mut(&mut self.members).seats.remove(&broker);
        delta.brokers.insert(broker);
        delta.broker_configs.extend([None, Some(broker)]);
        Ok(())
    }
}
