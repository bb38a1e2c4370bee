//! The outcomes of steps: the summary at the end of a run, and the failures that are kept for the next one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::Suite;
use super::tally::{Skip, Tally};
use super::timed::{self, Time};

const SLOWEST_SHOWN: usize = 5;
const FAILURES_FILE: &str = "failures.json";

#[derive(Serialize, Deserialize)]
pub(crate) struct Outcome {
    step: String,
    time: Time,
    tally: Tally,
    error: Option<String>,
}

impl Outcome {
    /// Runs a step. Its CPU time is that of all programs that end meanwhile, so one process runs one step at a time.
    pub(crate) fn of(step: String, run: impl FnOnce(&mut Tally) -> Result<()>) -> Outcome {
        println!("\n== {step}");
        let (started, cpu_before, mut tally) = (Instant::now(), timed::cpu_of_children(), Tally::default());
        let error = run(&mut tally).err().map(|error| format!("{error:#}"));
        let time = Time { wall: started.elapsed(), cpu: timed::cpu_of_children() - cpu_before };
        println!("== {step}: {} {time}", if error.is_none() { "ok" } else { "FAILED" });
        Outcome { step, time, tally, error }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.error.is_some()
    }
}

/// Writes a line for every test into a file: its times, or why it was left out. Prints the slowest tests, those that the
/// machine cannot run, and how many are left to other commands.
pub(super) fn list_tests(suite: Suite, done: &[Outcome]) -> Result<()> {
    let mut times = Vec::from_iter(done.iter().flat_map(|outcome| &outcome.tally.times));
    let skips = Vec::from_iter(done.iter().flat_map(|outcome| &outcome.tally.skips));
    if times.is_empty() && skips.is_empty() {
        return Ok(());
    }
    times.sort_by_key(|(time, _)| Reverse(time.wall));
    let ran = Vec::from_iter(times.iter().map(|(time, test)| format!("{time} {test}\n")));
    let line = |Skip { test, reason, .. }: &Skip| format!("left out {test}: {reason}\n");
    let file = suite.file("tests.txt");
    fs::write(&file, ran.concat() + &String::from_iter(skips.iter().copied().map(line)))?;

    println!();
    ran.iter().take(SLOWEST_SHOWN).for_each(|line| print!("slowest       {line}"));
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for skip in skips {
        if !skip.missing.is_empty() {
            print!("{}", line(skip));
        } else if skip.names_its_command() {
            *counts.entry("run by a long command of their own").or_default() += 1;
        } else {
            *counts.entry(&skip.reason).or_default() += 1;
        }
    }
    counts.iter().for_each(|(reason, count)| println!("left out {count:>4}: {reason}"));
    if suite == Suite::Test {
        println!("`cargo xtask gate` runs the slow tests, and those that need root or other programs.");
        println!("It adds the linters, more seeds, the injected faults, fuzzing and the upgrade.");
    }
    println!("{} names every test, with its time or the reason why it was left out.", file.display());
    Ok(())
}

/// Prints the summary. The error names the steps that have failed, and gives the `advice`.
pub(crate) fn conclude(done: &[Outcome], wall: Duration, advice: &str) -> Result<()> {
    println!();
    for Outcome { step, tally, error, .. } in done {
        error.iter().for_each(|error| println!("FAILED {step}: {error}"));
        tally.failures.iter().for_each(|test| println!("FAILED {step}: {test}"));
        tally.panics.iter().for_each(|line| println!("    {line}"));
    }
    for Outcome { step, time, tally, error } in done {
        let tests = if *tally == Tally::default() { String::new() } else { format!("   {tally}") };
        println!("{step:<13} {time} {}{tests}", if error.is_none() { "ok    " } else { "FAILED" });
    }
    println!("{:<13} {}", "all", Time { wall, cpu: done.iter().map(|outcome| outcome.time.cpu).sum() });
    let failed: Vec<&str> = done.iter().filter(|it| it.has_failed()).map(|it| it.step.as_str()).collect();
    ensure!(failed.is_empty(), "these steps have failed: {}. {advice}", failed.join(", "));
    Ok(())
}

/// The steps that failed when they last ran, each with its failed tests. Without tests, all of the step must run again.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Failures(BTreeMap<String, BTreeSet<String>>);

impl Failures {
    pub(super) fn of_last_runs(suite: Suite) -> Failures {
        let json = fs::read(suite.file(FAILURES_FILE)).ok();
        Failures(json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn of(&self, step: &str) -> Option<&BTreeSet<String>> {
        self.0.get(step)
    }

    /// Replaces the records of the steps that have run, also on the disk.
    pub(super) fn update(&mut self, suite: Suite, done: &[Outcome]) -> Result<()> {
        done.iter().for_each(|outcome| self.note(outcome));
        Ok(fs::write(suite.file(FAILURES_FILE), serde_json::to_vec(&self.0)?)?)
    }

    fn note(&mut self, Outcome { step, tally, error, .. }: &Outcome) {
        match error {
            Some(_) => self.0.insert(step.clone(), tally.failures.iter().cloned().collect()),
            None => self.0.remove(step),
        };
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    fn failing(step: &str, tests: &[&str]) -> Outcome {
        Outcome::of(step.into(), |tally| {
            tally.failures = tests.iter().map(|it| (*it).to_owned()).collect();
            bail!("it has failed")
        })
    }

    #[test]
    fn every_failure_is_reported_and_kept_until_its_step_passes() {
        let passing = |step: &str| Outcome::of(step.into(), |_| Ok(()));
        let done = [failing("fmt", &[]), passing("doc"), failing("test", &["a"]), failing("fuzz", &[])];
        let error = conclude(&done, Duration::ZERO, "").expect_err("steps have failed").to_string();
        assert!(error.contains("fmt, test, fuzz"), "{error}");
        let mut failures = Failures::default();
        done.iter().chain([&passing("fmt")]).for_each(|outcome| failures.note(outcome));
        assert_eq!(
            ["fmt", "doc", "test", "fuzz"].map(|step| failures.of(step).map(BTreeSet::len)),
            [None, None, Some(1), Some(0)]
        );
    }
}
