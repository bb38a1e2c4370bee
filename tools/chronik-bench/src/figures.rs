//! The measurements of a run, and the figures computed from them.
//!
//! Owns: counting, merging the threads' counts, and the figures.
//! Invariants: the rate is the number of records answered within the window, divided by its length, and never above a
//!   fixed rate. Latency covers every record that was due within the window, however late its answer came; a record
//!   that was never sent counts with the time that it waited. Failures are counted in the whole run, warm-up included.
//! Not here: how figures are shown (`report`, `plot`).
//! Why: ignoring late responses would flatter runs in which the broker stalled.

mod latency;
mod recorder;
mod timeline;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::audit::Audit;
use crate::bottleneck::{Changes, Verdict};
use crate::traffic::{BacklogFigures, Traffic};
pub(crate) use latency::Latency;
pub(crate) use recorder::{Counts, Recorder, SharedRecorder, merged};
pub(crate) use timeline::{Interval, Timeline};

/// A run with a fixed `--rate` has missed that rate if it reaches less than this fraction of it. The margin allows for
/// responses that arrive just outside the measured time.
const REACHED_RATE_FRACTION_MIN: f64 = 0.98;

/// A period in which a thread received no successful answer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Pause {
    /// Time of the last answer before the pause.
    pub from_unix_ms: i64,
    /// Time until the next answer.
    pub ms: f64,
}

/// The figures of one run. Scripts read the first ten fields: do not rename them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Figures {
    /// Number of records answered per second during the measurement window.
    pub msgs_per_s: f64,
    /// Throughput of record values, in MB (1,000,000 bytes) per second.
    pub mb_per_s: f64,
    /// Median latency; `None` if no latency was measured.
    pub p50_ms: Option<f64>,
    /// 99th percentile of the latency.
    pub p99_ms: Option<f64>,
    /// 99.9th percentile of the latency.
    pub p999_ms: Option<f64>,
    /// 99.99th percentile of the latency.
    pub p9999_ms: Option<f64>,
    pub max_ms: Option<f64>,
    /// Number of records answered during the measurement window.
    pub messages: u64,
    /// Number of records that failed during the whole run, including the warm-up.
    pub failed: u64,
    /// 90th percentile of the latency.
    pub p90_ms: Option<f64>,
    pub mean_ms: Option<f64>,
    pub elapsed_s: f64,
    /// Number of records with a measured latency.
    pub latencies: u64,
    pub errors: BTreeMap<String, u64>,
    /// Open loop: number of records that were due during the window but were never sent.
    pub unsent: u64,
    /// Open loop: 99th percentile of the delay between a record's due time and when the client sent it.
    pub send_late_p99_ms: Option<f64>,
    /// End-to-end mode: median time until the acknowledgement. In this mode, the latencies above measure the time until
    /// the consumer receives the record.
    pub ack_p50_ms: Option<f64>,
    /// End-to-end mode: 99th percentile of the time until the acknowledgement.
    pub ack_p99_ms: Option<f64>,
    /// `--probe`: median latency of an empty request on the same connection.
    pub probe_p50_ms: Option<f64>,
    /// `--probe`: 99th percentile latency of an empty request.
    pub probe_p99_ms: Option<f64>,
    /// `--probe`: median latency of a produce request minus that of an empty one.
    pub produce_minus_probe_p50_ms: Option<f64>,
    /// Periods of at least 10 ms in which a thread received no successful answer. They show what clients notice when a
    /// broker is killed.
    pub pauses: Vec<Pause>,
    /// CPU time that this process used during the measurement window, summed over all threads.
    pub client_cpu_s: f64,
    /// What the clients have sent and received. The modes commit and rebalance do not count it.
    pub traffic: Option<Traffic>,
    /// How fast the records of `--backlog` were read. `None` without that flag.
    pub backlog: Option<BacklogFigures>,
    /// Result of the audit, if there was one.
    pub audit: Option<Audit>,
    /// The changes of leaders and ISRs. `None` if the partitions have one replica, or no broker has described them.
    pub changes: Option<Changes>,
    /// The verdict on what limited the run, as far as the measurements show.
    pub bottleneck: Option<Verdict>,
    pub histograms: Histograms,
    pub timeline: Timeline,
}

/// The histograms behind the percentiles of [`Figures`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Histograms {
    pub latency: Latency,
    pub send_late: Latency,
    pub ack: Latency,
    pub probe: Latency,
}

