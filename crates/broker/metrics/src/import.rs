//! The metrics of a partition that `chronik take-over` copies.
//!
//! *Which core*: the partition's shard writes them, and the admin thread reads them.
//! *Invariants*: a leader counts only the silence of its own leadership, so a restart or a new leader raises no alarm.

use super::instrument::Gauge;
use super::table::metric_set;

metric_set! {
    /// All are 0 unless this broker leads the partition, and its topic is importing.
    pub struct ImportMetrics {
        /// Partitions of a topic, led by this broker, that refuse producers until `chronik take-over` promotes them.
        partitions: Gauge = "chronik_topic_importing_partitions";
        /// The longest time for which one of those partitions has not heard from a working copier. It begins anew with
        /// each leader.
        silence_seconds: Gauge = "chronik_topic_import_silence_seconds";
    }
    also {
        /// On the monotonic clock.
        silent_since_ms: Gauge;
    }
}

impl ImportMetrics {
    pub fn on_copier_heard(&self, now_ms: i64) {
        self.silent_since_ms.set(now_ms);
        self.silence_seconds.set(0);
    }

    pub fn update(&self, expects_copier: bool, now_ms: i64) {
        if !expects_copier || self.partitions.get() == 0 {
            self.silent_since_ms.set(now_ms);
        }
        self.partitions.set(expects_copier.into());
        self.silence_seconds.set((now_ms - self.silent_since_ms.get()) / 1000);
    }
}
