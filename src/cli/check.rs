//! `chronik-server check`: whether this machine can run a broker with the given settings, and run it well.
//!
//! *Which core*: the main thread of a process that runs no broker.
//! *Invariants*: the check changes nothing, takes no lock, and creates no name in a data directory, so it may run as
//! any user and beside a broker. In the remote store, it writes one small object and deletes it.
//!
//! [`gather`] asks the system for [`facts`], [`judge`] turns them into findings without any I/O, and [`report`] prints
//! those.

mod facts;
mod gather;
mod judge;
mod report;
#[cfg(test)]
mod tests;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command};
use config::Config;
use program::output;

use super::flag;

pub(super) const NAME: &str = "check";

/// The subcommand, without the flags of a broker.
pub(super) fn command() -> Command {
    Command::new(NAME)
        .about("Checks whether this machine can run a broker with these settings (exit code 3 if not)")
        .arg(flag("no-disk-test", "Does not measure the disks, which takes a few seconds for each"))
        .arg(
            Arg::new("client-certificate")
                .long("client-certificate")
                .value_name("FILE")
                .action(ArgAction::Append)
                .help("Checks whether a client with this certificate and chain gets in; may be given many times"),
        )
        .arg(flag("json", "Prints the result as JSON"))
        .arg(flag("script", "Prints the advice as a shell script, and does not run it").conflicts_with("json"))
}

#[derive(Debug)]
pub struct Check {
    config: Config,
    settings_file: Option<PathBuf>,
    client_certificates: Vec<PathBuf>,
    tests_disks: bool,
    as_json: bool,
    prints_fix_script: bool,
}

impl Check {
    pub(super) fn new(config: Config, settings_file: Option<PathBuf>, matches: &ArgMatches) -> Check {
        let client_certificates = matches.get_many::<String>("client-certificate").into_iter().flatten();
        Check {
            config,
            settings_file,
            client_certificates: client_certificates.map(PathBuf::from).collect(),
            tests_disks: !matches.get_flag("no-disk-test"),
            as_json: matches.get_flag("json"),
            prints_fix_script: matches.get_flag("script"),
        }
    }

    pub(super) fn run(self) -> ExitCode {
        let facts = gather::all(&self);
        let mut report = judge::all(&self.config, &facts);
        report.is_coloured = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        match self.prints_fix_script {
            true => output::print(&report.fix_script(), false),
            false => output::print(&report, self.as_json),
        }
        output::exit_code("chronik-server", Ok(output::Verdict::fine_if(report.failures == 0)))
    }
}
