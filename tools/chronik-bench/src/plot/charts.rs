//! Chooses the axes and lines of each chart of a sweep.
//!
//! Invariants: a series is a target with one value of each swept flag but the first. It has the same colour in all
//!   charts that compare series. Charts that stand side by side share their axes.

use super::axis::Axis;
use super::chart::{Chart, Line, Mark, Point};
use crate::figures::{Figures, Latency};
use crate::options::values;
use crate::sweep::{FinishedRun, Spread, SweepResults, format_figure, group_by_key};

/// The name of a latency percentile, and the function that returns its value in milliseconds.
type Percentile = (&'static str, fn(&Figures) -> Option<f64>);

const P50: Percentile = ("p50", |figures| figures.p50_ms);
const P99: Percentile = ("p99", |figures| figures.p99_ms);
const P999: Percentile = ("p99.9", |figures| figures.p999_ms);
const MAX: Percentile = ("max", |figures| figures.max_ms);

const LATENCY: &str = "latency, ms";

/// The repeated runs with the same target and swept values, which are drawn as one dot.
type RepeatedRuns<'a> = Vec<&'a FinishedRun>;

pub(crate) struct Charts<'a> {
    results: &'a SweepResults,
    /// The axis of the first swept flag.
    swept_flag_axis: Axis,
    /// The runs, grouped first by series and then into repeats. A series is one line of a chart: the runs on one target
    /// cluster with one value of the second `--sweep` flag.
    runs_by_series: Vec<Vec<RepeatedRuns<'a>>>,
}

impl<'a> Charts<'a> {
    pub(crate) fn of(results: &'a SweepResults) -> Self {
        let flag = results.swept_flags().first().copied().unwrap_or_default();
        let swept_flag_axis = match results.runs.iter().map(first_swept_number).collect::<Option<Vec<_>>>() {
            Some(numbers) => Axis::fitting(&quantity(flag), &numbers),
            None => {
                let alike = group_by_key(&results.runs, |run| first_swept_value(run));
                Axis::categories(flag, &Vec::from_iter(alike.iter().map(|runs| first_swept_value(runs[0]).to_owned())))
            }
        };
        Self {
            results,
            swept_flag_axis,
            runs_by_series: group_by_key(results.runs_by_case(), |runs| runs[0].case.without_first_swept()),
        }
    }

    /// Returns the chart of throughput against the first swept flag.
    pub(crate) fn throughput(&self) -> Chart {
        // With the same scale on both axes, throughput that is proportional to the flag is a straight line.
        let y =
            self.throughput_axis(if self.swept_flag_axis.is_logarithmic { Axis::logarithmic } else { Axis::linear });
        let lines = self.series_lines(|run| Some((self.x_value(run), run.figures.msgs_per_s)), false);
        Chart { title: "Throughput".to_owned(), x: self.swept_flag_axis.clone(), y, lines, reference_line: None }
    }

    /// Returns the charts of latency against the first swept flag. A single series gets one chart with four
    /// percentiles. Several series get one chart for the p50 and one for the p99.
    pub(crate) fn latency(&self) -> Vec<Chart> {
        let point = |(_, ms): Percentile| move |run: &FinishedRun| Some((self.x_value(run), ms(&run.figures)?));
        let chart = |title, y, lines| Chart {
            title,
            x: self.swept_flag_axis.clone(),
            y,
            lines,
            reference_line: self.p99_limit_line(),
        };
        if let [series] = &self.runs_by_series[..] {
            let all = [P50, P99, P999, MAX];
            let lines =
                all.map(|which| Line { name: which.0.to_owned(), ..self.series_line(series, point(which), false) });
            return self.latency_axis(&all).map(|y| chart("Latency".to_owned(), y, lines.into())).into_iter().collect();
        }
        let Some(y) = self.latency_axis(&[P50, P99]) else { return Vec::new() };
        let of = |which: Percentile| {
            chart(format!("{} latency", which.0), y.clone(), self.series_lines(point(which), false))
        };
        [P50, P99].map(of).into()
    }

