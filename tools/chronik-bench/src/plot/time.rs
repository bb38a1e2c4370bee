//! The charts of one run over time: throughput, latency and failures.
//!
//! Invariants: an interval without answers has a rate of zero, and leaves a gap in the lines of latency.

use super::axis::Axis;
use super::chart::{Chart, Line, Point};
use crate::figures::Interval;
use crate::sweep::FinishedRun;

/// Returns the charts of one run's throughput, latency and failures over time, or none if the run is too short to draw
/// a line.
pub(crate) fn timeline_charts(run: &FinishedRun) -> Vec<Chart> {
    let timeline = &run.figures.timeline;
    let count = timeline.intervals.len();
    if count < 3 {
        return Vec::new();
    }
    let line = |name: &str, figure: fn(&Interval) -> Option<f64>| {
        let points = timeline.timed_intervals().map(|(seconds, interval)| {
            figure(interval).map(|y| Point { x: seconds.start.midpoint(seconds.end), y, mark: None })
        });
        Line { name: name.to_owned(), points: points.collect() }
    };
    let time = format!("time, s (the first {:.1} are warm-up)", timeline.warm_up_s);
    let x = Axis::linear(&time, &[(count as f64 - 0.5) * timeline.interval_s]);
    let chart = |title: &str, unit: &str, scale: fn(&str, &[f64]) -> Axis, lines: Vec<Line>, reference_line| {
        let mut chart = Chart { title: title.to_owned(), x: x.clone(), y: scale(unit, &[]), lines, reference_line };
        chart.y = scale(unit, &chart.y_values());
        chart
    };
    let mut reached = line("reached", |interval| Some(interval.msgs_per_s));
    // The last interval is left out: the run ends within it, so its low rate would look like a stall.
    reached.points.pop();
    let offered = run.offered_per_s.map(|rate| ("offered", rate));
    let mut charts = vec![chart("Throughput", run.rate_unit(), Axis::linear, vec![reached], offered)];
    if run.figures.p50_ms.is_some() {
        let lines = vec![line("p50", |interval| interval.p50_ms), line("p99", |interval| interval.p99_ms)];
        charts.push(chart("Latency", "ms", Axis::logarithmic, lines, run.max_p99_ms.map(|ms| ("limit", ms))));
    }
    let failed = vec![line("failed", |interval| Some(interval.failed as f64))];
    charts.push(chart("Failures", &format!("failures in {} s", timeline.interval_s), Axis::linear, failed, None));
    charts
}
