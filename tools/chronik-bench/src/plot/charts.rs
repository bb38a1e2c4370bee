//! Chooses the axes and lines of each chart of a sweep.
//!
//! Invariants: a target has the same colour in all charts that compare targets. Charts that stand side by side share
//!   their axes.

use super::axis::Axis;
use super::chart::{Chart, Line, Mark, Point};
use crate::figures::Figures;
use crate::options::values;
use crate::report::thousands;
use crate::sweep::{Results, Run};

/// The name of a latency, and its value in milliseconds.
type Percentile = (&'static str, fn(&Figures) -> Option<f64>);

const P50: Percentile = ("p50", |figures| figures.p50_ms);
const P99: Percentile = ("p99", |figures| figures.p99_ms);
const P999: Percentile = ("p99.9", |figures| figures.p999_ms);
const MAX: Percentile = ("max", |figures| figures.max_ms);

const LATENCY: &str = "latency, ms";

pub(crate) struct Charts<'a> {
    results: &'a Results,
    /// The axis of the swept flag.
    swept: Axis,
    /// The value of each step on that axis.
    steps: Vec<f64>,
}

impl<'a> Charts<'a> {
    pub(crate) fn of(results: &'a Results) -> Self {
        let flag = results.flag.as_deref().unwrap_or_default();
        let (swept, steps) = match results.values.iter().map(|value| number(flag, value)).collect::<Option<Vec<_>>>() {
            Some(numbers) => (Axis::fitting(&quantity(flag), &numbers), numbers),
            None => (Axis::categories(flag, &results.values), (0..results.values.len()).map(|n| n as f64).collect()),
        };
        Self { results, swept, steps }
    }

    /// Throughput over the swept flag.
    pub(crate) fn throughput(&self) -> Chart {
        // With the same scale on both axes, throughput that is proportional to the flag is a straight line.
        let y = self.throughput_axis(if self.swept.is_logarithmic { Axis::logarithmic } else { Axis::linear });
        let lines = self.lines(|run| Some((self.steps[run.step], run.figures.msgs_per_s)), false);
        Chart { title: "Throughput".to_owned(), x: self.swept.clone(), y, lines }
    }

    /// Latency over the swept flag: four percentiles of a single target, or a chart each for p50 and p99 of several.
    pub(crate) fn latency(&self) -> Vec<Chart> {
        let point = |(_, ms): Percentile| move |run: &Run| Some((self.steps[run.step], ms(&run.figures)?));
        let chart = |title, y, lines| Chart { title, x: self.swept.clone(), y, lines };
        if self.results.clusters.len() == 1 {
            let all = [P50, P99, P999, MAX];
            let lines = all.map(|percentile| self.line(percentile.0, 0, point(percentile), false));
            return self.latency_axis(&all).map(|y| chart("Latency".to_owned(), y, lines.into())).into_iter().collect();
        }
        let Some(y) = self.latency_axis(&[P50, P99]) else { return Vec::new() };
        let of = |which: Percentile| chart(format!("{} latency", which.0), y.clone(), self.lines(point(which), false));
        [P50, P99].map(of).into()
    }

    /// p50 and p99 over the throughput that each run has reached.
    pub(crate) fn latency_against_throughput(&self) -> Vec<Chart> {
        let Some(y) = self.latency_axis(&[P50, P99]) else { return Vec::new() };
        let chart = |(name, ms): Percentile| Chart {
            title: format!("{name} latency"),
            x: self.throughput_axis(Axis::fitting),
            y: y.clone(),
            lines: self.lines(|run| Some((run.figures.msgs_per_s, ms(&run.figures)?)), true),
        };
        [P50, P99].map(chart).into()
    }

