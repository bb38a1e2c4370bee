//! Chronik's development tasks. `cargo xtask ci` is the whole gate; the other commands are parts of it, or take too
//! long for it.
//!
//! Owns: the command line. Each command has a module, or is forwarded to tools/measure or tools/clients.
//! Not here: anything that the broker needs. The product depends on nothing in this package.
//! Why this package must build in seconds and without C libraries: it installs the prerequisites of everything else.

mod check;
mod ci;
mod long_tests;
mod package;
mod powercut;
mod schemas;
mod search;
mod tidy;
mod upgrade;

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use project::build;
use project::install;

/// Chronik's development tasks.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Runs what is worth running after every edit: lints, the unit tests that it affects, a few seeds and real brokers.
    Check,
    /// Runs the whole gate: formatting, lints, house rules, tests, docs, real clients, simulation seeds, fuzzing.
    Ci(ci::Options),
    /// One step of the gate, in the process that the gate starts for it.
    #[command(hide = true)]
    Step {
        step: ci::Step,
        #[arg(long)]
        failed: bool,
    },
    /// Checks the house rules that no compiler checks: layers, file headers, allow-lists.
    Tidy,
    /// Generates the shapes of requests from Kafka's message schemas.
    Schemas,
    /// Installs the foreign clients and tools that the tests use (Debian packages, Kafka's jars, Python clients).
    Tools,
    /// Builds a .deb and a tarball in target/packages.
    Package(package::Options),
    /// Runs the clients' own test suites, and updates the table in docs/reference/compatibility.md.
    Clients(Forwarded),
    /// Kills brokers, Kafka Streams, Flink and Kafka's transactional copier again and again: each input must be in the
    /// output exactly once.
    ExactlyOnce(Forwarded),
    /// Takes over real Kafka clusters, with kills, applications, logins and an old release. Measures the copy beside
    /// MirrorMaker.
    TakeOver(Forwarded),
    /// Simulates a broker and its clients on one thread from a seed. The arguments are passed to tools/sim.
    Sim(search::SimOptions),
    /// Runs every fuzz target for an equal share of the time.
    Fuzz(search::FuzzOptions),
    /// Kills a loaded broker with SIGKILL again and again, and checks that every acknowledged record is there.
    Crash(long_tests::CrashOptions),
    /// Kills, freezes and restarts the brokers of a loaded cluster, and compares all replicas.
    Campaign(long_tests::CampaignOptions),
    /// Cuts the network between loaded brokers, loses packets, and makes disks fail: measures how long clients wait.
    #[command(alias = "cuts")]
    Outages(long_tests::OutagesOptions),
    /// Lets members of consumer groups come and go, and kills coordinators: every record is processed, and no committed
    /// offset is lost.
    Groups(long_tests::GroupsOptions),
    /// Compacts a large topic under load: measures how far it shrinks, and how much it disturbs producers and
    /// consumers.
    Compaction(long_tests::CompactionOptions),
    /// Updates compacted topics while brokers are killed, records deleted and configs changed: every replica must have
    /// the newest value of every key.
    Keys(long_tests::KeysOptions),
    /// Puts a broker among thousands of clients, some of which misbehave, and gives one 100,000 partitions.
    Crowd(long_tests::CrowdOptions),
    /// Reassigns all partitions of a loaded cluster again and again, and kills a broker each time: nothing is lost.
    Reassignments(long_tests::ReassignmentsOptions),
    /// Wipes the disks of a loaded cluster one after another, and lets a broker join through a real S3 server.
    Members(long_tests::MembersOptions),
    /// Lets one of the two disks of a loaded broker fail, and replaces it, again and again.
    Disks(long_tests::DisksOptions),
    /// Measures how fast a replica is copied, and the producers' latency beside a copy and beside a slow follower.
    Copies(long_tests::CopiesOptions),
    /// Takes two sites, 100 ms apart, through a cut, a planned switch and a failover. Measures latency and lag.
    Sites(long_tests::SitesOptions),
    /// Lets four client libraries read from followers through kills and a reassignment. Measures the latency.
    FollowerReads,
    /// Loads tiered topics while brokers are killed and wiped, and the store freezes: nothing is lost or left over.
    Tiering(long_tests::TieringOptions),
    /// Damages segments of a loaded cluster: each must be repaired, and no client may notice.
    Damage(long_tests::DamageOptions),
    /// Measures everyday loads on this broker, a warm Apache Kafka and the bare disk; writes docs/internals/benchmarks.md.
    Matrix(Forwarded),
    /// Compares this broker with Apache Kafka under one load of your choice, in turns.
    Versus(Forwarded),
    /// Runs a named benchmark of this broker, and stores the result in bench-results/.
    Bench(Forwarded),
    /// Measures what TLS, logins and ACLs cost, and stores the results in bench-results/.
    Security(Forwarded),
    /// Measures transactions and fetch sessions beside Apache Kafka, and stores the results in bench-results/.
    Transactions(Forwarded),
    /// Draws a flame graph of a loaded broker.
    Flamegraph(Forwarded),
    /// Kills or stops the leader of a loaded cluster again and again: measures how long clients wait.
    Failover(Forwarded),
    /// Loads a broker for an hour while clients and topics come and go: memory, open files and disk space must not
    /// grow.
    Soak(Forwarded),
    /// Upgrades a loaded cluster from an earlier commit, one broker at a time: no record and no committed offset is
    /// lost, and no client gets an error.
    Upgrade(upgrade::Options),
    /// Cuts the power of a virtual machine with a loaded broker, and checks that every acknowledged record is there.
    Powercut(powercut::Options),
    #[command(hide = true)]
    PowercutGuest(powercut::GuestOptions),
}

