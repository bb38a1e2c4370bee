//! The CI gate: its steps, each named and timed.
//!
//! Invariants: every step runs, whatever has failed before it; every test of the workspace belongs to exactly one step;
//!   a test that did not run is counted and printed as skipped, with the reason.
//! Not here: what a step does beyond calling cargo (see `tidy`, `project::install`, `search`).
//! Why two lanes: tests with real brokers mostly wait. The steps that only compute run meanwhile, on the processor time
//!   that those leave.

pub(crate) mod needs;
pub(crate) mod programs;
pub(crate) mod report;
mod scripts;
mod tally;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
pub(crate) use needs::Need;
use programs::Program;
use project::command::{cargo, command, gate_cargo, run as run_command, watched, watched_for};
use project::{install, workspace};
use report::{Failures, Outcome};
use tally::Skip;
pub(crate) use tally::Tally;

use crate::{search, tidy};

/// Arguments of `cargo xtask ci`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run only this step (may be repeated).
    #[arg(long, value_name = "STEP")]
    only: Vec<Step>,
    /// Run only the steps and tests that have failed since the last whole run.
    #[arg(long, conflicts_with = "only")]
    failed: bool,
}

/// One step of the gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Step {
    /// Install Debian packages, jars and Python clients.
    Tools,
    /// Check the formatting with rustfmt.
    Fmt,
    /// Check the house rules.
    Tidy,
    /// Check the licenses and sources of the dependencies, by deny.toml.
    Deny,
    /// Check that clippy finds nothing.
    Clippy,
    /// Check the types of the status page's script and of the benchmarks' Java clients, and lint them.
    Scripts,
    /// Build the programs and the tests that use them.
    Build,
    /// Run unit tests and the examples in the docs.
    Test,
    /// Check that the docs build without a warning.
    Doc,
    /// Run every test in a tests/ folder, with real brokers and clients.
    BlackBox,
    /// Run those of librdkafka's own tests that take seconds.
    Librdkafka,
    /// Run simulation seeds.
    Sim,
    /// Fuzz for a minute.
    Fuzz,
}

const FIRST: [Step; 7] = [Step::Fmt, Step::Tidy, Step::Deny, Step::Tools, Step::Scripts, Step::Build, Step::Test];
const WAITING: [Step; 3] = [Step::BlackBox, Step::Librdkafka, Step::Fuzz];
/// The simulator comes last, because it does not hold cargo's lock while it runs.
const COMPUTING: [Step; 3] = [Step::Clippy, Step::Doc, Step::Sim];

/// Runs the gate, or only the requested steps.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut failures = Failures::of_last_runs();
    ensure!(!options.failed || !failures.is_empty(), "no failure is on record");
    let wanted = |steps: &[Step]| -> Vec<Step> {
        let is_wanted = |step: &Step| match options.failed {
            true => failures.of(&name(*step)).is_some(),
            false => options.only.is_empty() || options.only.contains(step),
        };
        steps.iter().copied().filter(is_wanted).collect()
    };
    let here = |step| {
        let tests = failures.of(&name(step)).filter(|tests| options.failed && !tests.is_empty());
        Outcome::of(name(step), |tally| execute(step, tests, tally))
    };
    let (started, waiting) = (std::time::Instant::now(), wanted(&WAITING));
    let mut done: Vec<Outcome> = wanted(&FIRST).into_iter().map(here).collect();
    let computing = wanted(&COMPUTING);
    if waiting.is_empty() {
        done.extend(computing.into_iter().map(here));
    } else {
        std::thread::scope(|scope| {
            let beside = scope.spawn(|| computing.into_iter().map(in_idle_time).collect::<Vec<_>>());
            done.extend(waiting.into_iter().map(here));
            done.extend(beside.join().expect("the lane does not panic"));
        });
    }
    failures.update(&done)?;
    report::conclude(&done, started.elapsed(), "cargo xtask ci --failed runs only those again")
}

