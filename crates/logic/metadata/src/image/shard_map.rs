//! Which shard of a broker owns a partition.
//!
//! *Invariants*: the shard follows from the broker's registration and from fields of the partition that never change.
//! So it stays the same while the broker runs, wherever replicas move, and followers can compute it. Brokers with the
//! same number of shards agree on it, so that a shard needs one stream to each of them. No shard number is on disk:
//! a restart with another map moves no data.
//! *Not here*: the choice of a topic's id, which decides the shard of its first partition (`controller::placement`).
//! *Why* strides: a broker leads every B-th partition of a topic. If the partitions only went round S shards, and B and
//! S had a common factor, those leaders would miss most shards. So the round skips a shard whenever leaders and shards
//! begin to repeat together, after lcm(B, S) partitions:
//!
//! ```text
//! partition   0 1 2 3 4 5   6 7 8 9 10 11   12 13 14 15 16 17       B = 3, S = 6
//! leader      a b c a b c   a b c a  b  c    a  b  c  a  b  c
//! shard       0 1 2 3 4 5   1 2 3 4  5  0    2  3  4  5  0  1
//! ```

use model::{BrokerId, PartitionId, ShardId, TopicId};
use uuid::Uuid;

use super::{Broker, Image, Partition};

/// Maps partitions to the shards of one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardMap {
    shards: u64,
    /// The stride for partitions that have none stored: see [`Broker::default_stride`]. A partition's stride is the
    /// number of brokers that took turns to lead when it was created.
    default_stride: u32,
}

impl ShardMap {
    pub fn of(broker: &Broker) -> ShardMap {
        ShardMap { shards: broker.shards.into(), default_stride: broker.default_stride }
    }

    /// The map of this broker. `image` is the metadata with which its shards start.
    pub fn local(image: &Image, me: BrokerId, shards: usize) -> ShardMap {
        let default_stride = image.brokers().get(&me).map_or(0, |broker| broker.default_stride);
        ShardMap { shards: shards as u64, default_stride }
    }

    /// Returns the shard that owns a partition; any shard if the metadata has no such `partition`.
    pub fn shard_of(&self, id: PartitionId, partition: Option<&Partition>) -> ShardId {
        self.shard_with_stride(id, partition.map_or(0, |partition| partition.stride))
    }

    /// Returns candidates for a new topic's id: `id` itself, and then ids that differ from it in a few of its random
    /// bits. For every shard of a broker with up to `shards` shards, at least one candidate puts partition 0 on that
    /// shard.
    pub(crate) fn topic_id_variants(id: TopicId, shards: u16) -> impl Iterator<Item = TopicId> {
        let (high, low) = id.0.as_u64_pair();
        (0..u64::from(shards).next_power_of_two())
            .map(move |bits| TopicId(Uuid::from_u64_pair(high, low ^ (bits << 32))))
    }

    /// The shard of a topic's partition 0.
    pub(crate) fn first_shard(id: TopicId, shards: usize) -> usize {
        let (high, low) = id.0.as_u64_pair();
        ((high ^ low.rotate_left(32)) % shards as u64) as usize
    }

    pub(crate) fn shard_with_stride(&self, id: PartitionId, stride: u32) -> ShardId {
        let first = ShardMap::first_shard(id.topic_id, self.shards as usize) as u64;
        let index = u64::from(id.partition.unsigned_abs());
        let skipped = match u64::from(if stride > 0 { stride } else { self.default_stride }) {
            0 => 0,
            stride => index / least_common_multiple(stride, self.shards),
        };
        ShardId(((first + index + skipped) % self.shards) as usize)
    }
}

fn least_common_multiple(a: u64, b: u64) -> u64 {
    let mut divisor = a;
    let mut rest = b;
    while rest > 0 {
        let remainder = divisor % rest;
        divisor = rest;
        rest = remainder;
    }
    a / divisor * b
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(partition: u32) -> PartitionId {
        let topic_id = TopicId(Uuid::from_u128(0x1234_5678_9abc_def0_0fed_cba9_8765_4321));
        PartitionId { topic_id, partition: partition as i32 }
    }

    /// The fewest and the most of `partitions` that a shard owns.
    fn fewest_and_most(shards: u32, stride: u32, partitions: impl Iterator<Item = u32>) -> (usize, usize) {
        let map = ShardMap { shards: shards.into(), default_stride: 0 };
        let mut counts = vec![0; shards as usize];
        partitions.for_each(|partition| counts[map.shard_with_stride(id(partition), stride).0] += 1);
        (*counts.iter().min().unwrap(), *counts.iter().max().unwrap())
    }

    #[test]
    fn a_topic_and_the_part_of_it_that_each_broker_leads_spread_evenly() {
        for (brokers, shards) in (1..=9).flat_map(|brokers| [1, 2, 6, 14, 15, 16, 63, 64].map(|count| (brokers, count)))
        {
            for count in [shards / 2, shards, 2 * shards + 1, brokers * shards, 3 * brokers * shards - 1] {
                let (fewest, most) = fewest_and_most(shards, brokers, 0..count);
                assert!(most - fewest <= 1, "{brokers} x {shards}, {count} partitions");
                for leader in 0..brokers {
                    let (fewest, most) = fewest_and_most(shards, brokers, (leader..count).step_by(brokers as usize));
                    assert!(most - fewest <= 1, "{brokers} x {shards}, {count} partitions, leader {leader}");
                }
            }
        }
    }

    /// Brokers of earlier builds compute this mapping, as leaders and as followers, so it must not change.
    #[test]
    fn without_strides_partitions_only_go_round_the_shards() {
        let map = ShardMap { shards: 15, default_stride: 0 };
        assert!((0..100).all(|partition| map.shard_with_stride(id(partition), 0).0 == (5 + partition as usize) % 15));
    }

    #[test]
    fn the_brokers_stride_applies_only_to_partitions_without_one() {
        let shards = |default_stride, stride| -> Vec<ShardId> {
            (0..100)
                .map(|partition| ShardMap { shards: 15, default_stride }.shard_with_stride(id(partition), stride))
                .collect()
        };
        assert_eq!(shards(3, 0), shards(0, 3));
        assert_eq!(shards(4, 3), shards(0, 3));
        assert_ne!(shards(3, 0), shards(0, 0));
    }
}
