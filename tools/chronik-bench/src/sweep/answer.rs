//! The result of a search (`--max-p99`): the highest rate that passed, and why higher rates failed.

use serde::Serialize;

use super::search::RateSearch;
use super::{FinishedRun, Spread, SweepCase, format_figure};
use crate::bottleneck::Verdict;
use crate::figures::Figures;

#[derive(Serialize)]
pub(crate) struct SearchResult {
    #[serde(flatten)]
    pub case: SweepCase,
    pub max_p99_ms: f64,
    /// The highest rate that passed, in records per second. `None` if no rate has passed.
    pub rate: Option<f64>,
    /// The throughput at the highest passing rate, in MB of record values per second.
    pub mb_per_s: Option<f64>,
    /// The p50 latency at the highest passing rate: the median over the runs that passed at that rate.
    pub p50_ms: Option<f64>,
    /// The p99 latency at the highest passing rate: the median over the runs that passed at that rate.
    pub p99_ms: Option<f64>,
    pub steps: usize,
    /// The number of runs that failed by chance: they failed at or below the rate that the search finally found to
    /// pass.
    #[serde(rename = "noisy_steps")]
    pub spurious_failures: usize,
    /// The number of runs above the answer that passed, although their rate did not pass when it was repeated.
    #[serde(rename = "lucky_steps")]
    pub spurious_passes: usize,
    /// Whether the search has finished. False if it has run out of steps, or was interrupted.
    pub is_complete: bool,
    /// The lowest rate at which a run of the search has failed, of those above the highest passing rate.
    pub failed_rate: Option<f64>,
    pub failed_because: Vec<String>,
    /// What limits the rate, as judged in a failed run above the highest passing rate. The run with the lowest rate
    /// whose verdict names a cause is chosen, because just above the passing rate often nothing is saturated yet. If no
    /// verdict names a cause, the failed run with the lowest rate is chosen.
    pub bottleneck: Option<Verdict>,
    /// The rate of the failed run whose verdict is in `bottleneck`.
    pub bottleneck_rate: Option<f64>,
}

impl SearchResult {
    pub(super) fn lacks_bottleneck_cause(&self) -> bool {
        self.bottleneck.as_ref().is_none_or(|verdict| verdict.cause.is_none())
    }

    pub(super) fn new(case: &SweepCase, max_p99_ms: f64, search: &RateSearch, steps: &[FinishedRun]) -> Self {
        let rate = search.highest_passed_rate();
        let (mut passed, mut failed): (Vec<&FinishedRun>, Vec<&FinishedRun>) =
            steps.iter().partition(|run| run.troubles().is_empty());
        let spurious_passes = passed.iter().filter(|run| run.offered_per_s > rate).count();
        passed.retain(|run| run.offered_per_s == rate);
        let spurious_failures = failed.iter().filter(|run| run.offered_per_s <= rate).count();
        failed.retain(|run| run.offered_per_s > rate);
        failed.sort_by_key(|run| run.offered_per_s.map(f64::to_bits));
        let median = |figure: fn(&Figures) -> Option<f64>| {
            Spread::of(passed.iter().filter_map(|run| figure(&run.figures))).map(|spread| spread.median)
        };
        let verdicts = failed.iter().filter_map(|run| run.offered_per_s.zip(run.figures.bottleneck.clone()));
        let (bottleneck_rate, bottleneck) = verdicts.min_by_key(|(_, verdict)| verdict.cause.is_none()).unzip();
        Self {
            case: case.clone(),
            max_p99_ms,
            rate,
            mb_per_s: median(|figures| Some(figures.mb_per_s)),
            p50_ms: median(|figures| figures.p50_ms),
            p99_ms: median(|figures| figures.p99_ms),
            steps: steps.len(),
            spurious_failures,
            spurious_passes,
            is_complete: search.next_rate().is_none(),
            failed_rate: failed.first().and_then(|run| run.offered_per_s),
            failed_because: failed.first().map(|run| run.troubles()).unwrap_or_default(),
            bottleneck,
            bottleneck_rate,
        }
    }

    pub(crate) fn headline(&self) -> String {
        let name = self.case.name_or("Answer");
        let limit = format!("with a p99 of at most {} ms", self.max_p99_ms);
        let passed = if self.spurious_passes > 0 { "passed reliably" } else { "passed" };
        let so_far = if self.is_complete { "" } else { " so far" };
        match self.rate.map(format_figure) {
            Some(rate) => format!("{name}: {rate} records/s is the highest rate{so_far} that {passed} {limit}"),
            None => format!("{name}: no rate{so_far} {passed} {limit}"),
        }
    }

    /// Returns the sentences that are printed under the search's headline. If there is a [`Self::bottleneck`], the last
    /// sentence names it, so that the caller can list its evidence next.
    pub(crate) fn details(&self) -> Vec<String> {
        let mut details = Vec::new();
        let figures = [self.mb_per_s, self.p50_ms, self.p99_ms].map(|figure| figure.map(format_figure));
        if let [Some(mb_per_s), Some(p50), Some(p99)] = figures {
            details.push(format!("At that rate: {mb_per_s} MB/s, p50 {p50} ms, p99 {p99} ms."));
        }
        details.push(match self.failed_rate {
            Some(rate) => format!("At {} records/s: {}.", format_figure(rate), self.failed_because.join("; ")),
            None => "No higher rate was tried, so the limit may be far higher.".to_owned(),
        });
        if self.spurious_failures > 0 {
            details.push(format!(
                "{} at or below the answer failed. Confirm the rate with a long run.",
                units::count(self.spurious_failures, "step")
            ));
        }
        if self.spurious_passes > 0 {
            let steps = units::count(self.spurious_passes, "step");
            details.push(format!("{steps} passed at a rate that failed in other steps, and does not count."));
        }
        if !self.is_complete {
            details.push(format!(
                "The search is incomplete after {}. Start nearer with --rate, or let it take more --search-steps.",
                units::count(self.steps, "step")
            ));
        }
        if let Some((rate, verdict)) = self.bottleneck_rate.zip(self.bottleneck.as_ref()) {
            details.push(format!("The step at {} records/s reports: {}", format_figure(rate), verdict.headline));
        }
        details
    }

    /// Whether `case` is this search at one of the rates that its result reports: the highest passing rate, the lowest
    /// failing rate, or the rate at which the bottleneck was judged.
    pub(crate) fn cites_runs_of(&self, case: &SweepCase) -> bool {
        let rates = [self.rate, self.failed_rate, self.bottleneck_rate];
        rates.into_iter().flatten().any(|rate| self.case.at_rate(rate) == *case)
    }
}
