//! Chooses the rates of a search: up or down until a passing and a failing rate are known, then between the two.
//!
//! Invariants: pure. No single step decides the answer: it takes two of a rate's last three steps, the last among them,
//!   to give the rate up or to confirm it. A search is complete only if the next higher rate has failed after the answer
//!   was confirmed.
//! Why a failure is never final: a stall or a cold cluster fails several steps in a row.
//! Not here: what passing means (`record`), the limit on the number of steps (`sweep`).

use std::time::Duration;

/// The rate of a search's first step, if neither `--rate` nor the workload gives one.
const START_RATE_DEFAULT: f64 = 10_000.0;
/// The highest rate that a search tries, which is the highest value that `--rate` accepts.
const RATE_MAX: f64 = 1e9;
/// The fewest records that one step (a run at one rate) must send. Fewer would give no p99, so the search tries no rate
/// that is too low to send this many.
const STEP_RECORDS_MIN: f64 = 100.0;
/// The search ends when the lowest failing rate is at most this many times the highest passing rate.
const FINAL_RATE_RATIO_MAX: f64 = 1.05;
/// The multiples of the highest passing rate at which a finished search makes extra runs, if none of its runs has
/// revealed a bottleneck. Just above the passing rate, often no resource is saturated yet.
const OVERLOAD_RATE_FACTORS: [f64; 2] = [2.0, 4.0];

pub(super) struct RateSearch {
    start_rate: f64,
    rate_min: f64,
    /// The rate of each step, and whether it has passed.
    rates_and_outcomes: Vec<(f64, bool)>,
}

/// What the steps at one rate have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    PassedOnce,
    Passed,
    Failed,
    /// The only step has failed, or the last one contradicts those before it.
    Undecided,
}

impl RateSearch {
    pub(super) fn new(start_rate: Option<f64>, step: Duration) -> Self {
        let rate_min = (STEP_RECORDS_MIN / step.as_secs_f64()).ceil();
        Self { start_rate: start_rate.unwrap_or(START_RATE_DEFAULT), rate_min, rates_and_outcomes: Vec::new() }
    }

    pub(super) fn record_step(&mut self, rate: f64, has_passed: bool) {
        self.rates_and_outcomes.push((rate, has_passed));
    }

    /// Returns the rate of the next step, or `None` if the search is complete.
    pub(super) fn next_rate(&self) -> Option<f64> {
        let passed = self.highest_passed_rate();
        let above = self.tried_rates().filter(|rate| Some(*rate) > passed).reduce(f64::min);
        match (passed, above) {
            (None, None) => Some(self.start_rate),
            (_, Some(above)) if self.standing(above) == Standing::Undecided => Some(above),
            (None, Some(failed)) => {
                (failed > self.rate_min).then(|| round_to_three_digits(failed / self.stride(failed)).max(self.rate_min))
            }
            (Some(passed), None) if passed < RATE_MAX => {
                Some(round_to_three_digits(passed * self.stride(passed)).min(RATE_MAX))
            }
            (Some(passed), Some(failed)) if failed > passed * FINAL_RATE_RATIO_MAX => {
                Some(round_to_three_digits((passed * failed).sqrt()))
            }
            (Some(passed), _) if self.standing(passed) == Standing::PassedOnce => Some(passed),
            (Some(passed), failed) => failed.filter(|failed| self.last_step_at(*failed) < self.last_step_at(passed)),
        }
    }

    /// The factor by which the search leaves `rate`. It is smaller near the start rate, because the user's `--rate` is
    /// often close to the result.
    fn stride(&self, rate: f64) -> f64 {
        if (0.4..2.5).contains(&(rate / self.start_rate)) { 2.0 } else { 4.0 }
    }

    /// Returns the rate for an extra run that overloads the brokers in order to reveal the bottleneck: the first of
    /// [`OVERLOAD_RATE_FACTORS`] times the highest passing rate that is clearly above every rate tried so far.
    pub(super) fn next_overload_rate(&self) -> Option<f64> {
        let passed = self.highest_passed_rate()?;
        let highest_tried = self.tried_rates().fold(passed, f64::max);
        let rates = OVERLOAD_RATE_FACTORS.map(|times| round_to_three_digits(passed * times).min(RATE_MAX));
        rates.into_iter().find(|rate| *rate > highest_tried * FINAL_RATE_RATIO_MAX)
    }

