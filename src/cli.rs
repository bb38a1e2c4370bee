//! The command line: flags and subcommands, generated from the tables of settings.
//!
//! *Which core*: the main thread.
//! *Invariants*: a flag means the same before and after the subcommand; all errors are reported before anything starts.
//! *Not here*: what settings mean (`config`), the commands that manage a cluster (the program `chronik`).
//! *Why not clap's derive*: the setting's row already has a flag's name, text and check.

mod check;
pub mod log;
mod recover_metadata;

use std::ffi::OsString;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches, Subcommand};
use config::cluster::Mode;
use config::process::{Machine, ProcessSettings};
use config::value::Kind;
use config::{CONFIG_VARIABLE, Config, ConfigErrors, Given, Origin, Setting, Sources, VARIABLE_PREFIX, reference};

use check::Check;

#[derive(Debug)]
pub enum Action {
    Run(Box<Config>),
    Print(String),
    /// Run a subcommand that runs no broker.
    Operate(Tool),
}

/// A subcommand that runs no broker.
#[derive(Debug)]
pub enum Tool {
    /// Takes the settings of a broker.
    Check(Box<Check>),
    Other(Box<Operation>),
}

impl Tool {
    pub fn run(self) -> ExitCode {
        match self {
            Tool::Check(check) => check.run(),
            Tool::Other(operation) => {
                let outcome = match *operation {
                    Operation::Convert(words) => Err(words.pass_to_chronik("convert")),
                    Operation::InitSecure(words) => Err(words.pass_to_chronik("init-secure")),
                    Operation::RecoverMetadata(args) => recover_metadata::run(&args),
                };
                program::output::exit_code("chronik-server", outcome)
            }
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum Operation {
    /// Runs `chronik convert`, which prints a settings file for Kafka's server.properties
    Convert(Words),
    /// Runs `chronik init-secure`, which writes keys, a first user and settings for a secure broker or cluster
    InitSecure(Words),
    /// Makes a stopped broker the only voter, after the majority of the voters is lost for good
    RecoverMetadata(recover_metadata::Args),
}

/// The command line of a subcommand that the program `chronik` runs.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub struct Words {
    /// The arguments, which --help lists
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    arguments: Vec<OsString>,
}

impl Words {
    /// Replaces this process, and returns only the reason why it cannot.
    fn pass_to_chronik(&self, subcommand: &str) -> String {
        let chronik = std::env::current_exe().unwrap_or_default().with_file_name("chronik");
        let error = std::process::Command::new(&chronik).arg(subcommand).args(&self.arguments).exec();
        format!("cannot run {}, which has the command {subcommand}: {error}", chronik.display())
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// Unknown or missing arguments; also `--help` and `--version`, which clap prints.
    #[error(transparent)]
    Usage(#[from] clap::Error),
    #[error("{}: {error}", auth::misplaced::shown(path))]
    File {
        /// The path, as the user wrote it.
        path: PathBuf,
        error: std::io::Error,
    },
    #[error("environment {0}: it is not UTF-8")]
    NotText(String),
    #[error("flag --{0}: it is given twice, before and after the subcommand")]
    Twice(String),
    #[error(transparent)]
    Settings(#[from] ConfigErrors),
}

/// What `-h` prints.
pub const OVERVIEW: &str = "\
A Kafka-protocol broker whose acknowledged records are on the disk.

Usage: chronik-server COMMAND [OPTIONS]

  run               Runs a broker: of a cluster if the settings name one, else by itself
  check             Checks whether this machine can run a broker with these settings
  recover-metadata  Makes a stopped broker the only voter, after a majority is lost

Settings:
  --config FILE             Reads settings from a TOML file
  --set NAME=VALUE          Sets one of Kafka's broker settings
  --data-dir DIR            Where the broker stores its data [default: ./data]
  --kafka-port N            The port for clients [default: 9092]
  --advertised-addr HOST    The host that clients connect to [default: localhost]

In a cluster:
  --node-id N               The number of this broker
  --raft-addr ADDRESS:PORT  Where it listens for the other brokers
  --peers ID@HOST:PORT,..   The other brokers
  --bootstrap               Creates the cluster, if no peer has data

Example: chronik-server run --config /etc/chronik/chronik.toml

--help lists every command and flag. The program `chronik` manages topics, users and brokers.
";

const RUN: &str = "run";
const STANDALONE: &str = "standalone";
const RAFT_CLUSTER: &str = "raft-cluster";

/// Builds the clap command, which is used for parsing and for the help text.
pub fn command() -> Command {
    let root = Command::new("chronik-server")
        .version(program::version::text())
        .about("A Kafka-protocol broker whose acknowledged records are on the disk.")
        .after_help(
            "Every setting may also stand in a TOML file (--config) and in the environment (CHRONIK_ and its name in \
             capitals, _ for - and .); flags win over the environment, the environment over the file. The program \
             `chronik` manages topics, users and brokers.",
        )
        .subcommand_value_name("COMMAND")
        .subcommand_help_heading("Commands");
    let run = Command::new(RUN).about("Runs a broker: of a cluster if the settings name one, else by itself");
    let standalone = Command::new(STANDALONE).about("Runs a broker by itself");
    let raft_cluster =
        Command::new(RAFT_CLUSTER).about("Runs a broker of a cluster (--raft-addr, --peers, --bootstrap)");
    let root = with_arguments(root).subcommands([run, standalone, raft_cluster, check::command()].map(with_arguments));
    Operation::augment_subcommands(root)
}

/// Adds every flag: the root and the subcommands that run or check a broker accept all of them.
fn with_arguments(command: Command) -> Command {
    let flags = ProcessSettings::TABLE.iter().flat_map(arguments).map(|flag| {
        let is_rare = !OVERVIEW.contains(&format!("--{} ", flag.get_id()));
        flag.hide_short_help(is_rare)
    });
    command
        .args(flags)
        .arg(Arg::new("config").long("config").value_name("FILE").help("Reads settings from a TOML file"))
        .arg(
            Arg::new("set")
                .long("set")
                .value_name("NAME=VALUE")
                .action(ArgAction::Append)
                .help("Sets one of Kafka's broker settings, such as num.partitions=3; may be given many times"),
        )
        .arg(flag("print-config", "Prints every setting, its value and where it comes from, and ends"))
        .arg(flag("print-reference", "Prints the reference of flags, variables, settings and metrics"))
}

/// A setting's flags: one with a value, or `--name` and `--no-name` for a boolean.
fn arguments(setting: &'static Setting) -> Vec<Arg> {
    let help = setting.doc.trim();
    if matches!(setting.kind, Kind::Bool) {
        let on = flag(setting.name, help).overrides_with(setting.off);
        let off = match setting.name {
            "pin" => "Does not pin executors to processors",
            "partition-metrics" => "Does not show metrics for each partition",
            "bootstrap" => "Does not create a cluster, but waits until the peers have created one",
            "replace" => "Takes over an id only at the earlier broker's address, with an empty data directory",
            "hold-upgrade" => "Lets the metadata level rise once all brokers support a higher one",
            name => unreachable!("--no-{name} has no help"),
        };
        return vec![on, flag(setting.off, off).overrides_with(setting.name)];
    }
    let help = setting.default.map_or_else(|| help.to_owned(), |default| format!("{help} [default: {default}]"));
    let name = match setting.kind {
        Kind::Int(_) | Kind::Long(_) => "N",
        _ if setting.name == "raft-addr" => "ADDRESS:PORT",
        _ if matches!(setting.name, "metadata-archive" | "remote-storage") => "URL",
        _ if setting.name == "peers" => "ID@HOST:PORT,..",
        _ if setting.name.ends_with("-addr") => "HOST",
        _ if setting.name.ends_with("-dir") => "DIR",
        _ => "VALUE",
    };
    vec![Arg::new(setting.name).long(setting.name).value_name(name).help(help).allow_hyphen_values(true)]
}

fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// Reads the command line, the environment and the file. `args` begins with the program's name.
pub fn parse(
    args: impl IntoIterator<Item = OsString>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    machine: &Machine,
) -> Result<Action, CliError> {
    let matches = command().try_get_matches_from(args)?;
    if matches.subcommand_name().is_some_and(Operation::has_subcommand) {
        let is_given = |id: &&clap::Id| matches.value_source(id.as_str()) == Some(ValueSource::CommandLine);
        if let Some(flag) = matches.ids().find(is_given) {
            let why = format!("--{flag} is for running a broker; give a subcommand's flags after its name");
            return Err(command().error(clap::error::ErrorKind::ArgumentConflict, why).into());
        }
        return Ok(Action::Operate(Tool::Other(Box::new(Operation::from_arg_matches(&matches)?))));
    }
    let levels: Vec<&ArgMatches> =
        [Some(&matches), matches.subcommand().map(|(_, after)| after)].into_iter().flatten().collect();
    let asks = |name: &str| levels.iter().any(|level| level.get_flag(name));
    if asks("print-reference") {
        return Ok(Action::Print(reference::markdown()));
    }
    let variables = variables(environment)?;
    let file = match config_file(&levels, &variables)? {
        Some(path) => match fs::read_to_string(&path) {
            Ok(text) => Some((path, text)),
            Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                let why = "it is not UTF-8: save it as UTF-8. If it is Kafka's server.properties, convert it: \
                           chronik convert FILE > chronik.toml";
                return Err(CliError::File { path, error: std::io::Error::other(why) });
            }
            Err(error) => return Err(CliError::File { path, error }),
        },
        None => None,
    };
    let mode = match matches.subcommand_name() {
        Some(STANDALONE) => Some(Mode::Standalone),
        Some(RAFT_CLUSTER) => Some(Mode::Cluster),
        _ => None,
    };
    let settings_file = file.as_ref().map(|(path, _)| path.clone());
    let config = Config::load(&Sources { file, variables, flags: flags(&levels)?, mode }, machine)?;
    if asks("print-config") {
        return Ok(Action::Print(config.print()));
    }
    if let Some(matches) = matches.subcommand_matches(check::NAME) {
        return Ok(Action::Operate(Tool::Check(Box::new(Check::new(config, settings_file, matches)))));
    }
    if matches.subcommand().is_none() {
        let why = "say what to run: `chronik-server standalone`, `raft-cluster`, or `run` for either (see --help)";
        return Err(command().error(clap::error::ErrorKind::MissingSubcommand, why).into());
    }
    Ok(Action::Run(Box::new(config)))
}

/// The processors that this process may use.
pub fn machine() -> Machine {
    Machine {
        topology: runtime::topology::Topology::of_this_process(),
        processors: runtime::usable_processors(),
        memory_bytes: runtime::Rt::Ring.memory_bytes(),
    }
}

/// The variables with our prefix, as text.
fn variables(environment: impl IntoIterator<Item = (OsString, OsString)>) -> Result<Vec<(String, String)>, CliError> {
    let ours = environment.into_iter().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    let ours = ours.filter(|(name, _)| name.starts_with(VARIABLE_PREFIX));
    ours.map(|(name, value)| match value.into_string() {
        Ok(value) => Ok((name, value)),
        Err(_) => Err(CliError::NotText(name)),
    })
    .collect()
}

fn config_file(levels: &[&ArgMatches], variables: &[(String, String)]) -> Result<Option<PathBuf>, CliError> {
    let by_flag: Vec<&String> = levels.iter().filter_map(|level| level.get_one::<String>("config")).collect();
    if by_flag.len() > 1 {
        return Err(CliError::Twice("config".into()));
    }
    let by_variable = variables.iter().find(|(name, _)| name == CONFIG_VARIABLE).map(|(_, path)| path);
    Ok(by_flag.first().copied().or(by_variable).map(PathBuf::from))
}

/// Collects the settings given as flags, both before and after the subcommand.
fn flags(levels: &[&ArgMatches]) -> Result<Vec<Given>, CliError> {
    let mut given: Vec<Given> = Vec::new();
    for level in levels {
        for setting in ProcessSettings::TABLE {
            let Some((flag, text)) = flag_value(level, setting) else { continue };
            if given.iter().any(|earlier| earlier.name == setting.name) {
                return Err(CliError::Twice(setting.name.into()));
            }
            given.push(Given { name: setting.name.into(), text, origin: Origin::Flag(flag) });
        }
        for pair in level.get_many::<String>("set").into_iter().flatten() {
            given.push(set(pair)?);
        }
    }
    Ok(given)
}

fn flag_value(level: &ArgMatches, setting: &Setting) -> Option<(String, String)> {
    let name = setting.name;
    if matches!(setting.kind, Kind::Bool) {
        if level.get_flag(name) {
            return Some((format!("--{name}"), "true".into()));
        }
        return level.get_flag(setting.off).then(|| (format!("--{}", setting.off), "false".into()));
    }
    level.get_one::<String>(name).map(|text| (format!("--{name}"), text.clone()))
}

/// Parses `name=value` of `--set`. Only for Kafka's settings: the others have flags.
fn set(pair: &str) -> Result<Given, CliError> {
    // The rest may be a password.
    let shown = pair.split(['=', ':', ' ']).next().unwrap_or_default();
    let usage = |why: String| command().error(clap::error::ErrorKind::InvalidValue, format!("--set {shown}: {why}"));
    let (name, text) = pair.split_once('=').ok_or_else(|| usage("give it as NAME=VALUE".into()))?;
    let name = name.trim();
    if ProcessSettings::TABLE.iter().any(|setting| setting.name == name) {
        return Err(usage(format!("it has a flag of its own, --{name}")).into());
    }
    Ok(Given { name: name.into(), text: text.into(), origin: Origin::Flag(format!("--set {name}")) })
}

#[cfg(test)]
mod tests;
