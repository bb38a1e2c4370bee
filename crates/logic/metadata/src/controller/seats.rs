//! Which brokers should vote: the goal for the number of voters and their sites, and the steps towards it.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the seats are the goal, as the cluster was created or as an operator has changed them. The removal of a
//! broker with a seat, or a vote that leaves a crowded rack (`spread`), makes the two differ. The image then keeps the goal
//! until it is met again, or until an operator sets a vote. A vote that the goal moves is added before the other is taken,
//! so the voters never become fewer on the way.
//! *Not here*: when a promotion or demotion is safe (`voters`).
//! *Why* a broker of another site stands in: two voters survive no failure, while three survive one.

mod spread;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use model::BrokerId;

use super::{MembersError, voters};
use crate::change::{Action, Change, ConfigChange, ConfigOwner, ConfigRecord, SetConfigs, SetSeats, VoterGoal};
use crate::image::{DRAINING, Domains, Image};
use crate::request::Quorum;
pub use spread::CrowdedVotes;

/// Fewer voters survive no failure. A cluster that grows to this many brokers makes all of them voters.
pub(super) const SEATS_MIN: usize = 3;

type Seats = BTreeSet<BrokerId>;

/// The next change that brings the voters nearer to the goal.
///
/// # Errors
/// A demotion is due, but cannot take place yet.
pub fn approach_voter_goal(image: &Image, quorum: &Quorum) -> Result<Option<Change>, MembersError> {
    if let Some(promotion) = voters::promote_if_due(image, quorum) {
        return Ok(Some(promotion));
    }
    let Some(goal) = image.voter_goal() else { return Ok(spread::begin(image, quorum)) };
    let (before, count) = (image.seats(), goal.count as usize);
    let ready = Vec::from_iter(candidates(image, &before).filter(|node| voters::is_ready(image, quorum, *node)));
    let (mut seats, lacking) = (before.clone(), lacking_sites(image, goal, &before));
    if seats.len() < count {
        for _ in seats.len()..attainable(count, seats.len() + ready.len()) {
            seats.extend(best_replacement(image, goal, &seats, ready.iter().copied()));
        }
    } else if seats.len() > count && count >= SEATS_MIN {
        let domains = Domains::of(image);
        let is_surplus = |node: &BrokerId| {
            let site = site(image, *node);
            goal.sites.is_empty()
                || seats_in(image, &before, site) > goal.sites.iter().filter(|wanted| *wanted == site).count()
        };
        let cost = |node: &BrokerId| {
            let in_rack = domains.location(*node).rack.map(|_| domains.crowding(*node, before.iter()).in_rack);
            (image.voter(*node).is_some(), image.lives(*node), Reverse(in_rack), *node == quorum.leader)
        };
        let Some(stand_in) = before.iter().copied().filter(is_surplus).min_by_key(cost) else { return Ok(None) };
        seats.remove(&stand_in);
        match image.voter(stand_in) {
            Some(_) if image.voters().len() <= count => return Ok(None),
            Some(voter) => return voters::demote(image, quorum, voter, &seats).map(Some),
            None => {}
        }
    } else if lacking.is_empty() {
        return Ok(Some(set_seats(&seats, None)));
    } else {
        // The leaders may have moved to another site since the goal was set.
        let is_harmless =
            |site| 2 * (seats_in(image, &before, site) + 1) < count || !standby_sites(image).contains(site);
        let is_wanted = |site| lacking.contains(&site) && is_harmless(site);
        seats.extend(best_replacement(
            image,
            goal,
            &before,
            ready.into_iter().filter(|node| is_wanted(site(image, *node))),
        ));
    }
    Ok((seats != before).then(|| set_seats(&seats, Some(goal.clone()))))
}

/// The seats after `node` has left the cluster, and the changes that come before it steps out.
pub(super) fn vacate(image: &Image, node: BrokerId) -> (Seats, Vec<Change>) {
    let (before, mut seats) = (image.seats(), image.seats());
    let had_seat = seats.remove(&node);
    let goal = image.voter_goal().cloned().or_else(|| goal_of(image, &before));
    let Some(goal) = goal.filter(|_| had_seat) else { return (seats, Vec::new()) };
    let mut changes = vec![set_seats(&before, Some(goal))];
    // A voter is a learner until the next request removes it, and must not inherit its own seat meanwhile.
    if image.voter(node).is_some() && image.brokers().contains_key(&node) && !image.is_draining(node) {
        let configs = vec![ConfigRecord { name: DRAINING.into(), value: Some("true".into()) }];
        let drain = ConfigChange { owner: Some(ConfigOwner::Broker(node.0)), configs };
        changes.push(Change::new(Action::SetConfigs(SetConfigs { changes: vec![drain] })));
    }
    (seats, changes)
}

/// The goal that these seats meet; `None` if they survive as many failures without one of them.
fn goal_of(image: &Image, seats: &Seats) -> Option<VoterGoal> {
    // Without placements, a rack such as `r1` is only a rack, and any other serves as well.
    let has_sites = seats.len() >= SEATS_MIN
        && (image.placements().next().is_some()
            || image.brokers().values().any(|broker| broker.site() != broker.rack.as_deref()));
    let sites = seats.iter().filter(|_| has_sites).map(|node| site(image, *node).to_owned()).collect();
    (!is_one_too_many(seats.len())).then_some(VoterGoal { count: seats.len() as u32, sites })
}

