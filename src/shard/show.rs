//! Updates the metrics of a shard's partitions and memory.
//!
//! *Invariants*: a value that changes with every record is updated by a single store; housekeeping updates the values
//! that need a pass over all partitions.

use model::PartitionId;
use storage::disk::Space;

use crate::message::LogSize;
use crate::shard::{LocalReplica, Shard, State};

impl LocalReplica {
    /// Updates the metrics of the replica's offsets and, if it leads, of its followers.
    pub(crate) fn show(&self) {
        let (offsets, counters) = (self.role.offsets(), &self.metrics.counters);
        counters.log_start_offset.set(offsets.log_start().0);
        counters.high_watermark.set(offsets.high_watermark().0);
        counters.log_end_offset.set(offsets.log_end().0);
        let replicas = &self.metrics.leader;
        let Some(leader) = self.role.leader() else { return replicas.end_leadership() };
        let status = leader.replica_status();
        replicas.set_isr(status.isr_size(), status.replica_count(), status.is_under_min());
        let log_end = offsets.log_end().0;
        for (slot, other) in status.others(log_end).enumerate() {
            let lag_entries = log_end - other.flushed_end.unwrap_or(offsets.log_start().0);
            replicas.set_follower(slot, other.broker, lag_entries, other.lacking_since);
        }
    }
}

impl Shard {
    /// A partition was opened or closed.
    pub(crate) fn on_partitions_changed(&self, state: &State) {
        self.metrics.set_partitions_open(state.partitions.len());
        self.partitions_changed.set(true);
    }

    /// The sizes of this shard's logs.
    pub(crate) fn log_sizes(&self) -> Vec<LogSize> {
        let state = self.state.borrow();
        let size = |(partition, replica): (&PartitionId, &LocalReplica)| {
            let offsets = replica.role.offsets();
            let (start, end) = (offsets.log_start().0, offsets.log_end().0);
            let bytes = replica.log.readable_bytes(start, end) as u64;
            LogSize { partition: *partition, bytes, offset_lag: (offsets.high_watermark().0 - end).max(0) }
        };
        state.partitions.iter().map(size).collect()
    }

    /// The space of the data directory's file system; `None`: it cannot be looked up now.
    pub(crate) async fn disk_space(&self) -> Option<Space> {
        self.disk.space(self.data_dir.path()).await.ok()
    }

    /// Updates the metrics that housekeeping refreshes now and then.
    pub(crate) fn show(&self) {
        self.metrics.set_cache_memory(self.read_cache.bytes(), self.memory.read_cache + self.read_cache.grown_bytes());
        self.show_budgets();
        let producers = storage::producers::usage();
        self.metrics.set_producers(producers.bytes, producers.bytes_max, producers.forgotten);
        if self.partitions_changed.replace(false) {
            let state = self.state.borrow();
            self.metrics.partitions.put(state.partitions.values().map(|replica| replica.metrics.clone()).collect());
        }
    }
}
