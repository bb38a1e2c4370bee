//! Whether this node runs on a *copy*: a data directory restored from a backup, a snapshot or a clone, which may have
//! forgotten votes, terms and entries.
//!
//! ```text
//! at start:   the original directory             a copy, with a peer listener     a copy, without one
//!                    |                                     |                               |
//!                    v       on_forgotten_registration     v                               v
//!                  Intact ---------------------------> MemberCopy                    StandaloneCopy
//!                   ^  ^                                   |                               |
//!                   |  '---------- on_registered ----------'                               |
//!                   '------------- on_registered ------------------------------------------'
//!
//! within MemberCopy:   Pending --on_leader_message--> Passed    once no voter is awaited, or one leader has sent
//!                                                               HEARTBEATS_AS_PROOF heartbeats
//! ```
//!
//! *Invariants*: the [`TermCheck`] survives every transition, so a process that has passed it never repeats it.
//! *Not here*: what a copy may do in an election, and which voters it awaits (`restore`).

use super::{ELECTION_TICKS, HEARTBEAT_TICKS};
use crate::raft_log::origin::Origin;

/// A leader that sends this many heartbeats in one term has a majority. It would step down after an election timeout
/// without answers from a majority, or after two if it still had answers from before a pause.
const HEARTBEATS_AS_PROOF: usize = 3 * ELECTION_TICKS / HEARTBEAT_TICKS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyState {
    /// The directory is not known to be a copy, or it is a copy that has caught up.
    Intact(TermCheck),
    /// A copy in a cluster, which has not caught up yet. It limits its part in raft.
    MemberCopy(TermCheck),
    /// The copy of a broker without a peer listener. It hears no other member and waits for none, but it may share the
    /// remote store with its original.
    StandaloneCopy,
}

/// Whether a copy may answer a leader. The copy may have forgotten a newer term, in which that leader was deposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TermCheck {
    /// The copy answers no leader. It has left this many `heartbeats` of the leader of `term` unanswered.
    Pending { term: u64, heartbeats: usize },
    /// The copy has caught up with every term that it may have forgotten.
    Passed,
}

impl TermCheck {
    const NOT_BEGUN: TermCheck = TermCheck::Pending { term: 0, heartbeats: 0 };
}

impl CopyState {
    pub(super) fn at_start(origin: Origin, has_peer_listener: bool) -> CopyState {
        match origin {
            Origin::Original => CopyState::Intact(TermCheck::NOT_BEGUN),
            Origin::Copy | Origin::CopyWithLostVoters if has_peer_listener => {
                CopyState::MemberCopy(TermCheck::NOT_BEGUN)
            }
            Origin::Copy | Origin::CopyWithLostVoters => CopyState::StandaloneCopy,
        }
    }

    pub(super) fn is_member_copy(self) -> bool {
        matches!(self, CopyState::MemberCopy(_))
    }

    /// Whether raft may see a leader's appends, heartbeats and snapshots.
    pub(super) fn may_answer_leader(self) -> bool {
        !matches!(self, CopyState::MemberCopy(TermCheck::Pending { .. }))
    }

    /// Another member knows a registration of this broker that this node's log lacks, so the directory is a copy.
    pub(super) fn on_forgotten_registration(&mut self) {
        *self = CopyState::MemberCopy(self.term_check());
    }

    /// This process's registration is applied, so the node has caught up.
    pub(super) fn on_registered(&mut self) {
        *self = CopyState::Intact(self.term_check());
    }

    /// The leader of `leader_term` has sent a message. `is_tick_heartbeat`: the message is a heartbeat that the
    /// leader's timer has caused. `awaits_voters`: this node has not yet heard all the voters that it must hear.
    pub(super) fn on_leader_message(&mut self, leader_term: u64, is_tick_heartbeat: bool, awaits_voters: bool) {
        let CopyState::MemberCopy(TermCheck::Pending { term, heartbeats }) = self else { return };
        if is_tick_heartbeat {
            *heartbeats = if *term == leader_term { *heartbeats + 1 } else { 1 };
            *term = leader_term;
        }
        if *heartbeats >= HEARTBEATS_AS_PROOF || !awaits_voters {
            *self = CopyState::MemberCopy(TermCheck::Passed);
        }
    }

