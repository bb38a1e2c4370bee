//! Moves replicas that must not stay where they are: on a broker that leaves, on a full disk, or in a crowded rack.
//!
//! *Invariants*: each goes to the least loaded of the brokers that suit it best, so that it need not move again.

use super::disks::{DISK_SHARE_HIGH, DISK_SHARE_LOW};
use super::heirs;
use super::layout::{Layout, Part};
use super::planner::{BrokerState, Goal, Stuck};
use super::scale::{Role, Scale};

/// Empties the brokers in `state`. A rebuilt replica rather shares a rack than stays missing; a drain can wait.
pub(super) fn brokers(layout: &mut Layout, state: BrokerState, goal: Goal) -> Vec<Stuck> {
    if layout.nodes.iter().all(|node| node.state != state) {
        return Vec::new();
    }
    let is_last_of_site =
        |from| !(0..layout.nodes.len()).any(|it| layout.nodes[it].stays() && layout.share_site(from, it));
    let gives_up_site = Vec::from_iter((0..layout.nodes.len()).map(|it| goal == Goal::Drain && is_last_of_site(it)));
    // Producers must not begin to wait for another site, unless the operator gives this one up.
    let keeps_sites = |layout: &Layout, part: &Part, from: usize, to| {
        let is_used = || gives_up_site[from] || part.replicas.iter().any(|other| layout.share_site(*other, to));
        layout.keeps_sites(part, from, to) || !part.is_placed && is_used()
    };
    let must_leave = |layout: &Layout, _: &Part, from: usize| layout.nodes[from].state == state;
    let suits = |layout: &Layout, part: &Part, from, to| {
        let shares_rack = |node: usize| layout.crowding(&part.replicas, node, from).in_rack > 0;
        let lacks_rack = |node: usize| layout.nodes[node].location.rack.is_none();
        let keeps_racks = || !shares_rack(to) || shares_rack(from) || lacks_rack(to) || lacks_rack(from);
        let fits = keeps_sites(layout, part, from, to) && layout.has_room(part, to);
        part.leader.is_some() && fits && (goal == Goal::Rebuild || keeps_racks())
    };
    let stuck = relocate(layout, goal, must_leave, suits).into_iter().map(|(index, from)| {
        let part = &layout.parts[index];
        let others =
            || (0..layout.nodes.len()).filter(|to| !part.replicas.contains(to) && keeps_sites(layout, part, from, *to));
        let why = if part.leader.is_none() {
            "it has no leader to copy from"
        } else if others().all(|node| layout.nodes[node].state != BrokerState::Steady) {
            match (0..layout.nodes.len()).any(|node| !layout.share_site(from, node)) {
                true => "every working broker of its site has a replica of it already",
                false => "every working broker has a replica of it already",
            }
        } else if others().all(|node| !layout.has_room(part, node)) {
            "no other broker has disk space or memory for it"
        } else {
            "only brokers in the racks of its other replicas could take it"
        };
        Stuck { partition: part.id, broker: layout.nodes[from].id, why }
    });
    let stuck = stuck.collect();
    heirs::choose(layout, state);
    stuck
}

pub(super) fn full_disks(layout: &mut Layout) {
    let must_leave = |layout: &Layout, part: &Part, from: usize| {
        part.is_settled && part.load.bytes > 0.0 && layout.nodes[from].disk_share_at(part) > DISK_SHARE_HIGH
    };
    let suits = |layout: &Layout, part: &Part, from, to: usize| {
        layout.nodes[to].disk_share_with(part) <= DISK_SHARE_LOW && layout.may_move(part, from, to)
    };
    relocate(layout, Goal::Space, must_leave, suits);
}

/// Takes replicas from racks, and from homes, that have more than they must. See [`Image::has_earlier_layout`] for a
/// cluster with that.
///
/// [`Image::has_earlier_layout`]: crate::image::Image::has_earlier_layout
pub(super) fn crowded_domains(layout: &mut Layout, has_earlier_layout: bool) {
    let spreads_sites = layout.has_several_homes() && !has_earlier_layout;
    let must_leave = |layout: &Layout, part: &Part, from: usize| {
        let crowding = layout.crowding(&part.replicas, from, from);
        let is_crowded = crowding.in_rack > 0 || spreads_sites && !part.is_placed && crowding.in_site > 0;
        part.is_free() && layout.nodes[from].location.rack.is_some() && is_crowded
    };
    let suits = |layout: &Layout, part: &Part, from, to| {
        let [there, here] = [to, from].map(|node| layout.crowding(&part.replicas, node, from));
        (if has_earlier_layout { there.in_rack == 0 } else { there < here }) && layout.may_move(part, from, to)
    };
    relocate(layout, Goal::Racks, must_leave, suits);
}

/// Moves each replica that must leave to a broker that suits it. Returns partition and broker of those that find none.
fn relocate(
    layout: &mut Layout,
    goal: Goal,
    must_leave: impl Fn(&Layout, &Part, usize) -> bool,
    suits: impl Fn(&Layout, &Part, usize, usize) -> bool,
) -> Vec<(usize, usize)> {
    let mut left = Vec::new();
    for class in layout.classes.clone() {
        let mut scale = Scale::of(layout, &class, Role::Replica);
        for topic in &class {
            let mut counts = Role::Replica.counts(layout, topic);
            for index in topic.clone() {
                // From the last, so that the preferred leader stays if another replica can go in its place.
                for from in layout.parts[index].replicas.clone().into_iter().rev() {
                    let part = &layout.parts[index];
                    if !must_leave(layout, part, from) {
                        continue;
                    }
                    let weight = scale.weight(part);
                    let rank = |to: usize| {
                        let is_full = layout.nodes[to].disk_share_with(part) > DISK_SHARE_LOW;
                        let crowding = layout.crowding(&part.replicas, to, from);
                        (!layout.keeps_sites(part, from, to), crowding, is_full, scale.excess(weight, to), counts[to])
                    };
                    let targets = (0..layout.nodes.len()).filter(|to| suits(layout, part, from, *to));
                    let Some(to) = targets.reduce(|best, to| if rank(to) < rank(best) { to } else { best }) else {
                        left.push((index, from));
                        continue;
                    };
                    scale.shift(weight, from, to);
                    layout.replace(index, from, to, goal);
                    counts[from] -= 1;
                    counts[to] += 1;
                }
            }
        }
    }
    left
}
