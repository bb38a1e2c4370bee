//! Runs a suite of steps: `cargo xtask test`, `lint` or `gate`.
//!
//! Invariants: every step runs, whatever has failed before it; a test that did not run is counted and named as left
//!   out, with the reason.
//! Not here: which steps and tests a suite has (`suite`), what a step does (`steps`), and which skips fail a strict run
//!   (`strict`).
//! Why two lanes: installs and tests with real brokers mostly wait. The steps that only compute run meanwhile, on the
//!   processor time that those leave.
//! Why a process for each step: the kernel then adds up the step's CPU time.
//! Why not nextest: the README's test command may need only Rust, so it would have to compile nextest first. Nextest
//!   also cannot probe the machine for what a test needs.

pub(crate) mod needs;
pub(crate) mod parallel;
pub(crate) mod programs;
pub(crate) mod report;
mod scripts;
pub(crate) mod selection;
mod steps;
mod strict;
mod suite;
mod tally;
mod timed;
mod workflows;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;
pub(crate) use needs::Need;
use project::command::command;
use report::{Failures, Outcome};
pub(crate) use steps::Step;
pub(crate) use suite::Suite;
pub(crate) use tally::{Skip, Tally};
pub(crate) use timed::Time;

/// Arguments of `cargo xtask test`, `lint` and `gate`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run only this step, and the steps that it needs (may be repeated). Only `gate` has all of these steps.
    #[arg(long, value_name = "STEP", conflicts_with = "failed")]
    only: Vec<Step>,
    #[command(flatten)]
    mode: Mode,
}

/// The flags that are passed on to the process of each step.
#[derive(Args, Clone, Copy)]
pub(crate) struct Mode {
    /// Run only the steps and tests that have failed since the last whole run.
    #[arg(long)]
    failed: bool,
    /// Fail if a test is left out because this machine lacks something, such as root's privileges or a program.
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

    /// How to repeat the failures of a run. In another mode, they could pass without being mended.
    fn advice(self, suite: Suite) -> String {
        let flags = Vec::from_iter(Mode { failed: true, ..self }.flags()).join(" ");
        format!("`cargo xtask {suite} {flags}` runs only those again")
    }

    /// The needs that this mode takes away on purpose. A strict run may skip the tests that have them.
    fn waived_needs(self) -> &'static [Need] {
        if self.without_io_uring { &[Need::IoUring] } else { &[] }
    }
}

/// Runs a suite, or only the requested steps.
pub(crate) fn run(suite: Suite, options: &Options) -> Result<()> {
    let started = Instant::now();
    let mut failures = Failures::of_last_runs(suite);
    let steps = choose_steps(suite, options, &failures)?;
    suite.prepare()?;
    if options.mode.without_io_uring {
        project::io_uring::forbid().context("installing the seccomp filter")?;
    }
    let done = run_lanes(suite, &steps, options.mode);
    failures.update(suite, &done)?;
    report::list_tests(suite, &done)?;
    report::conclude(&done, started.elapsed(), &options.mode.advice(suite))
}

/// The steps that the options ask for, and those that they need.
fn choose_steps(suite: Suite, options: &Options, failures: &Failures) -> Result<Vec<Step>> {
    let mut steps = suite.steps();
    if options.mode.failed {
        ensure!(!failures.is_empty(), "no failure is on record");
        steps.retain(|step| failures.of(&step.name()).is_some());
    } else if !options.only.is_empty() {
        let names = Vec::from_iter(steps.iter().map(|step| step.name())).join(", ");
        ensure!(
            options.only.iter().all(|step| steps.contains(step)),
            "the steps of `{suite}` are: {names}. `gate` has every step"
        );
        steps.clone_from(&options.only);
    }
    Ok(steps.into_iter().flat_map(|step| suite.with_needs(step)).collect())
}

