//! What was measured during a run, in the form in which the judge needs it.
//!
//! Invariants: a share is a part of the observed time, from 0 to 1.

use std::collections::BTreeMap;

use crate::figures::Figures;
use crate::options::{Acks, Mode, Options};

/// Consumers that receive a smaller share of the acknowledged records within the run have fallen behind.
const RECEIVED_MIN: f64 = 0.9;

#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Facts {
    pub run: Run,
    /// `None` if the run was too short, or the kernel does not report the threads' times.
    pub generator: Option<Process>,
    pub brokers: Vec<Broker>,
    /// The other brokers, by id.
    pub unseen: BTreeMap<i32, Unseen>,
}

/// The run as its clients saw it.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Run {
    pub outcome: Outcome,
    pub failed: u64,
    pub latency: Delay,
    /// Until the acknowledgement. It is zero in the modes without producers.
    pub ack: Delay,
    /// The highest latency, as a share of the run.
    pub longest_wait: f64,
    pub send_late_p99_ms: f64,
    pub linger_ms: f64,
    /// The values of a mean batch, as a share of `--batch-bytes`.
    #[cfg_attr(test, serde(default))]
    pub batch_fill: f64,
    /// The values that the producers of a closed loop keep outstanding.
    pub window_bytes: Option<f64>,
    /// How many requests all producers together may have in flight to one broker.
    pub requests_max: Option<f64>,
    pub awaits_followers: bool,
    pub reads_backlog: bool,
    /// The producers of a closed loop were faster than the consumers, whose rate the run reports.
    #[cfg_attr(test, serde(default))]
    pub outruns_consumers: bool,
    /// The pauses for quotas, as a share of each client's time. Pauses overlap, so it can exceed 1.
    pub throttled: f64,
    /// The producers' requests. `None` in the modes that do not count them.
    pub sent_mb_per_s: Option<f64>,
}

/// What the verdict has to explain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) enum Outcome {
    /// The run had no fixed rate, so it went as fast as it could.
    Unpaced,
    MissedRate,
    /// The run kept its rate, but not the p99 of a search.
    MissedP99,
    Kept,
}

#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Delay {
    /// The median on the clients' side, and the mean on the brokers', but at most their p95.
    pub typical_ms: f64,
    pub p99_ms: f64,
}

/// How a broker or the load generator has used its processors.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Process {
    /// For a broker these are its shards, by number.
    pub threads: Vec<Thread>,
    /// How many processors the whole process kept busy.
    pub used: f64,
    /// The numbers of the processors on which it may run.
    pub allowed: Vec<usize>,
    /// The share in which those processors were not idle, whichever program used them.
    pub allowed_busy: f64,
}

#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Thread {
    pub working: f64,
    /// The share in which it had work, but no processor.
    pub waiting: f64,
}

#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Broker {
    pub id: i32,
    pub process: Process,
    /// Whether it runs on the load generator's machine.
    pub is_local: bool,
    /// The share of the scheduler's periods in which a cgroup's CPU limit stopped it.
    pub stopped: f64,
    /// The share of its processors' time that the hypervisor gave to other machines.
    pub stolen: f64,
    pub produced_mb_per_s: f64,
    pub fetched_mb_per_s: f64,
    pub flushed_mb_per_s: f64,
    pub produce: Delay,
    /// The mean number of unanswered produce requests on the shard that had the most.
    pub held_requests: f64,
    /// Its p99 is weighted by time.
    pub flush: Delay,
    /// That p99 without the cycles that a lack of processors can explain.
    pub drive_p99_ms: f64,
    /// From an append here until each follower has flushed it.
    pub followers: BTreeMap<i32, Delay>,
    pub under_replicated_partitions: usize,
}

/// Why a broker's load is not known.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) enum Unseen {
    Unsupported,
    Denied,
    /// It cannot read how its processors are used.
    Incomplete,
    TooShort,
    Restarted,
    Silent,
}

