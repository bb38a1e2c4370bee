//! The two clusters of a part, and `chronik take-over` between them.
//!
//! Invariants: the output of every program, also of the brokers, ends up in the part's folder of logs.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use harness::cluster::Cluster;
use harness::process::Process;
use project::build::COMMAND;
use project::command::command;

use super::NAME;
use crate::logs;

pub(super) const KAFKA_PORT: u16 = 19_092;
/// How long a program or a condition may take on a busy machine.
pub(super) const LIMIT: Duration = Duration::from_secs(180);
pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// Both kinds of brokers get these. The defaults only make a test wait.
pub(super) const QUICK: [&str; 3] =
    ["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0"];

pub(super) struct Clusters {
    pub kafka: Cluster,
    pub chronik: Cluster,
    /// Further arguments of every subcommand.
    pub arguments: Vec<String>,
    logs: PathBuf,
}

impl Clusters {
    pub(super) fn new(part: &str, kafka: Cluster, chronik: Cluster) -> Result<Self> {
        Ok(Self { kafka, chronik, arguments: Vec::new(), logs: logs(&format!("{NAME}/{part}"))? })
    }

    /// The bootstrap servers of Kafka and of Chronik.
    pub(super) fn addresses(&self) -> [String; 2] {
        [self.kafka.bootstrap(), self.chronik.bootstrap()]
    }

    /// `chronik take-over` with a subcommand and its options, which are separated by spaces.
    pub(super) fn command(&self, words: &str) -> Command {
        let [from, to] = self.addresses();
        let mut command = command(COMMAND.path(), [NAME]);
        command.args(words.split(' ')).args(["--from", &from, "-b", &to]).args(&self.arguments);
        command
    }

    /// Runs a subcommand, which must succeed. Returns its output.
    pub(super) fn take_over(&self, words: &str) -> Result<String> {
        finish(self.start_subcommand(words)?).with_context(|| format!("{NAME} {words}"))
    }

    /// Runs a subcommand, and returns its exit status and output.
    pub(super) fn attempt(&self, words: &str) -> Result<(ExitStatus, String)> {
        let mut process = self.start_subcommand(words)?;
        Ok((process.wait(LIMIT).with_context(|| process.log_tail())?, process.log()))
    }

    pub(super) fn start_subcommand(&self, words: &str) -> Result<Process> {
        self.start(words.split(' ').next().unwrap_or(words), self.command(words))
    }

    /// Promotes the topics. The copier must then end by itself, and `verify` must find no difference.
    pub(super) fn promote(&self, copier: Process) -> Result<()> {
        self.take_over("promote --yes --watch 1 --timeout 120")?;
        finish(copier).context("the copier, after the promotion")?;
        self.take_over("verify").map(drop)
    }

    /// Starts a program. Its log has this name, after a number that gives the order of the starts.
    pub(super) fn start(&self, name: &str, command: Command) -> Result<Process> {
        let number = fs::read_dir(&self.logs)?.count();
        let mut process = Process::new(command, self.logs.join(format!("{number:03}-{name}.log")))?;
        process.start()?;
        Ok(process)
    }
}

impl Drop for Clusters {
    fn drop(&mut self) {
        for (name, cluster) in [("kafka", &mut self.kafka), ("chronik", &mut self.chronik)] {
            for (id, broker) in (1..).zip(&mut cluster.brokers) {
                // An orderly stop of all of Kafka's nodes waits in vain for a controller.
                broker.kill_if_running();
                let _unsaved = fs::write(self.logs.join(format!("{name}-{id}.log")), broker.log());
            }
        }
    }
}

/// Waits for a program, which must succeed. Returns its output.
pub(super) fn finish(mut process: Process) -> Result<String> {
    let status = process.wait(LIMIT).with_context(|| process.log_tail())?;
    ensure!(status.success(), "it ended with {status}:\n{}", process.log_tail());
    Ok(process.log())
}

/// Repeats an attempt until it succeeds, but fails at once if one of these programs ends.
pub(super) fn while_running<T>(programs: &mut [&mut Process], mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last_error = "no attempt was made".to_owned();
    let outcome = harness::poll(LIMIT, PAUSE, "the attempt succeeds", || {
        for program in programs.iter_mut() {
            ensure!(program.is_running(), "{:?} has ended:\n{}", program.command, program.log_tail());
        }
        Ok(attempt().inspect_err(|error| last_error = format!("{error:#}")).ok())
    });
    outcome.map_err(|error| anyhow!("{error:#}\nthe last attempt: {last_error}"))
}
