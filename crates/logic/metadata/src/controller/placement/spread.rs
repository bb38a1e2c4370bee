//! Puts new partitions on the shards that have the fewest, after their brokers are chosen.
//!
//! A topic's partitions go round the shards, from a first shard that follows from the topic's id ([`ShardMap`]). That
//! leaves two choices: a few bits of a new topic's id, and which of the leaders takes the first turn.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: each broker keeps its numbers of leaders and replicas. If all choices are equal, nothing changes.
//! *Why* the id, and not a stored field: brokers of every build then agree on the shard.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use model::{BrokerId, PartitionId, TopicId};
use uuid::Uuid;

use crate::change::PartitionRecord;
use crate::image::{BrokerShards, Partition, ShardMap, ShardShares};

/// Brokers with different numbers of shards multiply the ids that are worth trying.
const IDS_MAX: usize = 1024;
/// A request tries further rotations until it has weighed this many replicas on shards, which takes some milliseconds.
const STEPS_MAX: usize = 1 << 19;

#[derive(Clone, Copy)]
pub(in crate::controller) struct Freedom {
    /// The topic is new.
    pub may_change_id: bool,
    /// The partitions may pass their replicas on to each other, because no client has assigned them.
    pub may_rotate: bool,
}

pub(in crate::controller) struct Spreader {
    /// Includes the partitions that this request has already placed.
    shares: ShardShares,
    steps: usize,
}

/// What new partitions find on their shards. Less is better, and earlier fields come first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Crowding {
    /// The leaders that new leaders join. A leader has more work than a follower.
    leaders: isize,
    /// Negative if a broker's new leaders begin where its fuller shards end. They then leave no gap that is too small for
    /// the next topic.
    gap: isize,
    /// The replicas that new replicas join.
    replicas: isize,
    /// As `gap`, for a broker's only new leader. That matters less, because the next such leader fits into any gap.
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

/// For the brokers with each number of shards: the crowding for each choice of the first shard.
#[derive(Default)]
struct Choices(BTreeMap<usize, Vec<Crowding>>);

impl Choices {
    fn best(&self, id: TopicId, freedom: Freedom) -> (Crowding, TopicId) {
        let combinations = self.0.keys().fold(1, |product, shards| IDS_MAX.min(product * shards));
        let ids = ShardMap::variants(id, if freedom.may_change_id { combinations as u16 } else { 1 });
        ids.map(|id| (self.crowding(id), id)).min_by_key(|(crowding, _)| *crowding).expect("an id is its own variant")
    }

    fn crowding(&self, id: TopicId) -> Crowding {
        let parts = self.0.iter().map(|(shards, by_first)| by_first[ShardMap::first_shard(id, *shards)]);
        parts.fold(Crowding::default(), Crowding::plus)
    }
}

impl Spreader {
    pub(super) fn new(shares: ShardShares) -> Spreader {
        Spreader { shares, steps: 0 }
    }

    /// Arranges consecutive new partitions of a topic, and returns the id that the topic must have.
    pub(in crate::controller) fn spread(
        &mut self,
        id: TopicId,
        partitions: &mut [PartitionRecord],
        freedom: Freedom,
    ) -> TopicId {
        let rotations = if freedom.may_rotate { rotations(partitions) } else { 1 };
        let tried = (0..rotations).map_while(|rotation| {
            (rotation == 0 || self.steps < STEPS_MAX)
                .then(|| (self.weigh(partitions, rotation).best(id, freedom), rotation))
        });
        let ((_, topic_id), rotation) = tried.min_by_key(|((crowding, _), _)| *crowding).expect("one is always tried");
        let indexes = Vec::from_iter(partitions.iter().map(|record| record.partition));
        partitions.rotate_left(rotation);
        for (record, partition) in partitions.iter_mut().zip(indexes) {
            record.partition = partition;
            self.shares.count(PartitionId { topic_id, partition }, &Partition::from(&*record), 1);
        }
        topic_id
    }

    /// The choices if each partition takes the replicas of the one that comes `rotation` places later.
    fn weigh(&mut self, partitions: &[PartitionRecord], rotation: usize) -> Choices {
        let mut choices = Choices::default();
        for (nth, record) in partitions.iter().enumerate() {
            // The first shard of this id is 0.
            let id = PartitionId { topic_id: TopicId(Uuid::nil()), partition: record.partition };
            let stride = record.stride.max(1) as usize;
            for (place, broker) in partitions[(nth + rotation) % partitions.len()].replicas.iter().enumerate() {
                let Some(BrokerShards { map, shares }) = self.shares.of(BrokerId(*broker)) else { continue };
                let shards = shares.len();
                let from = |shard: usize| shares[shard % shards..].iter().chain(shares);
                let shard = map.with_stride(id, record.stride).0;
                let with_previous_turn = from(shard).zip(from(shard + shards - stride % shards));
                // Whole periods fill all shards alike, so only the partitions after them can leave a gap.
                let uneven = partitions.len() % (stride * shards);
                let is_first_turn = (nth + uneven).checked_sub(partitions.len()).is_some_and(|turn| turn < stride);
                let by_first = choices.0.entry(shards).or_insert_with(|| vec![Crowding::default(); shards]);
                for (crowding, (share, previous)) in by_first.iter_mut().zip(with_previous_turn) {
                    crowding.replicas += share.replicas;
                    if place == 0 {
                        crowding.leaders += share.leaders;
                        let gap = if uneven > stride { &mut crowding.gap } else { &mut crowding.lone_gap };
                        *gap += if is_first_turn { share.leaders - previous.leaders } else { 0 };
                    }
                }
                self.steps += shards;
            }
        }
        self.steps += partitions.len();
        choices
    }
}

/// How many rotations keep the leaders repeating in one order, as strides require.
fn rotations(partitions: &[PartitionRecord]) -> usize {
    let turns = partitions.first().map_or(1, |first| (first.stride as usize).clamp(1, partitions.len()));
    if partitions.len().is_multiple_of(turns) { turns } else { 1 }
}
