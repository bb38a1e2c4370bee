//! Which members vote: the binding of initial voters to their data directories, promotions and demotions.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a voter is bound once, to the directory it first connects with, so a voter whose disk was wiped never
//! votes again (KIP-853). The voters change only if a majority of the new ones has just answered the controller. The
//! controller never demotes itself.
//! *Not here*: how brokers join and leave (`members`).
//!
//! After a crash, a newly added voter counts only if another broker had already flushed the fact that the addition
//! was committed.

use std::collections::BTreeSet;

use model::BrokerId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Decision;
use super::members::{self, MembersError};
use super::seats::{SEATS_MIN, choose_seats};
use crate::change::{Action, BindVoter, Change, MemberStep};
use crate::image::{Image, Member};
use crate::request::{Quorum, QuorumVoter};

/// A member answers, or has caught up, if it did so within this time: the election timeout.
const RECENT_MS: u64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum BindVoterError {
    #[error("broker {} is no voter of this cluster", .0.0)]
    NoVoter(BrokerId),
    /// The voter is bound to another directory.
    #[error("voter {} has another data directory, {known}: this one has lost what the voter knew", node.0)]
    OtherDirectory {
        node: BrokerId,
        /// The directory that the voter is bound to.
        known: Uuid,
    },
}

/// Binds a voter to the directory that it connects with, unless it is bound already.
pub fn bind_voter(image: &Image, node: BrokerId, directory_id: Uuid) -> Decision<Result<(), BindVoterError>> {
    match image.voter(node) {
        None => Decision::nothing(Err(BindVoterError::NoVoter(node))),
        Some(voter) => match voter.directory_id {
            Some(known) if known == directory_id => Decision::nothing(Ok(())),
            Some(known) => Decision::nothing(Err(BindVoterError::OtherDirectory { node, known })),
            None => {
                let bind = BindVoter { raft_id: voter.raft_id, directory_id: directory_id.into() };
                Decision::propose(Ok(()), Action::BindVoter(bind))
            }
        },
    }
}

/// Promotes or demotes a member at an operator's request. It gains or loses its seat, too, and the seats are the
/// goal from then on. Promoting a voter only does the latter.
pub fn set_vote(
    image: &Image,
    quorum: &Quorum,
    (node, directory_id): (BrokerId, Uuid),
    votes: bool,
) -> Decision<Result<(), MembersError>> {
    // A voter that has never connected is shown, and so named, with the nil id.
    let member = image.member_on(node).filter(|member| member.directory_id.unwrap_or_default() == directory_id);
    let mut seats = image.seats();
    if votes && image.voter(node).is_some() && member.is_some() && image.voter_goal().is_some() {
        return Decision { outcome: Ok(()), changes: vec![choose_seats(&seats)] };
    }
    let change = match (votes, image.voter(node).is_some(), member) {
        (true, true, _) => Err(MembersError::AlreadyVoter(node)),
        (true, false, None) => Err(MembersError::NoMember(node)),
        (true, false, Some(learner)) => {
            // After a failover, the lost site's brokers must not get their votes back when they return.
            seats.retain(|seat| image.member_on(*seat).is_some() || image.share_site(*seat, node));
            seats.insert(node);
            promote(image, quorum, learner, &seats)
        }
        (false, true, Some(voter)) => {
            seats.remove(&node);
            demote(image, quorum, voter, &seats)
        }
        (false, ..) => Err(MembersError::NoVoter(node)),
    };
    match change {
        Ok(change) => {
            let new_goal = (image.voter_goal().is_some() || !image.are_voters_chosen()).then(|| choose_seats(&seats));
            Decision { outcome: Ok(()), changes: [change].into_iter().chain(new_goal).collect() }
        }
        Err(error) => Decision::nothing(Err(error)),
    }
}

