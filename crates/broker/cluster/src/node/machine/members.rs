//! Keeps raft's configuration equal to the members in the image, and does for learners what raft does only for voters.
//!
//! *Which core*: metadata.
//! *Invariants*: a membership entry has our `Change` as its context, and only that is decoded: raft's codec never parses
//! bytes from a peer. A node without a vote neither campaigns nor leads.
//! *Not here*: which members there should be (controller).

use metadata::change::{ChangeMember, MemberStep};
use metadata::image::Member;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, Message, MessageType};
use raft::{INVALID_ID, StateRole};

use super::{ELECTION_TICKS, Machine};
use crate::raft_log::open::BOOTSTRAP;

pub(super) fn for_raft(change: &ChangeMember) -> ConfChangeV2 {
    let mut single = ConfChangeSingle { node_id: change.raft_id, ..ConfChangeSingle::default() };
    single.set_change_type(match change.step() {
        MemberStep::Admit | MemberStep::Demote => ConfChangeType::AddLearnerNode,
        MemberStep::Promote => ConfChangeType::AddNode,
        MemberStep::Remove => ConfChangeType::RemoveNode,
    });
    ConfChangeV2 { changes: vec![single].into(), ..ConfChangeV2::default() }
}

impl Machine {
    /// Whether this node is the group's only member, now and in all entries that it has yet to apply.
    pub(in crate::node) fn is_alone(&self) -> bool {
        self.image.members().all(|member| member.raft_id == self.me.raft_id)
            && !self.raw.store().changes_members_above(self.image.version())
    }

    /// Passes a committed change, which the image has already, on to raft.
    pub(super) fn change_member(&mut self, change: &ChangeMember) -> Result<(), String> {
        if self.rules.injected.promote_in_name_only.is_on() && change.step() == MemberStep::Promote {
            return Ok(());
        }
        let conf_state = self.raw.apply_conf_change(&for_raft(change)).map_err(|error| error.to_string())?;
        self.raw.mut_store().set_conf_state(conf_state);
        let raft = &mut self.raw.raft;
        // This node was elected while its demotion was on the way. Raft would let it go on leading.
        if raft.state != StateRole::Follower && !raft.promotable() {
            raft.become_follower(raft.term, INVALID_ID);
        }
        if change.step() == MemberStep::Remove {
            self.memory_bytes.retain(|node, _| node.0 != change.node || *node == self.me.node_id);
            self.rules.memory_bytes = self.memory_bytes.values().copied().fold(u64::MAX, u64::min);
        }
        Ok(())
    }

    /// Makes raft send a snapshot to a member that has just joined, instead of the cluster's whole history.
    pub(super) fn offer_snapshot(&self, answer: &mut Message) {
        if answer.get_msg_type() == MessageType::MsgAppendResponse
            && answer.reject
            && answer.reject_hint <= BOOTSTRAP.0
            && let Some(index) = Member::admitted_at(answer.from)
        {
            answer.request_snapshot = index;
        }
    }

    /// Makes a learner forget a silent leader, which it would otherwise name as the controller for ever. A voter
    /// forgets the leader when it campaigns.
    pub(super) fn forget_silent_leader(&mut self) {
        let raft = &mut self.raw.raft;
        if !raft.promotable() && raft.leader_id != INVALID_ID && raft.election_elapsed >= 2 * ELECTION_TICKS {
            raft.become_follower(raft.term, INVALID_ID);
        }
    }
}
