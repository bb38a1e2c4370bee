//! The result of a search (`--max-p99`): the highest rate that passed, and why higher rates failed.

use serde::Serialize;

use super::search::RateSearch;
use super::{FinishedRun, Spread, SweepCase, rounded};
use crate::bottleneck::Verdict;
use crate::figures::Figures;

#[derive(Serialize)]
pub(crate) struct SearchResult {
    #[serde(flatten)]
    pub case: SweepCase,
    pub max_p99_ms: f64,
    /// The highest rate that passed, in records per second. `None` if no rate has passed.
    pub rate: Option<f64>,
    /// The throughput at `rate`, from the steps that passed at that rate.
    pub mb_per_s: Option<f64>,
    /// The median of the p50 latencies of the steps that passed at `rate`.
    pub p50_ms: Option<f64>,
    /// The median of the p99 latencies of the steps that passed at `rate`.
    pub p99_ms: Option<f64>,
    pub steps: usize,
    /// The number of steps that failed although their rate was not above `rate`.
    pub noisy_steps: usize,
    /// Whether the search has finished. False if it has run out of steps, or was interrupted.
    pub is_complete: bool,
    /// The lowest rate above `rate` at which a step has failed.
    pub failed_rate: Option<f64>,
    pub failed_because: Vec<String>,
    /// The verdict of the lowest failed step above `rate` that names a cause, or else of the lowest failed step. Just
    /// above `rate`, often nothing is saturated yet.
    pub bottleneck: Option<Verdict>,
    /// The rate of the step that `bottleneck` comes from.
    pub bottleneck_rate: Option<f64>,
}

impl SearchResult {
    pub(super) fn lacks_cause(&self) -> bool {
        self.bottleneck.as_ref().is_none_or(|verdict| verdict.cause.is_none())
    }

    pub(super) fn new(case: &SweepCase, max_p99_ms: f64, search: &RateSearch, steps: &[FinishedRun]) -> Self {
        let rate = search.highest_passed();
        let (mut passed, mut failed): (Vec<&FinishedRun>, Vec<&FinishedRun>) =
            steps.iter().partition(|run| run.troubles().is_empty());
        passed.retain(|run| run.offered_per_s == rate);
        let noisy_steps = failed.iter().filter(|run| run.offered_per_s <= rate).count();
        failed.retain(|run| run.offered_per_s > rate);
        failed.sort_by_key(|run| run.offered_per_s.map(f64::to_bits));
        let median = |figure: fn(&Figures) -> Option<f64>| {
            Spread::of(passed.iter().filter_map(|run| figure(&run.figures))).map(|spread| spread.median)
        };
        // The throughput is computed from the rate and the size of a record. The measured one can be too high, because
        // a step that catches up on its warm-up receives more than its rate.
        let mb_per_record = median(|figures| Some(figures.mb_per_s / figures.msgs_per_s));
        let verdicts = failed.iter().filter_map(|run| run.offered_per_s.zip(run.figures.bottleneck.clone()));
        let (bottleneck_rate, bottleneck) = verdicts.min_by_key(|(_, verdict)| verdict.cause.is_none()).unzip();
        Self {
            case: case.clone(),
            max_p99_ms,
            rate,
            mb_per_s: rate.zip(mb_per_record).map(|(rate, mb)| rate * mb),
            p50_ms: median(|figures| figures.p50_ms),
            p99_ms: median(|figures| figures.p99_ms),
            steps: steps.len(),
            noisy_steps,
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
        match self.rate {
            Some(rate) => format!("{name}: {} records/s is the highest rate that passed {limit}", rounded(rate)),
            None => format!("{name}: no rate passed {limit}"),
        }
    }

    /// The sentences under the headline. The last one introduces the evidence of [`Self::bottleneck`].
    pub(crate) fn details(&self) -> Vec<String> {
        let mut details = Vec::new();
        let figures = [self.mb_per_s, self.p50_ms, self.p99_ms].map(|figure| figure.map(rounded));
        if let [Some(mb_per_s), Some(p50), Some(p99)] = figures {
            details.push(format!("At that rate: {mb_per_s} MB/s, p50 {p50} ms, p99 {p99} ms."));
        }
        details.push(match self.failed_rate {
            Some(rate) => format!("At {} records/s: {}.", rounded(rate), self.failed_because.join("; ")),
            None => "No higher rate was tried, so the limit may be far higher.".to_owned(),
        });
        if self.noisy_steps > 0 {
            details.push(format!(
                "{} at or below the answer failed, but passed twice when repeated. Confirm the rate with a long run.",
                units::count(self.noisy_steps, "step")
            ));
        }
        if !self.is_complete {
            details.push(format!(
                "The search is incomplete after {}. To finish it, start nearer with --rate, or raise --search-steps.",
                units::count(self.steps, "step")
            ));
        }
        if let Some((rate, verdict)) = self.bottleneck_rate.zip(self.bottleneck.as_ref()) {
            details.push(format!("The step at {} records/s reports: {}", rounded(rate), verdict.headline));
        }
        details
    }

    /// Whether this search result quotes the figures or the bottleneck of the runs of `case`.
    pub(crate) fn quotes_case(&self, case: &SweepCase) -> bool {
        let rates = [self.rate, self.failed_rate, self.bottleneck_rate];
        rates.into_iter().flatten().any(|rate| self.case.at_rate(rate) == *case)
    }
}
