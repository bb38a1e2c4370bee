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
        let swept_rate = swept_rates(&rivals);
        let higher = rivals.iter().rev().copied().filter(|run| swept_rate(run) > swept_rate(best));
        Self { best, next_higher: higher.min_by_key(|run| swept_rate(run).to_bits()), rivals }
    }

    pub(crate) fn text(&self) -> String {
        let Self { best, rivals, .. } = self;
        let troubles = best.troubles();
        let swept_rate = swept_rates(rivals);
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

/// Returns a function that gives the value of `--sweep rate` for each of these runs, or 0. If all values are in bytes,
/// the records per second would not do, because smaller records would win.
fn swept_rates(runs: &[&FinishedRun]) -> impl Fn(&FinishedRun) -> f64 + use<> {
    let value = |run: &FinishedRun| run.case.swept.iter().find(|it| it.flag == "rate")?.value.parse().ok();
    let are_all_bytes = runs.iter().all(|run| matches!(value(run), Some(Rate::Bytes(_))));
    move |run| match value(run) {
        Some(Rate::Records(records)) => records,
        Some(Rate::Bytes(bytes)) if are_all_bytes => bytes as f64,
        Some(Rate::Bytes(_)) => run.offered_per_s.unwrap_or(0.0),
        None => 0.0,
    }
}

/// Sorts runs from the worst to the best.
fn ranked(mut runs: Vec<&FinishedRun>) -> Vec<&FinishedRun> {
    let swept_rate = swept_rates(&runs);
    // The bits of a positive number have the same order as the number.
    runs.sort_by_cached_key(|run| {
        let is_clean = run.troubles().is_empty();
        let rate = if is_clean && run.offered_per_s.is_some() { swept_rate(run) } else { run.figures.msgs_per_s };
        (is_clean, rate.to_bits(), std::cmp::Reverse(run.figures.p99_ms.unwrap_or(f64::MAX).to_bits()))
    });
    runs
}
