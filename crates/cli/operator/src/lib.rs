//! The operator's commands, which `chronik` and `chronik-server` both have, and what all commands are built from.
//!
//! *Invariants*: what changes the cluster goes through Kafka's admin APIs, never through the admin listener.
//!
//! To add a command, write a file beside this one with `Args` and `run`, and add a variant to [`Task`] and an arm to
//! [`Task::run`].

mod accept_loss;
mod balance;
mod brokers;
mod common;
mod consent;
mod convert;
pub mod deleted;
mod fail_over;
mod finish_upgrade;
mod health;
pub mod init_secure;
mod moves;
mod outcome;
mod partitions;
mod plan;
pub mod profiles;
mod remove_node;
mod set_aside;
mod sites;
mod survey;
mod switch_site;
pub mod table;
pub mod units;
mod voters;

pub use common::{Common, address};
pub use consent::Consent;
pub use kafka_client::Failure;
pub use outcome::{Outcome, TROUBLE_EXIT_CODE, Verdict, exit_code, note, print};
pub use survey::asynchronous_replicas;

#[derive(Debug, clap::Subcommand)]
pub enum Task {
    /// Says whether a cluster is healthy, and if not, why (exit code 3)
    Health(health::Args),
    /// Lists the brokers with their state, partitions and disk space
    Brokers(brokers::Args),
    /// Lists the partitions that are in trouble (exit code 3 if there are any)
    Partitions(partitions::Args),
    /// Lists the replicas that are being moved, with their progress
    Moves(moves::Args),
    /// Shows what the balancer will move or advises to move, and what is stuck
    Plan(plan::Args),
    /// Sets the balancer's mode
    Balance(balance::Args),
    /// Moves all replicas off a broker, which may be down, and removes it from the cluster
    RemoveNode(remove_node::Args),
    /// Gives a broker a vote on the metadata
    AddVoter(voters::Args),
    /// Takes a broker's vote away; it stays in the cluster
    RemoveVoter(voters::Args),
    /// Moves the leaders and the voters to another site; nothing is lost
    SwitchSite(switch_site::Args),
    /// Lets a site take over from one that is lost; records that it does not have yet are lost
    FailOver(fail_over::Args),
    /// Raises the metadata level; no broker can go back to an earlier build afterwards
    FinishUpgrade(finish_upgrade::Args),
    /// Lets a partition go on without damaged offsets that no replica has any more
    AcceptLoss(accept_loss::Args),
    /// Lists the deleted topics that can still be brought back
    Deleted(deleted::ListArgs),
    /// Brings a deleted topic back, with its records and configs
    Undelete(deleted::UndeleteArgs),
    /// Makes the deletion of a topic final, and frees its space
    Purge(deleted::PurgeArgs),
    /// Lists the records that brokers have set aside; brings them back, or discards them
    SetAside(set_aside::Args),
    /// Prints a settings file for Kafka's server.properties (exit code 3 if you must complete it)
    Convert(convert::Args),
    /// Writes keys, a first user and settings for a secure broker or cluster
    InitSecure(init_secure::Args),
}

impl Task {
    pub fn run(self) -> Outcome {
        match self {
            Task::Health(args) => health::run(&args),
            Task::Brokers(args) => brokers::run(&args),
            Task::Partitions(args) => partitions::run(&args),
            Task::AcceptLoss(args) => accept_loss::run(&args),
            Task::SetAside(args) => set_aside::run(&args),
            Task::Moves(args) => moves::run(&args),
            Task::Plan(args) => plan::run(&args),
            Task::Balance(args) => balance::run(&args),
            Task::RemoveNode(args) => remove_node::run(&args),
            Task::AddVoter(args) => voters::run(&args, true),
            Task::RemoveVoter(args) => voters::run(&args, false),
            Task::SwitchSite(args) => switch_site::run(&args),
            Task::FailOver(args) => fail_over::run(&args),
            Task::FinishUpgrade(args) => finish_upgrade::run(&args),
            Task::Deleted(args) => deleted::list(&args),
            Task::Undelete(args) => deleted::undelete(&args),
            Task::Purge(args) => deleted::purge(&args),
            Task::Convert(args) => convert::run(&args),
            Task::InitSecure(args) => init_secure::run(&args),
        }
    }
}