    /// Returns the charts of the p50 and the p99 against the throughput that each run reached.
    pub(crate) fn latency_against_throughput(&self) -> Vec<Chart> {
        let Some(y) = self.latency_axis(&[P50, P99]) else { return Vec::new() };
        let chart = |(name, ms): Percentile| Chart {
            title: format!("{name} latency"),
            x: self.throughput_axis(Axis::fitting),
            y: y.clone(),
            lines: self.series_lines(|run| Some((run.figures.msgs_per_s, ms(&run.figures)?)), true),
            reference_line: self.p99_limit_line(),
        };
        [P50, P99].map(chart).into()
    }

    /// Returns the charts of latency by percentile: one for each value of the first swept flag, or one for the highest
    /// rates that the searches found.
    pub(crate) fn percentiles(&self) -> Vec<Chart> {
        let SweepResults { runs, search_results, .. } = self.results;
        let mut groups = Vec::new();
        if search_results.is_empty() {
            for alike in group_by_key(runs, |run| first_swept_value(run)) {
                let title = alike[0].case.swept.first().map_or_else(|| "Latency".to_owned(), ToString::to_string);
                groups
                    .push((title, self.percentile_curves(|run| first_swept_value(run) == first_swept_value(alike[0]))));
            }
        } else {
            let found =
                Vec::from_iter(search_results.iter().filter_map(|answer| Some(answer.case.at_rate(answer.rate?))));
            groups.push(("At the highest rate".to_owned(), self.percentile_curves(|run| found.contains(&run.case))));
        }
        groups.retain(|(_, lines)| lines.iter().any(|line| !line.points.is_empty()));
        let points = groups.iter().flat_map(|(_, lines)| lines).flat_map(|line| &line.points).flatten();
        let (nines, ms): (Vec<f64>, Vec<f64>) = points.map(|point| (point.x, point.y)).unzip();
        let x = Axis::percentiles(&nines);
        let y = Axis::logarithmic(LATENCY, &ms);
        groups
            .into_iter()
            .map(|(title, lines)| Chart { title, x: x.clone(), y: y.clone(), lines, reference_line: None })
            .collect()
    }

    /// Returns a curve of latency by percentile for each line (series) of the charts. A curve combines the latencies of
    /// all runs of its series for which `is_chosen` is true.
    fn percentile_curves(&self, is_chosen: impl Fn(&FinishedRun) -> bool) -> Vec<Line> {
        let curve = |series: &Vec<RepeatedRuns>| {
            let mut runs = series.concat();
            runs.retain(|run| is_chosen(run));
            let mut latency = Latency::default();
            runs.iter().for_each(|run| latency.add(&run.figures.histograms.latency));
            let mut points = Vec::from_iter(latency.curve().into_iter().map(|(x, y)| Some(Point { x, y, mark: None })));
            if let Some(Some(last)) = points.last_mut() {
                last.mark = Some(dot_for(&runs));
            }
            Line { name: series_name(series), points }
        };
        self.runs_by_series.iter().map(curve).collect()
    }

    /// Returns a run's x value in the charts whose horizontal axis is the first `--sweep` flag: the flag's value if it
    /// is a number, or else the index of that value on the axis.
    fn x_value(&self, run: &FinishedRun) -> f64 {
        let category = || {
            self.swept_flag_axis
                .ticks
                .iter()
                .find(|(_, label)| label == first_swept_value(run))
                .map(|(index, _)| *index)
        };
        first_swept_number(run).filter(|_| self.swept_flag_axis.is_continuous).or_else(category).unwrap_or(0.0)
    }

    fn p99_limit_line(&self) -> Option<(&'static str, f64)> {
        self.results.search_results.first().map(|answer| ("limit of p99", answer.max_p99_ms))
    }

    fn throughput_axis(&self, scale: fn(&str, &[f64]) -> Axis) -> Axis {
        let rates: Vec<f64> = self.results.runs.iter().map(|run| run.figures.msgs_per_s).collect();
        scale(&format!("throughput, {}", self.results.rate_unit()), &rates)
    }

    /// Returns an axis that covers these percentiles of all runs and the p99 limit, or `None` if there is no such
    /// value.
    fn latency_axis(&self, percentiles: &[Percentile]) -> Option<Axis> {
        let runs = self.results.runs.iter();
        let mut ms: Vec<f64> = runs.flat_map(|run| percentiles.iter().filter_map(|(_, ms)| ms(&run.figures))).collect();
        ms.extend(self.p99_limit_line().map(|(_, limit)| limit));
        (!ms.is_empty()).then(|| Axis::logarithmic(LATENCY, &ms))
    }

