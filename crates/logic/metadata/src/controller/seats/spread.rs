//! Finds a rack or a site that holds the majority of the votes although it need not, and the votes that should move.
//!
//! *Invariants*: a vote moves only if all moves together leave no such domain, so two racks change nothing. The controller
//! moves votes only within a site, one at a time, and while all voters run. It leaves an operator's choice alone.

use std::collections::BTreeSet;

use model::BrokerId;

use super::{SEATS_MIN, Seats, candidates, goal_of, is_one_too_many, set_seats, voters};
use crate::change::Change;
use crate::image::{Domain, Domains, Image};
use crate::request::Quorum;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrowdedVotes {
    /// See [`Domains::describe`].
    pub domain: (&'static str, String),
    pub votes: usize,
    pub voters: usize,
    /// The voters that should give their votes away, each with the broker that should get it.
    pub moves: Vec<(BrokerId, BrokerId)>,
    /// Whether the controller makes these moves by itself.
    pub is_automatic: bool,
}

/// Gives a further broker a seat. Once it votes, the goal takes the vote from the most crowded rack.
pub(super) fn begin(image: &Image, quorum: &Quorum) -> Option<Change> {
    let racks = || BTreeSet::from_iter(image.brokers().values().filter_map(|broker| broker.rack.as_ref()));
    let rack = |node: BrokerId| image.brokers().get(&node)?.rack.as_ref();
    let mut seats = image.seats();
    // This runs in every tick, so the cheap checks come first.
    let share_rack = BTreeSet::from_iter(seats.iter().map(|seat| rack(*seat))).len() < seats.len();
    let all_vote = seats.iter().all(|seat| image.lives(*seat) && voters::answers(quorum, *seat));
    if image.are_voters_chosen() || !share_rack || !all_vote || racks().len() < SEATS_MIN {
        return None;
    }
    let ready = Vec::from_iter(spare(image, &seats).filter(|node| voters::is_ready(image, quorum, *node)));
    let (_, moves) = out_of_rack(&Domains::of(image), &seats, &ready)?;
    let (from, to) = *moves.first()?;
    let goal = goal_of(image, &seats.iter().map(|seat| if *seat == from { to } else { *seat }).collect())?;
    seats.insert(to);
    Some(set_seats(&seats, Some(goal)))
}

/// The learners that may get a vote unasked. An operator distrusts a demoted one.
fn spare(image: &Image, seats: &Seats) -> impl Iterator<Item = BrokerId> {
    candidates(image, seats).filter(|node| !image.is_demoted(*node))
}

pub(super) fn crowded(image: &Image, voting: &Seats) -> Option<CrowdedVotes> {
    let (domains, spare) = (Domains::of(image), Vec::from_iter(spare(image, voting)));
    let (domain, moves) =
        out_of_site(image, &domains, voting, &spare).or_else(|| out_of_rack(&domains, voting, &spare))?;
    Some(CrowdedVotes {
        domain: domains.describe(domain),
        votes: domains.count(domain, voting),
        voters: voting.len(),
        moves,
        is_automatic: matches!(domain, Domain::Rack(_)) && !image.are_voters_chosen() && !is_one_too_many(voting.len()),
    })
}

type Moves = (Domain, Vec<(BrokerId, BrokerId)>);

fn out_of_rack(domains: &Domains, seats: &Seats, spare: &[BrokerId]) -> Option<Moves> {
    let rack = |node| domains.location(node).rack.map(Domain::Rack);
    let share_site = |from, to| domains.location(from).site == domains.location(to).site;
    let racks_beside = |node: BrokerId| {
        let near = seats.iter().chain(spare).filter(|other| share_site(node, **other));
        BTreeSet::from_iter(near.filter_map(|other| rack(*other))).len()
    };
    moves(domains, (seats, spare), rack, share_site).filter(|(_, moves)| racks_beside(moves[0].0) >= SEATS_MIN)
}

/// Only sites with synchronous replicas count, because only they could go on without an operator.
fn out_of_site(image: &Image, domains: &Domains, seats: &Seats, spare: &[BrokerId]) -> Option<Moves> {
    if domains.site_count() < SEATS_MIN {
        return None;
    }
    let sites = image.placements().flat_map(|placement| placement.sites().to_vec());
    let synchronous = BTreeSet::from_iter(sites.filter(|it| !it.is_asynchronous).map(|it| it.site));
    let homes = domains.homes(image);
    let is_in_use = |site: usize| homes[site] || domains.site_name(site).is_some_and(|name| synchronous.contains(name));
    let site = |node| Some(domains.location(node).site).filter(|it| domains.site_name(*it).is_some()).map(Domain::Site);
    moves(domains, (seats, spare), site, |_, to| is_in_use(domains.location(to).site))
}

/// The domain without which the `seats` have no majority, and the moves to `spare` brokers after which there is none.
fn moves(
    domains: &Domains,
    (seats, spare): (&Seats, &[BrokerId]),
    domain_of: impl Fn(BrokerId) -> Option<Domain>,
    may_move: impl Fn(BrokerId, BrokerId) -> bool,
) -> Option<Moves> {
    let is_fatal = |votes: usize| 2 * votes >= seats.len();
    let mut occupied = seats.iter().filter(|_| seats.len() >= SEATS_MIN).filter_map(|seat| domain_of(*seat));
    let crowded = occupied.find(|domain| is_fatal(domains.count(*domain, seats)))?;
    let (mut after, mut moves) = (seats.clone(), Vec::new());
    while is_fatal(domains.count(crowded, &after)) {
        let from = *after.iter().rfind(|seat| domains.holds(crowded, **seat))?;
        let has_room = |to: BrokerId| domain_of(to).is_some_and(|domain| !is_fatal(domains.count(domain, &after) + 1));
        let free = spare.iter().copied().filter(|to| !after.contains(to) && may_move(from, *to) && has_room(*to));
        let to = free.min_by_key(|to| domains.crowding(*to, after.iter()))?;
        after.remove(&from);
        after.insert(to);
        moves.push((from, to));
    }
    Some((crowded, moves))
}
