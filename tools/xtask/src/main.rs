//! Chronik's development tasks. `cargo xtask gate` runs every check; the other commands are parts of it, or take too
//! long for it.
//!
//! Owns: the command line. Each command has a module, or is forwarded to tools/measure or tools/clients.
//! Not here: anything that the broker needs. The product depends on nothing in this package.
//! Why this package must build in seconds and without C libraries: it installs the prerequisites of everything else.

#![expect(unsafe_code, reason = "calls libc for resource usage and mounts")]

mod check;
mod kernels;
mod long_tests;
mod package;
mod powercut;
mod runner;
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
use runner::Suite;

/// Chronik's development tasks.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Runs what is worth running after every edit, the quickest tests first. Installs nothing.
    Check,
    /// Runs the unit tests, seeds of the simulator, and real brokers with a real client. Needs only Rust and C's build tools.
    ///
    /// `cargo test NAME` runs a single test with the same build.
    Test(runner::Options),
    /// Runs the formatter, the house rules, and the linters and type checkers of every language.
    Lint(runner::Options),
    /// Runs everything: also the other clients, mounts and namespaces, the injected faults, fuzzing and the upgrade.
    Gate(runner::Options),
    /// One step of a suite, in the process that the suite starts for it.
    #[command(hide = true)]
    Step {
        suite: Suite,
        step: runner::Step,
        #[command(flatten)]
        mode: runner::Mode,
    },
    /// Checks the house rules that no compiler checks: pure crates, file headers, allow-lists.
    Tidy,
    /// Generates the shapes of requests from Kafka's message schemas.
    Schemas,
    /// Installs the foreign clients and tools that the tests use (Debian packages, Kafka's jars, Python clients).
    Tools,
    /// Builds a .deb, an .rpm and a tarball in target/packages.
    Package(package::Options),
    /// Runs the Ansible role on fresh Debian systems: installs a cluster, and restarts and upgrades it under load.
    Ansible(package::ansible::Options),
    /// Runs the clients' own test suites, and updates the table in docs/reference/compatibility.md.
    Clients(Forwarded),
    /// Runs the common patterns of applications against Kafka and Chronik, and marks where Chronik needs twice
    /// the requests, bytes or time.
    Compare(Forwarded),
    /// Kills brokers, Kafka Streams, Flink and Kafka's transactional copier again and again: each input must be in the
    /// output exactly once.
    ExactlyOnce(Forwarded),
    /// Tests `chronik take-over` on real Kafka clusters: with kills, running applications, logins and an old Kafka release.
    TakeOver(Forwarded),
    /// Simulates a broker and its clients on one thread from a seed. The arguments are passed to tools/sim.
    Sim(search::SimOptions),
    /// Runs every fuzz target for an equal share of the time.
    Fuzz(search::FuzzOptions),
    #[command(flatten)]
    Long(long_tests::LongTest),
    /// Runs rows of the table of measurements, stores their figures, and writes them into the docs.
    Measure(Forwarded),
    /// Compares two builds under the same loads, and prints the ratios with their standard errors.
    Duel(Forwarded),
    /// Draws a flame graph of a loaded broker.
    Flamegraph(Forwarded),
    /// Runs three brokers for 90 minutes while topics, groups and clients come and go: their use of resources must
    /// level off. Needs root, to limit their memory.
    Soak(Forwarded),
    /// Upgrades a loaded cluster from an earlier commit, one broker at a time: no record and no committed offset is
    /// lost, and no client gets an error.
    Upgrade(upgrade::Options),
    /// Cuts the power of a virtual machine with a loaded broker, and checks that every acknowledged record is there.
    Powercut(powercut::Options),
    #[command(hide = true)]
    PowercutGuest(powercut::GuestOptions),
    /// Runs the broker under QEMU on Linux 5.10 to 6.18, on two NUMA nodes and on ARM, with a kill and an audit.
    Kernels(kernels::Options),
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
        Task::Test(options) => runner::run(Suite::Test, &options),
        Task::Lint(options) => runner::run(Suite::Lint, &options),
        Task::Gate(options) => runner::run(Suite::Gate, &options),
        Task::Step { suite, step, mode } => runner::run_step(suite, step, mode),
        Task::Tidy => tidy::run(),
        Task::Schemas => schemas::run(),
        Task::Tools => install::all(),
        Task::Package(options) => package::run(&options),
        Task::Ansible(options) => package::ansible::run(&options),
        Task::Clients(_) => clients(2),
        Task::Compare(_) | Task::ExactlyOnce(_) | Task::TakeOver(_) => clients(1),
        Task::Sim(options) => search::sim(&options),
        Task::Fuzz(options) => search::fuzz(&options),
        Task::Long(test) => test.run(),
        Task::Measure(_) | Task::Duel(_) | Task::Soak(_) | Task::Flamegraph(_) => measure(),
        Task::Upgrade(options) => upgrade::run(&options),
        Task::Powercut(options) => powercut::run(&options),
        Task::PowercutGuest(options) => powercut::run_guest(&options),
        Task::Kernels(options) => kernels::run(&options),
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
    forward(&build::as_for_the_gate("clients")?, skipped)
}

/// Replaces this process with a tool, which gets all but the first `skipped` words of the command line.
fn forward(tool: &Path, skipped: usize) -> Result<()> {
    Err(Command::new(tool).args(std::env::args_os().skip(skipped)).exec()).context(tool.display().to_string())
}
