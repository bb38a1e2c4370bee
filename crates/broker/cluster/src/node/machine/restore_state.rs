//! Whether this node runs on a *copy*: a data directory restored from a backup, a snapshot or a clone, which may have
//! forgotten votes, terms and entries.
//!
//! ```text
//! at start:   the original directory             a copy, with a peer listener     a copy, without one
//!                    |                                     |                               |
//!                    v       on_forgotten_registration     v                               v
//!                  Intact -------------------------> RestoredMember                RestoredStandalone
//!                   ^  ^                                   |                               |
//!                   |  '---------- on_registered ----------'                               |
//!                   '------------- on_registered ------------------------------------------'
//!
//! in RestoredMember:   Pending --on_leader_message--> Passed    once no voter is awaited, or one leader has sent
//!                                                               HEARTBEATS_PROVING_MAJORITY heartbeats
//! ```
//!
//! *Invariants*: the [`StaleLeaderCheck`] survives every transition, so a process that has passed it never repeats it.
//! *Not here*: what a copy may do in an election, and which voters it awaits (`restore`).

use super::{ELECTION_TICKS, HEARTBEAT_TICKS};
use crate::raft_log::origin::Origin;

/// A leader that sends this many heartbeats in one term must still have a majority. Without answers from a majority, it
/// would have stepped down after one election timeout, or after two if answers from before a pause still counted.
const HEARTBEATS_PROVING_MAJORITY: usize = 3 * ELECTION_TICKS / HEARTBEAT_TICKS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestoreState {
    /// The data directory is not known to be restored from a backup, or the node has caught up since the restore.
    Intact(StaleLeaderCheck),
    /// A cluster member whose data directory was restored from a backup, and which has not caught up yet. It may have
    /// forgotten votes and entries, so it votes and answers leaders only when that is known to be safe.
    RestoredMember(StaleLeaderCheck),
    /// A broker without a peer listener whose data directory was restored from a backup. It waits for no other member.
    /// The broker from which the backup was taken may still run, and use the same remote store.
    RestoredStandalone,
}

/// Whether a node that was restored from a backup may answer a leader yet. The node may have forgotten a newer term, in
/// which that leader was deposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StaleLeaderCheck {
    /// The restored node answers no leader yet. It has left this many `heartbeats` of the leader of `term` unanswered.
    Pending { term: u64, heartbeats: usize },
    /// The restored node has caught up with every term that it may have forgotten, and answers leaders.
    Passed,
}

impl StaleLeaderCheck {
    const NOT_BEGUN: StaleLeaderCheck = StaleLeaderCheck::Pending { term: 0, heartbeats: 0 };
}

impl RestoreState {
    pub(super) fn at_start(origin: Origin, has_peer_listener: bool) -> RestoreState {
        match origin {
            Origin::Original => RestoreState::Intact(StaleLeaderCheck::NOT_BEGUN),
            Origin::Copy | Origin::CopyWithLostVoters if has_peer_listener => {
                RestoreState::RestoredMember(StaleLeaderCheck::NOT_BEGUN)
            }
            Origin::Copy | Origin::CopyWithLostVoters => RestoreState::RestoredStandalone,
        }
    }

    pub(super) fn is_restored_member(self) -> bool {
        matches!(self, RestoreState::RestoredMember(_))
    }

    /// Whether raft may see a leader's appends, heartbeats and snapshots.
    pub(super) fn may_answer_leader(self) -> bool {
        !matches!(self, RestoreState::RestoredMember(StaleLeaderCheck::Pending { .. }))
    }

    /// Marks the data directory as restored from a backup. Call this when another member knows a registration of this
    /// broker that this node's raft log lacks.
    pub(super) fn on_forgotten_registration(&mut self) {
        *self = RestoreState::RestoredMember(self.stale_leader_check());
    }

    /// Ends the restrictions after a restore. Call this once the broker registration of this process is applied, which
    /// proves that the node has caught up.
    pub(super) fn on_registered(&mut self) {
        *self = RestoreState::Intact(self.stale_leader_check());
    }

