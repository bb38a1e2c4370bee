//! The partitions, transactions and queues that the shards have published last.
//!
//! *Which core*: the admin thread. *Why* they are kept here: a shard publishes a list only when it has changed.

use std::sync::Arc;

use crate::Metrics;
use crate::partition::PartitionMetrics;
use crate::queue::QueueFigures;
use crate::transaction::OpenTransaction;

/// The lists of each shard.
pub struct Lists(Vec<OfShard>);

#[derive(Default)]
struct OfShard {
    transactions: Vec<OpenTransaction>,
    partitions: Vec<Arc<PartitionMetrics>>,
    queues: Vec<QueueFigures>,
}

impl Lists {
    pub(crate) fn new(shards: usize) -> Lists {
        Lists((0..shards).map(|_| OfShard::default()).collect())
    }

    pub(crate) fn refresh(&mut self, metrics: &Metrics) {
        for (kept, shard) in self.0.iter_mut().zip(&metrics.shards) {
            shard.transactions.take().into_iter().for_each(|changed| kept.transactions = changed);
            shard.partitions.take().into_iter().for_each(|changed| kept.partitions = changed);
            shard.queues.take().into_iter().for_each(|changed| kept.queues = changed);
        }
    }

    /// The replicas on this broker.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<PartitionMetrics>> {
        self.0.iter().flat_map(|shard| &shard.partitions)
    }

    /// The replicas of each shard.
    pub fn partitions_by_shard(&self) -> impl Iterator<Item = &[Arc<PartitionMetrics>]> {
        self.0.iter().map(|shard| &shard.partitions[..])
    }

    /// Each comes with the number of its shard.
    pub fn queues(&self) -> impl Iterator<Item = (usize, &QueueFigures)> {
        self.0.iter().enumerate().flat_map(|(number, shard)| shard.queues.iter().map(move |it| (number, it)))
    }

    /// The oldest open transactions of each shard.
    pub fn transactions(&self) -> impl Iterator<Item = &OpenTransaction> {
        self.0.iter().flat_map(|shard| &shard.transactions)
    }
}