/// Runs a step in a process that gets only idle processor time, and prints its output in one piece.
fn in_idle_time(step: Step) -> Outcome {
    Outcome::of(name(step), |_| {
        let output =
            command("chrt", ["--idle", "0"]).arg(std::env::current_exe()?).args(["step", &name(step)]).output()?;
        print!("{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
        ensure!(output.status.success(), "see its output above");
        Ok(())
    })
}

/// `tests`: only those with these names.
pub(crate) fn execute(step: Step, tests: Option<&BTreeSet<String>>, tally: &mut Tally) -> Result<()> {
    let is_wanted = |test: &str| tests.is_none_or(|tests| tests.contains(test));
    match step {
        Step::Fmt => run_command(&mut cargo(["fmt", "--all", "--check"])),
        Step::Tidy => tidy::run(),
        Step::Deny => run_deny(tally),
        Step::Tools => install::all(),
        Step::Scripts => scripts::check(),
        Step::Clippy => run_command(gate_cargo("clippy").args(["--quiet", "--all-targets", "--", "-D", "warnings"])),
        Step::Build => {
            black_box_programs()?;
            search::build_with_tests("sim").and(search::build_with_tests("clients")).map(drop)
        }
        Step::Test => {
            // These are built for this step only, so optimising them would cost more time than it saves.
            let unoptimised = |package| format!("--config=profile.gate.package.{package}.opt-level=0");
            let libraries = ["chronik", "cluster", "net", "storage"].map(unoptimised);
            let mut all = Program::build(gate_cargo("test").arg("--lib").args(libraries))?;
            all.extend(Program::build(gate_cargo("test").args(["--bins", "--examples"]).arg(unoptimised("sim")))?);
            let outcome = programs::run_all(&all, is_wanted, tally);
            run_doc_tests(tally).and(outcome)
        }
        Step::Doc => {
            let mut doc = gate_cargo("doc");
            doc.args(["--quiet", "--no-deps", "--document-private-items"]);
            run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))
        }
        Step::BlackBox => {
            install::all()?;
            programs::run_all(&black_box_programs()?, is_wanted, tally)?;
            ensure!(tally.passed > 0, "no black-box test ran");
            Ok(())
        }
        Step::Librdkafka => run_librdkafka(tally),
        Step::Sim => search::sim_in_the_gate(),
        Step::Fuzz => search::fuzz_for(Duration::from_secs(60), || gate_cargo("test")),
    }
}

fn black_box_programs() -> Result<Vec<Program>> {
    Program::build(gate_cargo("test").args(["--test", "*"]))
}

fn run_doc_tests(tally: &mut Tally) -> Result<()> {
    let mut tests = gate_cargo("test");
    tests.args(["--quiet", "--doc", "--no-fail-fast", "--", "--format=pretty"]);
    let (succeeded, lines) = watched_for(&mut tests, programs::is_notable)?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded, "examples in the docs have failed");
    Ok(())
}

fn run_deny(tally: &mut Tally) -> Result<()> {
    const PROGRAM: &str = "cargo-deny";
    // It is never compiled, because that takes minutes.
    if !install::conda::can_provide(PROGRAM) {
        tally.skips.push(Skip { test: "cargo deny".to_owned(), reason: format!("needs {PROGRAM} or micromamba") });
        return Ok(());
    }
    let mut deny = cargo(["deny", "--workspace", "--locked", "check", "licenses", "bans", "sources"]);
    run_command(deny.env("PATH", install::conda::path_with(PROGRAM, "cargo-deny=0.19")?))
}

fn run_librdkafka(tally: &mut Tally) -> Result<()> {
    install::all()?;
    // The tests use fixed ports.
    if let Err(error) = needs::probe_private_loopback() {
        let reason = format!("needs a network namespace ({error:#})");
        tally.skips.push(Skip { test: "librdkafka's quick tests".to_owned(), reason });
        return Ok(());
    }
    // Makes sure that cargo has compiled librdkafka, which these tests are linked with.
    black_box_programs()?;
    let mut tests = command(search::build_with_tests("clients")?, ["--quick"]);
    tests.env("CHRONIK_TEST_SERVER", workspace::gate_binary("chronik-server"));
    let (succeeded, lines) = watched(&mut tests)?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded, "{} tests failed", tally.failed);
    Ok(())
}

fn name(step: Step) -> String {
    step.to_possible_value().expect("no step is hidden").get_name().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_in_one_lane_once() {
        let all = [&FIRST[..], &WAITING, &COMPUTING].concat();
        for step in Step::value_variants() {
            assert_eq!(all.iter().filter(|listed| *listed == step).count(), 1, "{step:?}");
        }
    }
}