    fn term_check(self) -> TermCheck {
        match self {
            CopyState::Intact(check) | CopyState::MemberCopy(check) => check,
            CopyState::StandaloneCopy => TermCheck::NOT_BEGUN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CopyState::{Intact, MemberCopy, StandaloneCopy};
    use super::TermCheck::Passed;
    use super::*;

    fn pending(term: u64, heartbeats: usize) -> TermCheck {
        TermCheck::Pending { term, heartbeats }
    }

    #[test]
    fn the_origin_and_the_peer_listener_decide_the_first_state() {
        for (origin, has_peer_listener, expected) in [
            (Origin::Original, true, Intact(pending(0, 0))),
            (Origin::Original, false, Intact(pending(0, 0))),
            (Origin::Copy, true, MemberCopy(pending(0, 0))),
            (Origin::Copy, false, StandaloneCopy),
            (Origin::CopyWithLostVoters, true, MemberCopy(pending(0, 0))),
            (Origin::CopyWithLostVoters, false, StandaloneCopy),
        ] {
            assert_eq!(CopyState::at_start(origin, has_peer_listener), expected, "{origin:?}, {has_peer_listener}");
        }
    }

    #[test]
    fn each_event_leads_to_the_state_in_the_drawing() {
        type Event = fn(&mut CopyState);
        let registered: Event = CopyState::on_registered;
        let forgotten_registration: Event = CopyState::on_forgotten_registration;
        let heartbeat_of_term_5: Event = |state| state.on_leader_message(5, true, true);
        let append: Event = |state| state.on_leader_message(5, false, true);
        let append_with_all_voters_heard: Event = |state| state.on_leader_message(5, false, false);
        let almost_proof = HEARTBEATS_AS_PROOF - 1;
        // The state before, the event, the state after, and whether the node then answers a leader.
        let table = [
            (Intact(pending(0, 0)), registered, Intact(pending(0, 0)), true),
            (Intact(pending(0, 0)), heartbeat_of_term_5, Intact(pending(0, 0)), true),
            (Intact(pending(0, 0)), append_with_all_voters_heard, Intact(pending(0, 0)), true),
            (Intact(pending(5, 2)), forgotten_registration, MemberCopy(pending(5, 2)), false),
            (Intact(Passed), forgotten_registration, MemberCopy(Passed), true),
            (MemberCopy(pending(5, 2)), heartbeat_of_term_5, MemberCopy(pending(5, 3)), false),
            (MemberCopy(pending(4, almost_proof)), heartbeat_of_term_5, MemberCopy(pending(5, 1)), false),
            (MemberCopy(pending(5, almost_proof)), heartbeat_of_term_5, MemberCopy(Passed), true),
            (MemberCopy(pending(4, 2)), append, MemberCopy(pending(4, 2)), false),
            (MemberCopy(pending(0, 0)), append_with_all_voters_heard, MemberCopy(Passed), true),
            (MemberCopy(pending(5, 2)), registered, Intact(pending(5, 2)), true),
            (MemberCopy(Passed), heartbeat_of_term_5, MemberCopy(Passed), true),
            (MemberCopy(Passed), registered, Intact(Passed), true),
            (StandaloneCopy, heartbeat_of_term_5, StandaloneCopy, true),
            (StandaloneCopy, registered, Intact(pending(0, 0)), true),
        ];
        for (row, (mut state, event, expected, answers)) in table.into_iter().enumerate() {
            event(&mut state);
            assert_eq!((state, state.may_answer_leader()), (expected, answers), "row {row}");
        }
    }
}
