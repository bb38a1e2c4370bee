//! `chronik`: the command for daily work.
//!
//! Each noun of the command line has a module. Below them, `terminal` talks to the user, and the crate `kafka-client`
//! takes a request to the right broker. The commands for brokers and sites are in the crate `operator`.
//! *Invariants*: the commands for daily work use only Kafka's APIs, so they work against Apache Kafka too. What a command
//! destroys is what its preview has shown.

#![expect(unsafe_code, reason = "sets up signals and child processes")]

mod acl;
mod broker;
mod bug_report;
mod config;
mod configs;
mod consume;
mod dev;
mod flamegraph;
mod group;
mod help;
mod log_level;
mod output_file;
mod position;
mod process;
mod produce;
mod profile;
mod quota;
mod record;
mod sizes;
mod stop;
mod take_over;
mod terminal;
mod top;
mod topic;
mod transaction;
mod user;

use std::process::ExitCode;

use clap::FromArgMatches;
use operator::{Failure, Outcome};

type Result<T, E = Failure> = std::result::Result<T, E>;

/// Manages the topics, groups, users and brokers of a Chronik cluster
///
/// The commands for topics, records, groups, transactions, users, ACLs, quotas and configs also work against Apache Kafka.
/// Only Chronik can bring a deleted topic back.
///
/// Without -b, --command-config or --profile, a command uses the profile that CHRONIK_PROFILE names. If that is not set,
/// it uses the current profile, then a running `chronik dev`, and then localhost:9092. With -b, it uses that profile
/// only if the profile has the same addresses.
///
/// The exit code is 0 for success, 1 for a failure, 2 for an invalid command line, and 3 if a command has found trouble.
#[derive(clap::Parser)]
#[command(name = "chronik", version = program::version::text())]
enum Task {
    /// Runs a local cluster in a temporary folder, until Ctrl-C
    Dev(dev::Args),
    /// Saves the addresses and the login of a cluster under a name
    #[command(subcommand)]
    Profile(profile::Task),
    /// Creates, shows, changes and deletes topics
    #[command(subcommand)]
    Topic(topic::Task),
    /// Sends each line of standard input as a record, with acks=-1 and without duplicates
    Produce(produce::Args),
    /// Prints records, and waits for more until Ctrl-C
    Consume(consume::Args),
    /// Shows consumer groups and share groups with their lag, and changes their offsets
    #[command(subcommand)]
    Group(group::Task),
    /// Shows and aborts transactions
    #[command(subcommand)]
    Transaction(transaction::Task),
    /// Manages the users who log in with SCRAM
    #[command(subcommand)]
    User(user::Task),
    /// Says what users may do
    #[command(subcommand)]
    Acl(acl::Task),
    /// Limits the rates of users and clients
    #[command(subcommand)]
    Quota(quota::Task),
    /// Shows the busiest clients, topics and shards (exit code 3 if a broker's figures are missing)
    Top(top::Args),
    /// Shows the brokers' settings, and changes them while the brokers run
    #[command(subcommand)]
    Config(config::Task),
    /// Copies a running Kafka cluster with the same offsets, and takes its place
    #[command(subcommand)]
    TakeOver(take_over::Task),
    /// Shows brokers, waits for them, removes them, and chooses the voters
    #[command(subcommand)]
    Broker(broker::Task),
    #[command(flatten)]
    Operator(operator::Task),
    /// Draws where a broker on this machine spends its CPU time, with perf (exit code 3 if many stacks are broken)
    Flamegraph(flamegraph::Args),
    /// Collects what a bug report needs into one file, without secrets or records
    BugReport(bug_report::Args),
    /// Prints the script with which a shell completes commands and flags
    Completions {
        /// The shell
        shell: program::Shell,
    },
}

impl Task {
    fn run(self) -> Outcome {
        match self {
            Task::Dev(args) => dev::run(&args),
            Task::Profile(task) => task.run(),
            Task::Topic(task) => task.run(),
            Task::Produce(args) => produce::run(&args),
            Task::Consume(args) => consume::run(&args),
            Task::Group(task) => task.run(),
            Task::Transaction(task) => task.run(),
            Task::User(task) => task.run(),
            Task::Acl(task) => task.run(),
            Task::Quota(task) => task.run(),
            Task::Top(args) => top::run(&args),
            Task::Config(task) => task.run(),
            Task::Broker(task) => task.run(),
            Task::TakeOver(task) => task.run(),
            Task::Operator(task) => task.run(),
            Task::Flamegraph(args) => flamegraph::run(&args),
            Task::BugReport(args) => bug_report::run(&args),
            Task::Completions { shell } => terminal::say(program::completions(help::command(), shell)),
        }
    }
}

fn main() -> ExitCode {
    program::record_commit!();
    program::print_docs_if_asked(help::command);
    operator::exit_code("chronik", run())
}

fn run() -> Outcome {
    let words = help::with_flags_last(std::env::args_os().collect());
    program::refuse_secrets_among(&words, help::command);
    if words.len() < 2 {
        return terminal::say(help::OVERVIEW);
    }
    let mut matches = help::command().try_get_matches_from(&words).unwrap_or_else(|error| program::exit_with(&error));
    if let Some(name) = profile::implied_by(&matches)? {
        matches = help::with_default_profile(help::command(), name.leak()).get_matches_from(words);
    }
    Task::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).run()
}
