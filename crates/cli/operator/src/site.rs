//! `chronik site`: which data centre leads.

mod fail_over;
mod steps;
mod switch;

use crate::Outcome;

#[derive(Debug, clap::Subcommand)]
pub enum Task {
    /// Moves the leaders and the voters to another site; nothing is lost
    Switch(switch::Args),
    /// Lets a site take over from one that is lost; records that it does not have yet are lost
    ///
    /// Make sure that no client can reach the lost site, and stop all clients. If the lost site had the majority of the
    /// voters, run `chronik-server recover-metadata` first. See docs/operate/sites.md.
    FailOver(fail_over::Args),
}

impl Task {
    pub fn run(self) -> Outcome {
        match self {
            Task::Switch(args) => switch::run(&args),
            Task::FailOver(args) => fail_over::run(&args),
        }
    }
}
