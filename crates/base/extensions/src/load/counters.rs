//! What a broker has counted since its start. The difference of two readings describes the time between them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A broker's cumulative counters. It reads them when it is asked, without waiting for any shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// An id that changes each time the broker starts. Readings with different ids must not be subtracted.
    pub process_id: String,
    /// Identifies the machine on which the broker runs: see [`machine_id`].
    pub machine_id: Option<String>,
    /// The broker's monotonic clock. Only differences have a meaning.
    pub clock_ns: u64,
    /// The processor time of all threads, including the kernel's workers for io_uring and the shards' polling.
    pub process_cpu_ns: Option<u64>,
    pub processors: Option<Processors>,
    /// `None` if no cgroup limits the processor time.
    pub cpu_quota: Option<CpuQuota>,
    /// The counters of each shard, indexed by its number.
    pub shards: Vec<Shard>,
    /// The latencies of all shards together, including their histogram buckets.
    pub stages: Stages,
    /// The brokers that follow this one, by id.
    pub followers: BTreeMap<i32, Follower>,
    /// The partitions that this broker leads, and in which a replica is out of sync now.
    pub under_replicated_partitions: usize,
    /// Requests after which a client had to pause because of a quota.
    pub throttled_requests: u64,
    /// For how long quotas have paused each client id, summed over its connections. These figures are up to two seconds
    /// old. Only the few hundred most recently paused ids are kept, and an id that was dropped begins again at zero.
    pub throttled_ns: BTreeMap<String, u64>,
}

/// The processors on which the broker may run. The times are sums over them, whichever process has used them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Processors {
    /// The numbers of the processors that the broker may use, ascending. Processes on one machine compete only where
    /// these overlap.
    pub allowed: Vec<usize>,
    pub busy_ns: u64,
    /// The time in which the processors were idle, including iowait.
    pub idle_ns: u64,
    /// The time in which the processors had work, but the hypervisor ran something else.
    pub steal_ns: u64,
}

/// The tightest limit that a cgroup puts on the broker's processor time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CpuQuota {
    /// How many processors the cgroup may keep busy.
    pub processors: f64,
    /// The number of the scheduler's quota periods in which the cgroup had work.
    pub periods: u64,
    /// The number of periods in which the cgroup used up its quota, and was stopped.
    pub throttled_periods: u64,
    pub throttled_ns: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Shard {
    /// The processor time of the shard's thread.
    pub cpu_ns: u64,
    /// `cpu_ns` without the time spent busy-polling for events (`--spin-us`).
    pub working_ns: u64,
    /// The time for which the thread could have run, but waited for a processor.
    pub waiting_ns: Option<u64>,
    /// The bytes that producers have appended to the shard's partitions.
    pub produced_bytes: u64,
    pub produced_records: u64,
    /// The bytes sent to the consumers that are connected to the shard.
    pub fetched_bytes: u64,
    pub fetched_records: u64,
    /// The bytes that the shard has appended as a follower of leaders on other brokers.
    pub replicated_in_bytes: u64,
    pub replicated_out_bytes: u64,
    /// The bytes that the shard's flush cycles have made durable.
    pub flushed_bytes: u64,
    /// The time with at least one flush cycle in flight, counted when a cycle ends. Cycles follow each other without a
    /// gap under any steady load, so a large share alone does not show that the drive is at its limit.
    pub flushing_ns: u64,
    /// The shard's latencies as counts and sums, without histogram buckets.
    pub stages: Stages,
}

/// The durations of the stages of produce requests, and of flush cycles. All are elapsed time, so they also grow while
/// the shard is busy with other work or waits for a processor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stages {
    /// The time from the arrival of a request's last byte until the shard of its partitions handles it.
    pub queue: Times,
    pub append: Times,
    /// The time from the append until the records are durable on all replicas that the request's acks require.
    pub acks: Times,
    /// The total of `queue`, `append` and `acks`.
    pub produce: Times,
    /// The time for the writes and the flush of each flush cycle. Cycles may overlap.
    pub flush: Times,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Follower {
    /// The time from an append on the leader until the follower has reported it as flushed, with histogram buckets. It
    /// is sampled for one append per ms and partition, and not for asynchronous replicas. A follower that reports
    /// nothing adds no samples.
    pub lag: Times,
    /// The records that the follower lacks now, over all partitions that this broker leads.
    pub lacking_records: u64,
}

/// A histogram of durations.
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

    /// Returns an upper bound for a quantile of the durations, such as 0.99. Returns `None` if there are no buckets.
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        let wanted = self.buckets.values().sum::<u64>() as f64 * share;
        let mut seen = 0;
        self.buckets.iter().find_map(|(bound, count)| {
            seen += count;
            (seen as f64 >= wanted).then(|| Duration::from_micros(*bound))
        })
    }
}

/// Returns an id that all processes under one running kernel share, also in containers. It is derived from the kernel's
/// boot id.
pub fn machine_id() -> Option<String> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let boot_id = u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()?;
    Some(format!("{:016x}", (boot_id >> 64) as u64 ^ boot_id as u64))
}
