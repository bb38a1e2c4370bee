//! Chooses the axes and lines of each chart of a sweep.
//!
//! Invariants: a series is a target with one value of each swept flag but the first. It has the same colour in all
//!   charts that compare series. Charts that stand side by side share their axes.

use super::axis::Axis;
use super::chart::{Chart, Line, Mark, Point};
use crate::figures::{Figures, Latency};
use crate::options::values;
use crate::sweep::{Results, Run, Spread, grouped, rounded};

/// The name of a latency, and its value in milliseconds.
type Percentile = (&'static str, fn(&Figures) -> Option<f64>);

const P50: Percentile = ("p50", |figures| figures.p50_ms);
const P99: Percentile = ("p99", |figures| figures.p99_ms);
const P999: Percentile = ("p99.9", |figures| figures.p999_ms);
const MAX: Percentile = ("max", |figures| figures.max_ms);

const LATENCY: &str = "latency, ms";

/// The runs of one case, which make one dot.
type Repeats<'a> = Vec<&'a Run>;

pub(crate) struct Charts<'a> {
    results: &'a Results,
    /// The axis of the first swept flag.
    swept: Axis,
    series: Vec<Vec<Repeats<'a>>>,
}

impl<'a> Charts<'a> {
    pub(crate) fn of(results: &'a Results) -> Self {
        let flag = results.flags().first().copied().unwrap_or_default();
        let swept = match results.runs.iter().map(number).collect::<Option<Vec<_>>>() {
            Some(numbers) => Axis::fitting(&quantity(flag), &numbers),
            None => {
                let alike = grouped(&results.runs, |run| value(run));
                Axis::categories(flag, &Vec::from_iter(alike.iter().map(|runs| value(runs[0]).to_owned())))
            }
        };
        Self { results, swept, series: grouped(results.cases(), |runs| runs[0].case.series()) }
    }

    /// Throughput over the swept flag.
    pub(crate) fn throughput(&self) -> Chart {
        // With the same scale on both axes, throughput that is proportional to the flag is a straight line.
        let y = self.throughput_axis(if self.swept.is_logarithmic { Axis::logarithmic } else { Axis::linear });
        let lines = self.lines(|run| Some((self.position(run), run.figures.msgs_per_s)), false);
        Chart { title: "Throughput".to_owned(), x: self.swept.clone(), y, lines, level: None }
    }

    /// Latency over the swept flag: four percentiles of a single series, or a chart each for p50 and p99 of several.
    pub(crate) fn latency(&self) -> Vec<Chart> {
        let point = |(_, ms): Percentile| move |run: &Run| Some((self.position(run), ms(&run.figures)?));
        let chart = |title, y, lines| Chart { title, x: self.swept.clone(), y, lines, level: self.limit() };
        if let [series] = &self.series[..] {
            let all = [P50, P99, P999, MAX];
            let lines = all.map(|which| Line { name: which.0.to_owned(), ..self.line(series, point(which), false) });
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
            level: self.limit(),
        };
        [P50, P99].map(chart).into()
    }

    /// The percentile curves: a chart for each value of the swept flag, or one for the answers of the searches.
    pub(crate) fn percentiles(&self) -> Vec<Chart> {
        let Results { runs, answers, .. } = self.results;
        let mut groups = Vec::new();
        if answers.is_empty() {
            for alike in grouped(runs, |run| value(run)) {
                let title = alike[0].case.swept.first().map_or_else(|| "Latency".to_owned(), ToString::to_string);
                groups.push((title, self.curves(|run| value(run) == value(alike[0]))));
            }
        } else {
            let found = Vec::from_iter(answers.iter().filter_map(|answer| Some(answer.case.at_rate(answer.rate?))));
            groups.push(("At the highest rate".to_owned(), self.curves(|run| found.contains(&run.case))));
        }
        groups.retain(|(_, lines)| lines.iter().any(|line| !line.points.is_empty()));
        let points = groups.iter().flat_map(|(_, lines)| lines).flat_map(|line| &line.points).flatten();
        let (nines, ms): (Vec<f64>, Vec<f64>) = points.map(|point| (point.x, point.y)).unzip();
        let x = Axis::percentiles(&nines);
        let y = Axis::logarithmic(LATENCY, &ms);
        groups
            .into_iter()
            .map(|(title, lines)| Chart { title, x: x.clone(), y: y.clone(), lines, level: None })
            .collect()
    }

