//! `chronik topic`: the table of its commands.

mod change;
mod destroy;
mod restore;
mod show;
mod usage;

use operator::{Outcome, deleted};

use crate::{consume, produce};

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Creates topics
    Create(change::Create),
    /// Lists the topics
    List(show::List),
    /// Shows a topic's partitions, offsets and configs
    Describe(show::Describe),
    /// Adds partitions to a topic, or changes its configs
    Alter(change::Alter),
    /// Deletes the oldest records of a topic for good
    Trim(destroy::Trim),
    /// Deletes topics
    Delete(destroy::Delete),
    /// Brings a deleted topic back, with its records and configs
    Undelete(deleted::UndeleteArgs),
    /// Makes the deletion of a topic final, and frees its space
    Purge(deleted::PurgeArgs),
    /// Lists the tiered topics in the store, or creates one again from there
    Restore(restore::Restore),
    // Users of other tools look for these two here.
    #[command(hide = true)]
    Produce(produce::Args),
    #[command(hide = true)]
    Consume(consume::Args),
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::Create(args) => args.run(),
            Task::List(args) => args.run(),
            Task::Describe(args) => args.run(),
            Task::Alter(args) => args.run(),
            Task::Trim(args) => args.run(),
            Task::Delete(args) => args.run(),
            Task::Undelete(args) => deleted::undelete(&args),
            Task::Purge(args) => deleted::purge(&args),
            Task::Restore(args) => args.run(),
            Task::Produce(args) => produce::run(&args),
            Task::Consume(args) => consume::run(&args),
        }
    }
}
