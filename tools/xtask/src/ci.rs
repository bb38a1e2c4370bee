//! The CI gate: its steps, and the order in which they run.
//!
//! Invariants: every step runs, whatever has failed before it; every test of the workspace belongs to exactly one step;
//!   a test that did not run is counted and printed as skipped, with the reason.
//! Not here: what a step does (`steps`).
//! Why two lanes: installs and tests with real brokers mostly wait. The steps that only compute run meanwhile, on the
//!   processor time that those leave.
//! Why a process for each step: the kernel then adds up the step's CPU time.

pub(crate) mod needs;
pub(crate) mod programs;
pub(crate) mod report;
mod scripts;
pub(crate) mod steps;
mod tally;
mod timed;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
pub(crate) use needs::Need;
use project::command::command;
use project::{install, workspace};
use report::{Failures, Outcome};
pub(crate) use steps::Step;
pub(crate) use tally::Tally;

/// Arguments of `cargo xtask ci`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run only this step, and the steps that it needs (may be repeated).
    #[arg(long, value_name = "STEP")]
    only: Vec<Step>,
    /// Run only the steps and tests that have failed since the last whole run.
    #[arg(long, conflicts_with = "only")]
    failed: bool,
    /// Forbid io_uring with a seccomp filter, as a container does.
    #[arg(long)]
    without_io_uring: bool,
}

const LANES: [&[Step]; 2] = {
    use Step::*;
    [
        &[Fmt, Tidy, Tools, Deny, Scripts, BlackBox, Librdkafka, Test, Fuzz],
        // Only this lane calls for cargo's lock.
        &[Build, BuildTests, Clippy, Doc, Sim],
    ]
};

/// Runs the gate, or only the requested steps.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (started, mut failures) = (Instant::now(), Failures::of_last_runs());
    ensure!(!options.failed || !failures.is_empty(), "no failure is on record");
    let is_wanted = |step: &&Step| match options.failed {
        true => failures.of(&step.name()).is_some(),
        false => options.only.is_empty() || options.only.contains(step),
    };
    let wanted = Step::value_variants().iter().filter(is_wanted).flat_map(|step| step.needs().iter().chain([step]));
    let outcomes: BTreeMap<Step, OnceLock<Outcome>> = wanted.map(|step| (*step, OnceLock::new())).collect();
    install::ensure_packages(install::Need::Build)?;
    if options.without_io_uring {
        project::io_uring::forbid().context("installing the seccomp filter")?;
    }
    let has_two_lanes = LANES.iter().all(|lane| lane.iter().any(|step| outcomes.contains_key(step)));
    let run_lane = |lane: &[Step]| {
        for (step, outcome) in lane.iter().filter_map(|step| outcomes.get_key_value(step)) {
            step.needs().iter().for_each(|needed| _ = outcomes[needed].wait());
            let crashed = |error| Outcome::of(step.name(), |_| Err(error));
            outcome.get_or_init(|| in_process(*step, options.failed, has_two_lanes).unwrap_or_else(crashed));
        }
    };
    std::thread::scope(|scope| LANES.iter().for_each(|lane| _ = scope.spawn(|| run_lane(lane))));
    let done: Vec<Outcome> = outcomes.into_values().filter_map(OnceLock::into_inner).collect();
    failures.update(&done)?;
    report::conclude(&done, started.elapsed(), "cargo xtask ci --failed runs only those again")
}

/// Runs [`run_step`] in a process of its own. Beside the first lane, the second prints its output in one piece.
fn in_process(step: Step, only_failed: bool, has_two_lanes: bool) -> Result<Outcome> {
    // A build replaces this program's file.
    let this = format!("/proc/{}/exe", std::process::id());
    let policy = if has_two_lanes && step.gets_only_idle_time() { "--idle" } else { "--other" };
    let mut process = command("chrt", [policy, "0", &this, "step", &step.name()]);
    process.args(only_failed.then_some("--failed"));
    _ = fs::remove_file(result_file(step));
    let ended = timed::run(process, has_two_lanes && LANES[1].contains(&step))?;
    print!("{}", ended.output);
    let outcome = fs::read(result_file(step)).with_context(|| format!("it has ended with {}", ended.status))?;
    Ok(serde_json::from_slice(&outcome)?)
}

/// Runs one step, and leaves its outcome in a file.
pub(crate) fn run_step(step: Step, only_failed: bool) -> Result<()> {
    let failures = Failures::of_last_runs();
    let tests = failures.of(&step.name()).filter(|tests| only_failed && !tests.is_empty());
    let is_wanted = |test: &str| tests.is_none_or(|tests| tests.contains(test));
    let outcome = Outcome::of(step.name(), |tally| step.run(&is_wanted, tally));
    Ok(fs::write(result_file(step), serde_json::to_vec(&outcome)?)?)
}

fn result_file(step: Step) -> PathBuf {
    workspace::target().join(format!("gate-{}.json", step.name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_in_one_lane_once() {
        for step in Step::value_variants() {
            assert_eq!(LANES.concat().iter().filter(|listed| *listed == step).count(), 1, "{step:?}");
        }
    }

    #[test]
    fn no_lane_waits_for_ever() {
        for (number, lane) in LANES.iter().enumerate() {
            for (at, step) in lane.iter().enumerate() {
                let is_earlier = |needed| lane[..at].contains(needed) || number == 0 && LANES[1].contains(needed);
                assert!(step.needs().iter().all(is_earlier), "{step:?}");
            }
        }
    }
}
