//! The bytes per second that clients produce to each topic on this broker, and consume from it.
//!
//! *Why* the rates are sampled even while no status page is open: the first page that is opened then has them. Replicas
//! without traffic take no memory.
//! *Invariants*: differences are taken for each replica, and summed afterwards. A topic's total would shrink when a
//! replica leaves the broker.

use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::HashMap;
use metrics::{Lists, PartitionMetrics};

/// The bytes and records that clients have produced and consumed.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct TrafficCounts {
    pub(crate) produced_bytes: u64,
    pub(crate) produced_records: u64,
    pub(crate) consumed_bytes: u64,
}

impl TrafficCounts {
    fn of(replica: &PartitionMetrics) -> TrafficCounts {
        TrafficCounts {
            produced_bytes: replica.counters.bytes_in.get(),
            produced_records: replica.counters.records_in.get(),
            consumed_bytes: replica.counters.bytes_out.get(),
        }
    }

    fn total_bytes(&self) -> u64 {
        self.produced_bytes + self.consumed_bytes
    }
}

/// The bytes that clients have produced to the partitions of one shard, and consumed from them.
#[derive(Default)]
pub(crate) struct ShardTraffic {
    pub(crate) bytes: u64,
    pub(crate) busiest_partition: Option<Arc<PartitionMetrics>>,
    pub(crate) busiest_partition_bytes: u64,
}

impl ShardTraffic {
    pub(crate) fn add(&mut self, replica: &Arc<PartitionMetrics>, bytes: u64) {
        self.bytes += bytes;
        if bytes > self.busiest_partition_bytes {
            self.busiest_partition = Some(replica.clone());
            self.busiest_partition_bytes = bytes;
        }
    }
}

pub(crate) struct TrafficRates {
    sampled_at: Instant,
    /// Each replica's traffic at the last sample. The key is the address of its metrics, because a replica that leaves
    /// the broker and returns has new counters.
    totals_by_replica: HashMap<usize, (Arc<PartitionMetrics>, TrafficCounts)>,
    /// Each topic's traffic between the last two samples.
    traffic_by_topic: HashMap<Arc<str>, TrafficCounts>,
    traffic_by_shard: Vec<ShardTraffic>,
    interval: Duration,
}

impl TrafficRates {
    pub(crate) fn new(now: Instant) -> TrafficRates {
        TrafficRates {
            sampled_at: now,
            totals_by_replica: HashMap::default(),
            traffic_by_topic: HashMap::default(),
            traffic_by_shard: Vec::new(),
            interval: Duration::MAX,
        }
    }

    pub(crate) fn sample(&mut self, lists: &Lists, now: Instant) {
        self.interval = now - std::mem::replace(&mut self.sampled_at, now);
        self.traffic_by_topic.clear();
        let mut known = std::mem::take(&mut self.totals_by_replica);
        self.traffic_by_shard.clear();
        for replicas in lists.partitions_by_shard() {
            let mut traffic = ShardTraffic::default();
            for replica in replicas.iter().filter(|replica| TrafficCounts::of(replica) != TrafficCounts::default()) {
                let address = Arc::as_ptr(replica).addr();
                let earlier = known.remove(&address).map_or_else(TrafficCounts::default, |(_, amounts)| amounts);
                let latest = self.add_to_topic(replica, earlier);
                traffic.add(replica, latest.total_bytes() - earlier.total_bytes());
                self.totals_by_replica.insert(address, (replica.clone(), latest));
            }
            self.traffic_by_shard.push(traffic);
        }
        for (departed, earlier) in known.into_values() {
            self.add_to_topic(&departed, earlier);
        }
    }

    /// Adds what the replica's counters have grown since `earlier` to the traffic of its topic. Returns the counters'
    /// current values.
    fn add_to_topic(&mut self, replica: &PartitionMetrics, earlier: TrafficCounts) -> TrafficCounts {
        let latest = TrafficCounts::of(replica);
        if latest != earlier {
            let sum = self.traffic_by_topic.entry(replica.topic.clone()).or_default();
            sum.produced_bytes += latest.produced_bytes - earlier.produced_bytes;
            sum.produced_records += latest.produced_records - earlier.produced_records;
            sum.consumed_bytes += latest.consumed_bytes - earlier.consumed_bytes;
        }
        latest
    }

    /// The bytes per second that clients have produced to `topic`, and those that they have consumed from it.
    pub(super) fn of(&self, topic: &str) -> [f64; 2] {
        let TrafficCounts { produced_bytes, consumed_bytes, .. } =
            self.traffic_by_topic.get(topic).copied().unwrap_or_default();
        [produced_bytes, consumed_bytes].map(|bytes| bytes as f64 / self.interval.as_secs_f64())
    }

    /// Each shard's traffic between the last two samples, indexed by the shard's number.
    pub(crate) fn traffic_by_shard(&self) -> &[ShardTraffic] {
        &self.traffic_by_shard
    }

    /// The topics that had traffic between the last two samples.
    pub(crate) fn active_topics(&self) -> impl Iterator<Item = (Arc<str>, TrafficCounts)> {
        self.traffic_by_topic.iter().map(|(topic, amounts)| (topic.clone(), *amounts))
    }
}
