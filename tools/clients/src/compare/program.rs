//! Runs the program that implements the patterns of one client library. A single process runs all these patterns, so
//! that no measurement includes the start of a process.
//!
//! The program reads lines of `PATTERN BOOTSTRAP GROUP RECORDS`. A pattern may read the topic `GROUP-in`, which has that
//! many records, and write `GROUP-out`. The answer is a line with the number of records that the pattern has handled,
//! and the milliseconds from the first of them to the last. Any error ends the program.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, Result};
use project::command::{command, quietly};
use project::install::kafka;
use project::workspace;

use super::NAME;
use super::patterns::Pattern;
use crate::{go, java, logs, python};

const SOURCES: &str = "tests/clients/compare";
const PATTERN_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Client {
    Java,
    Librdkafka,
    FranzGo,
}

pub(super) fn install() -> Result<()> {
    kafka::compile_loads()?;
    python::install("confluent-kafka")?;
    quietly(command("go", ["build", "-C", SOURCES, "-buildvcs=false", "-o"]).arg(go::home().join(NAME)))
}

impl Client {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Java => "java",
            Self::Librdkafka => "librdkafka",
            Self::FranzGo => "franz-go",
        }
    }

    fn command(self) -> Result<Command> {
        Ok(match self {
            Self::Java => {
                let mut java = kafka::java(&java::FLAGS, &format!("{}:", kafka::loads().display()))?;
                java.arg("Patterns");
                java
            }
            Self::Librdkafka => command(python::python(), [workspace::root().join(SOURCES).join("patterns.py")]),
            Self::FranzGo => Command::new(go::home().join(NAME)),
        })
    }
}

pub(super) struct ClientProgram {
    child: Child,
    /// The program's standard input and output. It is a socket, because a pipe has no read timeout.
    socket: BufReader<UnixStream>,
}

pub(super) struct PatternResult {
    /// The number of records that the pattern has handled.
    pub handled: u64,
    /// The time from the first handled record to the last.
    pub work_ms: u64,
}

impl ClientProgram {
    pub(super) fn start(client: Client) -> Result<Self> {
        let log = File::options().create(true).append(true).open(logs(NAME)?.join(format!("{}.log", client.name())))?;
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(PATTERN_TIMEOUT))?;
        let theirs = OwnedFd::from(theirs);
        let child = harness::process::spawn(client.command()?.stdin(theirs.try_clone()?).stdout(theirs).stderr(log))?;
        Ok(Self { child, socket: BufReader::new(ours) })
    }

    pub(super) fn run(&mut self, pattern: &Pattern, bootstrap: &str, group: &str) -> Result<PatternResult> {
        writeln!(self.socket.get_mut(), "{} {bootstrap} {group} {}", pattern.name, pattern.records)?;
        let mut line = String::new();
        self.socket
            .read_line(&mut line)
            .with_context(|| format!("the pattern has not ended within {PATTERN_TIMEOUT:?}"))?;
        let (handled, work_ms) = line.trim().split_once(' ').context("the client has ended with an error")?;
        Ok(PatternResult { handled: handled.parse()?, work_ms: work_ms.parse()? })
    }
}

impl Drop for ClientProgram {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}
