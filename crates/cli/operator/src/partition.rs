//! `chronik partition`: where replicas are, and which of them leads.

mod accept_loss;
mod cancel;
pub(crate) mod elect;
mod file;
pub(crate) mod list;
pub(crate) mod moves;
mod reassign;
mod relocate;
mod replicate;
mod requests;
mod selection;
mod set_aside;
mod spread;
pub(crate) mod throttle;

use crate::Outcome;

#[derive(Debug, clap::Subcommand)]
pub enum Task {
    /// Lists the partitions that are in trouble (exit code 3 if there are any)
    List(list::Args),
    /// Moves replicas to other brokers, or to another data directory
    Move(relocate::Args),
    /// Lists the replicas that are being moved, with the rate and the time left
    Moves(moves::Args),
    /// Cancels moves; the replicas stay where they were
    Cancel(cancel::Args),
    /// Shows or limits the rate of moves between brokers
    Throttle(throttle::Args),
    /// Changes the replication factor of topics
    Replicate(replicate::Args),
    /// Elects the preferred leaders, or holds unclean elections (exit code 3 if one fails)
    Elect(elect::Args),
    /// Lets a partition go on without damaged offsets that no replica has any more
    AcceptLoss(accept_loss::Args),
    /// Lists the records that brokers have set aside; brings them back, or discards them
    SetAside(set_aside::Args),
}

impl Task {
    pub fn run(self) -> Outcome {
        match self {
            Task::List(args) => list::run(&args),
            Task::Move(args) => relocate::run(&args),
            Task::Moves(args) => moves::run(&args),
            Task::Cancel(args) => cancel::run(&args),
            Task::Throttle(args) => throttle::run(&args),
            Task::Replicate(args) => replicate::run(&args),
            Task::Elect(args) => elect::run(&args),
            Task::AcceptLoss(args) => accept_loss::run(&args),
            Task::SetAside(args) => set_aside::run(&args),
        }
    }
}