    pub(super) fn highest_passed_rate(&self) -> Option<f64> {
        let has_passed = |rate: &f64| matches!(self.standing(*rate), Standing::PassedOnce | Standing::Passed);
        self.tried_rates().filter(has_passed).reduce(f64::max)
    }

    fn standing(&self, rate: f64) -> Standing {
        let newest_first = self.rates_and_outcomes.iter().rev().filter(|(tried, _)| *tried == rate);
        match Vec::from_iter(newest_first.map(|(_, has_passed)| *has_passed))[..] {
            [true] => Standing::PassedOnce,
            [true, true, ..] | [true, false, true, ..] => Standing::Passed,
            [false, false, ..] | [false, true, false, ..] => Standing::Failed,
            _ => Standing::Undecided,
        }
    }

    fn last_step_at(&self, rate: f64) -> Option<usize> {
        self.rates_and_outcomes.iter().rposition(|(tried, _)| *tried == rate)
    }

    fn tried_rates(&self) -> impl Iterator<Item = f64> {
        self.rates_and_outcomes.iter().map(|(rate, _)| *rate)
    }
}

/// Rounds a rate to three significant digits. It is formatted and parsed again, because arithmetic would leave
/// floating-point noise in the printed rate.
fn round_to_three_digits(rate: f64) -> f64 {
    format!("{rate:.2e}").parse().unwrap_or(rate)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a search against simulated brokers that pass every rate up to `limit`. The steps with the indexes `noisy`
    /// have the opposite outcome.
    fn searched(limit: f64, noisy: &[usize]) -> RateSearch {
        let mut search = RateSearch::new(None, Duration::from_secs(10));
        while let Some(rate) = search.next_rate() {
            search.record_step(rate, (rate <= limit) != noisy.contains(&search.rates_and_outcomes.len()));
            assert!(search.rates_and_outcomes.len() < 60, "{:?}", search.rates_and_outcomes);
        }
        search
    }

    fn is_found(search: &RateSearch, limit: f64) -> bool {
        search.highest_passed_rate().is_some_and(|found| found <= limit && found * FINAL_RATE_RATIO_MAX >= limit)
    }

    #[test]
    fn the_limit_is_found_whichever_step_is_noisy() {
        for limit in [12.0, 777.0, 10_000.0, 41_000.0, 333_333.0, 7e6] {
            assert!(searched(limit, &[]).rates_and_outcomes.len() <= 24, "{limit}");
            for noisy in 0..25 {
                assert!(is_found(&searched(limit, &[noisy]), limit), "{limit}, step {noisy}");
            }
        }
    }

    #[test]
    fn a_cluster_that_is_cold_at_first_does_not_cap_the_answer() {
        for cold_steps in 2..=6 {
            assert!(is_found(&searched(41_000.0, &Vec::from_iter(0..cold_steps)), 41_000.0), "{cold_steps}");
        }
    }

    #[test]
    fn an_overload_that_fails_leaves_the_answer_and_one_that_passes_reopens_the_search() {
        let mut search = searched(19_900.0, &[]);
        let answer = search.highest_passed_rate().unwrap();
        assert_eq!(search.next_overload_rate(), Some(answer * 2.0));
        search.record_step(answer * 2.0, false);
        assert_eq!((search.next_rate(), search.highest_passed_rate()), (None, Some(answer)));
        assert_eq!(search.next_overload_rate(), Some(answer * 4.0));
        search.record_step(answer * 4.0, true);
        assert!(search.next_rate() > Some(answer * 4.0));
    }

    #[test]
    fn a_search_ends_if_every_rate_fails_or_passes() {
        let hopeless = searched(0.0, &[]);
        assert_eq!((hopeless.highest_passed_rate(), hopeless.tried_rates().last()), (None, Some(10.0)));
        assert_eq!(searched(f64::MAX, &[]).highest_passed_rate(), Some(RATE_MAX));
    }
}
