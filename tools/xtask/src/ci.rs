//! The CI gate: its steps, and the order in which they run.
//!
//! Invariants: every step runs, whatever has failed before it; every test of the workspace belongs to exactly one step;
//!   a test that did not run is counted and printed as skipped, with the reason.
//! Not here: what a step does (`steps`), and which skips fail a strict run (`strict`).
//! Why two lanes: installs and tests with real brokers mostly wait. The steps that only compute run meanwhile, on the
//!   processor time that those leave.
//! Why a process for each step: the kernel then adds up the step's CPU time.

pub(crate) mod needs;
pub(crate) mod programs;
pub(crate) mod report;
mod scripts;
pub(crate) mod steps;
mod strict;
mod tally;
mod timed;
mod workflows;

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
    #[arg(long, value_name = "STEP", conflicts_with = "failed")]
    only: Vec<Step>,
    #[command(flatten)]
    mode: Mode,
}

/// The flags of `cargo xtask ci` that are passed on to the process of each step.
#[derive(Args, Clone, Copy)]
pub(crate) struct Mode {
    /// Run only the steps and tests that have failed since the last whole run.
    #[arg(long)]
    failed: bool,
    /// Fail if a test is skipped because this machine lacks something, such as root's privileges or a program.
    #[arg(long)]
    strict: bool,
    /// Forbid io_uring with a seccomp filter, as a container does.
    #[arg(long)]
    without_io_uring: bool,
}

impl Mode {
    /// The command-line flags that select this mode.
    fn flags(self) -> impl Iterator<Item = &'static str> {
        let flags =
            [(self.failed, "--failed"), (self.strict, "--strict"), (self.without_io_uring, "--without-io-uring")];
        flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag))
    }

    /// The needs that this mode takes away on purpose. A strict run may skip the tests that have them.
    fn waived_needs(self) -> &'static [Need] {
        if self.without_io_uring { &[Need::IoUring] } else { &[] }
    }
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
    let started = Instant::now();
    let mut failures = Failures::of_last_runs();
    ensure!(!options.mode.failed || !failures.is_empty(), "no failure is on record");
    let is_wanted = |step: &&Step| match options.mode.failed {
        true => failures.of(&step.name()).is_some(),
        false => options.only.is_empty() || options.only.contains(step),
    };
    let wanted = Step::value_variants().iter().filter(is_wanted).flat_map(|step| step.needs().iter().chain([step]));
    let outcomes: BTreeMap<Step, OnceLock<Outcome>> = wanted.map(|step| (*step, OnceLock::new())).collect();
    install::ensure_packages(install::Need::Build)?;
    if options.mode.without_io_uring {
        project::io_uring::forbid().context("installing the seccomp filter")?;
    }
    let has_two_lanes = LANES.iter().all(|lane| lane.iter().any(|step| outcomes.contains_key(step)));
    let run_lane = |lane: &[Step]| {
        for (step, outcome) in lane.iter().filter_map(|step| outcomes.get_key_value(step)) {
            step.needs().iter().for_each(|needed| _ = outcomes[needed].wait());
            let crashed = |error| Outcome::of(step.name(), |_| Err(error));
            outcome.get_or_init(|| in_process(*step, options.mode, has_two_lanes).unwrap_or_else(crashed));
        }
    };
    std::thread::scope(|scope| LANES.iter().for_each(|lane| _ = scope.spawn(|| run_lane(lane))));
    let done: Vec<Outcome> = outcomes.into_values().filter_map(OnceLock::into_inner).collect();
    failures.update(&done)?;
    report::conclude(&done, started.elapsed(), "cargo xtask ci --failed runs only those again")
}

/// Runs [`run_step`] in a process of its own. Beside the first lane, the second prints its output in one piece.
fn in_process(step: Step, mode: Mode, has_two_lanes: bool) -> Result<Outcome> {
    // A build replaces this program's file.
    let this = format!("/proc/{}/exe", std::process::id());
    let policy = if has_two_lanes && step.gets_only_idle_time() { "--idle" } else { "--other" };
    let mut process = command("chrt", [policy, "0", &this, "step", &step.name()]);
    process.args(mode.flags());
    _ = fs::remove_file(result_file(step));
    let ended = timed::run(process, has_two_lanes && LANES[1].contains(&step))?;
    print!("{}", ended.output);
    let outcome = fs::read(result_file(step)).with_context(|| format!("it has ended with {}", ended.status))?;
    Ok(serde_json::from_slice(&outcome)?)
}

/// Runs one step, and leaves its outcome in a file.
pub(crate) fn run_step(step: Step, mode: Mode) -> Result<()> {
    let failures = Failures::of_last_runs();
    let tests = failures.of(&step.name()).filter(|tests| mode.failed && !tests.is_empty());
    let is_wanted = |test: &str| tests.is_none_or(|tests| tests.contains(test));
    let outcome = Outcome::of(step.name(), |tally| {
        let result = step.run(&is_wanted, tally);
        if mode.strict { strict::refuse_unexpected_skips(result, tally, mode.waived_needs()) } else { result }
    });
    Ok(fs::write(result_file(step), serde_json::to_vec(&outcome)?)?)
}

fn result_file(step: Step) -> PathBuf {
    workspace::target().join(format!("gate-{}.json", step.name()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::{Arguments, Task};

    fn mode_of_step(gate_flags: &[&str]) -> Mode {
        let Task::Ci(options) = Arguments::parse_from(["xtask", "ci"].iter().chain(gate_flags)).task else { panic!() };
        let words = ["xtask", "step", "test"].into_iter().chain(options.mode.flags());
        let Task::Step { mode, .. } = Arguments::parse_from(words).task else { panic!() };
        mode
    }

    #[test]
    fn a_step_gets_the_mode_of_the_gate() {
        let strict = mode_of_step(&["--strict"]);
        assert!(strict.strict && !strict.failed && strict.waived_needs().is_empty());
        let lenient = mode_of_step(&["--failed", "--without-io-uring"]);
        assert!(!lenient.strict && lenient.failed && lenient.waived_needs() == [Need::IoUring]);
    }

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