    /// Counts a message from the leader of `leader_term`, and decides whether this restored node may answer leaders
    /// from now on. `is_tick_heartbeat` says that the message is a periodic heartbeat. `awaits_voters` says that this
    /// node still lacks the status of a voter that it must hear from.
    pub(super) fn on_leader_message(&mut self, leader_term: u64, is_tick_heartbeat: bool, awaits_voters: bool) {
        let RestoreState::RestoredMember(StaleLeaderCheck::Pending { term, heartbeats }) = self else { return };
        if is_tick_heartbeat {
            *heartbeats = if *term == leader_term { *heartbeats + 1 } else { 1 };
            *term = leader_term;
        }
        if *heartbeats >= HEARTBEATS_PROVING_MAJORITY || !awaits_voters {
            *self = RestoreState::RestoredMember(StaleLeaderCheck::Passed);
        }
    }

    fn stale_leader_check(self) -> StaleLeaderCheck {
        match self {
            RestoreState::Intact(check) | RestoreState::RestoredMember(check) => check,
            RestoreState::RestoredStandalone => StaleLeaderCheck::NOT_BEGUN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RestoreState::{Intact, RestoredMember, RestoredStandalone};
    use super::StaleLeaderCheck::Passed;
    use super::*;

    fn pending(term: u64, heartbeats: usize) -> StaleLeaderCheck {
        StaleLeaderCheck::Pending { term, heartbeats }
    }

    #[test]
    fn the_origin_and_the_peer_listener_decide_the_first_state() {
        for (origin, has_peer_listener, expected) in [
            (Origin::Original, true, Intact(pending(0, 0))),
            (Origin::Original, false, Intact(pending(0, 0))),
            (Origin::Copy, true, RestoredMember(pending(0, 0))),
            (Origin::Copy, false, RestoredStandalone),
            (Origin::CopyWithLostVoters, true, RestoredMember(pending(0, 0))),
            (Origin::CopyWithLostVoters, false, RestoredStandalone),
        ] {
            assert_eq!(RestoreState::at_start(origin, has_peer_listener), expected, "{origin:?}, {has_peer_listener}");
        }
    }

    #[test]
    fn each_event_leads_to_the_state_in_the_drawing() {
        type Event = fn(&mut RestoreState);
        let registered: Event = RestoreState::on_registered;
        let forgotten_registration: Event = RestoreState::on_forgotten_registration;
        let heartbeat_of_term_5: Event = |state| state.on_leader_message(5, true, true);
        let append: Event = |state| state.on_leader_message(5, false, true);
        let append_with_all_voters_heard: Event = |state| state.on_leader_message(5, false, false);
        let almost_proof = HEARTBEATS_PROVING_MAJORITY - 1;
        // The state before, the event, the state after, and whether the node then answers a leader.
        let table = [
            (Intact(pending(0, 0)), registered, Intact(pending(0, 0)), true),
            (Intact(pending(0, 0)), heartbeat_of_term_5, Intact(pending(0, 0)), true),
            (Intact(pending(0, 0)), append_with_all_voters_heard, Intact(pending(0, 0)), true),
            (Intact(pending(5, 2)), forgotten_registration, RestoredMember(pending(5, 2)), false),
            (Intact(Passed), forgotten_registration, RestoredMember(Passed), true),
            (RestoredMember(pending(5, 2)), heartbeat_of_term_5, RestoredMember(pending(5, 3)), false),
            (RestoredMember(pending(4, almost_proof)), heartbeat_of_term_5, RestoredMember(pending(5, 1)), false),
            (RestoredMember(pending(5, almost_proof)), heartbeat_of_term_5, RestoredMember(Passed), true),
            (RestoredMember(pending(4, 2)), append, RestoredMember(pending(4, 2)), false),
            (RestoredMember(pending(0, 0)), append_with_all_voters_heard, RestoredMember(Passed), true),
            (RestoredMember(pending(5, 2)), registered, Intact(pending(5, 2)), true),
            (RestoredMember(Passed), heartbeat_of_term_5, RestoredMember(Passed), true),
            (RestoredMember(Passed), registered, Intact(Passed), true),
            (RestoredStandalone, heartbeat_of_term_5, RestoredStandalone, true),
            (RestoredStandalone, registered, Intact(pending(0, 0)), true),
        ];
        for (row, (mut state, event, expected, answers)) in table.into_iter().enumerate() {
            event(&mut state);
            assert_eq!((state, state.may_answer_leader()), (expected, answers), "row {row}");
        }
    }
}
