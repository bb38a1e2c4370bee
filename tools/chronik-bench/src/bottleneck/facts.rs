//! The measurements of a run, from which `judge` names the bottleneck.
//!
//! Invariants: a "share" is a fraction of the observed time, from 0 to 1, unless its comment names another whole.

use std::collections::BTreeMap;

use super::Changes;
use crate::figures::Figures;
use crate::options::{Acks, Mode, Options};

/// If the consumers receive less than this fraction of the acknowledged records within the run, they count as having
/// fallen behind the producers.
const CONSUMED_FRACTION_OF_ACKED_MIN: f64 = 0.9;

/// A latency is in the long tail if it is this many times the median, and longer than it by [`TAIL_EXCESS_MS_MIN`].
const TAIL_TO_MEDIAN_RATIO_MIN: f64 = 3.0;
const TAIL_EXCESS_MS_MIN: f64 = 10.0;
/// Stalls limit a run if they take this share of its time. They lower its rate, although few records meet one.
pub(super) const STALL_SHARE_OF_RUN_MIN: f64 = 0.2;

/// All measurements of one run: of its clients, of the load generator's process and of the brokers.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct RunMeasurements {
    pub run: ClientMeasurements,
    /// The load generator's use of processors. `None` if the run was too short, or the kernel does not report the
    /// threads' times.
    pub generator: Option<ProcessUsage>,
    pub brokers: Vec<BrokerLoad>,
    /// The brokers whose load could not be measured, by id, each with the reason.
    pub unmeasured_brokers: BTreeMap<i32, UnmeasuredReason>,
}

/// The run as its clients saw it.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct ClientMeasurements {
    pub outcome: RunOutcome,
    /// The number of records that failed.
    pub failed: u64,
    #[cfg_attr(test, serde(default))]
    pub changes: Changes,
    pub latency: LatencySummary,
    /// The time until a record was acknowledged. It is zero in the modes without producers, and with acks=0.
    pub ack: LatencySummary,
    /// The highest latency of any record, as a share of the run's duration.
    pub longest_wait_share: f64,
    /// For a run without a fixed rate that stalls have limited: the latency of a record in such a stall.
    pub stall_ms: Option<f64>,
    /// The p99 of the time from when a record was due until the load generator sent it.
    pub send_late_p99_ms: f64,
    pub linger_ms: f64,
    /// How full the average batch was: the bytes of its record values, as a fraction of `--batch-bytes`.
    #[cfg_attr(test, serde(default))]
    pub batch_fill: f64,
    /// The total size of the record values that the producers keep in flight (`--concurrency` times the mean size).
    /// `None` if the run has a fixed rate, or gets no acknowledgements.
    pub window_bytes: Option<f64>,
    /// How many requests all producers together may have in flight to one broker.
    pub requests_max: Option<f64>,
    /// Whether the measured latency includes the wait for the followers. That is the case with acks=all, and in the
    /// end-to-end mode, where consumers see a record only after it is replicated.
    pub awaits_followers: bool,
    /// Whether an additional consumer read old records during the run (`--backlog`).
    pub reads_backlog: bool,
    /// Whether the run had no fixed rate, and its producers were faster than its consumers. The rate in the report is
    /// then that of the consumers.
    #[cfg_attr(test, serde(default))]
    pub outruns_consumers: bool,
    /// The throttle time that the brokers imposed for quotas, per producer, as a share of the run's duration. The share
    /// can exceed 1, because the throttle times of concurrent requests overlap and are all added.
    pub throttled_share: f64,
    /// The rate at which the producers sent request bytes. `None` in the modes that do not count those bytes.
    pub sent_mb_per_s: Option<f64>,
}

/// Whether a run met its target rate and latency. The verdict explains a missed target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) enum RunOutcome {
    /// The run had no fixed rate, so it went as fast as it could.
    Unpaced,
    MissedRate,
    /// The run kept its rate, but its p99 latency was above `--max-p99`.
    MissedP99,
    /// The run met its targets, but its p99 was far above its median.
    LongTail,
    /// The run had no fixed rate, and is judged by its stalls. See [`RunMeasurements::of_stalls`].
    Stalled,
    MetTargets,
}

/// The typical duration and the p99 duration of some operation.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct LatencySummary {
    /// For times measured by clients, the median. For times measured by a broker, the mean, capped at the p95.
    pub typical_ms: f64,
    /// For times measured by a broker, it is weighted by time, and not by their number.
    pub p99_ms: f64,
}

/// How a broker or the load generator has used its processors.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct ProcessUsage {
    /// The usage of each thread. For a broker, only the shards' threads are listed, by shard number.
    pub threads: Vec<ThreadUsage>,
    /// How many processors the whole process kept busy.
    pub processors_used: f64,
    /// The numbers of the processors on which the process may run.
    pub allowed_processors: Vec<usize>,
    /// The share of time in which the allowed processors were not idle, whichever program used them.
    pub allowed_busy: f64,
}

