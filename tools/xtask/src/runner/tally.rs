//! Counts passed, failed and skipped tests from the output of cargo's test harness.
//!
//! Invariants: every test that the harness counts as ignored is listed with its reason.

use std::fmt;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::timed::Time;

const PANIC_LINES_MAX: usize = 6;

/// A test, or a part of a step, that did not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Skip {
    pub test: String,
    pub reason: String,
    /// The names of what the test needs and this machine lacks. Empty if the test is left to another command.
    pub missing: Vec<String>,
}

impl Skip {
    /// The skip of a test that is left to another command.
    pub(super) fn for_reason(reason: &str, test: &str) -> Skip {
        Skip { test: test.to_owned(), reason: reason.to_owned(), missing: Vec::new() }
    }

    pub(crate) fn as_slow(test: &str) -> Skip {
        Skip::for_reason("too slow for this command", test)
    }

    /// Whether the reason has the form `takes minutes: cargo xtask keys`.
    pub(super) fn names_its_command(&self) -> bool {
        self.reason.contains(": cargo ")
    }

    /// The skip of a test that cannot run because this machine lacks `need`.
    pub(super) fn for_lack_of(need: &str, test: &str) -> Skip {
        Skip { test: test.to_owned(), reason: format!("needs {need}"), missing: vec![need.to_owned()] }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub passed: usize,
    pub failed: usize,
    pub skips: Vec<Skip>,
    pub failures: Vec<String>,
    /// Where and why they have panicked.
    pub panics: Vec<String>,
    /// How long each test took that ran in a process of its own.
    pub times: Vec<(Time, String)>,
}

impl Tally {
    /// Adds up the output of several test programs.
    pub(crate) fn read(lines: &[impl AsRef<str>]) -> Result<Self> {
        let lines = || lines.iter().map(AsRef::as_ref);
        let results: Vec<&str> = lines().filter_map(|line| line.strip_prefix("test result:")).collect();
        ensure!(!results.is_empty(), "the tests printed no result");
        let sum = |word| results.iter().filter_map(|result| count_before(result, word)).sum::<usize>();
        let skips: Vec<Skip> = lines().filter_map(skip).collect();
        ensure!(skips.len() == sum(" ignored"), "{} tests are ignored, {} with a reason", sum(" ignored"), skips.len());
        Ok(Self { passed: sum(" passed"), failed: sum(" failed"), skips, ..Self::default() })
    }

    /// `failure` is the test's output, if it has failed.
    pub(super) fn of_one(test: &str, time: Time, failure: Option<&str>) -> Self {
        let times = vec![(time, test.to_owned())];
        let Some(output) = failure else { return Self { passed: 1, times, ..Self::default() } };
        let panics = panics(&Vec::from_iter(output.lines()));
        Self { failed: 1, failures: vec![test.to_owned()], panics, times, ..Self::default() }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skips.extend(other.skips);
        self.failures.extend(other.failures);
        self.panics.extend(other.panics);
        self.times.extend(other.times);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} left out", self.passed, self.failed, self.skips.len())
    }
}

fn skip(line: &str) -> Option<Skip> {
    let (test, reason) = line.strip_prefix("test ")?.split_once(" ... ignored, ")?;
    Some(Skip::for_reason(reason, test))
}

/// The beginning of each panic's message.
fn panics(lines: &[&str]) -> Vec<String> {
    let starts = (0..lines.len()).filter(|at| lines[*at].starts_with("thread '") && lines[*at].contains("panicked at"));
    let message = |at: usize| lines[at..].iter().take_while(|line| !line.is_empty()).take(PANIC_LINES_MAX);
    starts.flat_map(message).map(|line| format!("{line:.400}")).collect()
}

fn count_before(text: &str, word: &str) -> Option<usize> {
    text.split_once(word)?.0.rsplit(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tally_is_the_sum_over_all_test_programs() {
        let lines = [
            "running 4 tests",
            "test a::b ... ignored, needs mounts",
            "test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.10s",
            "test result: FAILED. 10 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 4.00s",
        ];
        let tally = Tally::read(&lines).expect("it is complete");
        assert_eq!(tally.to_string(), "13 passed, 2 failed, 1 left out");
        assert_eq!(tally.skips, [Skip { test: "a::b".into(), reason: "needs mounts".into(), missing: Vec::new() }]);
    }

    #[test]
    fn a_failed_test_is_named_and_timed_and_its_reason_is_kept() {
        let (place, time) = ("thread 'a' (7) panicked at a.rs:1:2:", Time::default());
        let tally = Tally::of_one("a", time, Some(&format!("output\n{place}\nwhy\n\nfailures:")));
        assert_eq!(tally.to_string(), "0 passed, 1 failed, 0 left out");
        assert_eq!((tally.failures, tally.times), (vec!["a".to_owned()], vec![(time, "a".to_owned())]));
        assert_eq!(tally.panics, [place, "why"]);
    }

    #[test]
    fn output_without_a_result_or_a_reason_is_an_error() {
        assert!(Tally::read(&["no such line"]).is_err());
        assert!(Tally::read(&["test a ... ignored", "test result: ok. 0 passed; 0 failed; 1 ignored"]).is_err());
    }
}
