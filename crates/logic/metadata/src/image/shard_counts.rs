//! The numbers of leaders and replicas on each shard of each broker. They are counted like those of whole brokers in
//! [`super::PartitionCountsByBroker`].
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
const TRACKED_SHARD_COUNTS: RangeInclusive<u32> = 2..=1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionCountsByShard(BTreeMap<BrokerId, Arc<BrokerShards>>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerShards {
    pub(crate) map: ShardMap,
    /// The numbers of leaders and replicas on each shard, indexed by the shard's number.
    pub(crate) counts: Vec<PartitionCounts>,
}

impl PartitionCountsByShard {
    /// Returns counts of zero for the shards of these brokers.
    pub(crate) fn new<'a>(brokers: impl IntoIterator<Item = &'a Arc<Broker>>) -> PartitionCountsByShard {
        let empty = |it: &Broker| BrokerShards {
            map: ShardMap::of(it),
            counts: vec![PartitionCounts::default(); it.shards as usize],
        };
        let counted = brokers.into_iter().filter(|broker| TRACKED_SHARD_COUNTS.contains(&broker.shards));
        PartitionCountsByShard(counted.map(|broker| (broker.id, Arc::new(empty(broker)))).collect())
    }

    pub(crate) fn of(&self, broker: BrokerId) -> Option<&BrokerShards> {
        self.0.get(&broker).map(Arc::as_ref)
    }

    /// Adds `count_change` to the counts of the shards that have the partition's replicas: 1 to add the partition, or
    /// -1 to remove it.
    pub(crate) fn count(&mut self, id: PartitionId, partition: &Partition, count_change: isize) {
        for (place, broker) in partition.target().iter().enumerate() {
            let Some(BrokerShards { map, counts }) = self.0.get_mut(broker).map(Arc::make_mut) else { continue };
            let of_shard = &mut counts[map.shard_of(id, Some(partition)).0];
            of_shard.leaders += if place == 0 { count_change } else { 0 };
            of_shard.replicas += count_change;
        }
    }

    /// Adds `count_change` to the counts for each partition of these topics.
    pub(crate) fn with_topics<'a>(
        mut self,
        topics: impl IntoIterator<Item = &'a Arc<Topic>>,
        count_change: isize,
    ) -> PartitionCountsByShard {
        for (id, partition) in topics.into_iter().flat_map(|topic| topic.partitions_by_id()) {
            self.count(id, partition, count_change);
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
    pub(crate) fn counts_by_shard(&self) -> &PartitionCountsByShard {
        &self.counts_by_shard
    }

    /// Recomputes the numbers of leaders and replicas on each shard, if brokers were added or removed, or if a broker's
    /// mapping of partitions to shards has changed.
    pub(super) fn recount_if_shards_changed(&mut self) {
        let empty = PartitionCountsByShard::new(self.brokers.values());
        let maps =
            |counts: &PartitionCountsByShard| Vec::from_iter(counts.0.iter().map(|(id, broker)| (*id, broker.map)));
        if maps(&empty) != maps(&self.counts_by_shard) {
            self.counts_by_shard = Arc::new(empty.with_topics(self.listed_topics(), 1));
        }
    }
}