#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct ThreadUsage {
    /// The share of time in which the thread did work.
    pub working: f64,
    /// The share of time in which the thread was runnable, but waited for a processor.
    pub waiting: f64,
}

/// The measured load of one broker during the run.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct BrokerLoad {
    pub id: i32,
    pub process: ProcessUsage,
    /// Whether the broker runs on the load generator's machine.
    pub is_local: bool,
    /// The fraction of the scheduler's periods in which a cgroup's CPU limit stopped the broker.
    pub cpu_limited_share: f64,
    /// The share of the time of the broker's processors that the hypervisor gave to other virtual machines.
    pub stolen_share: f64,
    /// The longest time for which the broker's process did not run. `None` if the broker does not measure that.
    pub longest_pause_ms: Option<f64>,
    pub produced_mb_per_s: f64,
    pub fetched_mb_per_s: f64,
    pub flushed_mb_per_s: f64,
    /// How long the broker took to answer a produce request.
    pub produce: LatencySummary,
    /// How many produce requests a shard had received and not yet answered, averaged over the run. The value is that of
    /// the shard with the highest average.
    pub held_requests: f64,
    /// How long a flush cycle took.
    pub flush: LatencySummary,
    /// The share of time in which a shard had a flush cycle in flight, summed over the shards. It can exceed 1.
    #[cfg_attr(test, serde(default))]
    pub flushing_share: f64,
    /// The p99 of the flush cycles that can be blamed on the drive. It is computed like `flush.p99_ms`, but also leaves
    /// out as many of the slowest cycles as the shards' waits for a processor can account for.
    pub drive_p99_ms: f64,
    /// For each follower, by broker id: the time from an append on this broker until the follower has flushed it.
    pub followers: BTreeMap<i32, LatencySummary>,
    /// What the broker said about its links at the end of the run.
    #[cfg_attr(test, serde(default))]
    pub link_troubles: Vec<String>,
    #[cfg_attr(test, serde(default))]
    pub durability_risks: Vec<String>,
    pub under_replicated_partitions: usize,
}

/// Why a broker's load is not known.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) enum UnmeasuredReason {
    /// The broker does not report its counters: it is Kafka, or an earlier build of Chronik.
    Unsupported,
    /// The user is not authorized to describe the cluster.
    Denied,
    /// The broker's kernel does not report how processors and threads are used.
    CountersMissing,
    /// The run ended before a second reading was taken.
    TooShort,
    Restarted,
    /// The broker did not answer in time.
    NoAnswer,
}

impl RunMeasurements {
    /// The same run as the records saw it that met a stall; `None` if stalls have not limited it.
    pub(super) fn of_stalls(&self) -> Option<Self> {
        let p99_ms = self.run.stall_ms?;
        let mut stalls = self.clone();
        stalls.run.outcome = RunOutcome::Stalled;
        stalls.run.latency.p99_ms = p99_ms;
        if self.run.ack.typical_ms > 0.0 {
            stalls.run.ack.p99_ms = p99_ms;
        }
        Some(stalls)
    }
}

impl LatencySummary {
    fn is_in_long_tail(self, ms: f64) -> bool {
        ms >= (TAIL_TO_MEDIAN_RATIO_MIN * self.typical_ms).max(self.typical_ms + TAIL_EXCESS_MS_MIN)
    }
}

