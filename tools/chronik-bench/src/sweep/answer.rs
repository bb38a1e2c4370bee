//! The answer of a search: the highest rate that passed, and what stood in the way above it.

use serde::Serialize;

use super::search::Search;
use super::{Case, Run, Spread, rounded};
use crate::bottleneck::Verdict;
use crate::figures::Figures;

#[derive(Serialize)]
pub(crate) struct Answer {
    #[serde(flatten)]
    pub case: Case,
    pub max_p99_ms: f64,
    /// In records per second; `None` if no rate has passed.
    pub rate: Option<f64>,
    /// This and the latencies are medians of the steps that passed at that rate.
    pub mb_per_s: Option<f64>,
    pub p50_ms: Option<f64>,
    pub p99_ms: Option<f64>,
    pub steps: usize,
    /// Steps that failed although their rate was not above the answer.
    pub noisy_steps: usize,
    /// False if the search has run out of steps, or was interrupted.
    pub is_complete: bool,
    /// The lowest higher rate at which a step has failed.
    pub failed_rate: Option<f64>,
    pub failed_because: Vec<String>,
    /// Of the lowest failed step above the answer that names a cause, or else of the lowest. Just above the answer,
    /// often nothing is saturated yet.
    pub bottleneck: Option<Verdict>,
    /// The rate of that step.
    pub bottleneck_rate: Option<f64>,
}

impl Answer {
    pub(super) fn lacks_cause(&self) -> bool {
        self.bottleneck.as_ref().is_none_or(|verdict| verdict.cause.is_none())
    }

    pub(super) fn new(case: &Case, max_p99_ms: f64, search: &Search, steps: &[Run]) -> Self {
        let rate = search.highest_passed();
        let (mut passed, mut failed): (Vec<&Run>, Vec<&Run>) = steps.iter().partition(|run| run.troubles().is_empty());
        passed.retain(|run| run.offered_per_s == rate);
        let noisy_steps = failed.iter().filter(|run| run.offered_per_s <= rate).count();
        failed.retain(|run| run.offered_per_s > rate);
        failed.sort_by_key(|run| run.offered_per_s.map(f64::to_bits));
        let median = |figure: fn(&Figures) -> Option<f64>| {
            Spread::of(passed.iter().filter_map(|run| figure(&run.figures))).map(|spread| spread.median)
        };
        // A step that catches up on its warm-up receives more than its rate.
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

    /// Whether the answer quotes the figures or the bottleneck of this case.
    pub(crate) fn rests_on(&self, case: &Case) -> bool {
        let rates = [self.rate, self.failed_rate, self.bottleneck_rate];
        rates.into_iter().flatten().any(|rate| self.case.at_rate(rate) == *case)
    }
}