    /// The percentile curves: a chart for each step that has latencies.
    pub(crate) fn percentiles(&self) -> Vec<Chart> {
        let Results { runs, clusters, values, .. } = self.results;
        let (nines, ms): (Vec<f64>, Vec<f64>) = runs.iter().flat_map(|run| run.figures.curve.iter().copied()).unzip();
        let line = |step: usize, cluster: usize| {
            let run = runs.iter().find(|run| (run.step, run.cluster) == (step, cluster));
            let curve = run.iter().flat_map(|run| &run.figures.curve);
            let mut points: Vec<Point> = curve.map(|&(x, y)| Point { x, y, mark: None }).collect();
            if let Some((last, run)) = points.last_mut().zip(run) {
                last.mark = Some(self.mark(run, false));
            }
            Line { name: clusters[cluster].target.name.clone(), points }
        };
        let chart = |step: usize| Chart {
            title: self.results.setting(step).unwrap_or_else(|| "Latency".to_owned()),
            x: Axis::percentiles(&nines),
            y: Axis::logarithmic(LATENCY, &ms),
            lines: (0..clusters.len()).map(|cluster| line(step, cluster)).collect(),
        };
        (0..values.len()).map(chart).filter(|chart| chart.lines.iter().any(|line| !line.points.is_empty())).collect()
    }

    fn throughput_axis(&self, scale: fn(&str, &[f64]) -> Axis) -> Axis {
        let rates: Vec<f64> = self.results.runs.iter().map(|run| run.figures.msgs_per_s).collect();
        scale(&format!("throughput, {}", self.results.unit()), &rates)
    }

    /// Returns `None` if no run has measured latency.
    fn latency_axis(&self, percentiles: &[Percentile]) -> Option<Axis> {
        let runs = self.results.runs.iter();
        let ms: Vec<f64> = runs.flat_map(|run| percentiles.iter().filter_map(|(_, ms)| ms(&run.figures))).collect();
        (!ms.is_empty()).then(|| Axis::logarithmic(LATENCY, &ms))
    }

    /// A line for each target.
    fn lines(&self, point: impl Fn(&Run) -> Option<(f64, f64)>, is_labelled: bool) -> Vec<Line> {
        let clusters = self.results.clusters.iter().enumerate();
        clusters.map(|(index, cluster)| self.line(&cluster.target.name, index, &point, is_labelled)).collect()
    }

    /// The runs of one cluster, by rising value of the swept flag.
    fn line(&self, name: &str, cluster: usize, point: impl Fn(&Run) -> Option<(f64, f64)>, is_labelled: bool) -> Line {
        let mut runs: Vec<&Run> = self.results.runs.iter().filter(|run| run.cluster == cluster).collect();
        runs.sort_by(|one, other| self.steps[one.step].total_cmp(&self.steps[other.step]));
        let marked = |run| point(run).map(|(x, y)| Point { x, y, mark: Some(self.mark(run, is_labelled)) });
        Line { name: name.to_owned(), points: runs.into_iter().filter_map(marked).collect() }
    }

    fn mark(&self, run: &Run, is_labelled: bool) -> Mark {
        let troubles = run.troubles();
        let rate = format!("{} {}", thousands(run.figures.msgs_per_s.round() as u64), self.results.unit());
        let mut hint = vec![self.results.name_of(run.step, run.cluster), rate];
        hint.extend([P50, P99].iter().filter_map(|(name, ms)| Some(format!("{name} {:.3} ms", ms(&run.figures)?))));
        Mark {
            label: (is_labelled && self.results.flag.is_some()).then(|| self.results.values[run.step].clone()),
            is_troubled: !troubles.is_empty(),
            hint: [hint, troubles].concat().join("; "),
        }
    }
}

/// Reads a flag's value as a number in the unit of [`quantity`]. Returns `None` for names and ranges.
fn number(flag: &str, value: &str) -> Option<f64> {
    match flag {
        "message-size" | "batch-bytes" => values::bytes(value).ok().map(|bytes| bytes as f64),
        "duration" | "warm-up" | "timeout" => values::duration(value).ok().map(|time| time.as_secs_f64()),
        "acks" | "seed" | "topic" => None,
        _ => value.parse().ok().filter(|number| *number >= 0.0),
    }
}

fn quantity(flag: &str) -> String {
    let unit = match flag {
        "rate" => "records/s offered",
        "concurrency" => "outstanding",
        "message-size" | "batch-bytes" => "bytes",
        "duration" | "warm-up" | "timeout" => "s",
        "in-flight" => "requests",
        _ => return flag.to_owned(),
    };
    format!("{flag}, {unit}")
}
