//! Chooses the next leader of each partition whose preferred leader leaves.
//!
//! *Why* not the replica that replaces it: the leader would change once for the drain, once when the copy is complete, and
//! perhaps again to even out the brokers. Each change is a pause for clients.

use super::layout::Layout;
use super::planner::{BrokerState, Goal};
use super::scale::{Role, Scale};

/// Each pass corrects the choices that the one before has made without knowing the later ones.
const PASSES: usize = 3;

/// Call this after the replicas on brokers in `state` have been replaced.
pub(super) fn choose(layout: &mut Layout, state: BrokerState) {
    let is_orphan = |layout: &Layout, index: usize| {
        layout.parts[index].former_first().is_some_and(|first| layout.nodes[first].state == state)
    };
    // A replica that has taken over already goes on leading.
    let mut is_open = Vec::from_iter((0..layout.parts.len()).map(|index| is_orphan(layout, index)));
    for (index, is_open) in is_open.iter_mut().enumerate().filter(|(_, is_open)| **is_open) {
        if let Some(leader) = layout.parts[index].leader.filter(|leader| is_candidate(layout, index, *leader)) {
            prefer(layout, index, leader);
            *is_open = false;
        }
    }
    for class in layout.classes.clone() {
        let mut scale = Scale::of(layout, &class, Role::Leader);
        for topic in (0..PASSES).flat_map(|_| &class).filter(|topic| is_open[(*topic).clone()].contains(&true)) {
            let mut counts = Role::Leader.counts(layout, topic);
            for index in topic.clone().filter(|index| is_open[*index]) {
                let (part, weight) = (&layout.parts[index], scale.weight(&layout.parts[index]));
                scale.add(weight, part.replicas[0], -1.0);
                counts[part.replicas[0]] -= 1;
                let cost = |node: &usize| scale.excess(weight, *node) + Scale::in_topic(weight, counts[*node]);
                // Among equals, a present replica leads, because it can take over at once.
                let rank = |node: &usize| (cost(node), !part.had(*node));
                let candidates = part.replicas.iter().copied().filter(|node| is_candidate(layout, index, *node));
                let best = candidates.reduce(|best, node| if rank(&node) < rank(&best) { node } else { best });
                let heir = best.unwrap_or(part.replicas[0]);
                scale.add(weight, heir, 1.0);
                counts[heir] += 1;
                prefer(layout, index, heir);
            }
        }
    }
}

fn is_candidate(layout: &Layout, index: usize, node: usize) -> bool {
    let part = &layout.parts[index];
    layout.nodes[node].state == BrokerState::Steady
        && part.replicas.contains(&node)
        && layout.keeps_sites(part, part.replicas[0], node)
}

fn prefer(layout: &mut Layout, index: usize, heir: usize) {
    layout.replace(index, layout.parts[index].replicas[0], heir, Goal::Leaders);
}
