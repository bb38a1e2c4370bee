//! Measures brokers under load. `cargo xtask` forwards its commands of the same names to this program.
//!
//! Owns: the command line. Each command has a module, which gives its sides and turns to `runner`.
//! Not here: the load (chronik-bench).

mod bench;
mod chronik_bench;
mod clusters;
mod counts;
mod disk;
mod duel;
mod failover;
mod flamegraph;
mod floor;
mod interrupt;
mod jvm;
mod loaded;
mod matrix;
mod paired;
mod place;
mod producer_performance;
mod queues;
mod runner;
mod security;
mod shapes;
mod soak;
mod statistics;
mod tail;
mod topics;
mod train;
mod transactions;
mod versus;

use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
enum Task {
    /// Measures everyday loads on this broker, a warm Apache Kafka and the floor; writes docs/reference/performance.md.
    Matrix(matrix::Options),
    /// Compares the CPU time and the rate of two builds in turns of 50 ms, and prints the standard error.
    Duel(duel::Options),
    /// Compares a broker's latency at 8,000 records/s with that of a program that only receives, writes and answers.
    Tail(tail::Options),
    /// Compares this broker with Apache Kafka under one load of your choice, in turns.
    Versus(versus::Options),
    /// Runs a named benchmark of this broker, and stores the result in bench-results/.
    Bench(bench::Options),
    /// Measures what TLS, logins and ACLs cost, and stores the results in bench-results/.
    Security(security::Options),
    /// Measures transactions and fetch sessions beside Apache Kafka, and stores the results in bench-results/.
    Transactions(transactions::Options),
    /// Measures share groups beside Apache Kafka, and stores the results in bench-results/.
    Queues(queues::Options),
    /// Draws a flame graph of a loaded broker.
    Flamegraph(flamegraph::Options),
    /// Kills or stops the leader of a loaded cluster again and again: measures how long clients wait.
    Failover(failover::Options),
    /// Loads a broker while clients and topics come and go: memory, open files and disk space must not grow.
    Soak(soak::Options),
    /// The training load of `cargo xtask package --guided`.
    #[command(hide = true)]
    Train(train::Options),
}

fn main() -> ExitCode {
    let outcome = match Task::parse() {
        Task::Matrix(options) => matrix::run(&options),
        Task::Duel(options) => duel::run(&options),
        Task::Tail(options) => tail::run(&options),
        Task::Versus(options) => versus::run(&options),
        Task::Bench(options) => bench::run(&options),
        Task::Security(options) => security::run(&options),
        Task::Transactions(options) => transactions::run(&options),
        Task::Queues(options) => queues::run(&options),
        Task::Flamegraph(options) => flamegraph::run(&options),
        Task::Failover(options) => failover::run(&options),
        Task::Soak(options) => soak::run(&options),
        Task::Train(options) => train::run(&options),
    };
    outcome.inspect_err(|error| eprintln!("xtask: {error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
