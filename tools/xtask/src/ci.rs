//! The CI gate: its steps, in order, each named and timed.
//!
//! Invariants: a failing step ends the gate; every test of the workspace runs in exactly one step.
//! Not here: what a step does beyond calling cargo (see `tidy`, `tools`, `search`).
//! Why one list: the gate is the same on a developer's machine and in CI. Black-box tests are a separate step because
//!   they need third-party clients; the gate prints their count last.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};

use crate::command::{cargo, command, gate_cargo, run as run_command, watched};
use crate::{search, tidy, tools, workspace};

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

const ALL: [Step; 10] = [
    Step::Fmt,
    Step::Tidy,
    Step::Tools,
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

/// Numbers of passed and failed tests, as reported by cargo's test harness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    passed: u64,
    failed: u64,
}

/// Runs the gate, or only the requested steps.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut took = Vec::new();
    let mut black_box = None;
    for step in ALL.into_iter().filter(|step| options.only.is_empty() || options.only.contains(step)) {
        println!("\n== {}", name(step));
        let started = Instant::now();
        let outcome = execute(step, &mut black_box);
        let time = started.elapsed();
        println!("== {}: {} in {}", name(step), if outcome.is_ok() { "ok" } else { "FAILED" }, seconds(time));
        took.push((step, time));
        if let Err(error) = outcome {
            print_tally(black_box);
            return Err(error.context(format!("the step {} failed", name(step))));
        }
    }
    println!();
    for (step, time) in &took {
        println!("{:<10} {:>8}", name(*step), seconds(*time));
    }
    println!("{:<10} {:>8}", "all", seconds(took.iter().map(|(_, time)| *time).sum()));
    print_tally(black_box);
    Ok(())
}

fn execute(step: Step, black_box: &mut Option<Tally>) -> Result<()> {
    match step {
        Step::Fmt => run_command(&mut cargo(["fmt", "--all", "--check"])),
        Step::Tidy => tidy::run(),
        Step::Tools => tools::install_all(),
        Step::Clippy => run_command(gate_cargo("clippy").args(["--quiet", "--all-targets", "--", "-D", "warnings"])),
        Step::Test => {
            run_command(
                gate_cargo("test")
                    .args(["--quiet", "--lib", "--no-fail-fast"])
                    .args(unoptimised(&["chronik", "net", "storage"])),
            )?;
            run_command(gate_cargo("test").args(["--quiet", "--bins", "--examples"]).args(unoptimised(&["sim"])))?;
            run_command(gate_cargo("test").args(["--quiet", "--doc"]))
        }
        Step::Doc => {
            let mut doc = gate_cargo("doc");
            doc.args(["--quiet", "--no-deps", "--document-private-items"]);
            run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))
        }
        Step::BlackBox => {
            tools::install_all()?;
            run_black_box(black_box)
        }
        Step::Librdkafka => {
            // Makes sure that cargo has compiled librdkafka, which these tests are linked with.
            run_command(gate_cargo("test").args(["--quiet", "--test", "*", "--no-run"]))?;
            // Runs in a separate process, because that process moves into a network namespace.
            let mut tests = command(&std::env::current_exe()?.display().to_string(), ["clients", "--quick"]);
            run_command(tests.env("CHRONIK_TEST_SERVER", workspace::gate_binary("chronik-server")))
        }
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

/// Runs every test in a tests/ folder. A missing client is a failure here; a plain `cargo test` skips its tests.
fn run_black_box(black_box: &mut Option<Tally>) -> Result<()> {
    let mut tests = gate_cargo("test");
    tests.args(["--test", "*", "--no-fail-fast"]);
    tests.env("CHRONIK_TEST_CLIENTS", "required").env("RUST_TEST_THREADS", TESTS_AT_ONCE.to_string());
    let (succeeded, lines) = watched(&mut tests)?;
    let sum = tally(lines.iter().map(String::as_str)).context("cargo test printed no result")?;
    *black_box = Some(sum);
    ensure!(succeeded && sum.failed == 0, "{} black-box tests failed", sum.failed);
    ensure!(sum.passed > 0, "no black-box test ran");
    Ok(())
}

/// Adds up the `test result:` lines; `None` if there are none.
fn tally<'a>(lines: impl Iterator<Item = &'a str>) -> Option<Tally> {
    let mut sum = None;
    for result in lines.filter_map(|line| line.strip_prefix("test result:")) {
        let sum: &mut Tally = sum.get_or_insert_default();
        sum.passed += count_before(result, " passed");
        sum.failed += count_before(result, " failed");
    }
    sum
}

fn count_before(text: &str, word: &str) -> u64 {
    let digits = text.split(word).next().and_then(|before| before.rsplit(' ').next());
    digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

fn print_tally(black_box: Option<Tally>) {
    if let Some(Tally { passed, failed }) = black_box {
        println!("{passed} passed, {failed} failed");
    }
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
    fn the_tally_is_the_sum_over_all_test_binaries() {
        let lines = [
            "running 3 tests",
            "test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.10s",
            "test result: FAILED. 10 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 4.00s",
        ];
        assert_eq!(tally(lines.into_iter()), Some(Tally { passed: 13, failed: 2 }));
        assert_eq!(tally(["no such line"].into_iter()), None);
    }

    #[test]
    fn every_step_is_in_the_list_once() {
        for step in Step::value_variants() {
            assert_eq!(ALL.iter().filter(|listed| *listed == step).count(), 1, "{step:?}");
        }
    }
}
