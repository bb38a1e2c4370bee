//! Bug-finding tasks that can run for a minute or overnight: simulation seeds and fuzz targets.
//!
//! Not here: the searches themselves. The simulator is tools/sim; a fuzz target is any test named `fuzz_*` in a test
//!   file named `fuzz*`.
//! Why fuzz targets are tests: they run on stable Rust, compile with everything else, and run briefly with all other
//!   tests.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::command::{cargo, command, run};
use project::{build, workspace};

use crate::runner::programs::Program;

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

pub(crate) fn sim(options: &SimOptions) -> Result<()> {
    match options.long {
        true => run(cargo(["run", "--quiet", "--profile=search", "--bin=sim", "--"]).args(&options.arguments)),
        false => run(&mut command(build::as_for_the_gate("sim")?, &options.arguments)),
    }
}

/// Runs seeds, each with its own mix, in the simulator that was built last.
pub(crate) fn run_seeds(seeds: &str) -> Result<()> {
    run(&mut command(workspace::debug_binary("sim"), ["--seeds", seeds]))
}

/// Checks that the simulator that was built last finds every injected fault.
pub(crate) fn find_injected() -> Result<()> {
    run(&mut command(workspace::debug_binary("sim"), ["--find-injected", GATE_SEEDS_TO_FIND]))
}

/// Runs every fuzz target for its share of the time.
pub(crate) fn fuzz(options: &FuzzOptions) -> Result<()> {
    let programs = Program::build(&mut cargo(["build", "--quiet", "--profile=measure", "--test=fuzz*"]))?;
    fuzz_for(Duration::from_secs(options.seconds), &programs)
}

/// Runs every test named `fuzz_*` in a program named `fuzz*`, one after the other, each for an equal share of `time`.
pub(crate) fn fuzz_for(time: Duration, programs: &[Program]) -> Result<()> {
    let programs = || programs.iter().filter(|program| program.name.starts_with("fuzz"));
    let targets = programs().map(|program| Ok(program.tests(&["fuzz_"])?.len())).sum::<Result<usize>>()?;
    ensure!(targets > 0, "there is no fuzz target");
    let share = time / u32::try_from(targets).context("too many fuzz targets")?;
    println!("{targets} fuzz targets, {:.1} s each", share.as_secs_f64());
    programs().try_for_each(|program| {
        let mut tests = program.command();
        tests.args(["fuzz_", "--test-threads=1", "--show-output"]);
        run(tests.env("CHRONIK_FUZZ_MS", share.as_millis().to_string()))
    })
}
