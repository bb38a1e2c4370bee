//! Runs black-box tests for longer than the gate does, and those that the gate leaves out because they measure.
//!
//! Not here: the tests themselves (tests/black_box).

use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::build;
use project::command::watched;
use project::install::{Need, conda, ensure_packages, seaweedfs};
use project::{results, workspace};

use crate::ci::Tally;
use crate::ci::programs::Program;

/// The goal for the ratio of p99 produce latency with compaction to p99 produce latency without it.
const COMPACTION_P99_RATIO_MAX: f64 = 1.2;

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
    #[arg(long, alias = "hands", default_value_t = 10)]
    rounds: u32,
}

/// Arguments of `cargo xtask outages`.
#[derive(Args)]
pub(crate) struct OutagesOptions {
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

/// Arguments of `cargo xtask keys`.
#[derive(Args)]
pub(crate) struct KeysOptions {
    /// Minutes of faults.
    #[arg(long, default_value_t = 20)]
    minutes: u32,
}

/// Arguments of `cargo xtask reassignments`.
#[derive(Args)]
pub(crate) struct ReassignmentsOptions {
    /// Number of times that all partitions are reassigned.
    #[arg(long, default_value_t = 15)]
    rounds: u32,
}

/// Arguments of `cargo xtask copies`.
#[derive(Args)]
pub(crate) struct CopiesOptions {
    /// Size of the replica that is copied. Needs three times as much disk space.
    #[arg(long, default_value_t = 5_000)]
    megabytes: u32,
}

/// Measures the copy of a large replica, and producers beside a copy and beside a slow follower. Stores the figures.
pub(crate) fn copies(options: &CopiesOptions) -> Result<()> {
    results::plan_to_store()?;
    ensure_packages(Need::Clients)?;
    for test in ["figures::a_large_replica", "figures::one_follower"] {
        let lines = pass(black_box(test)?.env("CHRONIK_COPY_MEGABYTES", options.megabytes.to_string()))?;
        results::store_if_clean("bench", results::last_json(&lines.join("\n"))?)?;
    }
    Ok(())
}

/// Arguments of `cargo xtask sites`.
#[derive(Args)]
pub(crate) struct SitesOptions {
    /// Seconds for which the link between the sites is cut.
    #[arg(long, default_value_t = 60)]
    cut: u32,
}

/// Takes two sites through a cut, a planned switch and a failover, and stores the figures of asynchronous replicas.
pub(crate) fn sites(options: &SitesOptions) -> Result<()> {
    results::plan_to_store()?;
    tests_with_figures(black_box("cluster::sites::")?.env("CHRONIK_CUT_SECONDS", options.cut.to_string()))
}

/// Lets four client libraries read from followers through faults, and stores the latency of such reads.
pub(crate) fn follower_reads() -> Result<()> {
    results::plan_to_store()?;
    tests_with_figures(&mut black_box("cluster::follower_reads::")?)
}

/// Arguments of `cargo xtask tiering`.
#[derive(Args)]
pub(crate) struct TieringOptions {
    /// The kind of store. A server is taken from PATH, or installed with micromamba.
    #[arg(long, default_value = "seaweedfs", value_parser = ["seaweedfs", "minio", "directory"])]
    store: String,
    /// Seconds of faults. Each kind of fault happens at least once.
    #[arg(long, default_value_t = 1200, conflicts_with = "figures")]
    seconds: u32,
    /// Measures latency, cold reads, the return of a wiped replica and a start instead. Needs 25 GB of disk space.
    #[arg(long)]
    figures: bool,
    /// Scales the sizes and durations of the measurements.
    #[arg(long, default_value_t = 100, requires = "figures")]
    percent: u32,
}

/// Takes tiered topics through faults of the brokers and the store, or measures them and stores the figures.
pub(crate) fn tiering(options: &TieringOptions) -> Result<()> {
    project::install::all()?;
    if options.figures {
        results::plan_to_store()?;
    }
    let mut test = black_box(if options.figures { "tiering::figures::" } else { "tiering::campaign::" })?;
    match &*options.store {
        "seaweedfs" => _ = test.env("PATH", seaweedfs::path_with_weed()?),
        "minio" => _ = test.env("PATH", conda::path_with("minio", "minio-server")?),
        _ => ensure!(!options.figures, "--figures needs a server, because a directory cannot be frozen"),
    }
    test.env("CHRONIK_TIERING_STORE", &options.store);
    if !options.figures {
        return pass(test.env("CHRONIK_TIERING_SECONDS", options.seconds.to_string())).map(drop);
    }
    if std::env::var_os("CHRONIK_TEST_BENCH").is_none() {
        test.env("CHRONIK_TEST_BENCH", build::optimised("chronik-bench")?);
    }
    tests_with_figures(test.env("CHRONIK_TIERING_PERCENT", options.percent.to_string()))
}

/// Runs tests one after the other, and stores the figures that one of them prints.
fn tests_with_figures(tests: &mut Command) -> Result<()> {
    ensure_packages(Need::Clients)?;
    let lines = pass(tests.arg("--test-threads=1"))?;
    // The test runner has begun the line with the test's name.
    let figures = lines.iter().find_map(|line| line.find(r#"{"bench""#).map(|start| &line[start..]));
    results::store_if_clean("bench", results::last_json(figures.context("no test printed figures")?)?).map(drop)
}

/// Reassigns the partitions of a loaded cluster, and kills a broker each time.
pub(crate) fn reassignments(options: &ReassignmentsOptions) -> Result<()> {
    rounds("keys::moves::", "CHRONIK_REASSIGNMENT_ROUNDS", options.rounds)
}

/// Arguments of `cargo xtask members`.
#[derive(Args)]
pub(crate) struct MembersOptions {
    /// Number of disks that are wiped, one after another.
    #[arg(long, default_value_t = 6)]
    disks: u32,
}

/// Wipes the disks of a loaded cluster, and lets a broker join through a real S3 server.
pub(crate) fn members(options: &MembersOptions) -> Result<()> {
    let path = seaweedfs::path_with_weed()?;
    rounds("keys::wiped::", "CHRONIK_WIPED_DISKS", options.disks)?;
    pass(black_box("cluster::members::")?.env("PATH", path)).map(drop)
}

/// Arguments of `cargo xtask disks`.
#[derive(Args)]
pub(crate) struct DisksOptions {
    /// Number of disks that fail.
    #[arg(long, default_value_t = 6)]
    rounds: u32,
}

/// Lets a disk of a loaded broker fail, and replaces it, again and again.
pub(crate) fn disks(options: &DisksOptions) -> Result<()> {
    rounds("one_of_two_disks_fails", "CHRONIK_DISK_ROUNDS", options.rounds)
}

/// Arguments of `cargo xtask crowd`.
#[derive(Args)]
pub(crate) struct CrowdOptions {
    /// Minutes among misbehaving clients.
    #[arg(long, default_value_t = 30)]
    minutes: u32,
}

/// Takes a broker to the limits of its memory and its descriptors.
pub(crate) fn crowd(options: &CrowdOptions) -> Result<()> {
    let mut tests = black_box("memory::crowd::")?;
    pass(tests.arg("--test-threads=1").env("CHRONIK_CROWD_MINUTES", options.minutes.to_string())).map(drop)
}

/// Arguments of `cargo xtask damage`.
#[derive(Args)]
pub(crate) struct DamageOptions {
    /// Number of segments that are damaged.
    #[arg(long, default_value_t = 10)]
    segments: u32,
}

/// Kills a loaded broker again and again.
pub(crate) fn crash(options: &CrashOptions) -> Result<()> {
    rounds("crash::", "CHRONIK_CRASH_ROUNDS", options.rounds)
}

/// Kills and freezes the brokers of a loaded cluster, and disturbs the network between them.
pub(crate) fn campaign(options: &CampaignOptions) -> Result<()> {
    rounds("campaign::", "CHRONIK_CAMPAIGN_ROUNDS", options.rounds)?;
    rounds("cuts::", "CHRONIK_CAMPAIGN_ROUNDS", options.rounds)
}

/// Causes longer outages of a loaded cluster: cut networks, lost packets, failing disks.
pub(crate) fn outages(options: &OutagesOptions) -> Result<()> {
    ensure_packages(Need::Clients)?;
    let mut outages = black_box("outages::")?;
    // Run the tests serially, because they measure timing.
    outages.arg("--test-threads=1");
    pass(outages.env("CHRONIK_OUTAGE_ROUNDS", options.rounds.to_string())).map(drop)
}

/// Tests consumer groups whose members come and go, and whose coordinators are killed.
pub(crate) fn groups(options: &GroupsOptions) -> Result<()> {
    let mut groups = black_box("groups::")?;
    groups.env("CHRONIK_GROUP_MINUTES", options.minutes.to_string());
    pass(groups.env("CHRONIK_GROUP_ROUNDS", options.kills.to_string())).map(drop)
}

/// Compacts a large topic. Measures how far it shrinks and how much it disturbs producers and consumers, and stores the
/// figures.
pub(crate) fn compaction(options: &CompactionOptions) -> Result<()> {
    results::plan_to_store()?;
    let mut test = black_box("compaction::large")?;
    let lines = pass(test.env("CHRONIK_COMPACTION_GIGABYTES", options.gigabytes.to_string()))?;
    let figures = results::last_json(&lines.join("\n"))?;
    let ratio = figures["result"]["p99_ratio"].as_f64().context("the figures have no p99_ratio")?;
    results::store_if_clean("bench", figures)?;
    ensure!(
        ratio <= COMPACTION_P99_RATIO_MAX,
        "the data is correct, but the producers' p99 is {ratio:.2} times that without compaction; the goal is \
         {COMPACTION_P99_RATIO_MAX}"
    );
    Ok(())
}

/// Updates the keys of compacted topics while brokers are killed, and compares every replica with a model.
pub(crate) fn keys(options: &KeysOptions) -> Result<()> {
    rounds("every_key_after_minutes_of_faults", "CHRONIK_KEYS_MINUTES", options.minutes)
}

/// Damages segments of a loaded cluster.
pub(crate) fn damage(options: &DamageOptions) -> Result<()> {
    rounds("keys::damaged::", "CHRONIK_DAMAGED_SEGMENTS", options.segments)
}

/// Runs a black-box test with more rounds than in the gate.
fn rounds(test: &str, variable: &str, count: u32) -> Result<()> {
    pass(black_box(test)?.env(variable, count.to_string())).map(drop)
}

/// Runs tests, and returns their output. A filter that matches no test is an error.
pub(crate) fn pass(tests: &mut Command) -> Result<Vec<String>> {
    let (succeeded, lines) = watched(tests)?;
    ensure!(succeeded, "a test failed");
    ensure!(Tally::read(&lines)?.passed > 0, "no test ran");
    Ok(lines)
}

/// A command that runs black-box tests against an optimised server, unless CHRONIK_TEST_SERVER names another.
pub(crate) fn black_box(tests: &str) -> Result<Command> {
    let mut command = Program::black_box()?.command();
    build::server()?;
    command.args([tests, "--include-ignored", "--nocapture"]).env("CHRONIK_TEST_SERVER", workspace::server());
    Ok(command)
}
