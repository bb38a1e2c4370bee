//! Spreads replicas or leaders evenly, by sweeping over the partitions and making each move that gains something.
//!
//! *Why* the first sweeps are choosy: a move from above the mean to below it never has to be made up for, and a new
//! broker should get a part of every topic, not all of the first ones.
//!
//! Leaders are also evened out within each topic. The two internal topics are balanced separately from the others.

use std::ops::Range;

use super::layout::Layout;
use super::planner::Goal;
use super::scale::{Role, Scale};

/// Which moves a sweep makes, of those that gain something.
#[derive(Clone, Copy)]
struct Sweep {
    /// The source must be above the mean and the target below it. Racks may keep whole groups of brokers on one side.
    crosses_mean: bool,
    /// The source must have this many more of the topic than the target has.
    lead_min: i32,
}

const ANY: Sweep = Sweep { crosses_mean: false, lead_min: i32::MIN };
/// Each of the last ones runs only if the one before has moved something.
const SWEEPS: [Sweep; 6] = [
    Sweep { crosses_mean: true, lead_min: 2 },
    Sweep { crosses_mean: true, lead_min: 1 },
    Sweep { crosses_mean: true, ..ANY },
    ANY,
    ANY,
    ANY,
];

pub(super) fn spread(layout: &mut Layout, role: Role) {
    for class in layout.classes.clone() {
        let scale = &mut Scale::of(layout, &class, role);
        for sweep in SWEEPS {
            let moved: usize = class.iter().map(|topic| sweep.run(layout, scale, role, topic)).sum();
            if moved == 0 && !sweep.crosses_mean {
                break;
            }
        }
    }
}

impl Sweep {
    /// Returns the number of moves.
    fn run(self, layout: &mut Layout, scale: &mut Scale, role: Role, topic: &Range<usize>) -> usize {
        let (mut counts, mut moved) = (role.counts(layout, topic), 0);
        let lowest = scale.lowest(layout);
        for index in topic.clone() {
            // In an even cluster, this spares the search through all brokers.
            let (part, weight) = (&layout.parts[index], scale.weight(&layout.parts[index]));
            let gain_max = |from: &usize| scale.excess(weight, *from) - Scale::excess_of(weight, &lowest);
            if role == Role::Replica && part.replicas.iter().all(|from| gain_max(from) <= Scale::cost(weight)) {
                continue;
            }
            // Several of a partition's replicas may have to move, for example when the brokers are doubled.
            for _ in 0..role.holders(&layout.parts[index]).len() {
                let Some((from, to)) = self.best_move(layout, scale, role, &counts, index) else { break };
                scale.shift(weight, from, to);
                layout.replace(index, from, to, if role == Role::Leader { Goal::Leaders } else { Goal::Replicas });
                counts[from] -= 1;
                counts[to] += 1;
                moved += 1;
            }
        }
        moved
    }

    fn best_move(
        self,
        layout: &Layout,
        scale: &Scale,
        role: Role,
        counts: &[i32],
        index: usize,
    ) -> Option<(usize, usize)> {
        let part = &layout.parts[index];
        if !part.is_free() {
            return None;
        }
        let weight = scale.weight(part);
        let (mut best, mut best_gain) = (None, Scale::cost(weight));
        let mut consider = |to: usize| {
            let target_excess = scale.excess(weight, to);
            if self.crosses_mean && target_excess >= 0.0 {
                return;
            }
            for &from in role.holders(part) {
                let (excess, lead) = (scale.excess(weight, from), counts[from] - counts[to]);
                let within_topic = Scale::in_topic(weight, lead - 1);
                let gain = excess - target_excess + if role == Role::Leader { within_topic } else { 0.0 };
                let is_wanted = gain > best_gain && lead >= self.lead_min && (!self.crosses_mean || excess > 0.0);
                let is_allowed = || match role {
                    Role::Replica => layout.may_move(part, from, to),
                    Role::Leader => layout.keeps_sites(part, from, to),
                };
                if is_wanted && is_allowed() {
                    (best, best_gain) = (Some((from, to)), gain);
                }
            }
        };
        match role {
            Role::Replica => (0..layout.nodes.len()).for_each(consider),
            Role::Leader => {
                part.replicas[1..].iter().filter(|to| layout.nodes[**to].is_ready).for_each(|to| consider(*to))
            }
        }
        best
    }
}
