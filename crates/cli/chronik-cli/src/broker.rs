//! `chronik broker`: the verbs of the crate `operator`, and `log-level`.

use operator::Outcome;

use crate::log_level;

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    #[command(flatten)]
    Operator(operator::broker::Task),
    /// Shows what the brokers log, or changes it until they restart
    LogLevel(log_level::Args),
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::Operator(task) => task.run(),
            Task::LogLevel(args) => log_level::run(&args),
        }
    }
}
