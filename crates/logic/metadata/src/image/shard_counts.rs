//! The numbers of leaders and replicas on each shard of each broker. They are counted like those of whole brokers in
//! [`super::CountsByBroker`].
//!
//! *Which core*: any. Pure.
//! *Invariants*: the counts follow from the brokers and the topics, and are not stored.
//! *Why* the image keeps them: otherwise each new topic would cost a visit to all partitions.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{BrokerId, PartitionId};

use super::balance::PartitionCounts;
use super::{Broker, Image, Partition, ShardMap, Topic};

/// Partitions are counted by shard only for brokers whose number of shards is in this range. With a single shard there
/// is nothing to balance, and a broker with more shards than the maximum cannot start.
const COUNTED_SHARDS: RangeInclusive<u32> = 2..=1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CountsByShard(BTreeMap<BrokerId, Arc<BrokerShards>>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerShards {
    pub(crate) map: ShardMap,
    /// The numbers of leaders and replicas on each shard, indexed by the shard's number.
    pub(crate) counts: Vec<PartitionCounts>,
}

impl CountsByShard {
    /// Returns counts of zero for the shards of these brokers.
    pub(crate) fn new<'a>(brokers: impl IntoIterator<Item = &'a Arc<Broker>>) -> CountsByShard {
        let empty = |it: &Broker| BrokerShards {
            map: ShardMap::of(it),
            counts: vec![PartitionCounts::default(); it.shards as usize],
        };
        let counted = brokers.into_iter().filter(|broker| COUNTED_SHARDS.contains(&broker.shards));
        CountsByShard(counted.map(|broker| (broker.id, Arc::new(empty(broker)))).collect())
    }

    pub(crate) fn of(&self, broker: BrokerId) -> Option<&BrokerShards> {
        self.0.get(&broker).map(Arc::as_ref)
    }

    /// Adds `step` to the counts of the shards that have the partition's replicas. A step of -1 removes the partition.
    pub(crate) fn count(&mut self, id: PartitionId, partition: &Partition, step: isize) {
        for (place, broker) in partition.target().iter().enumerate() {
            let Some(BrokerShards { map, counts }) = self.0.get_mut(broker).map(Arc::make_mut) else { continue };
            let of_shard = &mut counts[map.shard_of(id, Some(partition)).0];
            of_shard.leaders += if place == 0 { step } else { 0 };
            of_shard.replicas += step;
        }
    }

    /// Adds `step` to the counts for each partition of these topics.
    pub(crate) fn with<'a>(mut self, topics: impl IntoIterator<Item = &'a Arc<Topic>>, step: isize) -> CountsByShard {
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
    /// The numbers of leaders and replicas on each shard, over all topics that are not deleted.
    pub(crate) fn shard_counts(&self) -> &CountsByShard {
        &self.shard_counts
    }

    /// Recomputes the numbers of leaders and replicas on each shard, if brokers were added or removed, or if a broker's
    /// mapping of partitions to shards has changed.
    pub(super) fn recount_shards(&mut self) {
        let empty = CountsByShard::new(self.brokers.values());
        let maps = |counts: &CountsByShard| Vec::from_iter(counts.0.iter().map(|(id, broker)| (*id, broker.map)));
        if maps(&empty) != maps(&self.shard_counts) {
            self.shard_counts = Arc::new(empty.with(self.listed_topics(), 1));
        }
    }
}