fn is_one_too_many(voters: usize) -> bool {
    voters > SEATS_MIN && voters.is_multiple_of(2)
}

fn set_seats(seats: &Seats, goal: Option<VoterGoal>) -> Change {
    Change::new(Action::SetSeats(SetSeats {
        seats: seats.iter().map(|node| node.0).collect(),
        goal,
        are_chosen: false,
    }))
}

/// Makes the seats the goal, on an operator's word.
pub(super) fn choose_seats(seats: &Seats) -> Change {
    let seats = seats.iter().map(|node| node.0).collect();
    Change::new(Action::SetSeats(SetSeats { seats, goal: None, are_chosen: true }))
}

/// The learners that could get a seat.
fn candidates(image: &Image, seats: &Seats) -> impl Iterator<Item = BrokerId> {
    let learners = image.learners().values().map(|learner| learner.node_id);
    learners.filter(|node| !seats.contains(node) && !image.is_draining(*node))
}

/// How many of these brokers should vote. Short of the goal, an even number would only add a voter that can fail.
fn attainable(goal: usize, brokers: usize) -> usize {
    if brokers >= goal { goal } else { brokers.saturating_sub(usize::from(brokers.is_multiple_of(2))) }
}

/// Prefers a site that lacks a voter, then the rack with the fewest voters, then the site with the fewest.
fn best_replacement(
    image: &Image,
    goal: &VoterGoal,
    seats: &Seats,
    nodes: impl Iterator<Item = BrokerId>,
) -> Option<BrokerId> {
    let lacking = lacking_sites(image, goal, seats);
    let domains = Domains::of(image);
    nodes.filter(|node| !seats.contains(node)).min_by_key(|node| {
        let crowding = domains.crowding(*node, seats.iter());
        (!lacking.contains(&site(image, *node)), crowding.in_rack, crowding.in_site)
    })
}

/// The site of each vote of the goal that no seat meets.
fn lacking_sites<'a>(image: &Image, goal: &'a VoterGoal, seats: &Seats) -> Vec<&'a str> {
    let mut lacking = Vec::from_iter(goal.sites.iter().map(String::as_str));
    for seat in seats {
        if let Some(index) = lacking.iter().position(|wanted| *wanted == site(image, *seat)) {
            lacking.remove(index);
        }
    }
    lacking
}

/// Empty for a broker without a rack.
fn site(image: &Image, node: BrokerId) -> &str {
    image.site(node).unwrap_or_default()
}

fn seats_in(image: &Image, seats: &Seats, wanted: &str) -> usize {
    seats.iter().filter(|seat| site(image, **seat) == wanted).count()
}

/// The sites that placements name, but that lead nothing.
fn standby_sites(image: &Image) -> BTreeSet<String> {
    let (mut leading, mut others) = (BTreeSet::new(), BTreeSet::new());
    for placement in image.placements() {
        let mut sites = placement.sites().iter().map(|it| it.site.clone());
        leading.extend(sites.next());
        others.extend(sites);
    }
    &others - &leading
}

/// How the voters fall short of the goal, or of what the brokers would allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterGap {
    /// The controller closes this gap as soon as the brokers are ready.
    Missing {
        voting: usize,
        wanted: usize,
    },
    /// A broker of another site stands in for a voter of this one.
    Displaced {
        site: String,
    },
    /// An operator's choice or an earlier build has left fewer than three voters, among three or more brokers.
    Few {
        voters: usize,
    },
    Even {
        voters: usize,
    },
    /// The metadata would stop with a site that leads nothing.
    Standby {
        site: String,
        votes: usize,
        voters: usize,
    },
    Crowded(CrowdedVotes),
}

pub fn voter_gaps(image: &Image) -> Vec<VoterGap> {
    let (seats, goal, mut gaps) = (image.seats(), image.voter_goal(), Vec::new());
    let wanted = goal.map_or(seats.len(), |goal| {
        let (count, brokers) = (goal.count as usize, seats.len() + candidates(image, &seats).count());
        attainable(count, brokers).max(seats.len().min(count))
    });
    // An initial voter that has never run is not registered.
    let voting = Seats::from_iter(image.brokers().keys().copied().filter(|node| image.voter(*node).is_some()));
    let voters = voting.len();
    if voters < wanted {
        return vec![VoterGap::Missing { voting: voters, wanted }];
    } else if voters < SEATS_MIN && image.brokers().len() >= SEATS_MIN {
        gaps.push(VoterGap::Few { voters });
    } else if is_one_too_many(voters) {
        gaps.push(VoterGap::Even { voters });
    }
    gaps.extend(spread::crowded(image, &voting).map(VoterGap::Crowded));
    for site in standby_sites(image) {
        let votes = seats_in(image, &voting, &site);
        gaps.extend((2 * votes >= voters).then_some(VoterGap::Standby { site, votes, voters }));
    }
    if let Some(goal) = goal.filter(|goal| voters >= goal.count as usize) {
        let lacking = BTreeSet::from_iter(lacking_sites(image, goal, &voting));
        gaps.extend(lacking.into_iter().map(|site| VoterGap::Displaced { site: site.to_owned() }));
    }
    gaps
}
