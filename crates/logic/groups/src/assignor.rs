//! The assignors that the coordinator runs for KIP-848 groups. That of share groups, in `sharing`, builds on them.
//!
//! *Invariants*: each partition of a subscribed topic goes to exactly one member that subscribes to it; the result does
//! not depend on the order of the members.
//! *Not here*: racks, which Kafka's assignors ignore too.

mod range;
pub(crate) mod sharing;
#[cfg(test)]
mod tests;
mod uniform;

use model::TopicId;
use std::collections::{BTreeMap, BTreeSet};

/// Partitions by topic. An assignor's result has no topic without partitions.
pub type Assignment = BTreeMap<TopicId, BTreeSet<i32>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// Gives the members equally many partitions, and moves as few as possible.
    Uniform,
    /// Gives each member one block of each topic, and the same block of topics with equally many partitions.
    Range,
}

#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    pub id: &'a str,
    pub instance_id: Option<&'a str>,
    pub topics: &'a BTreeSet<TopicId>,
    /// The member's previous target. It may name partitions that are gone, or that another member names too.
    pub owned: &'a Assignment,
}

impl Assignor {
    pub const ALL: [Assignor; 2] = [Assignor::Uniform, Assignor::Range];

    pub fn named(name: &str) -> Option<Assignor> {
        Assignor::ALL.into_iter().find(|assignor| assignor.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Returns one assignment for each member, in the order of `members`. Ignores topics without a partition count.
    pub fn assign(self, members: &[Member], partition_counts: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
        // Static members come first, by instance id: they keep their places when they return with new member ids.
        let mut order: Vec<usize> = (0..members.len()).collect();
        order.sort_by_key(|&at| (members[at].instance_id.is_none(), members[at].instance_id, members[at].id));
        let sorted: Vec<Member> = order.iter().map(|&at| members[at]).collect();
        let assigned = match self {
            Assignor::Uniform => uniform::assign(&sorted, partition_counts),
            Assignor::Range => range::assign(&sorted, partition_counts),
        };
        let mut assignments = vec![Assignment::new(); members.len()];
        for (at, assignment) in order.into_iter().zip(assigned) {
            assignments[at] = assignment;
        }
        assignments
    }
}

/// Topics that have the same subscribers. In most groups all topics do, so the assignors work by pool, not by topic.
struct Pool {
    /// Indexes of members, ascending.
    subscribers: Vec<usize>,
    /// Each with its partition count.
    topics: Vec<(TopicId, i32)>,
}

fn pools(members: &[Member], partition_counts: &BTreeMap<TopicId, i32>) -> Vec<Pool> {
    let mut by_subscription: BTreeMap<&BTreeSet<TopicId>, Vec<usize>> = BTreeMap::new();
    for (at, member) in members.iter().enumerate() {
        by_subscription.entry(member.topics).or_default().push(at);
    }
    let mut subscriptions_of: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (subscription, topics) in by_subscription.keys().enumerate() {
        for topic in *topics {
            subscriptions_of.entry(*topic).or_default().push(subscription);
        }
    }
    let mut topics_of: BTreeMap<Vec<usize>, Vec<(TopicId, i32)>> = BTreeMap::new();
    for (topic, subscriptions) in subscriptions_of {
        if let Some(&count) = partition_counts.get(&topic).filter(|&&count| count > 0) {
            topics_of.entry(subscriptions).or_default().push((topic, count));
        }
    }
    let members_of: Vec<Vec<usize>> = by_subscription.into_values().collect();
    let pool = |(subscriptions, topics): (Vec<usize>, _)| {
        let mut subscribers: Vec<usize> = subscriptions.iter().flat_map(|&at| &members_of[at]).copied().collect();
        subscribers.sort_unstable();
        Pool { subscribers, topics }
    };
    topics_of.into_iter().map(pool).collect()
}