    /// For each series, the percentile curve over all its chosen runs.
    fn curves(&self, is_chosen: impl Fn(&Run) -> bool) -> Vec<Line> {
        let curve = |series: &Vec<Repeats>| {
            let mut runs = series.concat();
            runs.retain(|run| is_chosen(run));
            let mut latency = Latency::default();
            runs.iter().for_each(|run| latency.add(&run.figures.histograms.latency));
            let mut points = Vec::from_iter(latency.curve().into_iter().map(|(x, y)| Some(Point { x, y, mark: None })));
            if let Some(Some(last)) = points.last_mut() {
                last.mark = Some(mark(&runs));
            }
            Line { name: name(series), points }
        };
        self.series.iter().map(curve).collect()
    }

    /// The value of a run on the axis of the swept flag.
    fn position(&self, run: &Run) -> f64 {
        let category = || self.swept.ticks.iter().find(|(_, label)| label == value(run)).map(|(index, _)| *index);
        number(run).filter(|_| self.swept.is_continuous).or_else(category).unwrap_or(0.0)
    }

    fn limit(&self) -> Option<(&'static str, f64)> {
        self.results.answers.first().map(|answer| ("limit of p99", answer.max_p99_ms))
    }

    fn throughput_axis(&self, scale: fn(&str, &[f64]) -> Axis) -> Axis {
        let rates: Vec<f64> = self.results.runs.iter().map(|run| run.figures.msgs_per_s).collect();
        scale(&format!("throughput, {}", self.results.unit()), &rates)
    }

    /// Returns `None` if no run has measured latency.
    fn latency_axis(&self, percentiles: &[Percentile]) -> Option<Axis> {
        let runs = self.results.runs.iter();
        let mut ms: Vec<f64> = runs.flat_map(|run| percentiles.iter().filter_map(|(_, ms)| ms(&run.figures))).collect();
        ms.extend(self.limit().map(|(_, limit)| limit));
        (!ms.is_empty()).then(|| Axis::logarithmic(LATENCY, &ms))
    }

    fn lines(&self, point: impl Fn(&Run) -> Option<(f64, f64)>, is_labelled: bool) -> Vec<Line> {
        self.series.iter().map(|series| self.line(series, &point, is_labelled)).collect()
    }

    /// The dots of one series, by rising value of the swept flag.
    fn line(&self, series: &[Repeats], point: impl Fn(&Run) -> Option<(f64, f64)>, is_labelled: bool) -> Line {
        let mut cases = series.to_vec();
        cases.sort_by(|one, other| self.position(one[0]).total_cmp(&self.position(other[0])));
        let dot = |runs: &Repeats| {
            let (xs, ys): (Vec<f64>, Vec<f64>) = runs.iter().filter_map(|run| point(run)).unzip();
            let spread = Spread::of(ys)?;
            let label = runs[0].case.swept.first().filter(|_| is_labelled).map(|setting| setting.value.clone());
            let mark = Mark { label, spread: Some(spread), ..mark(runs) };
            Some(Point { x: Spread::of(xs)?.median, y: spread.median, mark: Some(mark) })
        };
        Line { name: name(series), points: cases.iter().map(dot).collect() }
    }
}

fn name(series: &[Repeats]) -> String {
    series[0][0].case.series().name_or("measured")
}

fn mark(runs: &[&Run]) -> Mark {
    let median = |figure: fn(&Figures) -> Option<f64>| {
        Spread::of(runs.iter().filter_map(|run| figure(&run.figures))).map(|spread| rounded(spread.median))
    };
    let troubles = Vec::from_iter(runs.iter().flat_map(|run| run.troubles()));
    let mut hint = vec![runs[0].case.name_or("measured")];
    hint.extend((runs.len() > 1).then(|| format!("median of {} runs", runs.len())));
    hint.extend(median(|figures| Some(figures.msgs_per_s)).map(|rate| format!("{rate} {}", runs[0].unit())));
    hint.extend([P50, P99].into_iter().filter_map(|(name, ms)| Some(format!("{name} {} ms", median(ms)?))));
    let troubled = runs.iter().filter(|run| !run.troubles().is_empty()).count();
    // A search accepts a rate at which most steps have passed.
    let is_troubled = if runs[0].max_p99_ms.is_some() { 2 * troubled >= runs.len() } else { troubled > 0 };
    Mark { label: None, spread: None, is_troubled, hint: [hint, troubles].concat().join("; ") }
}

/// The value of the first swept flag, as typed.
fn value(run: &Run) -> &str {
    run.case.swept.first().map_or("", |setting| &setting.value)
}

/// Reads that value as a number in the unit of [`quantity`]. Returns `None` for names and ranges.
fn number(run: &Run) -> Option<f64> {
    let value = value(run);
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
