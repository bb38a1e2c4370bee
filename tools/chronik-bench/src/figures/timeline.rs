//! A run over time: rate, latency and failures in intervals of equal length, from the start of the warm-up.
//!
//! Invariants: a record counts in the interval of its answer. A timeline has at most [`INTERVALS_MAX`] intervals: a
//!   longer run doubles their length. The run ends within the last interval, whose rates are therefore too low.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::Latency;
use crate::clock::{now_ns, unix_ms};
use crate::load::Window;

const INTERVALS_MAX: usize = 600;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Timeline {
    pub start_unix_ms: i64,
    pub warm_up_s: f64,
    pub interval_s: f64,
    pub intervals: Vec<Interval>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Interval {
    pub msgs_per_s: f64,
    pub mb_per_s: f64,
    pub p50_ms: Option<f64>,
    pub p99_ms: Option<f64>,
    pub failed: u64,
    /// The latencies of this interval. They are kept because percentiles cannot be added up when intervals or runs are
    /// merged.
    pub histogram: Option<Latency>,
}

impl Default for Timeline {
    fn default() -> Self {
        Self { start_unix_ms: 0, warm_up_s: 0.0, interval_s: 1.0, intervals: Vec::new() }
    }
}

impl Interval {
    pub(crate) fn add_latencies(&mut self, latencies: &Latency) {
        let histogram = self.histogram.get_or_insert_with(Latency::coarse);
        histogram.add(latencies);
        self.p50_ms = histogram.quantile_ms(0.5);
        self.p99_ms = histogram.quantile_ms(0.99);
    }
}

impl Timeline {
    /// Sets the timeline's wall-clock start and the length of its warm-up. `--merge` aligns the timelines of several
    /// machines by the wall clock.
    pub(super) fn with_start_time(self, window: Window) -> Self {
        let age_ms = (now_ns() as i64 - window.start_ns as i64) / 1_000_000;
        let warm_up_s = window.from_ns.saturating_sub(window.start_ns) as f64 / 1e9;
        Self { start_unix_ms: unix_ms() - age_ms, warm_up_s, ..self }
    }

    /// Returns each interval with its time range, in seconds since the start of the run.
    pub(crate) fn timed_intervals(&self) -> impl Iterator<Item = (Range<f64>, &Interval)> {
        self.intervals.iter().enumerate().map(|(index, interval)| (self.interval_range_s(index), interval))
    }

    /// Adds a sample that covers the time range `seconds`. Its rates are split among the intervals that the range
    /// overlaps. Its latencies and failures go to the interval at the middle of the range.
    pub(crate) fn record(&mut self, seconds: Range<f64>, sample: &Interval) {
        while seconds.end > self.interval_s * INTERVALS_MAX as f64 {
            self.lengthen_intervals(self.interval_s * 2.0);
        }
        let last = ((seconds.end / self.interval_s).ceil() as usize).clamp(1, INTERVALS_MAX) - 1;
        if self.intervals.len() <= last {
            self.intervals.resize_with(last + 1, Interval::default);
        }
        for index in (seconds.start / self.interval_s) as usize..=last {
            let span = self.interval_range_s(index);
            let share = (span.end.min(seconds.end) - span.start.max(seconds.start)) / self.interval_s;
            self.intervals[index].msgs_per_s += sample.msgs_per_s * share;
            self.intervals[index].mb_per_s += sample.mb_per_s * share;
        }
        let middle = (seconds.start.midpoint(seconds.end) / self.interval_s) as usize;
        let middle = &mut self.intervals[middle.min(last)];
        middle.failed += sample.failed;
        if let Some(histogram) = &sample.histogram {
            middle.add_latencies(histogram);
        }
    }

    /// Adds a timeline that began `start_delay_s` after this one.
    pub(crate) fn add(&mut self, other: &Self, start_delay_s: f64) {
        if other.interval_s > self.interval_s {
            self.lengthen_intervals(other.interval_s);
        }
        for (span, interval) in other.timed_intervals() {
            self.record(span.start + start_delay_s..span.end + start_delay_s, interval);
        }
    }

    pub(crate) fn record_failures(&mut self, at_s: f64, failed: u64) {
        self.record(at_s..at_s, &Interval { failed, ..Interval::default() });
    }

    fn interval_range_s(&self, index: usize) -> Range<f64> {
        index as f64 * self.interval_s..(index + 1) as f64 * self.interval_s
    }

    fn lengthen_intervals(&mut self, interval_s: f64) {
        let empty = Self { interval_s, intervals: Vec::new(), ..*self };
        let fine = std::mem::replace(self, empty);
        self.add(&fine, 0.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steady(seconds: u32) -> Timeline {
        let mut latency = Latency::coarse();
        latency.record(2_000_000, 100);
        let sample = Interval { msgs_per_s: 100.0, failed: 1, histogram: Some(latency), ..Interval::default() };
        let mut timeline = Timeline::default();
        (0..seconds).map(f64::from).for_each(|second| timeline.record(second..second + 1.0, &sample));
        timeline
    }

    #[test]
    fn a_long_run_gets_longer_intervals_and_loses_nothing() {
        let timeline = steady(700);
        assert_eq!((timeline.interval_s, timeline.intervals.len()), (2.0, 350));
        for interval in timeline.intervals {
            assert_eq!((interval.msgs_per_s, interval.failed, interval.histogram.unwrap().count()), (100.0, 2, 200));
            assert!((interval.p99_ms.unwrap() - 2.0).abs() < 0.02);
        }
    }

    #[test]
    fn a_later_timeline_is_added_at_its_time() {
        let mut timeline = steady(3);
        timeline.add(&steady(2), 1.25);
        let seen = Vec::from_iter(timeline.intervals.iter().map(|interval| (interval.msgs_per_s, interval.failed)));
        assert_eq!(seen, [(100.0, 1), (175.0, 2), (200.0, 2), (25.0, 0)]);
    }
}