impl Run {
    pub(super) fn new(options: &Options, figures: &Figures) -> Self {
        let delay = |p50_ms: Option<f64>, p99_ms: Option<f64>| Some(Delay { typical_ms: p50_ms?, p99_ms: p99_ms? });
        let latency = delay(figures.p50_ms, figures.p99_ms).unwrap_or_default();
        let ack = delay(figures.ack_p50_ms, figures.ack_p99_ms).unwrap_or(latency);
        let is_acknowledged = options.produces() && options.acks != Acks::None;
        let max_p99_ms = options.study.max_p99.map(|limit| limit.as_secs_f64() * 1e3);
        let outcome = match options.rate() {
            None => Outcome::Unpaced,
            Some(rate) if figures.unsent > 0 || figures.missed(rate, options.records_in_transit()) => {
                Outcome::MissedRate
            }
            Some(_) if max_p99_ms.is_some_and(|limit| latency.p99_ms > limit) => Outcome::MissedP99,
            Some(_) => Outcome::Kept,
        };
        let window_bytes = options.concurrency() as f64 * options.mean_value_bytes();
        let connections = f64::from(options.producers()) * f64::from(options.connections);
        let traffic = figures.traffic.unwrap_or_default();
        let traffic_s = (options.warm_up().as_secs_f64() + figures.elapsed_s).max(1e-3);
        let batch_bytes = traffic.records_per_batch.unwrap_or(0.0) * options.mean_value_bytes();
        let has_lag = (figures.messages as f64) < RECEIVED_MIN * figures.histograms.ack.count() as f64;
        Self {
            outcome,
            failed: figures.failed,
            latency,
            ack: if is_acknowledged { ack } else { Delay::default() },
            longest_wait: figures.max_ms.unwrap_or(0.0) / 1e3 / figures.elapsed_s.max(1e-3),
            send_late_p99_ms: figures.send_late_p99_ms.unwrap_or(0.0),
            linger_ms: options.linger_ms,
            batch_fill: options.batch_bytes.map_or(0.0, |max| batch_bytes / max as f64),
            window_bytes: (is_acknowledged && outcome == Outcome::Unpaced).then_some(window_bytes),
            requests_max: options.in_flight.map(|requests| f64::from(requests) * connections),
            awaits_followers: options.acks == Acks::All || options.mode == Mode::EndToEnd,
            reads_backlog: options.backlog.is_some(),
            outruns_consumers: outcome == Outcome::Unpaced && has_lag,
            throttled: traffic.throttled_ms as f64 / 1e3 / traffic_s / f64::from(options.producers()),
            sent_mb_per_s: figures.traffic.map(|traffic| traffic.sent_bytes as f64 / 1e6 / traffic_s),
        }
    }

    /// Whether other clients than the measured ones went as fast as they could. Their limit need not be the run's.
    pub(super) fn has_second_limit(&self) -> bool {
        self.reads_backlog || self.outruns_consumers
    }

    /// The part of `delay` that matters: the tail explains a missed p99, and the typical time explains a rate.
    pub(super) fn relevant_ms(&self, delay: Delay) -> f64 {
        if self.outcome == Outcome::MissedP99 { delay.p99_ms } else { delay.typical_ms }
    }
}

impl Process {
    /// The thread that slept least, and its index.
    pub(super) fn busiest(&self) -> (usize, Thread) {
        let threads = self.threads.iter().copied().enumerate();
        threads.max_by(|a, b| a.1.awake().total_cmp(&b.1.awake())).unwrap_or_default()
    }

    pub(super) fn total(&self) -> Thread {
        Thread {
            working: self.threads.iter().map(|thread| thread.working).sum(),
            waiting: self.threads.iter().map(|thread| thread.waiting).sum(),
        }
    }
}

impl Thread {
    pub(super) fn awake(self) -> f64 {
        self.working + self.waiting
    }
}

impl Broker {
    pub(super) fn competes_with(&self, generator: &Process) -> bool {
        self.is_local && self.process.allowed.iter().any(|processor| generator.allowed.contains(processor))
    }
}

/// The growth of a counter, as a share of `whole`.
pub(super) fn growth(first: u64, last: u64, whole: u64) -> f64 {
    last.saturating_sub(first) as f64 / whole.max(1) as f64
}
