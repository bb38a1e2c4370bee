//! Metrics of one partition. Per-topic totals are always shown. Per-partition metrics are shown by the partition's
//! leader, unless the operator turns them off.
//!
//! *Which core*: written only by the partition's shard. *Invariants*: closing a partition removes its metrics.
//! *Why the scrape computes the totals*: a topic's partitions are on many shards, and no shard may wait for another.

use std::sync::Arc;

use model::{BrokerId, Monotonic};
use runtime::Rt;

use super::followers::{ByFollower, MsSinceByFollower};
use super::instrument::{Counter, Gauge, Type};
use super::table::{Metric, metric_set};

/// Name prefix of the metrics that are summed per topic.
pub(super) const TOPIC: &str = "chronik_topic_";

metric_set! {
    /// Counters of one partition.
    pub struct PartitionCounters {
        /// Records appended for producers of a topic.
        records_in: Counter = "chronik_topic_in_records_total";
        /// Bytes of record batches appended for producers of a topic.
        bytes_in: Counter = "chronik_topic_in_bytes_total";
        /// Bytes of record batches sent to consumers of a topic.
        bytes_out: Counter = "chronik_topic_out_bytes_total";
        /// The size of a topic's replicas on this broker, in bytes.
        topic_size: Gauge = "chronik_topic_size_bytes";
        /// The size of the records that are kept, in bytes. A shard updates the sizes of 1,000 replicas a second.
        size: Gauge = "chronik_partition_size_bytes";
        /// The first offset that is kept.
        log_start_offset: Gauge = "chronik_partition_log_start_offset";
        /// The high watermark: consumers can read the records before this offset.
        high_watermark: Gauge = "chronik_partition_high_watermark";
        /// The log end offset: the next record gets this offset.
        log_end_offset: Gauge = "chronik_partition_log_end_offset";
    }
}

impl PartitionCounters {
    pub fn set_size(&self, bytes: usize) {
        self.size.set_size(bytes);
        self.topic_size.set_size(bytes);
    }
}

metric_set! {
    /// A leader's view of the partition's replicas.
    pub struct LeaderMetrics {
        /// Replicas in sync, including the leader.
        isr_size: Gauge = "chronik_raft_isr_size";
        /// Records that a follower has not flushed yet.
        lag_entries: ByFollower = "chronik_raft_follower_lag_entries";
        /// The time since the append of the oldest record that a follower has not flushed yet, in milliseconds. It is 0
        /// if it has flushed all.
        lag_ms: MsSinceByFollower = "chronik_raft_follower_lag_ms";
    }
    also {
        /// Number of replicas; 0 while this broker does not lead the partition.
        replicas: Gauge;
        /// 1 while a replica is out of sync, other than one that a reassignment adds.
        is_under_replicated: Gauge;
        /// 1 while fewer replicas are in sync than acks=-1 needs.
        is_under_min: Gauge;
        /// Committed records that no replica in another site has flushed.
        failover_loss: Gauge;
        /// When the oldest of them was appended, ns on the monotonic clock; 0: there is none.
        failover_loss_since: Gauge;
        /// One more than the first offset of a transaction that is open beyond every timeout; 0: there is none.
        late_transaction: Gauge;
    }
}

impl LeaderMetrics {
    /// Updates the metrics of the in-sync replicas. Called only while this broker leads the partition.
    pub fn set_isr(&self, isr_size: usize, replicas: usize, is_under_replicated: bool, is_under_min: bool) {
        self.isr_size.set_size(isr_size);
        self.is_under_replicated.set(is_under_replicated.into());
        self.is_under_min.set(is_under_min.into());
        self.replicas.set_size(replicas);
        self.lag_entries.clear_from(replicas - 1);
        self.lag_ms.clear_from(replicas - 1);
    }

    /// Sets the lag of the follower in `slot`. `lacking_since` is the append time of the oldest record that it has not
    /// flushed.
    pub fn set_follower(&self, slot: usize, follower: BrokerId, lag_entries: i64, lacking_since: Option<Monotonic>) {
        self.lag_entries.set(slot, follower.0, lag_entries);
        self.lag_ms.set(slot, follower.0, lacking_since);
    }

    /// Sets what the loss of this broker's site would cost: so many records, the oldest of which was appended `since`.
    #[inline]
    pub fn set_failover_loss(&self, records: i64, since: Option<Monotonic>) {
        self.failover_loss.set(records);
        // A new leader does not know when the records were appended. They are at least as old as its first look.
        let known = Some(self.failover_loss_since.get()).filter(|since| *since != 0);
        let since = || since.map(|it| it.0.cast_signed()).or(known).unwrap_or_else(|| Rt::Ring.now().0.cast_signed());
        self.failover_loss_since.set(if records > 0 { since() } else { 0 });
    }

