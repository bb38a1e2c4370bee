//! The sections of a bug report that describe the cluster. Each is the output of another subcommand of `chronik`.
//!
//! *Why child processes*: each subcommand then has a time limit, and all of them wait for an unresponsive broker at the
//! same time.

use std::io::{self, Write};
use std::process::Command;
use std::thread;

use operator::Common;

use super::{Section, SectionText, capture};

const REPORTED_SUBCOMMANDS: [&str; 11] = [
    "health --json",
    "top --json",
    "broker list",
    "broker voters",
    "partition list --all",
    "partition moves",
    "balance plan",
    "topic list",
    "group list",
    "transaction list",
    "quota list",
];
/// A subcommand may run for this many times `--timeout`, because it makes several requests and each may use up the
/// timeout.
const SUBCOMMAND_TIMEOUT_FACTOR: u32 = 4;

pub(super) fn sections(common: &Common) -> Vec<Section> {
    let cluster = match common.cluster() {
        Ok(cluster) => cluster,
        Err(failure) => return vec![Section::new("the cluster's health and state", Err(failure.to_string()))],
    };
    let settings = cluster.broker_ids().into_iter().map(|id| format!("config list --broker {id}"));
    let lines = REPORTED_SUBCOMMANDS.map(str::to_owned).into_iter().chain(settings);
    thread::scope(|scope| {
        let start =
            |line: String| scope.spawn(move || Section::new(format!("chronik {line}"), run_subcommand(&line, common)));
        let running = Vec::from_iter(lines.map(start));
        running.into_iter().map(|thread| thread.join().expect("it does not panic")).collect()
    })
}

fn run_subcommand(line: &str, common: &Common) -> SectionText {
    let mut command = subcommand_with_login(line, common).map_err(|error| error.to_string())?;
    command.arg(format!("--timeout={}", common.timeout.as_secs()));
    capture::program_output(
        &mut command,
        capture::LOCAL_PROGRAM_TIME_MAX.max(common.timeout * SUBCOMMAND_TIMEOUT_FACTOR),
    )
}

/// Prepares the subcommand `line` as a child process. The child reads the credentials from its standard input, so that
/// they show neither in its arguments nor on a disk.
fn subcommand_with_login(line: &str, common: &Common) -> io::Result<Command> {
    let mut properties = capture::memory_file()?;
    properties.write_all(common.settings().to_properties(&common.addresses(), None).expose().as_bytes())?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(line.split(' ')).arg("--command-config=/dev/stdin").stdin(properties);
    Ok(command)
}
