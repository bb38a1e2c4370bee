//! Counts passed, failed and skipped tests from the output of cargo's test harness.
//!
//! Invariants: every test that the harness counts as ignored is listed with its reason.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};

const PANIC_LINES_MAX: usize = 6;

/// A test that did not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Skip {
    pub test: String,
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub passed: usize,
    pub failed: usize,
    pub skips: Vec<Skip>,
    /// The names of the failed tests.
    pub failures: Vec<String>,
    /// Where and why they have panicked.
    pub panics: Vec<String>,
    /// Whether tests may have failed that are not among them, as after a crash.
    pub is_incomplete: bool,
    /// How long each test took, if the harness says so.
    pub times: Vec<(Duration, String)>,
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
        let verdicts = || lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... "));
        let failed = verdicts().filter(|(_, verdict)| verdict.starts_with("FAILED"));
        let failures: Vec<String> = failed.map(|(test, _)| test.to_owned()).collect();
        let times = verdicts().filter_map(|(test, verdict)| Some((time(verdict)?, test.to_owned()))).collect();
        let is_incomplete = failures.len() != sum(" failed");
        let panics = if failures.is_empty() { Vec::new() } else { panics(&Vec::from_iter(lines())) };
        Ok(Self { passed: sum(" passed"), failed: sum(" failed"), skips, failures, panics, is_incomplete, times })
    }

    pub(super) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skips.extend(other.skips);
        self.failures.extend(other.failures);
        self.panics.extend(other.panics);
        self.is_incomplete |= other.is_incomplete;
        self.times.extend(other.times);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skips.len())
    }
}

fn skip(line: &str) -> Option<Skip> {
    let (test, reason) = line.strip_prefix("test ")?.split_once(" ... ignored, ")?;
    Some(Skip { test: test.to_owned(), reason: reason.to_owned() })
}

/// The beginning of each panic's message.
fn panics(lines: &[&str]) -> Vec<String> {
    let starts = (0..lines.len()).filter(|at| lines[*at].starts_with("thread '") && lines[*at].contains("panicked at"));
    let message = |at: usize| lines[at..].iter().take_while(|line| !line.is_empty()).take(PANIC_LINES_MAX);
    starts.flat_map(message).map(|line| format!("{line:.400}")).collect()
}

/// Reads `ok <1.5s>`.
fn time(verdict: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(verdict.split_once('<')?.1.strip_suffix("s>")?.parse().ok()?).ok()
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
        assert_eq!(tally.to_string(), "13 passed, 2 failed, 1 skipped");
        assert_eq!(tally.skips, [Skip { test: "a::b".into(), reason: "needs mounts".into() }]);
    }

    #[test]
    fn failed_tests_are_named_and_all_are_timed() {
        let result = "test result: FAILED. 1 passed; 1 failed; 0 ignored";
        let tally =
            Tally::read(&["test a ... ok <1.500s>", "test b::c ... FAILED <0.000s>", result]).expect("complete");
        assert_eq!((tally.failures, tally.is_incomplete), (vec!["b::c".to_owned()], false));
        assert_eq!(tally.times, [(Duration::from_millis(1500), "a".into()), (Duration::ZERO, "b::c".into())]);
        assert!(Tally::read(&[result]).expect("it has a result").is_incomplete);
    }

    #[test]
    fn the_reason_of_a_failure_is_kept() {
        let (place, result) =
            ("thread 'a' (7) panicked at a.rs:1:2:", "test result: FAILED. 0 passed; 1 failed; 0 ignored");
        let tally = Tally::read(&["test a ... FAILED", "output", place, "why", "", result]).expect("complete");
        assert_eq!(tally.panics, [place, "why"]);
    }

    #[test]
    fn output_without_a_result_or_a_reason_is_an_error() {
        assert!(Tally::read(&["no such line"]).is_err());
        assert!(Tally::read(&["test a ... ignored", "test result: ok. 0 passed; 0 failed; 1 ignored"]).is_err());
    }
}
