//! The operator's commands, and what all commands are built from.
//!
//! *Invariants*: what changes the cluster goes through Kafka's admin APIs, never through the admin listener.
//!
//! Each noun has a module with its verbs, and each verb a file with `Args` and `run`.

mod balance;
pub mod broker;
mod common;
mod consent;
mod convert;
pub mod deleted;
mod health;
pub mod init_secure;
mod outcome;
mod partition;
mod progress;
mod site;
mod survey;
pub mod table;

pub use common::{Common, address};
pub use consent::Consent;
pub use kafka_client::Failure;
pub use outcome::{Outcome, exit_code};
pub use program::output::{TROUBLE_EXIT_CODE, Verdict, note, print};
pub use survey::asynchronous_replicas;

// `chronik` adds `broker::Task` itself, because it has one more verb for it.
#[derive(Debug, clap::Subcommand)]
pub enum Task {
    /// Says whether a cluster is healthy, and if not, why (exit code 3)
    Health(health::Args),
    /// Shows partitions in trouble, moves replicas, and elects leaders
    #[command(subcommand)]
    Partition(partition::Task),
    /// Shows and steers the balancer
    #[command(subcommand)]
    Balance(balance::Task),
    /// Moves the leaders to another data centre
    #[command(subcommand)]
    Site(site::Task),
    /// Prints a settings file for Kafka's server.properties (exit code 3 if you must complete it)
    Convert(convert::Args),
    /// Writes keys, a first user and settings for a secure broker or cluster
    InitSecure(init_secure::Args),
}

impl Task {
    pub fn run(self) -> Outcome {
        match self {
            Task::Health(args) => health::run(&args),
            Task::Partition(task) => task.run(),
            Task::Balance(task) => task.run(),
            Task::Site(task) => task.run(),
            Task::Convert(args) => convert::run(&args),
            Task::InitSecure(args) => init_secure::run(&args),
        }
    }
}
