//! The CI gate: its steps, in order, each named and timed.
//!
//! Invariants: a failing step ends the gate; every test of the workspace belongs to exactly one step; a test that did
//!   not run is counted and printed as skipped, with the reason.
//! Not here: what a step does beyond calling cargo (see `tidy`, `project::install`, `search`).
//! Why one list: the gate is the same on a developer's machine and in CI. Black-box tests are a separate step because
//!   they need third-party clients; the gate prints their count last.

mod needs;
mod scripts;
mod tally;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
pub(crate) use needs::Need;
use project::command::{cargo, command, gate_cargo, run as run_command, watched_for};
use project::{install, workspace};
use tally::Skip;
pub(crate) use tally::Tally;

use crate::{search, tidy};

/// Arguments of `cargo xtask ci`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run only this step (may be repeated).
    #[arg(long, value_name = "STEP")]
    only: Vec<Step>,
}

/// One step of the gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Install Debian packages, jars and Python clients.
    Tools,
    /// Check the formatting with rustfmt.
    Fmt,
    /// Check the house rules.
    Tidy,
    /// Check that clippy finds nothing.
    Clippy,
    /// Check the types of the status page's script and of the benchmarks' Java clients, and lint them.
    Scripts,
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

const ALL: [Step; 11] = [
    Step::Fmt,
    Step::Tidy,
    Step::Tools,
    Step::Scripts,
    Step::Clippy,
    Step::Test,
    Step::Doc,
    Step::BlackBox,
    Step::Librdkafka,
    Step::Sim,
    Step::Fuzz,
];

/// Number of black-box tests that run in parallel. It may exceed the number of cores, because the tests mostly wait.
const TESTS_AT_ONCE: usize = 3;

/// Runs the gate, or only the requested steps.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut done = Vec::new();
    let mut outcome = Ok(());
    for step in ALL.into_iter().filter(|step| options.only.is_empty() || options.only.contains(step)) {
        println!("\n== {}", name(step));
        let (started, mut tally) = (Instant::now(), Tally::default());
        outcome = execute(step, &mut tally).map_err(|error| error.context(format!("the step {} failed", name(step))));
        let time = started.elapsed();
        println!("== {}: {} in {}", name(step), if outcome.is_ok() { "ok" } else { "FAILED" }, seconds(time));
        done.push((step, time, tally));
        if outcome.is_err() {
            break;
        }
    }
    report(&done);
    outcome
}

fn report(done: &[(Step, Duration, Tally)]) {
    println!();
    for Skip { test, reason } in done.iter().flat_map(|(_, _, tally)| &tally.skips) {
        println!("skipped {test}: {reason}");
    }
    for (step, time, tally) in done {
        let tests = if *tally == Tally::default() { String::new() } else { format!("   {tally}") };
        println!("{:<10} {:>8}{tests}", name(*step), seconds(*time));
    }
    println!("{:<10} {:>8}", "all", seconds(done.iter().map(|(_, time, _)| *time).sum()));
    if let Some((_, _, tally)) = done.iter().find(|(step, ..)| *step == Step::BlackBox) {
        println!("{tally}");
    }
}

fn execute(step: Step, tally: &mut Tally) -> Result<()> {
    match step {
        Step::Fmt => run_command(&mut cargo(["fmt", "--all", "--check"])),
        Step::Tidy => tidy::run(),
        Step::Tools => install::all(),
        Step::Scripts => scripts::check(),
        Step::Clippy => run_command(gate_cargo("clippy").args(["--quiet", "--all-targets", "--", "-D", "warnings"])),
        Step::Test => {
            let tests = |targets: &[&str], packages: &[&str]| {
                let mut tests = gate_cargo("test");
                tests.arg("--quiet").args(targets).args(unoptimised(packages));
                tests
            };
            let is_notable = |line: &str| !line.is_empty() && !line.ends_with(" ... ok");
            run_tests(|| tests(&["--lib"], &["chronik", "cluster", "net", "storage"]), is_notable, tally)?;
            run_tests(|| tests(&["--bins", "--examples"], &["sim"]), is_notable, tally)?;
            run_tests(|| tests(&["--doc"], &[]), is_notable, tally)
        }
        Step::Doc => {
            let mut doc = gate_cargo("doc");
            doc.args(["--quiet", "--no-deps", "--document-private-items"]);
            run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))
        }
        Step::BlackBox => {
            install::all()?;
            let tests = || {
                let mut tests = gate_cargo("test");
                tests.args(["--test", "*"]).env("RUST_TEST_THREADS", TESTS_AT_ONCE.to_string());
                tests
            };
            run_tests(tests, |_| true, tally)?;
            ensure!(tally.passed > 0, "no black-box test ran");
            Ok(())
        }
        Step::Librdkafka => run_librdkafka(tally),
        Step::Sim => search::sim_in_the_gate(),
        Step::Fuzz => search::fuzz_for(Duration::from_secs(60), || gate_cargo("test")),
    }
}

/// Returns cargo arguments that disable optimisation for `packages`. Unit tests and the libraries that they use are
/// built for one step only, so optimising them costs more time than it saves.
fn unoptimised(packages: &[&str]) -> impl Iterator<Item = String> {
    let setting = |package| format!("--config=profile.gate.package.{package}.opt-level=0");
    packages.iter().map(setting)
}

/// Runs the tests that are not ignored, and then the ignored ones whose needs this machine meets. `cargo_test` selects
/// the targets.
fn run_tests(cargo_test: impl Fn() -> Command, of_interest: fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let run = |arguments: &[&str]| {
        let mut tests = cargo_test();
        // Only this format gives the reasons of ignored tests.
        tests.args(["--no-fail-fast", "--", "--format=pretty"]).args(arguments);
        let (succeeded, lines) = watched_for(&mut tests, of_interest)?;
        anyhow::Ok((succeeded, Tally::read(&lines)?))
    };
    let (mut succeeded, mut first) = run(&[])?;
    let possible = needs::take_possible(&mut first.skips, Need::probe);
    tally.add(first);
    if !possible.is_empty() {
        let names = possible.iter().map(String::as_str);
        let (also_succeeded, second) = run(&["--ignored", "--exact"].into_iter().chain(names).collect::<Vec<_>>())?;
        let ran = second.passed + second.failed;
        tally.add(second);
        ensure!(ran == possible.len(), "{ran} of {} tests with special needs ran", possible.len());
        succeeded &= also_succeeded;
    }
    ensure!(succeeded && tally.failed == 0, "{} tests failed, or a test program crashed", tally.failed);
    Ok(())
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
    run_command(gate_cargo("test").args(["--quiet", "--test", "*", "--no-run"]))?;
    let mut tests = command(search::build_with_tests("clients")?, ["--quick"]);
    tests.env("CHRONIK_TEST_SERVER", workspace::gate_binary("chronik-server"));
    let (succeeded, lines) = watched_for(&mut tests, |_| true)?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded, "{} tests failed", tally.failed);
    Ok(())
}

fn name(step: Step) -> String {
    step.to_possible_value().expect("no step is hidden").get_name().to_owned()
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_in_the_list_once() {
        for step in Step::value_variants() {
            assert_eq!(ALL.iter().filter(|listed| *listed == step).count(), 1, "{step:?}");
        }
    }
}
