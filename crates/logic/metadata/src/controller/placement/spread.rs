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
use crate::image::{BrokerShards, Partition, PartitionCountsByShard, ShardMap};

/// The most candidates for a new topic's id that are tried. The id decides on which shard of a broker partition 0 is.
/// The candidates worth trying are the product of the brokers' distinct shard counts, which can be large.
const TOPIC_ID_VARIANTS_MAX: usize = 1024;
/// Limits the search for the least crowded shards to some milliseconds for each request. A step computes the cost of
/// one replica on one shard. After this many steps, no further rotations of the replica lists are tried.
const SEARCH_STEPS_MAX: usize = 1 << 19;

/// What the search for the least crowded shards may change about new partitions.
#[derive(Clone, Copy)]
pub(in crate::controller) struct AllowedChanges {
    /// Whether the topic's id may be varied, which is possible only for a new topic.
    pub may_change_topic_id: bool,
    /// Whether the replica lists may be rotated among the partitions, which is possible unless a client has assigned
    /// them.
    pub may_rotate_replicas: bool,
}

/// Puts the new partitions of one request on the least crowded shards of their brokers. It does so by varying a new
/// topic's id, and by rotating the replica lists among a topic's new partitions.
pub(in crate::controller) struct ShardSpreader {
    /// The numbers of leaders and replicas on each shard, including the partitions that this request has already
    /// placed.
    counts: PartitionCountsByShard,
    search_steps: usize,
}

/// The cost of one way to place new partitions on shards. Less is better, and the fields are compared in their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct PlacementCost {
    /// The number of existing leaders on the shards that get new leaders. It ranks first, because a leader has more
    /// work than a follower.
    existing_leaders: isize,
    /// Prefers placements that continue a broker's round robin over its shards where earlier topics stopped. It is the
    /// number of leaders on the shard of the broker's first extra leader, minus the number on the shard before it in
    /// that order. A placement that starts elsewhere leaves a gap of emptier shards, which may be too short for the
    /// next topic.
    gap_penalty: isize,
    /// The number of existing replicas on the shards that get new replicas.
    existing_replicas: isize,
    /// Like `gap_penalty`, but used if each broker gets at most one leader beyond an equal number on all its shards. It
    /// ranks last, because the single leader of a similar topic fits into any gap.
    single_leader_gap_penalty: isize,
}

impl PlacementCost {
    fn plus(self, more: PlacementCost) -> PlacementCost {
        PlacementCost {
            existing_leaders: self.existing_leaders + more.existing_leaders,
            gap_penalty: self.gap_penalty + more.gap_penalty,
            existing_replicas: self.existing_replicas + more.existing_replicas,
            single_leader_gap_penalty: self.single_leader_gap_penalty + more.single_leader_gap_penalty,
        }
    }
}

/// The cost of putting a topic's partition 0 on each shard. The key is a number of shards, and its costs are summed
/// over all brokers with that many shards.
#[derive(Default)]
struct CostsByFirstShard(BTreeMap<usize, Vec<PlacementCost>>);

impl CostsByFirstShard {
    fn cheapest_topic_id(&self, id: TopicId, allowed: AllowedChanges) -> (PlacementCost, TopicId) {
        let combinations = self.0.keys().fold(1, |product, shards| TOPIC_ID_VARIANTS_MAX.min(product * shards));
        let ids = ShardMap::topic_id_variants(id, if allowed.may_change_topic_id { combinations as u16 } else { 1 });
        ids.map(|id| (self.cost(id), id)).min_by_key(|(cost, _)| *cost).expect("an id is its own variant")
    }

    fn cost(&self, id: TopicId) -> PlacementCost {
        let parts = self.0.iter().map(|(shards, by_first)| by_first[ShardMap::first_shard(id, *shards)]);
        parts.fold(PlacementCost::default(), PlacementCost::plus)
    }
}

impl ShardSpreader {
    pub(super) fn new(counts: PartitionCountsByShard) -> ShardSpreader {
        ShardSpreader { counts, search_steps: 0 }
    }