impl ClientMeasurements {
    pub(super) fn new(options: &Options, figures: &Figures) -> Self {
        let delay =
            |p50_ms: Option<f64>, p99_ms: Option<f64>| Some(LatencySummary { typical_ms: p50_ms?, p99_ms: p99_ms? });
        let latency = delay(figures.p50_ms, figures.p99_ms).unwrap_or_default();
        let ack = delay(figures.ack_p50_ms, figures.ack_p99_ms).unwrap_or(latency);
        let is_acknowledged = options.produces() && options.acks != Acks::None;
        let max_p99_ms = options.study.max_p99.map(|limit| limit.as_secs_f64() * 1e3);
        let outcome = match options.rate() {
            None => RunOutcome::Unpaced,
            Some(rate) if figures.unsent > 0 || figures.missed_rate(rate, options.records_in_transit()) => {
                RunOutcome::MissedRate
            }
            Some(_) if max_p99_ms.is_some_and(|limit| latency.p99_ms > limit) => RunOutcome::MissedP99,
            Some(_) if latency.is_in_long_tail(latency.p99_ms) => RunOutcome::LongTail,
            Some(_) => RunOutcome::MetTargets,
        };
        // A closed loop always has the same number of records outstanding, so a share of all latencies is one of the run.
        let acks = if figures.ack_p50_ms.is_some() { &figures.histograms.ack } else { &figures.histograms.latency };
        let stall_ms = acks.time_weighted_tail_ms(STALL_SHARE_OF_RUN_MIN);
        let window_bytes = options.concurrency() as f64 * options.mean_value_bytes();
        let connections = f64::from(options.producers()) * f64::from(options.connections);
        let traffic = figures.traffic.unwrap_or_default();
        let traffic_s = (options.warm_up().as_secs_f64() + figures.elapsed_s).max(1e-3);
        let batch_bytes = traffic.records_per_batch.unwrap_or(0.0) * options.mean_value_bytes();
        let has_lag =
            (figures.messages as f64) < CONSUMED_FRACTION_OF_ACKED_MIN * figures.histograms.ack.count() as f64;
        Self {
            outcome,
            failed: figures.failed,
            changes: figures.changes.unwrap_or_default(),
            latency,
            ack: if is_acknowledged { ack } else { LatencySummary::default() },
            longest_wait_share: figures.max_ms.unwrap_or(0.0) / 1e3 / figures.elapsed_s.max(1e-3),
            stall_ms: stall_ms.filter(|ms| outcome == RunOutcome::Unpaced && ack.is_in_long_tail(*ms)),
            send_late_p99_ms: figures.send_late_p99_ms.unwrap_or(0.0),
            linger_ms: options.linger_ms,
            batch_fill: options.batch_bytes.map_or(0.0, |max| batch_bytes / max as f64),
            window_bytes: (is_acknowledged && outcome == RunOutcome::Unpaced).then_some(window_bytes),
            requests_max: options.in_flight.map(|requests| f64::from(requests) * connections),
            awaits_followers: options.acks == Acks::All || options.mode == Mode::EndToEnd,
            reads_backlog: options.backlog.is_some(),
            outruns_consumers: outcome == RunOutcome::Unpaced && has_lag,
            throttled_share: traffic.throttled_ms as f64 / 1e3 / traffic_s / f64::from(options.producers()),
            sent_mb_per_s: figures.traffic.map(|traffic| traffic.sent_bytes as f64 / 1e6 / traffic_s),
        }
    }

    /// Whether clients whose rate the run does not report ran as fast as they could: the consumer of `--backlog`, or
    /// producers that were faster than the consumers. These clients can saturate a thread that does not limit the
    /// reported rate, so a saturated thread is then no proof of the bottleneck.
    pub(super) fn has_unpaced_background_clients(&self) -> bool {
        self.reads_backlog || self.outruns_consumers
    }

    /// Whether the verdict must explain the slowest records. Otherwise it explains the throughput, which the typical
    /// times determine.
    pub(super) fn is_about_tail(&self) -> bool {
        matches!(self.outcome, RunOutcome::MissedP99 | RunOutcome::LongTail | RunOutcome::Stalled)
    }

    /// Returns the figure of `latency` that matters for this run's verdict.
    pub(super) fn p99_or_typical_ms(&self, latency: LatencySummary) -> f64 {
        if self.is_about_tail() { latency.p99_ms } else { latency.typical_ms }
    }
}

impl ProcessUsage {
    /// Returns the index and the usage of the thread that slept least.
    pub(super) fn busiest_thread(&self) -> (usize, ThreadUsage) {
        let threads = self.threads.iter().copied().enumerate();
        threads.max_by(|a, b| a.1.runnable_share().total_cmp(&b.1.runnable_share())).unwrap_or_default()
    }

    /// Returns the sums of the shares of all threads, which can exceed 1.
    pub(super) fn sum_of_threads(&self) -> ThreadUsage {
        ThreadUsage {
            working: self.threads.iter().map(|thread| thread.working).sum(),
            waiting: self.threads.iter().map(|thread| thread.waiting).sum(),
        }
    }
}

impl ThreadUsage {
    /// The share of time in which the thread did not sleep: it worked, or waited for a processor.
    pub(super) fn runnable_share(self) -> f64 {
        self.working + self.waiting
    }
}

impl BrokerLoad {
    /// Whether the broker and the load generator may run on the same processor of the same machine.
    pub(super) fn shares_processors_with(&self, generator: &ProcessUsage) -> bool {
        self.is_local
            && self.process.allowed_processors.iter().any(|processor| generator.allowed_processors.contains(processor))
    }
}

/// Returns how much a counter grew between two readings, divided by `divisor` (such as the elapsed time).
pub(super) fn growth_ratio(first_count: u64, last_count: u64, divisor: u64) -> f64 {
    last_count.saturating_sub(first_count) as f64 / divisor.max(1) as f64
}