    /// The age of the oldest record that a failover would lose.
    pub fn failover_loss_ms(&self, now: Monotonic) -> i64 {
        let since = self.failover_loss_since.get();
        if since == 0 { 0 } else { (now.0.cast_signed() - since).max(0) / 1_000_000 }
    }

    pub fn set_late_transaction(&self, first_offset: Option<i64>) {
        self.late_transaction.set(first_offset.map_or(0, |offset| offset + 1));
    }

    /// The first offset of a transaction that has been open for longer than `transaction.max.timeout.ms`.
    pub fn late_transaction_offset(&self) -> Option<i64> {
        Some(self.late_transaction.get() - 1).filter(|offset| *offset >= 0)
    }

    /// Hides the leader's metrics. Called when this broker no longer leads the partition.
    pub fn end_leadership(&self) {
        self.replicas.set(0);
    }

    /// Does this broker lead the partition?
    pub fn leads(&self) -> bool {
        self.replicas.get() > 0
    }
}

/// Computed at each scrape from all partitions that this broker leads.
pub(super) const OF_LED: [Metric; 10] = [
    Metric {
        name: "chronik_raft_follower_lag",
        kind: Type::Gauge,
        help: "As chronik_raft_follower_lag_entries, for dashboards that know a partition by one label: `TOPIC-PARTITION`.",
    },
    Metric { name: "chronik_led_partitions", kind: Type::Gauge, help: "Partitions that this broker leads." },
    Metric {
        name: "chronik_under_replicated_partitions",
        kind: Type::Gauge,
        help: "Partitions that this broker leads and in which a replica is not in sync.",
    },
    Metric {
        name: "chronik_under_min_isr_partitions",
        kind: Type::Gauge,
        help: "Partitions that this broker leads and in which too few replicas are in sync for acks=-1.",
    },
    Metric {
        name: "chronik_topic_under_replicated_partitions",
        kind: Type::Gauge,
        help: "Partitions of a topic, led by this broker, of which a replica is not in sync.",
    },
    Metric {
        name: "chronik_topic_follower_lag_entries",
        kind: Type::Gauge,
        help: "Records of a topic, led by this broker, that followers have not flushed yet, over all followers.",
    },
    Metric {
        name: "chronik_failover_loss_records",
        kind: Type::Gauge,
        help: "Acknowledged records of partitions led by this broker that no replica in another site has yet. Only topics whose placement has several sites count.",
    },
    Metric {
        name: "chronik_failover_loss_ms",
        kind: Type::Gauge,
        help: "The age of the oldest record that chronik_failover_loss_records counts, in milliseconds. It begins anew with each new leader.",
    },
    Metric {
        name: "chronik_topic_failover_loss_records",
        kind: Type::Gauge,
        help: "As chronik_failover_loss_records, for one topic. It is shown only above 0.",
    },
    Metric {
        name: "chronik_late_transaction_partitions",
        kind: Type::Gauge,
        help: "Partitions led by this broker in which one transaction has held up read_committed consumers for longer than `transaction.max.timeout.ms`.",
    },
];

pub struct PartitionMetrics {
    pub topic: Arc<str>,
    pub partition: i32,
    pub counters: PartitionCounters,
    /// The leader's metrics. They are shown only while this broker leads the partition.
    pub leader: LeaderMetrics,
    pub tier: crate::TierMetrics,
    pub import: crate::ImportMetrics,
}

impl std::fmt::Debug for PartitionMetrics {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "metrics of {}-{}", self.topic, self.partition)
    }
}

impl PartitionMetrics {
    pub fn new(topic: Arc<str>, partition: i32) -> PartitionMetrics {
        PartitionMetrics {
            topic,
            partition,
            counters: PartitionCounters::default(),
            leader: LeaderMetrics::default(),
            tier: Default::default(),
            import: Default::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn records_of_unknown_age_grow_older_until_the_other_site_has_them() {
        let (leader, later) = (LeaderMetrics::default(), Rt::Ring.now().after(Duration::from_secs(60)));
        leader.set_failover_loss(80, None);
        leader.set_failover_loss(80, None);
        assert!((50_000..=60_000).contains(&leader.failover_loss_ms(later)));
        leader.set_failover_loss(0, None);
        assert_eq!(leader.failover_loss_ms(later), 0);
    }
}