fn run_lanes(suite: Suite, steps: &[Step], mode: Mode) -> Vec<Outcome> {
    let outcomes: BTreeMap<Step, OnceLock<Outcome>> = steps.iter().map(|step| (*step, OnceLock::new())).collect();
    let [foreground, background] = suite.lanes();
    let run_lane = |lane: &[Step], is_background: bool| {
        for (step, outcome) in lane.iter().filter_map(|step| outcomes.get_key_value(step)) {
            suite.needs_of(*step).for_each(|needed| _ = outcomes[&needed].wait());
            let crashed = |error| Outcome::of(step.name(), |_| Err(error));
            outcome.get_or_init(|| in_process(suite, *step, mode, is_background).unwrap_or_else(crashed));
        }
    };
    let has_foreground = foreground.iter().any(|step| outcomes.contains_key(step));
    std::thread::scope(|scope| {
        scope.spawn(|| run_lane(background, has_foreground));
        run_lane(foreground, false);
    });
    outcomes.into_values().filter_map(OnceLock::into_inner).collect()
}

/// Runs [`run_step`] in a process of its own. In the background, the step gets only idle processor time, so that it
/// slows down no test that has a time limit. It then prints its output in one piece, unless that shows a build's progress.
fn in_process(suite: Suite, step: Step, mode: Mode, is_background: bool) -> Result<Outcome> {
    // A build replaces this program's file.
    let this = format!("/proc/{}/exe", std::process::id());
    let policy = if is_background { "--idle" } else { "--other" };
    let mut process = command("chrt", [policy, "0", &this, "step", &suite.to_string(), &step.name()]);
    process.args(mode.flags());
    _ = fs::remove_file(result_file(suite, step));
    let ended = timed::run(process, is_background && !step.is_build())?;
    print!("{}", ended.output);
    let outcome = fs::read(result_file(suite, step)).with_context(|| format!("it has ended with {}", ended.status))?;
    Ok(serde_json::from_slice(&outcome)?)
}

/// Runs one step, and leaves its outcome in a file.
pub(crate) fn run_step(suite: Suite, step: Step, mode: Mode) -> Result<()> {
    let failures = Failures::of_last_runs(suite);
    let tests = failures.of(&step.name()).filter(|tests| mode.failed && !tests.is_empty());
    let is_wanted = |test: &str| tests.is_none_or(|tests| tests.contains(test));
    let outcome = Outcome::of(step.name(), |tally| {
        let result = step.run(suite, &is_wanted, tally);
        if mode.strict { strict::refuse_unexpected_skips(result, tally, mode.waived_needs()) } else { result }
    });
    Ok(fs::write(result_file(suite, step), serde_json::to_vec(&outcome)?)?)
}

fn result_file(suite: Suite, step: Step) -> PathBuf {
    suite.file(&format!("{}.json", step.name()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::{Arguments, Task};

    fn options(flags: &[&str]) -> Options {
        let Task::Gate(options) = Arguments::parse_from(["xtask", "gate"].iter().chain(flags)).task else { panic!() };
        options
    }

    fn mode_of_step(gate_flags: &[&str]) -> Mode {
        let words = ["xtask", "step", "gate", "unit"].into_iter().chain(options(gate_flags).mode.flags());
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
    fn failures_are_repeated_in_the_mode_in_which_they_have_failed() {
        let advice = options(&["--strict", "--without-io-uring"]).mode.advice(Suite::Test);
        assert!(advice.starts_with("`cargo xtask test --failed --strict --without-io-uring`"), "{advice}");
    }

    #[test]
    fn a_single_step_brings_along_only_what_it_needs_in_its_suite() {
        let steps = |suite| choose_steps(suite, &options(&["--only=black-box"]), &Failures::default());
        assert_eq!(steps(Suite::Gate).unwrap(), [Step::Tools, Step::Build, Step::BlackBox]);
        assert_eq!(steps(Suite::Test).unwrap(), [Step::Build, Step::BlackBox]);
        let error = steps(Suite::Lint).unwrap_err().to_string();
        assert!(error.starts_with("the steps of `lint` are: fmt, "), "{error}");
    }
}
