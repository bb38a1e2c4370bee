//! Updates the metrics of a shard's partitions and memory.
//!
//! *Invariants*: a value that changes with every record is updated by a single store; housekeeping updates the values
//! that need a pass over all partitions.

use std::sync::Arc;

use mesh::message::LogSize;
use metadata::controller::balancer::PartitionLoad;
use metadata::image::Topic;
use metadata::limits::REPLICA_BYTES;
use metrics::PartitionMetrics;

use super::{LocalReplica, Replicas};

/// Number of replicas whose size and oldest transaction are looked up in one round of housekeeping.
const SIZES_PER_ROUND: usize = 2_000;

impl LocalReplica {
    fn stored_bytes(&self) -> usize {
        let offsets = self.role.offsets();
        self.log.readable_bytes(offsets.log_start().0, offsets.log_end().0)
    }

    /// Updates the metrics of the replica's offsets and, if it leads, of its followers.
    pub(crate) fn update_metrics(&self) {
        let offsets = self.role.offsets();
        let counters = &self.metrics.counters;
        counters.log_start_offset.set(self.start_offset());
        counters.high_watermark.set(offsets.high_watermark().0);
        counters.log_end_offset.set(offsets.log_end().0);
        let replicas = &self.metrics.leader;
        let Some(leader) = self.role.leader() else { return replicas.end_leadership() };
        let status = leader.replica_status();
        replicas.set_isr(
            status.isr_size(),
            status.replica_count(),
            status.is_under_replicated(),
            status.is_under_min(),
        );
        let log_end = offsets.log_end().0;
        for (slot, other) in status.follower_progress(log_end).enumerate() {
            let lag_entries = log_end - other.flushed_end.unwrap_or(offsets.log_start().0);
            replicas.set_follower(slot, other.broker, lag_entries, other.lacking_since);
        }
        let (lacking, since) = leader.failover_loss();
        replicas.set_failover_loss(lacking, since);
    }
}

impl Replicas {
    /// Notes for the metrics that a partition was opened or closed.
    pub(super) fn on_list_changed(&self) {
        self.cx.metrics.set_partitions_open(self.table().len());
        self.is_metrics_list_outdated.set(true);
    }

    /// Brings a replica's metrics up to date after its topic may have been renamed, hidden or undeleted.
    pub(crate) fn on_topic_changed(&self, replica: &mut LocalReplica, topic: &Topic) {
        if replica.metrics.topic != topic.name {
            replica.metrics = Arc::new(PartitionMetrics::new(topic.name.clone(), replica.id.partition));
        }
        self.is_metrics_list_outdated.set(true);
    }

    pub(crate) fn log_sizes(&self) -> Vec<LogSize> {
        let size = |replica: &LocalReplica| {
            let offsets = replica.role.offsets();
            let bytes = replica.stored_bytes() as u64;
            let offset_lag = (offsets.high_watermark().0 - offsets.log_end().0).max(0);
            let flushed = offsets.log_start().0..offsets.flushed_end().0;
            LogSize { partition: replica.id, directory: replica.dir.id(), bytes, offset_lag, flushed }
        };
        self.table().iter().map(size).collect()
    }

    /// The size and traffic of each replica, with whether it leads, for [`mesh::message::ShardLoad::replicas`].
    pub(crate) fn loads(&self) -> Vec<(bool, PartitionLoad)> {
        let load = |replica: &LocalReplica| {
            let stored_bytes = replica.stored_bytes() as u64;
            let counters = &replica.metrics.counters;
            let written_bytes = counters.bytes_in.get();
            let read_bytes = counters.bytes_out.get();
            (
                replica.role.leader().is_some(),
                PartitionLoad { partition: replica.id, stored_bytes, written_bytes, read_bytes },
            )
        };
        self.table().iter().map(load).collect()
    }

    /// Updates the shard's metrics at once if replicas were opened or closed. Otherwise totals such as the
    /// under-replicated partitions would leave the new replicas out, and look too good. A shard with many replicas
    /// waits for housekeeping instead, because visiting them all for each new topic would cost too much.
    pub(crate) fn show_changed_list(&self) {
        if self.is_metrics_list_outdated.get() && self.table().len() <= SIZES_PER_ROUND {
            self.update_metrics(0);
        }
    }

    /// Updates the metrics that housekeeping refreshes now and then. `round` counts the calls.
    pub(crate) fn update_metrics(&self, round: usize) {
        let metrics = &self.cx.metrics;
        let table = self.table();
        let (tier_bytes, remote_store_bytes_max) = self.remote.memory();
        self.log_memory.update_metrics(tier_bytes);
        metrics.set_tier_memory(tier_bytes, remote_store_bytes_max);
        metrics.set_partition_memory(table.len() * REPLICA_BYTES, self.cx.budgets.memory.partitions);
        let producers = storage::producers::usage();
        metrics.set_producers(producers.bytes, producers.bytes_max, producers.forgotten);
        let skipped = round % table.len().div_ceil(SIZES_PER_ROUND).max(1) * SIZES_PER_ROUND;
        let now_ms = self.cx.monotonic_ms();
        let timeout_ms = self.cx.config.broker.transaction_max_timeout_ms.into();
        for replica in table.iter().skip(skipped).take(SIZES_PER_ROUND) {
            replica.metrics.counters.set_size(replica.stored_bytes());
            replica.metrics.tier.is_tiered.set(replica.log.config().is_tiered.into());
            replica.metrics.import.update(replica.log.config().is_importing && replica.role.leader().is_some(), now_ms);
            // An imported transaction stays open for as long as the copy stands still, and nothing here may end it.
            if replica.log.config().is_importing {
                continue;
            }
            // Followers also track the oldest open transaction, so that a change of leader does not reset its age.
            let late = replica.log.producers().watch_oldest_open(now_ms).filter(|(_, open_ms)| *open_ms > timeout_ms);
            replica.metrics.leader.set_late_transaction(late.map(|(first_offset, _)| first_offset));
        }
        if self.is_metrics_list_outdated.replace(false) {
            let image = self.cx.image();
            let listed = table.iter().filter(|replica| image.listed_topic(replica.id.topic_id).is_some());
            metrics.partitions.put(listed.map(|replica| replica.metrics.clone()).collect());
        }
    }
}
