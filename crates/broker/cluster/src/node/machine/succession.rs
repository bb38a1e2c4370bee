//! Handles peers whose process has exited. The controller fences such a broker at once. If the peer was the raft
//! leader, its followers elect a new leader without waiting for the election timeout.
//!
//! *Which core*: metadata.
//! *Invariants*: a refused connection counts only against the incarnation and the term that the voter had when it was
//! dialed; the new leader is elected by raft's rules: the refusal only starts the election earlier.
//! *Why* the voters campaign one after the other: if all began at once, each would vote for itself, and none would be
//! elected before a time-out.

use model::{BrokerEpoch, BrokerId, Monotonic};
use raft::{INVALID_ID, StateRole};

use super::Machine;

/// A member's state at the time when this broker began to dial it.
#[derive(Clone, Copy, Debug)]
pub struct DialedMember {
    raft_id: u64,
    incarnation: Option<(BrokerId, BrokerEpoch)>,
    /// The term, if the voter was the leader.
    led: Option<u64>,
    at: Monotonic,
}

impl Machine {
    pub(in crate::node) fn member_to_dial(&self, raft_id: u64, now: Monotonic) -> DialedMember {
        let broker = self.image.member(raft_id).and_then(|member| self.image.brokers().get(&member.node_id));
        let raft = &self.raw.raft;
        DialedMember {
            raft_id,
            incarnation: broker.map(|broker| (broker.id, broker.epoch)),
            led: (raft.leader_id == raft_id).then_some(raft.term),
            at: now,
        }
    }

    pub(in crate::node) fn on_refused(&mut self, dialed: &DialedMember, now: Monotonic) {
        if let Some((broker, epoch)) = dialed.incarnation {
            self.refusals.on_refused(broker, epoch, dialed.at);
        }
        let raft = &self.raw.raft;
        if dialed.led == Some(raft.term) && raft.leader_id == dialed.raft_id && raft.state == StateRole::Follower {
            self.gone_leader = Some((raft.term, dialed.raft_id));
            self.succeed(dialed.raft_id);
        } else if self.gone_leader == Some((raft.term, dialed.raft_id)) && raft.state == StateRole::PreCandidate {
            // This node's first campaign fails if the other voters are still following the dead leader. Campaign again,
            // because by now they have noticed its exit.
            self.campaign();
        }
        self.run_controller_duties(now);
    }

    pub(in crate::node) fn on_reached(&mut self, raft_id: u64) {
        let broker = self.image.member(raft_id).map(|member| member.node_id);
        broker.into_iter().for_each(|broker| self.refusals.on_reached(broker));
    }

    pub(in crate::node) fn others_may_elect(&self, now: Monotonic) -> bool {
        let voters = self.image.voters();
        let others = voters.values().filter(|voter| voter.raft_id != self.me.raft_id);
        others.filter(|voter| !self.refusals.still_refuses(voter.node_id, now)).count() > voters.len() / 2
    }

    /// Stops following the leader `gone`, so that this node can vote for another voter. The remaining voters campaign
    /// in the order of their raft ids: the first at once, the second after two ticks, and each further one a tick
    /// later.
    fn succeed(&mut self, gone: u64) {
        let voters = self.raw.store().conf_state().voters.clone();
        let turn = voters.into_iter().filter(|voter| *voter != gone && *voter < self.me.raft_id).count();
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term, INVALID_ID);
        self.set_election_timeout();
        if turn == 0 {
            self.campaign();
        } else {
            let raft = &mut self.raw.raft;
            raft.election_elapsed = raft.randomized_election_timeout().saturating_sub(turn + 1);
        }
    }

    pub(in crate::node) fn transfer_leadership(&mut self, why: &str, now: Monotonic) {
        // A node that was deposed since the last turn would forward the transfer to its successor.
        self.watch_leadership();
        let raft = &self.raw.raft;
        if self.controller_term.is_none() || raft.lead_transferee.is_some() {
            return;
        }
        if let Some(successor) = self.best_successor(now) {
            tracing::info!("{why}; handing the controller's role to another broker");
            self.raw.transfer_leader(successor);
        }
    }

    pub(super) fn campaign(&mut self) {
        if self.writing.installs {
            self.writing.then_campaign = true;
            return;
        }
        // Raft would let a learner campaign. If it declines because a change of the members has yet to be applied, the
        // election time-out begins the next campaign.
        if self.raw.raft.promotable() && !self.must_not_campaign() {
            let _ = self.raw.campaign();
        }
    }
}