    /// Puts a topic's consecutive new partitions on the least crowded shards, by rotating the replica lists among
    /// `partitions` and varying `id`, as far as `allowed`. Returns the id that the topic must have.
    pub(in crate::controller) fn spread(
        &mut self,
        id: TopicId,
        partitions: &mut [PartitionRecord],
        allowed: AllowedChanges,
    ) -> TopicId {
        let rotations = if allowed.may_rotate_replicas { allowed_rotation_count(partitions) } else { 1 };
        let tried = (0..rotations).map_while(|rotation| {
            (rotation == 0 || self.search_steps < SEARCH_STEPS_MAX)
                .then(|| (self.costs_of_rotation(partitions, rotation).cheapest_topic_id(id, allowed), rotation))
        });
        let ((_, topic_id), rotation) = tried.min_by_key(|((cost, _), _)| *cost).expect("one is always tried");
        let indexes = Vec::from_iter(partitions.iter().map(|record| record.partition));
        partitions.rotate_left(rotation);
        for (record, partition) in partitions.iter_mut().zip(indexes) {
            record.partition = partition;
            self.counts.count(PartitionId { topic_id, partition }, &Partition::from(&*record), 1);
        }
        topic_id
    }

    /// Computes the cost of putting the topic's partition 0 on each shard. It assumes that each of `partitions` gets
    /// the replica list of the partition that comes `rotation` places later.
    fn costs_of_rotation(&mut self, partitions: &[PartitionRecord], rotation: usize) -> CostsByFirstShard {
        let mut costs = CostsByFirstShard::default();
        for (nth, record) in partitions.iter().enumerate() {
            // Compute the shards with the nil topic id, which puts partition 0 on shard 0. Any other topic id only
            // shifts all partitions by the same number of shards.
            let id = PartitionId { topic_id: TopicId(Uuid::nil()), partition: record.partition };
            let stride = record.stride.max(1) as usize;
            for (place, broker) in partitions[(nth + rotation) % partitions.len()].replicas.iter().enumerate() {
                let Some(BrokerShards { map, counts }) = self.counts.of(BrokerId(*broker)) else { continue };
                let shards = counts.len();
                let from = |shard: usize| counts[shard % shards..].iter().chain(counts);
                let shard = map.shard_with_stride(id, record.stride).0;
                let with_previous_turn = from(shard).zip(from(shard + shards - stride % shards));
                // Only the last `uneven` partitions can leave some shards emptier than others: `stride` brokers take
                // turns to lead, so every `stride * shards` partitions give each shard one leader.
                let uneven = partitions.len() % (stride * shards);
                let is_first_turn = (nth + uneven).checked_sub(partitions.len()).is_some_and(|turn| turn < stride);
                let by_first = costs.0.entry(shards).or_insert_with(|| vec![PlacementCost::default(); shards]);
                for (cost, (of_shard, previous)) in by_first.iter_mut().zip(with_previous_turn) {
                    cost.existing_replicas += of_shard.replicas;
                    if place == 0 {
                        cost.existing_leaders += of_shard.leaders;
                        let gap_penalty =
                            if uneven > stride { &mut cost.gap_penalty } else { &mut cost.single_leader_gap_penalty };
                        *gap_penalty += if is_first_turn { of_shard.leaders - previous.leaders } else { 0 };
                    }
                }
                self.search_steps += shards;
            }
        }
        self.search_steps += partitions.len();
        costs
    }
}

/// How many rotations of the replica lists among `partitions` may be tried. The leaders must keep repeating with a
/// period of `stride` partitions. If the number of partitions is not a multiple of that period, a rotation would break
/// the order, so only rotation 0 is allowed.
fn allowed_rotation_count(partitions: &[PartitionRecord]) -> usize {
    let turns = partitions.first().map_or(1, |first| (first.stride as usize).clamp(1, partitions.len()));
    if partitions.len().is_multiple_of(turns) { turns } else { 1 }
}
