//! Chooses the rates of a search: up or down until a passing and a failing rate are known, then between the two.
//!
//! Invariants: pure. No single step decides the answer: a rate is given up after two failed steps, and is the final
//!   answer after two passed ones.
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
/// How many steps at one rate must have the same outcome before the search trusts it. A rate is given up after this
/// many failures, and is the final result only after this many passes.
const CONFIRMING_STEPS: usize = 2;
/// The multiples of the highest passing rate at which a finished search makes extra runs, if none of its runs has
/// revealed a bottleneck. Just above the passing rate, often no resource is saturated yet.
const OVERLOAD_RATE_FACTORS: [f64; 2] = [2.0, 4.0];

pub(super) struct RateSearch {
    start_rate: f64,
    rate_min: f64,
    /// The rate of each step, and whether it has passed.
    rates_and_outcomes: Vec<(f64, bool)>,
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
        let Some(&(last, _)) = self.rates_and_outcomes.last() else { return Some(self.start_rate) };
        let is_overload = self.lowest_failed_rate().is_some_and(|failed| last > failed);
        if self.count_steps(last, false) > 0 && !self.is_outcome_confirmed(last) && !is_overload {
            return Some(last);
        }
        // The rate is doubled or halved while it is near the start rate, and changes by a factor of 4 further away,
        // because the user's `--rate` is often close to the result.
        let stride = if (0.4..2.5).contains(&(last / self.start_rate)) { 2.0 } else { 4.0 };
        match (self.highest_passed_rate(), self.lowest_failed_rate()) {
            (None, _) => {
                let lowest = self.tried_rates().fold(last, f64::min);
                (lowest > self.rate_min).then(|| round_to_three_digits(lowest / stride).max(self.rate_min))
            }
            (Some(passed), None) if passed < RATE_MAX => Some(round_to_three_digits(passed * stride).min(RATE_MAX)),
            (Some(passed), Some(failed)) if failed > passed * FINAL_RATE_RATIO_MAX => {
                Some(round_to_three_digits((passed * failed).sqrt()))
            }
            (Some(passed), _) => (!self.is_outcome_confirmed(passed)).then_some(passed),
        }
    }

    /// Returns the rate for an extra run that overloads the brokers in order to reveal the bottleneck: the first of
    /// [`OVERLOAD_RATE_FACTORS`] times the highest passing rate that is clearly above every rate tried so far.
    pub(super) fn next_overload_rate(&self) -> Option<f64> {
        let passed = self.highest_passed_rate()?;
        let highest_tried = self.tried_rates().fold(passed, f64::max);
        let rates = OVERLOAD_RATE_FACTORS.map(|times| round_to_three_digits(passed * times).min(RATE_MAX));
        rates.into_iter().find(|rate| *rate > highest_tried * FINAL_RATE_RATIO_MAX)
    }

    /// Returns the highest rate at which most steps have passed, and which is below every rate that has failed twice.
    pub(super) fn highest_passed_rate(&self) -> Option<f64> {
        let failed = self.lowest_failed_rate().unwrap_or(f64::INFINITY);
        self.tried_rates()
            .filter(|rate| *rate < failed && self.count_steps(*rate, true) > self.count_steps(*rate, false))
            .reduce(f64::max)
    }

    fn lowest_failed_rate(&self) -> Option<f64> {
        self.tried_rates().filter(|rate| self.count_steps(*rate, false) >= CONFIRMING_STEPS).reduce(f64::min)
    }

    fn is_outcome_confirmed(&self, rate: f64) -> bool {
        self.count_steps(rate, true).max(self.count_steps(rate, false)) >= CONFIRMING_STEPS
    }

    fn count_steps(&self, rate: f64, has_passed: bool) -> usize {
        self.rates_and_outcomes.iter().filter(|step| **step == (rate, has_passed)).count()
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

    /// Runs a search against simulated brokers that pass every rate up to `limit`. Only the step with the index `noisy`
    /// has the opposite outcome.
    fn searched(limit: f64, noisy: Option<usize>) -> RateSearch {
        let mut search = RateSearch::new(None, Duration::from_secs(10));
        while let Some(rate) = search.next_rate() {
            search.record_step(rate, (rate <= limit) != (noisy == Some(search.rates_and_outcomes.len())));
            assert!(search.rates_and_outcomes.len() < 50, "{:?}", search.rates_and_outcomes);
        }
        search
    }

    #[test]
    fn the_limit_is_found_whichever_step_is_noisy() {
        for limit in [12.0, 777.0, 10_000.0, 41_000.0, 333_333.0, 7e6] {
            assert!(searched(limit, None).rates_and_outcomes.len() <= 24, "{limit}");
            for noisy in 0..25 {
                let found = searched(limit, Some(noisy)).highest_passed_rate().unwrap();
                assert!(found <= limit && found * FINAL_RATE_RATIO_MAX >= limit, "{found} for {limit}, step {noisy}");
            }
        }
    }

    #[test]
    fn two_overloads_follow_a_search_and_leave_its_answer() {
        let mut search = searched(19_900.0, None);
        let answer = search.highest_passed_rate().unwrap();
        for (times, has_passed) in [(2.0, true), (4.0, false)] {
            assert_eq!(search.next_overload_rate(), Some(answer * times));
            search.record_step(answer * times, has_passed);
            assert_eq!((search.next_rate(), search.highest_passed_rate()), (None, Some(answer)));
        }
        assert_eq!(search.next_overload_rate(), None);
    }

    #[test]
    fn a_search_ends_if_every_rate_fails_or_passes() {
        let hopeless = searched(0.0, None);
        assert_eq!((hopeless.highest_passed_rate(), hopeless.lowest_failed_rate()), (None, Some(10.0)));
        assert_eq!(searched(f64::MAX, None).highest_passed_rate(), Some(RATE_MAX));
    }
}
