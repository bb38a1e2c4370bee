//! Measures how unevenly the brokers are loaded, and what a move would gain.
//!
//! Each broker has a total in three dimensions: count, bytes and rate, each as a multiple of the brokers' mean. The
//! imbalance is the sum of the squares of all totals. A move must lower it by more than its friction, which is in
//! proportion to what moves.
//!
//! *Why* one sum: goals that are pursued in turn undo each other, whereas moves that all lower one number must end.
//! *Why* friction: sizes and rates keep changing, and without it there would always be something to gain.
//!
//! Differences below 100 MiB and 400 KiB/s are ignored, and rates are averaged over about three minutes.

use std::ops::Range;

use super::layout::{Layout, Part};
use super::planner::BrokerState;

/// Count, bytes, and bytes per second.
pub(super) type Weight = [f64; 3];

/// A difference between two brokers is worth a move only if this share of the mean is left of it afterwards.
const FRICTION: Weight = [0.02, 0.1, 0.1];
/// A lower mean counts as this one: on nearly empty or idle brokers, only the count matters.
const MEAN_MIN: Weight = [1.0, (1 << 30) as f64, (4 << 20) as f64];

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
            Role::Replica => [1.0, part.load.bytes, part.load.write_rate],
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
    mean: Weight,
    totals: Vec<Weight>,
}

impl Scale {
    pub(super) fn of(layout: &Layout, class: &[Range<usize>], role: Role) -> Scale {
        let mut totals = vec![[0.0; 3]; layout.nodes.len()];
        for part in class.iter().flat_map(|topic| &layout.parts[topic.clone()]) {
            role.holders(part).iter().for_each(|node| add(&mut totals[*node], role.weight(part), 1.0));
        }
        let staying =
            layout.nodes.iter().filter(|node| matches!(node.state, BrokerState::Steady | BrokerState::Absent));
        let (share, mut mean) = (1.0 / staying.count().max(1) as f64, [0.0; 3]);
        totals.iter().for_each(|total| add(&mut mean, *total, share));
        let unit = std::array::from_fn(|dimension| mean[dimension].max(MEAN_MIN[dimension]));
        let totals = totals.into_iter().map(|total| divide(total, unit)).collect();
        Scale { role, unit, mean: divide(mean, unit), totals }
    }

    pub(super) fn weight(&self, part: &Part) -> Weight {
        divide(self.role.weight(part), self.unit)
    }

    /// How far a broker is above the mean, in the dimensions that matter for this weight.
    pub(super) fn excess(&self, weight: Weight, node: usize) -> f64 {
        self.excess_of(weight, &self.totals[node])
    }

    pub(super) fn excess_of(&self, weight: Weight, total: &Weight) -> f64 {
        let mean = &self.mean;
        weight[0] * (total[0] - mean[0]) + weight[1] * (total[1] - mean[1]) + weight[2] * (total[2] - mean[2])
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

fn add(sum: &mut Weight, weight: Weight, factor: f64) {
    sum.iter_mut().zip(weight).for_each(|(sum, weight)| *sum += weight * factor);
}

fn divide(weight: Weight, unit: Weight) -> Weight {
    [weight[0] / unit[0], weight[1] / unit[1], weight[2] / unit[2]]
}
