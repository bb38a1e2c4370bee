//! Chooses the rates of a search: up or down until a passing and a failing rate are known, then between the two.
//!
//! Invariants: pure. No single step decides the answer: a rate is given up after two failed steps, and is the final
//!   answer after two passed ones.
//! Not here: what passing means (`record`), the limit on the number of steps (`sweep`).

use std::time::Duration;

/// The rate of a search's first step, if neither `--rate` nor the workload gives one.
const START_RATE: f64 = 10_000.0;
/// The highest rate that a search tries, which is the highest value that `--rate` accepts.
const RATE_MAX: f64 = 1e9;
/// The fewest records in a step of a search. Fewer would give no p99, so the search tries no lower rate.
const STEP_RECORDS_MIN: f64 = 100.0;
/// The search ends when the lowest failing rate is at most this many times the highest passing rate.
const PRECISION_FACTOR: f64 = 1.05;
/// A rate counts as failed, or as the final result, after this many steps with that outcome.
const STEPS_TO_DECIDE: usize = 2;
/// If a search has found no bottleneck, it ends with extra steps at these multiples of the highest passing rate. Just
/// above that rate, often nothing is saturated.
const OVERLOAD_FACTORS: [f64; 2] = [2.0, 4.0];

pub(super) struct RateSearch {
    start_rate: f64,
    rate_min: f64,
    /// The rate of each step, and whether it has passed.
    steps: Vec<(f64, bool)>,
}

impl RateSearch {
    pub(super) fn new(start_rate: Option<f64>, step: Duration) -> Self {
        let rate_min = (STEP_RECORDS_MIN / step.as_secs_f64()).ceil();
        Self { start_rate: start_rate.unwrap_or(START_RATE), rate_min, steps: Vec::new() }
    }

    pub(super) fn record_step(&mut self, rate: f64, has_passed: bool) {
        self.steps.push((rate, has_passed));
    }

    /// Returns the rate of the next step, or `None` if the search is complete.
    pub(super) fn next_rate(&self) -> Option<f64> {
        let Some(&(last, _)) = self.steps.last() else { return Some(self.start_rate) };
        let is_overload = self.lowest_failed().is_some_and(|failed| last > failed);
        if self.count(last, false) > 0 && !self.is_decided(last) && !is_overload {
            return Some(last);
        }
        // Near the start rate, the rate changes by a smaller factor, because the user's `--rate` is often close to the
        // result.
        let stride = if (0.4..2.5).contains(&(last / self.start_rate)) { 2.0 } else { 4.0 };
        match (self.highest_passed(), self.lowest_failed()) {
            (None, _) => {
                let lowest = self.rates().fold(last, f64::min);
                (lowest > self.rate_min).then(|| round(lowest / stride).max(self.rate_min))
            }
            (Some(passed), None) if passed < RATE_MAX => Some(round(passed * stride).min(RATE_MAX)),
            (Some(passed), Some(failed)) if failed > passed * PRECISION_FACTOR => Some(round((passed * failed).sqrt())),
            (Some(passed), _) => (!self.is_decided(passed)).then_some(passed),
        }
    }

    /// Returns the next multiple of the highest passing rate that is above every rate tried so far. A complete search
    /// that has shown no bottleneck tries it, in order to saturate something.
    pub(super) fn overload_rate(&self) -> Option<f64> {
        let passed = self.highest_passed()?;
        let highest_tried = self.rates().fold(passed, f64::max);
        let rates = OVERLOAD_FACTORS.map(|times| round(passed * times).min(RATE_MAX));
        rates.into_iter().find(|rate| *rate > highest_tried * PRECISION_FACTOR)
    }

    /// Returns the highest rate at which most steps have passed, and which is below every rate that has failed twice.
    pub(super) fn highest_passed(&self) -> Option<f64> {
        let failed = self.lowest_failed().unwrap_or(f64::INFINITY);
        self.rates()
            .filter(|rate| *rate < failed && self.count(*rate, true) > self.count(*rate, false))
            .reduce(f64::max)
    }

    fn lowest_failed(&self) -> Option<f64> {
        self.rates().filter(|rate| self.count(*rate, false) >= STEPS_TO_DECIDE).reduce(f64::min)
    }

    fn is_decided(&self, rate: f64) -> bool {
        self.count(rate, true).max(self.count(rate, false)) >= STEPS_TO_DECIDE
    }

    fn count(&self, rate: f64, has_passed: bool) -> usize {
        self.steps.iter().filter(|step| **step == (rate, has_passed)).count()
    }

    fn rates(&self) -> impl Iterator<Item = f64> {
        self.steps.iter().map(|(rate, _)| *rate)
    }
}

/// Rounds a rate to three significant digits. It is formatted and parsed again, because arithmetic would leave
/// floating-point noise in the printed rate.
fn round(rate: f64) -> f64 {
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
            search.record_step(rate, (rate <= limit) != (noisy == Some(search.steps.len())));
            assert!(search.steps.len() < 50, "{:?}", search.steps);
        }
        search
    }

    #[test]
    fn the_limit_is_found_whichever_step_is_noisy() {
        for limit in [12.0, 777.0, 10_000.0, 41_000.0, 333_333.0, 7e6] {
            assert!(searched(limit, None).steps.len() <= 24, "{limit}");
            for noisy in 0..25 {
                let found = searched(limit, Some(noisy)).highest_passed().unwrap();
                assert!(found <= limit && found * PRECISION_FACTOR >= limit, "{found} for {limit}, step {noisy}");
            }
        }
    }

    #[test]
    fn two_overloads_follow_a_search_and_leave_its_answer() {
        let mut search = searched(19_900.0, None);
        let answer = search.highest_passed().unwrap();
        for (times, has_passed) in [(2.0, true), (4.0, false)] {
            assert_eq!(search.overload_rate(), Some(answer * times));
            search.record_step(answer * times, has_passed);
            assert_eq!((search.next_rate(), search.highest_passed()), (None, Some(answer)));
        }
        assert_eq!(search.overload_rate(), None);
    }

    #[test]
    fn a_search_ends_if_every_rate_fails_or_passes() {
        let hopeless = searched(0.0, None);
        assert_eq!((hopeless.highest_passed(), hopeless.lowest_failed()), (None, Some(10.0)));
        assert_eq!(searched(f64::MAX, None).highest_passed(), Some(RATE_MAX));
    }
}
