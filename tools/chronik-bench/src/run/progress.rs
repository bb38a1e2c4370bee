//! Prints a progress line each second on standard error, fills the timeline, and measures the client's CPU time.
//!
//! Why: a run that prints nothing for a minute seems to hang. If the client lacks CPU time, the figures show the
//! client's speed, not the broker's.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

use crate::client::Plan;
use crate::clock::now_ns;
use crate::figures::{Interval, Latency, SharedRecorder};
use crate::load::Window;
use crate::options::ClientKind;
use crate::sys;

const PRINT_INTERVAL_NS: u64 = 1_000_000_000;

pub(crate) struct ProgressLine {
    label: &'static str,
    quiet: bool,
    /// The number of consumer groups. Each receives every record, so the rates are divided by it to show those of one
    /// group.
    consumer_groups: f64,
    window: Window,
    recorders: Vec<SharedRecorder>,
}

/// Handle to the thread that prints the progress line.
pub(crate) struct ProgressThread<'scope> {
    stop: Arc<AtomicBool>,
    thread: ScopedJoinHandle<'scope, f64>,
}

impl ProgressLine {
    /// Creates a progress line that shows the totals of `recorders`.
    pub(crate) fn new(plan: &Plan, window: Window, recorders: Vec<SharedRecorder>) -> Self {
        let label = match plan.options.client {
            ClientKind::Raw => "[raw] ",
            ClientKind::Librdkafka | ClientKind::JavaLike => "",
        };
        let consumer_groups = if plan.options.has_consuming_groups() { plan.options.groups() as f64 } else { 1.0 };
        Self { label, consumer_groups, quiet: plan.options.quiet, window, recorders }
    }

    /// Prints the line each second until it is stopped.
    pub(crate) fn start<'scope>(self, scope: &'scope Scope<'scope, '_>) -> ProgressThread<'scope> {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        ProgressThread { stop, thread: scope.spawn(move || self.show(&stopped)) }
    }

    fn show(&self, stopped: &AtomicBool) -> f64 {
        let mut cpu_from_s = None;
        let mut next_ns = self.window.start_ns + PRINT_INTERVAL_NS;
        let mut last_sample_ns = self.window.start_ns;
        loop {
            let now_ns = now_ns();
            if cpu_from_s.is_none() && now_ns >= self.window.from_ns {
                cpu_from_s = Some(sys::cpu_seconds());
            }
            if stopped.load(Ordering::Acquire) {
                self.collect_interval(now_ns, last_sample_ns);
                return cpu_from_s.map_or(0.0, |from_s| sys::cpu_seconds() - from_s);
            }
            if now_ns >= next_ns {
                let sample = self.collect_interval(now_ns, last_sample_ns);
                if !self.quiet {
                    eprintln!("{}", self.format_line(&sample, now_ns, last_sample_ns));
                }
                last_sample_ns = now_ns;
                next_ns += PRINT_INTERVAL_NS * (1 + (now_ns - next_ns) / PRINT_INTERVAL_NS);
            }
            let wake_ns = if cpu_from_s.is_none() { next_ns.min(self.window.from_ns) } else { next_ns };
            std::thread::park_timeout(Duration::from_nanos(wake_ns.saturating_sub(now_ns).max(100_000)));
        }
    }

    /// Takes the responses since `last_sample_ns` from all recorders, adds them to the first recorder's timeline, and
    /// returns them as one interval.
    fn collect_interval(&self, now_ns: u64, last_sample_ns: u64) -> Interval {
        let length_s = now_ns.saturating_sub(last_sample_ns).max(1) as f64 / 1e9;
        let mut latency = Latency::coarse();
        let mut sample = Interval::default();
        for recorder in &self.recorders {
            let recent = recorder.lock().take_recent(&mut latency);
            sample.msgs_per_s += recent.messages as f64 / length_s;
            sample.mb_per_s += recent.bytes as f64 / 1e6 / length_s;
        }
        sample.add_latencies(&latency);
        if let Some(first) = self.recorders.first() {
            first.lock().timeline.record(self.since_start_s(last_sample_ns)..self.since_start_s(now_ns), &sample);
        }
        sample
    }

    fn since_start_s(&self, at_ns: u64) -> f64 {
        at_ns.saturating_sub(self.window.start_ns) as f64 / 1e9
    }

    fn format_line(&self, sample: &Interval, now_ns: u64, last_sample_ns: u64) -> String {
        let failed: u64 = self.recorders.iter().map(|recorder| recorder.lock().failed()).sum();
        let at_s = self.since_start_s(now_ns);
        let middle_ns = last_sample_ns.midpoint(now_ns);
        let phase = if middle_ns < self.window.from_ns {
            "warm-up"
        } else if middle_ns < self.window.until_ns {
            "measured"
        } else {
            "awaiting"
        };
        let mut line = format!("{}{at_s:6.1} s  {phase:8}", self.label);
        line += &format!(
            "  {:>10.0} msg/s  {:>8.1} MB/s",
            sample.msgs_per_s / self.consumer_groups,
            sample.mb_per_s / self.consumer_groups
        );
        if let Some((p50, p99)) = sample.p50_ms.zip(sample.p99_ms) {
            line += &format!("  p50 {p50:.3} ms  p99 {p99:.3} ms");
        }
        if failed > 0 {
            line += &format!("  FAILED {failed}");
        }
        line
    }
}

impl ProgressThread<'_> {
    /// Stops the progress thread, and returns the CPU seconds that this process has used since the measurement began.
    /// The recorders' timeline is complete only after this call.
    pub(crate) fn stop(self) -> f64 {
        self.stop.store(true, Ordering::Release);
        self.thread.thread().unpark();
        self.thread.join().unwrap_or(0.0)
    }
}
