//! The parts of a bug report that the cluster answers: the output of this program's other commands.
//!
//! *Why child processes*: each has a time limit, and all wait for a silent broker at the same time.

use std::io::{self, Write};
use std::process::Command;
use std::thread;

use operator::Common;

use super::{Content, Part, capture};

const COMMANDS: [&str; 11] = [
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
/// A command makes several requests, and each may use up the timeout.
const TIMEOUTS_PER_COMMAND: u32 = 4;

pub(super) fn parts(common: &Common) -> Vec<Part> {
    let cluster = match common.cluster() {
        Ok(cluster) => cluster,
        Err(failure) => return vec![Part::new("the cluster's health and state", Err(failure.to_string()))],
    };
    let settings = cluster.broker_ids().into_iter().map(|id| format!("config list --broker {id}"));
    let lines = COMMANDS.map(str::to_owned).into_iter().chain(settings);
    thread::scope(|scope| {
        let start = |line: String| scope.spawn(move || Part::new(format!("chronik {line}"), ask(&line, common)));
        let running = Vec::from_iter(lines.map(start));
        running.into_iter().map(|thread| thread.join().expect("it does not panic")).collect()
    })
}

fn ask(line: &str, common: &Common) -> Content {
    let mut command = with_login(line, common).map_err(|error| error.to_string())?;
    command.arg(format!("--timeout={}", common.timeout.as_secs()));
    capture::output(&mut command, capture::LOCAL_TIME_MAX.max(common.timeout * TIMEOUTS_PER_COMMAND))
}

/// The login reaches the command neither through its arguments nor through a disk.
fn with_login(line: &str, common: &Common) -> io::Result<Command> {
    let mut properties = capture::memory_file()?;
    properties.write_all(common.settings().to_properties(&common.addresses(), None).expose().as_bytes())?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(line.split(' ')).arg("--command-config=/dev/stdin").stdin(properties);
    Ok(command)
}
