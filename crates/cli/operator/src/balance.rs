//! `chronik balance`: the controller's balancer.

mod mode;
mod plan;
mod unpin;

use crate::Outcome;

#[derive(Debug, clap::Subcommand)]
pub enum Task {
    /// Shows what the balancer will move or advises to move, and what is stuck
    Plan(plan::Args),
    /// Sets the balancer's mode, and ends its pause after a move by hand
    Mode(mode::Args),
    /// Lets the balancer move a topic that was created with explicit replicas
    Unpin(unpin::Args),
}

impl Task {
    pub fn run(self) -> Outcome {
        match self {
            Task::Plan(args) => plan::run(&args),
            Task::Mode(args) => mode::run(&args),
            Task::Unpin(args) => unpin::run(&args),
        }
    }
}