    fn series_lines(&self, xy_of: impl Fn(&FinishedRun) -> Option<(f64, f64)>, is_labelled: bool) -> Vec<Line> {
        self.runs_by_series.iter().map(|series| self.series_line(series, &xy_of, is_labelled)).collect()
    }

    /// Returns the chart line of one series, which is the runs that differ only in the first `--sweep` flag. The line
    /// has a dot for each value of that flag, in ascending order. `xy_of` gives a run's coordinates.
    fn series_line(
        &self,
        series: &[RepeatedRuns],
        xy_of: impl Fn(&FinishedRun) -> Option<(f64, f64)>,
        is_labelled: bool,
    ) -> Line {
        let mut cases = series.to_vec();
        cases.sort_by(|one, other| self.x_value(one[0]).total_cmp(&self.x_value(other[0])));
        let dot = |runs: &RepeatedRuns| {
            let (xs, ys): (Vec<f64>, Vec<f64>) = runs.iter().filter_map(|run| xy_of(run)).unzip();
            let spread = Spread::of(ys)?;
            let label = runs[0].case.swept.first().filter(|_| is_labelled).map(|setting| setting.value.clone());
            let mark = Mark { label, y_spread: Some(spread), ..dot_for(runs) };
            Some(Point { x: Spread::of(xs)?.median, y: spread.median, mark: Some(mark) })
        };
        Line { name: series_name(series), points: cases.iter().map(dot).collect() }
    }
}

fn series_name(series: &[RepeatedRuns]) -> String {
    series[0][0].case.without_first_swept().name_or("measured")
}

fn dot_for(runs: &[&FinishedRun]) -> Mark {
    let median = |figure: fn(&Figures) -> Option<f64>| {
        Spread::of(runs.iter().filter_map(|run| figure(&run.figures))).map(|spread| format_figure(spread.median))
    };
    let troubles = Vec::from_iter(runs.iter().flat_map(|run| run.troubles()));
    let mut tooltip = vec![runs[0].case.name_or("measured")];
    tooltip.extend((runs.len() > 1).then(|| format!("median of {} runs", runs.len())));
    tooltip.extend(median(|figures| Some(figures.msgs_per_s)).map(|rate| format!("{rate} {}", runs[0].rate_unit())));
    tooltip.extend([P50, P99].into_iter().filter_map(|(name, ms)| Some(format!("{name} {} ms", median(ms)?))));
    let troubled = runs.iter().filter(|run| !run.troubles().is_empty()).count();
    // A search for the highest rate may run several times at one rate. That rate's dot is marked as failed only if at
    // least half of those runs failed.
    let is_troubled = if runs[0].max_p99_ms.is_some() { 2 * troubled >= runs.len() } else { troubled > 0 };
    Mark { label: None, y_spread: None, is_troubled, tooltip: [tooltip, troubles].concat().join("; ") }
}

/// The value of the first swept flag, as typed.
fn first_swept_value(run: &FinishedRun) -> &str {
    run.case.swept.first().map_or("", |setting| &setting.value)
}

/// Returns the value of the first swept flag as a number in the unit of [`quantity`], or `None` if it is a name or a
/// range.
fn first_swept_number(run: &FinishedRun) -> Option<f64> {
    let value = first_swept_value(run);
    match run.case.swept.first()?.flag.as_str() {
        "rate" => run.offered_per_s,
        "message-size" | "batch-bytes" | "backlog" => units::parse_size(value).ok().map(|bytes| bytes as f64),
        "duration" | "warm-up" | "timeout" | "commit-interval" => {
            values::duration(value).ok().map(|time| time.as_secs_f64())
        }
        "acks" | "seed" | "topic" => None,
        _ => value.parse().ok().filter(|number| (0.0..f64::MAX).contains(number)),
    }
}

fn quantity(flag: &str) -> String {
    let unit = match flag {
        "rate" => "records/s offered",
        "concurrency" => "outstanding",
        "message-size" | "batch-bytes" | "backlog" => "bytes",
        "duration" | "warm-up" | "timeout" | "commit-interval" => "s",
        "in-flight" => "requests",
        _ => return flag.to_owned(),
    };
    format!("{flag}, {unit}")
}
