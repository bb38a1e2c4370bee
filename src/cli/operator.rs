//! The operator's subcommands: their table, their common flags, and how they end.
//!
//! *Which core*: the main thread of a process that runs no broker.
//! *Invariants*: results go to standard output, progress and errors to standard error. What changes the cluster goes
//! through Kafka's admin APIs, never through the admin listener.
//!
//! To add a subcommand, write a file beside this one with `Args` and `run`, and add a variant to [`Task`] and an arm to
//! [`Task::run`].

use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use serde::Serialize;

use super::client::Client;
use super::table::printable;
use super::{
    accept_loss, balance, brokers, convert, deleted, fail_over, finish_upgrade, health, init_secure, moves, partitions,
    plan, recover_metadata, remove_node, set_aside, switch_site, voters,
};

/// The exit code of a subcommand that has worked, and has found trouble. 1 is a failure, 2 an invalid command line.
pub(super) const TROUBLE_EXIT_CODE: u8 = 3;

#[derive(Debug, clap::Subcommand)]
enum Task {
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
    /// Makes a stopped broker the only voter, after the majority of the voters is lost for good
    RecoverMetadata(recover_metadata::Args),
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
    fn run(self) -> Outcome {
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
            Task::RecoverMetadata(args) => recover_metadata::run(&args),
            Task::Deleted(args) => deleted::list(&args),
            Task::Undelete(args) => deleted::undelete(&args),
            Task::Purge(args) => deleted::purge(&args),
            Task::Convert(args) => convert::run(&args),
            Task::InitSecure(args) => init_secure::run(&args),
        }
    }
}

/// A subcommand with its arguments.
#[derive(Debug)]
pub struct Operation(Task);

impl Operation {
    pub(super) fn add_all_to(command: clap::Command) -> clap::Command {
        <Task as clap::Subcommand>::augment_subcommands(command)
    }

    /// `None` if the command line names none of these subcommands.
    pub(super) fn of(matches: &clap::ArgMatches) -> Option<Result<Operation, clap::Error>> {
        let is_ours = matches.subcommand_name().is_some_and(<Task as clap::Subcommand>::has_subcommand);
        is_ours.then(|| <Task as clap::FromArgMatches>::from_arg_matches(matches).map(Operation))
    }

    pub fn run(self) -> ExitCode {
        match self.0.run() {
            Ok(Verdict::Fine) => ExitCode::SUCCESS,
            Ok(Verdict::Trouble) => ExitCode::from(TROUBLE_EXIT_CODE),
            Err(failure) => {
                failure.to_string().lines().for_each(|line| note(format_args!("chronik-server: {line}")));
                ExitCode::FAILURE
            }
        }
    }
}

pub(super) type Outcome = Result<Verdict, Failure>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Fine,
    Trouble,
}

impl Verdict {
    pub(super) fn fine_if(is_fine: bool) -> Verdict {
        if is_fine { Verdict::Fine } else { Verdict::Trouble }
    }
}

/// Why a subcommand has not done its work.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// No broker has answered, or the answer says to try again. A change may have taken effect.
    #[error("{0}")]
    Transient(String),
    /// Trying again will not help.
    #[error("{0}")]
    Final(String),
}

// The flags of every subcommand that talks to a cluster. (A doc comment would replace the subcommand's help.)
#[derive(Debug, clap::Args)]
pub(super) struct Common {
    /// Kafka listeners of one or more brokers; the first that answers is used [default: bootstrap.servers of
    /// --command-config, else localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT,..")]
    #[arg(value_delimiter = ',', value_parser = address)]
    bootstrap_server: Vec<String>,
    /// How long to wait for each response
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,
    /// A client's properties file with the settings for TLS and SASL, in Java's or librdkafka's form
    #[arg(long, value_name = "FILE", value_parser = |path: &str| login::Settings::read(path.as_ref()))]
    command_config: Option<login::Settings>,
    /// Prints the result as JSON
    #[arg(long)]
    json: bool,
}

impl Common {
    pub(super) fn client(&self) -> Client {
        let settings = self.command_config.clone().unwrap_or_default();
        let addresses = match (&self.bootstrap_server[..], settings.bootstrap_servers()) {
            ([], []) => vec!["localhost:9092".to_owned()],
            ([], given) | (given, _) => given.to_vec(),
        };
        Client::new(addresses, Duration::from_secs(self.timeout), settings)
    }

    pub(super) fn print(&self, result: &(impl Serialize + Display)) {
        print(result, self.json);
    }
}

/// Prints a result. Its text ends with a line break.
pub(super) fn print(result: &(impl Serialize + Display), as_json: bool) {
    let text = match as_json {
        true => serde_json::to_string_pretty(result).expect("plain data can be written") + "\n",
        false => result.to_string(),
    };
    // An error is ignored: the reader of a pipe may have closed it early.
    let _ = std::io::stdout().write_all(text.as_bytes());
}

/// Prints one line to standard error.
pub(super) fn note(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{}", printable(&line.to_string()));
}

#[expect(clippy::disallowed_methods, reason = "the simulator runs no subcommands")]
pub(super) fn pause(time: Duration) {
    std::thread::sleep(time);
}

fn address(text: &str) -> Result<String, &'static str> {
    match text.trim().rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(text.trim().to_owned()),
        _ => Err("give a host and a port, such as localhost:9092"),
    }
}
