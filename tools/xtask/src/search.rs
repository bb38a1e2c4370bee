//! Bug-finding tasks that can run for a minute or overnight: simulation seeds, fuzz targets, rounds of kill -9, and
//! cluster faults.
//!
//! Not here: the searches themselves. The simulator is tools/sim; a fuzz target is any test named `fuzz_*` in a test
//!   file named `fuzz*`; the others are black-box tests.
//! Why fuzz targets are tests: they run on stable Rust, compile with everything else, and run briefly with all other
//!   tests.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::command::{cargo, command, gate_cargo, output, run, watched};
use crate::results;
use crate::tools::{Need, ensure_packages};
use crate::workspace;

/// Simulation seeds that the gate runs with one broker.
const GATE_SEEDS: &str = "1..200";

/// Simulation seeds that the gate runs with a cluster, and with consumer groups.
const GATE_CLUSTER_SEEDS: &str = "1..101";

/// The simulator must detect each injected fault within this many seeds.
const GATE_SEEDS_TO_FIND: &str = "4000";

/// Arguments of `cargo xtask sim`.
#[derive(Args)]
pub(crate) struct SimOptions {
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

/// Arguments of `cargo xtask crash`.
#[derive(Args)]
pub(crate) struct CrashOptions {
    /// Number of times that the broker is killed.
    #[arg(long, default_value_t = 100)]
    rounds: u32,
}

/// Arguments of `cargo xtask campaign`.
#[derive(Args)]
pub(crate) struct CampaignOptions {
    /// Number of rounds, with fourteen faults each.
    #[arg(long, default_value_t = 10)]
    hands: u32,
}

/// Arguments of `cargo xtask cuts`.
#[derive(Args)]
pub(crate) struct CutsOptions {
    /// Number of rounds, with 4 outages of 20 s each.
    #[arg(long, default_value_t = 20)]
    rounds: u32,
}

/// Arguments of `cargo xtask groups`.
#[derive(Args)]
pub(crate) struct GroupsOptions {
    /// Minutes during which members come and go.
    #[arg(long, default_value_t = 10)]
    minutes: u32,
    /// Number of times that a group's coordinator is killed, in a separate test.
    #[arg(long, default_value_t = 50)]
    kills: u32,
}

/// Arguments of `cargo xtask compaction`.
#[derive(Args)]
pub(crate) struct CompactionOptions {
    /// Gigabytes of updates to 1,000 keys. Needs 1.5 times as much disk space.
    #[arg(long, default_value_t = 10)]
    gigabytes: u32,
}

/// Runs the simulator with these arguments.
pub(crate) fn sim(options: &SimOptions) -> Result<()> {
    // Builds the simulator together with an example, as the gate's other steps do. Otherwise its dependencies would get
    // other features, and cargo would build them again.
    run(gate_cargo("build").args(["--quiet", "--bin", "sim", "--example", "broken-server"]))?;
    run(&mut command(&workspace::gate_binary("sim").display().to_string(), &options.arguments))
}

/// Runs the seeds that every change must pass, and checks that the simulator detects injected faults.
pub(crate) fn sim_in_the_gate() -> Result<()> {
    let searches: [&[&str]; 6] = [
        &["--seeds", GATE_SEEDS],
        &["--find-planted", GATE_SEEDS_TO_FIND],
        &["--cluster", "--seeds", GATE_CLUSTER_SEEDS],
        &["--cluster", "--find-planted", GATE_SEEDS_TO_FIND],
        &["--groups", "--seeds", GATE_CLUSTER_SEEDS],
        &["--groups", "--find-planted", GATE_SEEDS_TO_FIND],
    ];
    for arguments in searches {
        sim(&SimOptions { arguments: arguments.iter().copied().map(Into::into).collect() })?;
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

/// Kills a loaded broker again and again.
pub(crate) fn crash(options: &CrashOptions) -> Result<()> {
    rounds("crash::", "CHRONIK_CRASH_ROUNDS", options.rounds)
}

/// Kills and freezes the brokers of a loaded cluster, and disturbs the network between them.
pub(crate) fn campaign(options: &CampaignOptions) -> Result<()> {
    rounds("campaign::", "CHRONIK_CAMPAIGN_HANDS", options.hands)?;
    rounds("cuts::", "CHRONIK_CAMPAIGN_HANDS", options.hands)
}

/// Causes longer outages of a loaded cluster: cut networks, lost packets, failing disks.
pub(crate) fn cuts(options: &CutsOptions) -> Result<()> {
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::BadDisks)?;
    let mut outages = black_box("outages::")?;
    // Run the tests serially, because they measure timing.
    outages.arg("--test-threads=1");
    run(outages.env("CHRONIK_CUT_ROUNDS", options.rounds.to_string()))
}

/// Tests consumer groups whose members come and go, and whose coordinators are killed.
pub(crate) fn groups(options: &GroupsOptions) -> Result<()> {
    let mut groups = black_box("groups::")?;
    groups.env("CHRONIK_GROUP_MINUTES", options.minutes.to_string());
    run(groups.env("CHRONIK_GROUP_ROUNDS", options.kills.to_string()))
}

/// Compacts a large topic. Measures how far it shrinks and how much it disturbs producers and consumers, and stores the
/// figures.
pub(crate) fn compaction(options: &CompactionOptions) -> Result<()> {
    let mut test = black_box("compaction::large")?;
    let (succeeded, lines) = watched(test.env("CHRONIK_COMPACTION_GIGABYTES", options.gigabytes.to_string()))?;
    if let Some(figures) = lines.iter().rfind(|line| line.starts_with('{')) {
        results::store_if_clean("bench", serde_json::from_str(figures)?)?;
    }
    ensure!(succeeded, "the test failed");
    Ok(())
}

/// Runs a black-box test with more rounds than in the gate.
fn rounds(test: &str, variable: &str, count: u32) -> Result<()> {
    run(black_box(test)?.env(variable, count.to_string()))
}

/// A command that runs black-box tests against the release build, unless CHRONIK_TEST_SERVER names another server.
fn black_box(tests: &str) -> Result<Command> {
    let mut command = cargo(["test", "--package", "chronik", "--test", "black_box", tests, "--", "--nocapture"]);
    if std::env::var_os("CHRONIK_TEST_SERVER").is_none() {
        run(&mut cargo(["build", "--quiet", "--release", "--bin", "chronik-server"]))?;
        command.env("CHRONIK_TEST_SERVER", workspace::release_binary("chronik-server"));
    }
    Ok(command)
}
