//! What a broker has counted since its start. The difference of two readings describes the time between them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A broker's cumulative counters. The broker reads them when a client asks, without waiting for any shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// An id that changes each time the broker starts. Readings with different ids must not be subtracted.
    pub process_id: String,
    /// Identifies the machine on which the broker runs: see [`machine_id`].
    pub machine_id: Option<String>,
    /// The broker's monotonic clock at this reading. Only the difference between two readings has a meaning.
    pub clock_ns: u64,
    /// The processor time of all threads, including the kernel's workers for io_uring and the shards' polling.
    pub process_cpu_ns: Option<u64>,
    pub processors: Option<ProcessorTimes>,
    /// The cgroup's limit on the broker's processor time; `None` if there is no limit.
    pub cpu_quota: Option<CpuQuota>,
    /// How late a thread that only sleeps has woken up, each time. The thread runs while clients read these counters.
    pub pauses: Option<Times>,
    /// The counters of each shard, indexed by its number.
    pub shards: Vec<Shard>,
    /// The latencies of produce requests and flushes, summed over all shards, with histogram buckets.
    pub stages: StageLatencies,
    /// The brokers that follow this one, by id.
    pub followers: BTreeMap<i32, FollowerCounters>,
    /// What the broker says about links that delay its writes now.
    pub link_troubles: Vec<String>,
    /// What the broker says about file systems that can lose flushed records.
    #[serde(default)]
    pub durability_risks: Vec<String>,
    /// The number of partitions that this broker leads, and in which a replica is out of sync now.
    pub under_replicated_partitions: usize,
    /// The number of requests after which a client had to pause because of a quota.
    pub throttled_requests: u64,
    /// For how long quotas have paused each client id, summed over its connections. These figures are up to two seconds
    /// old. Only the few hundred most recently paused ids are kept, and an id that was dropped begins again at zero.
    #[serde(rename = "throttled_ns")]
    pub throttled_ns_by_client_id: BTreeMap<String, u64>,
}

/// The processors on which the broker may run, and how they have spent their time. Each time is a sum over these
/// processors, and includes their use by other processes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessorTimes {
    /// The numbers of the processors that the broker may use, ascending. Two processes on one machine compete for
    /// processors only if their lists overlap.
    #[serde(rename = "allowed")]
    pub allowed_cpus: Vec<usize>,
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
    /// `cpu_ns` without the time spent busy-polling for events (`--spin-us`), and with that for which other threads have
    /// recompressed the shard's batches.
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
    /// The total time during which at least one flush cycle was in flight. It is updated when a cycle ends. A value
    /// near the elapsed time does not prove that the drive is at its limit, because under any steady load each cycle
    /// follows the previous one without a gap.
    pub flushing_ns: u64,
    /// The latencies of this shard's produce requests and flushes, as counts and sums without histogram buckets.
    pub stages: StageLatencies,
}

/// The durations of the stages of produce requests, and of flush cycles. All are elapsed time, so they also grow while
/// the shard is busy with other work or waits for a processor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StageLatencies {
    /// The time from the arrival of a request's last byte until the shard of its partitions handles it.
    #[serde(rename = "queue")]
    pub queue_wait: Times,
    pub append: Times,
    /// The time from the append until the records are durable on all replicas that the request's acks require.
    #[serde(rename = "acks")]
    pub acks_wait: Times,
    /// The total of `queue_wait`, `append` and `acks_wait`.
    pub produce: Times,
    /// The time for the writes and the flush of each flush cycle. Cycles may overlap.
    pub flush: Times,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FollowerCounters {
    /// A histogram of the time from an append on the leader until the follower reports that append as flushed. At most
    /// one append per millisecond and partition is measured, and none for asynchronous replicas. A follower that has
    /// stopped reporting adds no samples.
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
    /// The histogram's buckets, without the empty ones. Each upper bound is inclusive, and at most 1.5 times the one
    /// before.
    #[serde(rename = "buckets", skip_serializing_if = "BTreeMap::is_empty")]
    pub counts_by_upper_bound_us: BTreeMap<u64, u64>,
}

impl Times {
    /// The durations that were added after the `earlier` reading.
    pub fn since(&self, earlier: &Times) -> Times {
        let mut buckets = self.counts_by_upper_bound_us.clone();
        buckets.retain(|bound, count| {
            *count = count.saturating_sub(earlier.counts_by_upper_bound_us.get(bound).copied().unwrap_or(0));
            *count > 0
        });
        let count = self.count.saturating_sub(earlier.count);
        Times { count, sum_ns: self.sum_ns.wrapping_sub(earlier.sum_ns), counts_by_upper_bound_us: buckets }
    }

    pub fn add(&mut self, more: &Times) {
        self.count += more.count;
        self.sum_ns = self.sum_ns.wrapping_add(more.sum_ns);
        for (bound, count) in &more.counts_by_upper_bound_us {
            *self.counts_by_upper_bound_us.entry(*bound).or_default() += count;
        }
    }

    pub fn mean(&self) -> Option<Duration> {
        self.sum_ns.checked_div(self.count).map(Duration::from_nanos)
    }

    /// Returns an upper bound for a quantile of the durations, such as 0.99. Returns `None` if there are no buckets.
    pub fn quantile(&self, fraction: f64) -> Option<Duration> {
        let wanted = self.counts_by_upper_bound_us.values().sum::<u64>() as f64 * fraction;
        let mut seen = 0;
        self.counts_by_upper_bound_us.iter().find_map(|(bound, count)| {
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
