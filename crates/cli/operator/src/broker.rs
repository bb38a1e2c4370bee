//! `chronik broker`: the members of the cluster.

mod demote;
mod dirs;
mod finish_upgrade;
mod list;
mod quorum;
mod remove;
pub(crate) mod voters;
mod wait;

use crate::Outcome;

#[derive(Debug, clap::Subcommand)]
pub enum Task {
    /// Lists the brokers with their state, partitions and disk space
    List(list::Args),
    /// Lists the data directories (exit code 3 if one has failed, is full or is not known)
    Dirs(dirs::Args),
    /// Waits until a broker may stop, or is ready again
    Wait(wait::Args),
    /// Moves a broker's leaderships to other brokers, and keeps its replicas
    Demote(demote::Demotion),
    /// Lets a demoted broker lead again
    Promote(demote::Args),
    /// Moves all replicas off a broker, which may be down, and removes it from the cluster
    Remove(remove::Args),
    /// Shows which brokers vote on the metadata, and the metadata level
    Voters(quorum::Args),
    /// Gives a broker a vote on the metadata
    AddVoter(voters::Args),
    /// Takes a broker's vote away; it stays in the cluster
    RemoveVoter(voters::Removal),
    /// Raises the metadata level; no broker can go back to an earlier build afterwards
    FinishUpgrade(finish_upgrade::Args),
}

impl Task {
    pub fn run(self) -> Outcome {
        match self {
            Task::List(args) => list::run(&args),
            Task::Dirs(args) => dirs::run(&args),
            Task::Wait(args) => wait::run(&args),
            Task::Demote(args) => demote::demote(&args),
            Task::Promote(args) => demote::promote(&args),
            Task::Remove(args) => remove::run(&args),
            Task::Voters(args) => quorum::run(&args),
            Task::AddVoter(args) => voters::add(&args),
            Task::RemoveVoter(args) => voters::remove(&args),
            Task::FinishUpgrade(args) => finish_upgrade::run(&args),
        }
    }
}
