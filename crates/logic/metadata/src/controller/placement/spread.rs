//! Puts new partitions on the shards that have the fewest, after their brokers are chosen.
//!
//! A topic's partitions go round the shards, from a first shard that follows from the topic's id ([`ShardMap`]). That
//! leaves two choices: a few bits of a new topic's id, and which of the leaders gets the first partition.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: each broker keeps its numbers of leaders and replicas. If all choices are equal, nothing changes.
//! *Why* the first shard follows from the id, and not from a stored field: brokers of every build then agree on it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use model::{BrokerId, PartitionId, TopicId};
use uuid::Uuid;

use crate::change::PartitionRecord;
use crate::image::{BrokerShards, CountsByShard, Partition, ShardMap};

/// The most variants of a new topic's id that are tried. Brokers with different numbers of shards multiply the variants
/// that are worth trying.
const ID_VARIANTS_MAX: usize = 1024;
/// Limits the search for one request: it tries no further rotations after this many pairs of a replica and a shard,
/// which take some milliseconds.
const SEARCH_STEPS_MAX: usize = 1 << 19;

/// What the search for the least crowded shards may change about new partitions.
#[derive(Clone, Copy)]
pub(in crate::controller) struct AllowedChanges {
    /// Whether the topic's id may be varied, which is possible only for a new topic.
    pub may_change_id: bool,
    /// Whether the replica lists may be rotated among the partitions, which is possible unless a client has assigned
    /// them.
    pub may_rotate: bool,
}

/// Chooses topic ids and rotations that put the new partitions of one request on the least crowded shards.
pub(in crate::controller) struct ShardSpreader {
    /// The numbers of leaders and replicas on each shard, including the partitions that this request has already
    /// placed.
    counts: CountsByShard,
    steps: usize,
}

/// The cost of one way to place new partitions on shards. Less is better, and the fields are compared in their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Crowding {
    /// The number of existing leaders on the shards that get new leaders. It ranks first, because a leader has more
    /// work than a follower.
    leaders: isize,
    /// Negative if a broker's new leaders begin on the shard right after its fuller shards. They then leave no run of
    /// emptier shards that is too short for the next topic.
    gap: isize,
    /// The number of existing replicas on the shards that get new replicas.
    replicas: isize,
    /// Like `gap`, but for a broker that gets only one extra leader. That matters less, because the next single leader
    /// fits into any gap.
    lone_gap: isize,
}

impl Crowding {
    fn plus(self, more: Crowding) -> Crowding {
        Crowding {
            leaders: self.leaders + more.leaders,
            gap: self.gap + more.gap,
            replicas: self.replicas + more.replicas,
            lone_gap: self.lone_gap + more.lone_gap,
        }
    }
}

/// The cost of each possible first shard, for each group of brokers with the same number of shards.
#[derive(Default)]
struct CostsByFirstShard(BTreeMap<usize, Vec<Crowding>>);

impl CostsByFirstShard {
    fn best(&self, id: TopicId, allowed: AllowedChanges) -> (Crowding, TopicId) {
        let combinations = self.0.keys().fold(1, |product, shards| ID_VARIANTS_MAX.min(product * shards));
        let ids = ShardMap::variants(id, if allowed.may_change_id { combinations as u16 } else { 1 });
        ids.map(|id| (self.crowding(id), id)).min_by_key(|(crowding, _)| *crowding).expect("an id is its own variant")
    }

    fn crowding(&self, id: TopicId) -> Crowding {
        let parts = self.0.iter().map(|(shards, by_first)| by_first[ShardMap::first_shard(id, *shards)]);
        parts.fold(Crowding::default(), Crowding::plus)
    }
}

impl ShardSpreader {
    pub(super) fn new(counts: CountsByShard) -> ShardSpreader {
        ShardSpreader { counts, steps: 0 }
    }

    /// Rotates the replica lists of a topic's consecutive new partitions for the least crowded shards, and returns the
    /// id that the topic must have.
    pub(in crate::controller) fn spread(
        &mut self,
        id: TopicId,
        partitions: &mut [PartitionRecord],
        allowed: AllowedChanges,
    ) -> TopicId {
        let rotations = if allowed.may_rotate { rotations(partitions) } else { 1 };
        let tried = (0..rotations).map_while(|rotation| {
            (rotation == 0 || self.steps < SEARCH_STEPS_MAX)
                .then(|| (self.weigh(partitions, rotation).best(id, allowed), rotation))
        });
        let ((_, topic_id), rotation) = tried.min_by_key(|((crowding, _), _)| *crowding).expect("one is always tried");
        let indexes = Vec::from_iter(partitions.iter().map(|record| record.partition));
        partitions.rotate_left(rotation);
        for (record, partition) in partitions.iter_mut().zip(indexes) {
            record.partition = partition;
            self.counts.count(PartitionId { topic_id, partition }, &Partition::from(&*record), 1);
        }
        topic_id
    }

    /// Computes the cost of each first shard, if each partition takes the replicas of the one that comes `rotation`
    /// places later.
    fn weigh(&mut self, partitions: &[PartitionRecord], rotation: usize) -> CostsByFirstShard {
        let mut costs = CostsByFirstShard::default();
        for (nth, record) in partitions.iter().enumerate() {
            // With the nil id, partition 0 is on shard 0. Other first shards are then offsets from that.
            let id = PartitionId { topic_id: TopicId(Uuid::nil()), partition: record.partition };
            let stride = record.stride.max(1) as usize;
            for (place, broker) in partitions[(nth + rotation) % partitions.len()].replicas.iter().enumerate() {
                let Some(BrokerShards { map, counts }) = self.counts.of(BrokerId(*broker)) else { continue };
                let shards = counts.len();
                let from = |shard: usize| counts[shard % shards..].iter().chain(counts);
                let shard = map.with_stride(id, record.stride).0;
                let with_previous_turn = from(shard).zip(from(shard + shards - stride % shards));
                // Each full period of `stride * shards` partitions fills all shards alike, so only the remaining
                // partitions can leave a gap.
                let uneven = partitions.len() % (stride * shards);
                let is_first_turn = (nth + uneven).checked_sub(partitions.len()).is_some_and(|turn| turn < stride);
                let by_first = costs.0.entry(shards).or_insert_with(|| vec![Crowding::default(); shards]);
                for (crowding, (of_shard, previous)) in by_first.iter_mut().zip(with_previous_turn) {
                    crowding.replicas += of_shard.replicas;
                    if place == 0 {
                        crowding.leaders += of_shard.leaders;
                        let gap = if uneven > stride { &mut crowding.gap } else { &mut crowding.lone_gap };
                        *gap += if is_first_turn { of_shard.leaders - previous.leaders } else { 0 };
                    }
                }
                self.steps += shards;
            }
        }
        self.steps += partitions.len();
        costs
    }
}

/// The number of rotations that may be tried. A rotation must keep the leaders repeating in one order, as the
/// partitions' stride requires.
fn rotations(partitions: &[PartitionRecord]) -> usize {
    let turns = partitions.first().map_or(1, |first| (first.stride as usize).clamp(1, partitions.len()));
    if partitions.len().is_multiple_of(turns) { turns } else { 1 }
}
