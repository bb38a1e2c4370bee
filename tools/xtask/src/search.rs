//! Bug-finding tasks that can run for a minute or overnight: simulation seeds and fuzz targets.
//!
//! Not here: the searches themselves. The simulator is tools/sim; a fuzz target is any test named `fuzz_*` in a test
//!   file named `fuzz*`.
//! Why fuzz targets are tests: they run on stable Rust, compile with everything else, and run briefly with all other
//!   tests.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::command::{cargo, command, gate_cargo, output, run};
use project::workspace;

/// Simulation seeds that the gate runs, each with its own mix.
const GATE_SEEDS: &str = "1..201";

/// The simulator must find each injected fault within this many seeds of the mix that aims at it.
const GATE_SEEDS_TO_FIND: &str = "200";

/// Arguments of `cargo xtask sim`.
#[derive(Args)]
pub(crate) struct SimOptions {
    /// Builds the simulator with all optimisations, which pays from about a thousand seeds on.
    #[arg(long)]
    long: bool,
    /// Arguments for tools/sim, e.g. `--seed 7` to replay or `--seeds 1..10000` to search.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
    arguments: Vec<String>,
}

/// Arguments of `cargo xtask fuzz`.
#[derive(Args)]
pub(crate) struct FuzzOptions {
    /// Seconds for all targets together.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
}

/// Runs the simulator with these arguments.
pub(crate) fn sim(options: &SimOptions) -> Result<()> {
    match options.long {
        true => run(cargo(["run", "--quiet", "--profile=search", "--package=sim", "--"]).args(&options.arguments)),
        false => run(&mut command(build_with_tests("sim")?, &options.arguments)),
    }
}

/// Builds a program together with an example, as the gate's other steps do. Otherwise its dependencies would get other
/// features, and cargo would build them again.
pub(crate) fn build_with_tests(name: &str) -> Result<PathBuf> {
    run(gate_cargo("build").args(["--quiet", "--bin", name, "--example", "broken-server"]))?;
    Ok(workspace::gate_binary(name))
}

/// Runs the seeds that every change must pass, and checks that the simulator finds every injected fault.
pub(crate) fn sim_in_the_gate() -> Result<()> {
    for arguments in [["--seeds", GATE_SEEDS], ["--find-injected", GATE_SEEDS_TO_FIND]] {
        sim(&SimOptions { long: false, arguments: arguments.map(Into::into).to_vec() })?;
    }
    Ok(())
}

/// Runs every fuzz target for its share of the time.
pub(crate) fn fuzz(options: &FuzzOptions) -> Result<()> {
    fuzz_for(Duration::from_secs(options.seconds), || cargo(["test", "--release", "--workspace"]))
}

/// Runs every test named `fuzz_*` in a test file named `fuzz*`, one after the other, each for an equal share of `time`.
/// `cargo` returns the command that tests the workspace; in the gate it uses the gate's profile, for which the tests
/// are already built.
pub(crate) fn fuzz_for(time: Duration, cargo: impl Fn() -> Command) -> Result<()> {
    let tests = |arguments: &[&str]| {
        let mut tests = cargo();
        tests.args(["--quiet", "--test", "fuzz*", "--", "fuzz_"]).args(arguments);
        tests
    };
    let listed = output(&mut tests(&["--list"]))?;
    let targets = listed.lines().filter(|line| line.ends_with(": test")).count();
    ensure!(targets > 0, "there is no fuzz target");
    let share = time / u32::try_from(targets).context("too many fuzz targets")?;
    println!("{targets} fuzz targets, {:.1} s each", share.as_secs_f64());
    run(tests(&["--test-threads=1", "--show-output"]).env("CHRONIK_FUZZ_MS", share.as_millis().to_string()))
}
