//! The partitions and transactions that the shards have published last.
//!
//! *Which core*: the admin thread. *Why* they are kept here: a shard publishes a list only when it has changed.

use std::sync::Arc;

use crate::Metrics;
use crate::partition::PartitionMetrics;
use crate::transaction::OpenTransaction;

/// The lists of each shard.
pub struct Lists(Vec<OfShard>);

#[derive(Default)]
struct OfShard {
    transactions: Vec<OpenTransaction>,
    partitions: Vec<Arc<PartitionMetrics>>,
}

impl Lists {
    pub(crate) fn new(shards: usize) -> Lists {
        Lists((0..shards).map(|_| OfShard::default()).collect())
    }

    pub(crate) fn refresh(&mut self, metrics: &Metrics) {
        for (kept, shard) in self.0.iter_mut().zip(&metrics.shards) {
            shard.transactions.take().into_iter().for_each(|changed| kept.transactions = changed);
            shard.partitions.take().into_iter().for_each(|changed| kept.partitions = changed);
        }
    }

    /// The replicas on this broker.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<PartitionMetrics>> {
        self.0.iter().flat_map(|shard| &shard.partitions)
    }

    /// The oldest open transactions of each shard.
    pub fn transactions(&self) -> impl Iterator<Item = &OpenTransaction> {
        self.0.iter().flat_map(|shard| &shard.transactions)
    }
}
