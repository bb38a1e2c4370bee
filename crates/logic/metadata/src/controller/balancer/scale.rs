//! Measures how unevenly the brokers are loaded, and what a move would gain.
//!
//! Each broker has a total in three dimensions: count, bytes and rate, as multiples of the mean of its pool. The
//! imbalance is the sum of the squares of all differences from that mean. A move must lower it by more than its
//! friction, which is in proportion to what moves.
//!
//! *Why* one sum: goals that are pursued in turn undo each other, whereas moves that all lower one number must end.
//! *Why* friction: sizes and rates keep changing, and without it there would always be something to gain.
//!
//! Differences below 100 MiB and 400 KiB/s are ignored. Leaders follow the rates of about three minutes, and
//! replicas only what has lasted for ten (`loads`).

use std::collections::BTreeMap;
use std::ops::Range;

use super::layout::{Layout, Node, Part};

/// Count, bytes, and bytes per second.
pub(super) type Weight = [f64; 3];

/// A difference between two brokers is worth a move only if this share of the mean is left of it afterwards.
const FRICTION: Weight = [0.02, 0.1, 0.1];
/// A lower mean counts as this one: on nearly empty or idle brokers, only the count matters.
const MEAN_MIN: Weight = [1.0, (1 << 30) as f64, (4 << 20) as f64];

/// How much more an uneven count of leaders matters within a topic than in all topics together. A topic's partitions
/// tend to be equally busy, and moving a leader copies nothing.
const TOPIC_LEADERS_FACTOR: f64 = 4.0;

/// What is spread over the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Every replica stores the partition, and writes what producers send.
    Replica,
    /// The leader serves producers and consumers.
    Leader,
}

impl Role {
    pub(super) fn holders(self, part: &Part) -> &[usize] {
        match self {
            Role::Replica => &part.replicas,
            Role::Leader => &part.replicas[..1],
        }
    }

    fn weight(self, part: &Part) -> Weight {
        match self {
            Role::Replica => [1.0, part.load.lasting_bytes, part.load.lasting_write_rate],
            Role::Leader => [1.0, 0.0, part.load.write_rate + part.load.read_rate],
        }
    }

    /// For each broker, in how many of the topic's partitions it has this role.
    pub(super) fn counts(self, layout: &Layout, topic: &Range<usize>) -> Vec<i32> {
        let mut counts = vec![0; layout.nodes.len()];
        layout.parts[topic.clone()].iter().flat_map(|part| self.holders(part)).for_each(|node| counts[*node] += 1);
        counts
    }
}

/// The brokers' totals for one role and one class of topics.
pub(super) struct Scale {
    role: Role,
    /// What a total of 1 stands for.
    unit: Weight,
    /// How far each broker is above the mean of its pool.
    totals: Vec<Weight>,
}

impl Scale {
    pub(super) fn of(layout: &Layout, class: &[Range<usize>], role: Role) -> Scale {
        let mut totals = vec![[0.0; 3]; layout.nodes.len()];
        for part in class.iter().flat_map(|topic| &layout.parts[topic.clone()]) {
            role.holders(part).iter().for_each(|node| add(&mut totals[*node], role.weight(part), 1.0));
        }
        let mut pools = BTreeMap::<_, (Weight, f64)>::new();
        for (node, total) in layout.nodes.iter().zip(&totals) {
            let (sum, staying) = pools.entry(pool(node)).or_default();
            add(sum, *total, 1.0);
            *staying += f64::from(node.stays());
        }
        let mean = |(sum, staying): &(Weight, f64)| sum.map(|it| if *staying > 0.0 { it / staying } else { 0.0 });
        // The fullest pool gives the unit, so an empty site that joins changes no tolerance.
        let unit = std::array::from_fn(|it| pools.values().map(|pool| mean(pool)[it]).fold(MEAN_MIN[it], f64::max));
        for (node, total) in layout.nodes.iter().zip(&mut totals) {
            add(total, mean(&pools[&pool(node)]), -1.0);
            *total = divide(*total, unit);
        }
        Scale { role, unit, totals }
    }

    pub(super) fn weight(&self, part: &Part) -> Weight {
        divide(self.role.weight(part), self.unit)
    }

    /// How far a broker is above the mean, in the dimensions that matter for this weight.
    pub(super) fn excess(&self, weight: Weight, node: usize) -> f64 {
        Scale::excess_of(weight, &self.totals[node])
    }

    pub(super) fn excess_of(weight: Weight, total: &Weight) -> f64 {
        weight[0] * total[0] + weight[1] * total[1] + weight[2] * total[2]
    }

    /// What it adds to a broker's excess that it leads so many more partitions of the same topic.
    pub(super) fn in_topic(weight: Weight, leaders: i32) -> f64 {
        TOPIC_LEADERS_FACTOR * weight[0] * weight[0] * f64::from(leaders)
    }

    /// In each dimension, the lowest total of a broker that may gain something.
    pub(super) fn lowest(&self, layout: &Layout) -> Weight {
        let ready = self.totals.iter().zip(&layout.nodes).filter(|(_, node)| node.is_ready);
        ready.fold([f64::MAX; 3], |lowest, (total, _)| std::array::from_fn(|it| lowest[it].min(total[it])))
    }

    /// A move is worthwhile if the excess of its source is higher than that of its target by more than this.
    pub(super) fn cost(weight: Weight) -> f64 {
        weight.iter().zip(FRICTION).map(|(weight, friction)| weight * (weight + friction)).sum()
    }

    pub(super) fn shift(&mut self, weight: Weight, from: usize, to: usize) {
        self.add(weight, from, -1.0);
        self.add(weight, to, 1.0);
    }

    pub(super) fn add(&mut self, weight: Weight, node: usize, factor: f64) {
        add(&mut self.totals[node], weight, factor);
    }
}

/// A broker is compared with those that it can exchange replicas with: those of its site, or of all homes.
fn pool(node: &Node) -> Option<usize> {
    (!node.is_home).then_some(node.location.site)
}

fn add(sum: &mut Weight, weight: Weight, factor: f64) {
    sum.iter_mut().zip(weight).for_each(|(sum, weight)| *sum += weight * factor);
}

fn divide(weight: Weight, unit: Weight) -> Weight {
    [weight[0] / unit[0], weight[1] / unit[1], weight[2] / unit[2]]
}
