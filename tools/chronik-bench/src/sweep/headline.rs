//! Chooses the run that heads the page for each target, if there is no search.
//!
//! Invariants: the heading quotes one row of the table. A run without troubles comes before any with some. At the same
//!   fixed rate, the lower p99 is better. Of repeated runs, the median one counts, or the worst if one had troubles.

use super::{FinishedRun, SweepResults, format_figure, group_by_key};
use crate::options::Rate;

pub(crate) struct Headline<'a> {
    pub best: &'a FinishedRun,
    /// The next higher fixed rate, which had troubles, and so may show the bottleneck.
    pub next_higher: Option<&'a FinishedRun>,
    /// One run for each of the target's cases.
    rivals: Vec<&'a FinishedRun>,
}

impl SweepResults {
    pub(crate) fn headlines(&self) -> Vec<Headline<'_>> {
        let representative = |repeats| {
            let repeats = ranked(repeats);
            if repeats[0].troubles().is_empty() { repeats[(repeats.len() - 1) / 2] } else { repeats[0] }
        };
        let mut targets = group_by_key(self.runs_by_case().into_iter().map(representative), |run| &run.case.target);
        targets.sort_by_key(|runs| self.cluster_index(&runs[0].case));
        targets.into_iter().map(Headline::of).collect()
    }
}

impl<'a> Headline<'a> {
    fn of(runs: Vec<&'a FinishedRun>) -> Self {
        let rivals = ranked(runs);
        let best = rivals[rivals.len() - 1];
        let higher = rivals.iter().rev().copied().filter(|run| swept_rate(run) > swept_rate(best));
        Self { best, next_higher: higher.min_by_key(|run| swept_rate(run).to_bits()), rivals }
    }

    pub(crate) fn text(&self) -> String {
        let Self { best, rivals, .. } = self;
        let troubles = best.troubles();
        let is_one_rate = rivals.iter().all(|run| swept_rate(run) == swept_rate(best));
        let remark = match best.offered_per_s {
            _ if !troubles.is_empty() => format!("; {}", troubles.join("; ")),
            _ if rivals.len() == 1 => String::new(),
            None => ", the fastest without errors".to_owned(),
            Some(_) if is_one_rate => ", the lowest p99 without errors".to_owned(),
            Some(_) => ", the highest rate that was kept".to_owned(),
        };
        let rate = format!("{} {}", format_figure(best.figures.msgs_per_s), best.rate_unit());
        let figures = match best.figures.p99_ms.map(format_figure) {
            Some(p99) if best.offered_per_s.is_some() => format!("a p99 of {p99} ms at {rate}"),
            Some(p99) => format!("{rate} with a p99 of {p99} ms"),
            None => rate,
        };
        format!("{}: {figures}{remark}", best.case.name_or("Result"))
    }
}

/// The run's value of `--sweep rate`, or 0. The records per second would not do: with a rate in bytes, smaller records
/// would win.
fn swept_rate(run: &FinishedRun) -> f64 {
    match run.case.swept.iter().find(|it| it.flag == "rate").and_then(|it| it.value.parse().ok()) {
        Some(Rate::Records(records)) => records,
        Some(Rate::Bytes(bytes)) => bytes as f64,
        None => 0.0,
    }
}

/// Sorts runs from the worst to the best.
fn ranked(mut runs: Vec<&FinishedRun>) -> Vec<&FinishedRun> {
    // The bits of a positive number have the same order as the number.
    runs.sort_by_cached_key(|run| {
        let is_clean = run.troubles().is_empty();
        let rate = if is_clean && run.offered_per_s.is_some() { swept_rate(run) } else { run.figures.msgs_per_s };
        (is_clean, rate.to_bits(), std::cmp::Reverse(run.figures.p99_ms.unwrap_or(f64::MAX).to_bits()))
    });
    runs
}