impl Figures {
    /// Computes the figures from the records counted over `elapsed_s` seconds.
    pub(crate) fn new(recorder: &Recorder, elapsed_s: f64) -> Self {
        let per_s = |count: f64| if elapsed_s > 0.0 { count / elapsed_s } else { 0.0 };
        let histograms = Histograms {
            latency: recorder.latency.clone(),
            send_late: recorder.send_late.clone(),
            ack: Latency::default(),
            probe: recorder.probe.clone(),
        };
        let counted = Self {
            msgs_per_s: per_s(recorder.window_counts.messages as f64),
            mb_per_s: per_s(recorder.window_counts.bytes as f64 / 1e6),
            messages: recorder.window_counts.messages,
            failed: recorder.failed(),
            elapsed_s,
            errors: recorder.errors.clone(),
            unsent: recorder.unsent,
            pauses: recorder.pauses.clone(),
            histograms,
            timeline: recorder.timeline.clone().with_start_time(recorder.window),
            ..Self::default()
        };
        counted.with_percentiles()
    }

    /// Returns the figures with all latency percentiles recomputed from `histograms`.
    pub(crate) fn with_percentiles(self) -> Self {
        let Histograms { latency, send_late, ack, probe } = &self.histograms;
        let p50_ms = latency.quantile_ms(0.5);
        let probe_p50_ms = probe.quantile_ms(0.5);
        Self {
            p50_ms,
            p90_ms: latency.quantile_ms(0.9),
            p99_ms: latency.quantile_ms(0.99),
            p999_ms: latency.quantile_ms(0.999),
            p9999_ms: latency.quantile_ms(0.9999),
            max_ms: latency.max_ms(),
            mean_ms: latency.mean_ms(),
            latencies: latency.count(),
            send_late_p99_ms: send_late.quantile_ms(0.99),
            ack_p50_ms: ack.quantile_ms(0.5),
            ack_p99_ms: ack.quantile_ms(0.99),
            probe_p50_ms,
            probe_p99_ms: probe.quantile_ms(0.99),
            produce_minus_probe_p50_ms: p50_ms.zip(probe_p50_ms).map(|(produce, probe)| produce - probe),
            ..self
        }
    }

    /// Combines these figures, which the consumers of an end-to-end run have measured, with those of its producers:
    /// their failures, the time until the acknowledgement, and how late records were sent.
    pub(crate) fn with_producer_figures(mut self, producer_figures: Self) -> Self {
        self.add_failures(&producer_figures);
        for (seconds, interval) in producer_figures.timeline.timed_intervals() {
            self.timeline.record_failures(seconds.start.midpoint(seconds.end), interval.failed);
        }
        self.histograms.ack = producer_figures.histograms.latency;
        self.histograms.send_late = producer_figures.histograms.send_late;
        self.with_percentiles()
    }

    /// Adds the counts of failed and unsent records of `other` to these figures.
    pub(crate) fn add_failures(&mut self, other: &Self) {
        self.failed += other.failed;
        self.unsent += other.unsent;
        for (code, count) in &other.errors {
            *self.errors.entry(code.clone()).or_default() += count;
        }
    }

    /// Divides the record count and the rates by the number of consumer groups. Each group receives every record, and
    /// the report shows the figures of one group.
    pub(crate) fn per_group(mut self, groups: u64) -> Self {
        let groups = groups.max(1);
        self.messages /= groups;
        self.msgs_per_s /= groups as f64;
        self.mb_per_s /= groups as f64;
        for interval in &mut self.timeline.intervals {
            interval.msgs_per_s /= groups as f64;
            interval.mb_per_s /= groups as f64;
        }
        self
    }

    /// Leaves out of the throughput what exceeds the fixed `rate`. Only that many records were due in the window, so any
    /// others were delayed in the warm-up.
    pub(crate) fn without_surplus(mut self, rate: Option<f64>) -> Self {
        if let Some(rate) = rate.filter(|rate| self.msgs_per_s > *rate) {
            self.mb_per_s *= rate / self.msgs_per_s;
            self.msgs_per_s = rate;
        }
        self
    }

    /// Whether a run with a fixed rate (an open loop) has fallen short of `rate`. The number `records_in_transit` is
    /// added to the answered records, because the responses to the last requests may arrive after the measured time. At
    /// a low rate, those few records would be enough to miss the rate.
    pub(crate) fn missed_rate(&self, rate: f64, records_in_transit: u64) -> bool {
        ((self.messages + records_in_transit) as f64) < rate * self.elapsed_s * REACHED_RATE_FRACTION_MIN
    }

    /// Whether the run is valid: something was measured, nothing failed, and the audit found no fault.
    pub(crate) fn is_clean(&self) -> bool {
        self.failed == 0 && self.messages > 0 && self.audit.as_ref().is_none_or(Audit::is_clean)
    }
}
