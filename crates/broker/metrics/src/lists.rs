//! The partitions and groups that the shards have published last, and the lag of those groups.
//!
//! *Which core*: the admin thread. *Why* they are kept here: a shard publishes a list only when it has changed.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use model::group::GroupStatus;

use crate::Metrics;
use crate::partition::PartitionMetrics;
use crate::shard::RemoteOffsets;
use crate::transaction::OpenTransaction;

/// The lists of each shard.
pub struct Lists(Vec<OfShard>);

#[derive(Default)]
struct OfShard {
    transactions: Vec<OpenTransaction>,
    partitions: Vec<Arc<PartitionMetrics>>,
    groups: Vec<Arc<Vec<GroupStatus>>>,
    remote_offsets: Vec<RemoteOffsets>,
}

impl Lists {
    pub(crate) fn new(shards: usize) -> Lists {
        Lists((0..shards).map(|_| OfShard::default()).collect())
    }

    pub(crate) fn refresh(&mut self, metrics: &Metrics) {
        for (kept, shard) in self.0.iter_mut().zip(&metrics.shards) {
            shard.transactions.take().into_iter().for_each(|changed| kept.transactions = changed);
            shard.partitions.take().into_iter().for_each(|changed| kept.partitions = changed);
            shard.groups.take().into_iter().for_each(|changed| kept.groups = changed);
            shard.remote_offsets.take().into_iter().for_each(|changed| kept.remote_offsets = changed);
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

    /// The groups that this broker coordinates.
    pub fn groups(&self) -> impl Iterator<Item = &GroupStatus> {
        self.0.iter().flat_map(|shard| &shard.groups).flat_map(|groups| groups.iter())
    }

    /// Where the partitions begin and end that the groups may read.
    pub fn readable(&self) -> Readable<'_> {
        if self.groups().next().is_none() {
            return Readable(HashMap::new());
        }
        // The leader's word replaces that of a local replica that is out of sync.
        let remote = self.0.iter().flat_map(|shard| &shard.remote_offsets);
        let remote = remote.map(|(topic, partition, offsets)| ((&**topic, *partition), offsets.clone()));
        Readable(self.partitions().map(|partition| readable_of(partition)).chain(remote).collect())
    }
}

/// The offsets that consumers can read, by topic and partition number.
pub struct Readable<'a>(HashMap<(&'a str, i32), Range<i64>>);

impl Readable<'_> {
    pub fn end_offset(&self, topic: &str, partition: i32) -> Option<i64> {
        self.0.get(&(topic, partition)).map(|offsets| offsets.end)
    }

    /// Number of offsets from the committed offset to the partition's end, without those that are deleted; `None` if
    /// the end is not known.
    pub fn lag(&self, topic: &str, partition: i32, committed: i64) -> Option<i64> {
        let Range { start, end } = self.0.get(&(topic, partition))?;
        Some(end.saturating_sub(committed.max(*start)).max(0))
    }

    /// The group's lag over the partitions whose ends are known, and whether those are all.
    pub fn total_lag(&self, group: &GroupStatus) -> (i64, bool) {
        self.lag_of(&group.offsets)
    }

    /// The same for some of a group's committed offsets.
    pub fn lag_of(&self, offsets: &[(Arc<str>, i32, i64)]) -> (i64, bool) {
        let each = offsets.iter().map(|(topic, partition, offset)| self.lag(topic, *partition, *offset));
        each.fold((0, true), |(sum, is_whole), lag| (sum.saturating_add(lag.unwrap_or(0)), is_whole && lag.is_some()))
    }
}

/// Returns the partition's name and the offsets that consumer lag is measured against. They end at the high watermark
/// on a leader, but at the log end offset on a follower, which may learn the high watermark late.
fn readable_of(partition: &PartitionMetrics) -> ((&str, i32), Range<i64>) {
    let counters = &partition.counters;
    let end = if partition.leader.leads() { &counters.high_watermark } else { &counters.log_end_offset };
    ((&partition.topic, partition.partition), counters.log_start_offset.get()..end.get())
}
