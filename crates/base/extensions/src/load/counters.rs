//! What a broker has counted since its start. The difference of two readings describes the time between them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The broker reads these when the question arrives, without waiting for a shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// Changes with each start. Readings with different ids must not be subtracted.
    pub process_id: String,
    /// See [`machine_id`].
    pub machine_id: Option<String>,
    /// The broker's monotonic clock. Only differences have a meaning.
    pub clock_ns: u64,
    /// The processor time of all threads, including the kernel's workers for io_uring and the shards' polling.
    pub process_cpu_ns: Option<u64>,
    pub processors: Option<Processors>,
    /// `None` if no cgroup limits the processor time.
    pub cpu_quota: Option<CpuQuota>,
    /// Indexed by shard number.
    pub shards: Vec<Shard>,
    /// Of all shards together, with buckets.
    pub stages: Stages,
    /// The brokers that follow this one, by id.
    pub followers: BTreeMap<i32, Follower>,
    /// The partitions that this broker leads, and in which a replica is out of sync now.
    pub under_replicated_partitions: usize,
    /// Requests after which a client had to pause because of a quota.
    pub throttled_requests: u64,
    /// For how long quotas have paused each client id, summed over its connections. These are up to two seconds old.
    /// Only some hundred ids that were paused last are kept, and an id that returns begins at zero.
    pub throttled_ns: BTreeMap<String, u64>,
}

/// The processors on which the broker may run. The times are sums over them, whichever process has used them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Processors {
    /// The kernel's numbers, ascending. Processes on one machine compete only where their numbers overlap.
    pub allowed: Vec<usize>,
    pub busy_ns: u64,
    /// It includes iowait.
    pub idle_ns: u64,
    /// The hypervisor ran something else, although there was work.
    pub steal_ns: u64,
}

/// The tightest limit that a cgroup puts on the broker's processor time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CpuQuota {
    /// How many processors the cgroup may keep busy.
    pub processors: f64,
    /// The periods in which the cgroup had work.
    pub periods: u64,
    /// The periods in which it used up its quota, and was stopped.
    pub throttled_periods: u64,
    pub throttled_ns: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Shard {
    /// The time of the shard's thread on a processor.
    pub cpu_ns: u64,
    /// That time without the polling for events (`--spin-us`).
    pub working_ns: u64,
    /// The time for which the thread could have run, but waited for a processor.
    pub waiting_ns: Option<u64>,
    /// Appended for producers to the shard's partitions.
    pub produced_bytes: u64,
    pub produced_records: u64,
    /// Sent to the consumers that are connected to the shard.
    pub fetched_bytes: u64,
    pub fetched_records: u64,
    /// Appended for leaders on other brokers.
    pub replicated_in_bytes: u64,
    pub replicated_out_bytes: u64,
    /// Made durable by flush cycles.
    pub flushed_bytes: u64,
    /// The time with at least one flush cycle in flight, counted when a cycle ends. Cycles follow each other without a
    /// gap under any steady load, so a large share alone does not show that the drive is at its limit.
    pub flushing_ns: u64,
    /// Without buckets.
    pub stages: Stages,
}

/// The times of produce requests on their partitions' shards, and of flush cycles. All are by the clock, so they grow
/// too while the shard is busy or waits for a processor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stages {
    /// From the request's last byte until the partitions' shard handles it.
    pub queue: Times,
    pub append: Times,
    /// From the append until the records are durable on all replicas that the request's acks require.
    pub acks: Times,
    /// The three stages together.
    pub produce: Times,
    /// The writes and the flush of each flush cycle. Cycles may overlap.
    pub flush: Times,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Follower {
    /// From an append on the leader until the follower has reported it as flushed, with buckets. It is measured for one
    /// append per ms and partition, and not for asynchronous replicas. A silent follower adds nothing here.
    pub lag: Times,
    /// The records that the follower lacks now, over all partitions that this broker leads.
    pub lacking_records: u64,
}

/// A number of durations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Times {
    pub count: u64,
    pub sum_ns: u64,
    /// The count of each bucket that is not empty, by its inclusive upper bound in microseconds. A bound is at most
    /// 1.5 times the one before.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub buckets: BTreeMap<u64, u64>,
}

impl Times {
    /// The durations that were added after the `earlier` reading.
    pub fn since(&self, earlier: &Times) -> Times {
        let mut buckets = self.buckets.clone();
        buckets.retain(|bound, count| {
            *count = count.saturating_sub(earlier.buckets.get(bound).copied().unwrap_or(0));
            *count > 0
        });
        let count = self.count.saturating_sub(earlier.count);
        Times { count, sum_ns: self.sum_ns.wrapping_sub(earlier.sum_ns), buckets }
    }

    pub fn add(&mut self, more: &Times) {
        self.count += more.count;
        self.sum_ns = self.sum_ns.wrapping_add(more.sum_ns);
        for (bound, count) in &more.buckets {
            *self.buckets.entry(*bound).or_default() += count;
        }
    }

    pub fn mean(&self) -> Option<Duration> {
        self.sum_ns.checked_div(self.count).map(Duration::from_nanos)
    }

    /// The bound within which this share of the durations lie, such as 0.99. `None` without buckets.
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        let wanted = self.buckets.values().sum::<u64>() as f64 * share;
        let mut seen = 0;
        self.buckets.iter().find_map(|(bound, count)| {
            seen += count;
            (seen as f64 >= wanted).then(|| Duration::from_micros(*bound))
        })
    }
}

/// The same for all processes under one running kernel, also in containers. It is folded from the kernel's boot id.
pub fn machine_id() -> Option<String> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let boot_id = u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()?;
    Some(format!("{:016x}", (boot_id >> 64) as u64 ^ boot_id as u64))
}