#[derive(Args)]
#[command(disable_help_flag = true)]
struct Forwarded {
    /// The command's options; `--help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<OsString>,
}

fn main() -> std::process::ExitCode {
    let outcome = match Arguments::parse().task {
        Task::Check => check::run(),
        Task::Ci(options) => ci::run(&options),
        Task::Step { step, failed } => ci::run_step(step, failed),
        Task::Tidy => tidy::run(),
        Task::Schemas => schemas::run(),
        Task::Tools => install::all(),
        Task::Package(options) => package::run(&options),
        Task::Clients(_) => clients(2),
        Task::ExactlyOnce(_) | Task::TakeOver(_) => clients(1),
        Task::Sim(options) => search::sim(&options),
        Task::Fuzz(options) => search::fuzz(&options),
        Task::Crash(options) => long_tests::crash(&options),
        Task::Campaign(options) => long_tests::campaign(&options),
        Task::Outages(options) => long_tests::outages(&options),
        Task::Groups(options) => long_tests::groups(&options),
        Task::Compaction(options) => long_tests::compaction(&options),
        Task::Disks(options) => long_tests::disks(&options),
        Task::Crowd(options) => long_tests::crowd(&options),
        Task::Keys(options) => long_tests::keys(&options),
        Task::Reassignments(options) => long_tests::reassignments(&options),
        Task::Members(options) => long_tests::members(&options),
        Task::Copies(options) => long_tests::copies(&options),
        Task::Sites(options) => long_tests::sites(&options),
        Task::FollowerReads => long_tests::follower_reads(),
        Task::Tiering(options) => long_tests::tiering(&options),
        Task::Damage(options) => long_tests::damage(&options),
        Task::Matrix(_) | Task::Versus(_) | Task::Bench(_) | Task::Flamegraph(_) => measure(),
        Task::Security(_) | Task::Transactions(_) | Task::Failover(_) | Task::Soak(_) => measure(),
        Task::Upgrade(options) => upgrade::run(&options),
        Task::Powercut(options) => powercut::run(&options),
        Task::PowercutGuest(options) => powercut::run_guest(&options),
    };
    match outcome {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            std::process::ExitCode::FAILURE
        }
    }
}

/// The tool is optimised, because it times requests of its own.
fn measure() -> Result<()> {
    forward(&build::optimised("measure")?, 1)
}

fn clients(skipped: usize) -> Result<()> {
    forward(&build::as_for_tests("clients")?, skipped)
}

/// Replaces this process with a tool, which gets all but the first `skipped` words of the command line.
fn forward(tool: &Path, skipped: usize) -> Result<()> {
    Err(Command::new(tool).args(std::env::args_os().skip(skipped)).exec()).context(tool.display().to_string())
}
