//! How many partitions each shard of each broker has. They count as in [`super::Shares`].
//!
//! *Which core*: any. Pure.
//! *Invariants*: the counts follow from the brokers and the topics, and are not stored.
//! *Why* the image keeps them: otherwise each new topic would cost a visit to all partitions.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{BrokerId, PartitionId};

use super::balance::Share;
use super::{Broker, Image, Partition, ShardMap, Topic};

/// One shard leaves no choice, and no broker starts with more than these.
const COUNTED_SHARDS: RangeInclusive<u32> = 2..=1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardShares(BTreeMap<BrokerId, Arc<BrokerShards>>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerShards {
    pub(crate) map: ShardMap,
    /// By the shard's number.
    pub(crate) shares: Vec<Share>,
}

impl ShardShares {
    /// For these brokers, without any partition.
    pub(crate) fn new<'a>(brokers: impl IntoIterator<Item = &'a Arc<Broker>>) -> ShardShares {
        let empty =
            |it: &Broker| BrokerShards { map: ShardMap::of(it), shares: vec![Share::default(); it.shards as usize] };
        let counted = brokers.into_iter().filter(|broker| COUNTED_SHARDS.contains(&broker.shards));
        ShardShares(counted.map(|broker| (broker.id, Arc::new(empty(broker)))).collect())
    }

    pub(crate) fn of(&self, broker: BrokerId) -> Option<&BrokerShards> {
        self.0.get(&broker).map(Arc::as_ref)
    }

    /// Adds the partition `step` times.
    pub(crate) fn count(&mut self, id: PartitionId, partition: &Partition, step: isize) {
        for (place, broker) in partition.target().iter().enumerate() {
            let Some(BrokerShards { map, shares }) = self.0.get_mut(broker).map(Arc::make_mut) else { continue };
            let share = &mut shares[map.shard_of(id, Some(partition)).0];
            share.leaders += if place == 0 { step } else { 0 };
            share.replicas += step;
        }
    }

    /// Adds each partition of these topics `step` times.
    pub(crate) fn with<'a>(mut self, topics: impl IntoIterator<Item = &'a Arc<Topic>>, step: isize) -> ShardShares {
        for (id, partition) in topics.into_iter().flat_map(|topic| topic.partitions_by_id()) {
            self.count(id, partition, step);
        }
        self
    }
}

impl Topic {
    pub(super) fn partitions_by_id(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        self.partitions.iter().map(|(index, it)| (PartitionId { topic_id: self.id, partition: *index }, &**it))
    }
}

impl Image {
    /// Of all topics that are not hidden.
    pub(crate) fn shard_shares(&self) -> &ShardShares {
        &self.shard_shares
    }

    /// Counts all partitions again if brokers have come or gone, or have other shards now.
    pub(super) fn recount_shards(&mut self) {
        let empty = ShardShares::new(self.brokers.values());
        let maps = |shares: &ShardShares| Vec::from_iter(shares.0.iter().map(|(id, broker)| (*id, broker.map)));
        if maps(&empty) != maps(&self.shard_shares) {
            self.shard_shares = Arc::new(empty.with(self.listed_topics(), 1));
        }
    }
}