/// Promotes a learner that has a seat and is ready.
pub(super) fn promote_if_due(image: &Image, quorum: &Quorum) -> Option<Change> {
    let seats = image.seats();
    let is_due = |learner: &&Member| seats.contains(&learner.node_id) && is_ready(image, quorum, learner.node_id);
    let due: Vec<&Member> = image.learners().values().filter(is_due).collect();
    // Two voters fail more often than one, so a single voter waits until a third can follow at once.
    let is_too_few = image.voters().len() + due.len() < seats.len().min(SEATS_MIN);
    promote(image, quorum, due.first().filter(|_| !is_too_few)?, &seats).ok()
}

fn promote(
    image: &Image,
    quorum: &Quorum,
    learner: &Member,
    seats: &BTreeSet<BrokerId>,
) -> Result<Change, MembersError> {
    let node = learner.node_id;
    if !is_ready(image, quorum, node) {
        return Err(MembersError::Later(format!("broker {} is down, or has not caught up with the metadata", node.0)));
    }
    check_majority(quorum, quorum.voters.iter().map(|voter| voter.node).chain([node]).collect())?;
    Ok(members::change(MemberStep::Promote, learner, seats))
}

pub(super) fn demote(
    image: &Image,
    quorum: &Quorum,
    voter: &Member,
    seats: &BTreeSet<BrokerId>,
) -> Result<Change, MembersError> {
    let node = voter.node_id;
    if image.voters().len() == 1 {
        return Err(MembersError::Refused(format!("broker {} is the only voter: add another one first", node.0)));
    }
    check_majority(quorum, quorum.voters.iter().map(|other| other.node).filter(|other| *other != node).collect())?;
    if quorum.leader == node {
        return Err(MembersError::IsController(node));
    }
    Ok(members::change(MemberStep::Demote, voter, seats))
}

/// Whether a learner could vote at once.
pub(super) fn is_ready(image: &Image, quorum: &Quorum, node: BrokerId) -> bool {
    let has_caught_up = |learner: &QuorumVoter| learner.node == node && is_recent(learner.caught_up_ms_ago);
    image.lives(node) && quorum.learners.iter().any(has_caught_up)
}

/// Whether a broker votes, and has just answered the controller.
pub(super) fn answers(quorum: &Quorum, node: BrokerId) -> bool {
    quorum.voters.iter().any(|voter| voter.node == node && is_recent(voter.heard_ms_ago))
}

fn check_majority(quorum: &Quorum, voters: Vec<BrokerId>) -> Result<(), MembersError> {
    let members = || quorum.voters.iter().chain(&quorum.learners);
    let is_silent = |node: &BrokerId| !members().any(|member| member.node == *node && is_recent(member.heard_ms_ago));
    let silent: Vec<BrokerId> = voters.iter().copied().filter(is_silent).collect();
    if voters.len() - silent.len() > voters.len() / 2 {
        return Ok(());
    }
    let (voters, silent) = (BrokerId::list(&voters), BrokerId::list(&silent));
    Err(MembersError::Later(format!("the voters would be {voters}, and have no majority: {silent} do not answer")))
}

fn is_recent(ms_ago: Option<u64>) -> bool {
    ms_ago.is_some_and(|ms| ms <= RECENT_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_bound_to_one_directory_only() {
        let (first, second) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let image = Image::empty("c", [Member { raft_id: 4, node_id: BrokerId(3), directory_id: None }]);
        assert_eq!(bind_voter(&image, BrokerId(9), first).outcome, Err(BindVoterError::NoVoter(BrokerId(9))));
        let decision = bind_voter(&image, BrokerId(3), first);
        assert_eq!(decision.outcome, Ok(()));
        let (image, _) = image.apply(2, &decision.changes[0]).unwrap();
        assert_eq!(image.voter(BrokerId(3)).unwrap().directory_id, Some(first));
        assert_eq!(bind_voter(&image, BrokerId(3), first), Decision::nothing(Ok(())));
        let refused = bind_voter(&image, BrokerId(3), second);
        assert_eq!(refused, Decision::nothing(Err(BindVoterError::OtherDirectory { node: BrokerId(3), known: first })));
        let by_force =
            crate::change::Change::new(Action::BindVoter(BindVoter { raft_id: 4, directory_id: second.into() }));
        assert!(image.apply(3, &by_force).is_err());
    }
}
