//! An application under test, with its input and its output: the topics `NAME-lines` and `NAME-OUTPUT`.

use std::collections::HashMap;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use project::install::kafka;

use super::NAME;
use super::topics::{self, Input, Output};
use crate::kafka_tools::ensure_committed;
use crate::lines::{ensure_once, eventually, line};
use crate::{java, kcat, logs, security};

#[derive(Clone, Copy)]
pub(super) struct Kind {
    /// Also the name of its consumer group.
    pub name: &'static str,
    /// The folder in `tests/clients` with its program; `None`: it is the copier, which comes with Kafka's jars.
    pub suite: Option<&'static str>,
    class: &'static str,
    output: &'static str,
    /// The output for so many lines of input, with `%k` and `%s` as in `format`.
    expected: fn(usize) -> Vec<String>,
    format: &'static str,
}

pub(super) const KINDS: [Kind; 3] = [
    Kind {
        name: "streams",
        suite: Some("kafka-streams"),
        class: "WordCount",
        output: "counts",
        expected: counts,
        format: "%k %s",
    },
    Kind { name: "flink", suite: Some("flink"), class: "CopyExactlyOnce", ..COPIER },
    COPIER,
];

const COPIER: Kind = Kind {
    name: "copier",
    suite: None,
    class: "org.apache.kafka.tools.TransactionalMessageCopier",
    output: "copies",
    expected: |lines| (0..lines).map(line).collect(),
    format: "%s",
};

/// The copier ends when it has copied what was there at its start. So it starts with this many lines to copy, in
/// small transactions, and gets large transactions only for the rest at the end.
const COPIER_BACKLOG: usize = 30_000;
const SMALL_TRANSACTIONS: [&str; 2] = ["--transaction-size", "10"];
const LARGE_TRANSACTIONS: [&str; 2] = ["--transaction-size", "2000"];

pub(super) struct Application {
    kind: Kind,
    bootstrap: String,
    program: Process,
    input: Input,
    output: Output,
}

impl Application {
    pub(super) fn start(kind: Kind, bootstrap: &str) -> Result<Self> {
        topics::create(bootstrap, &kind.input_topic())?;
        topics::create(bootstrap, &kind.output_topic())?;
        let mut command = match kind.suite {
            Some(suite) => {
                let mut command = java::program(suite, kind.class)?;
                command.args([bootstrap, kind.name]).arg(java::empty_folder(suite)?).arg("exactly_once_v2");
                command
            }
            None => copier(bootstrap, SMALL_TRANSACTIONS)?,
        };
        command.envs(security::variables());
        let mut application = Self {
            kind,
            bootstrap: bootstrap.to_owned(),
            program: Process::new(command, logs(NAME)?.join(format!("{}.log", kind.name)))?,
            input: Input::start(bootstrap, &kind.input_topic())?,
            output: Output::start(bootstrap, &kind.output_topic(), kind.format)?,
        };
        application.restart()?;
        Ok(application)
    }

    pub(super) fn name(&self) -> &'static str {
        self.kind.name
    }

    pub(super) fn kill(&mut self) {
        self.program.kill_if_running();
    }

    pub(super) fn restart(&mut self) -> Result<()> {
        if self.kind.is_copier() {
            self.input.write_at_least(self.output.count() + COPIER_BACKLOG);
        }
        self.program.start()
    }

    /// Starts the copier again if it has done its work. Any other end of a program is an error.
    pub(super) fn keep_running(&mut self) -> Result<()> {
        if self.program.is_running() {
            return Ok(());
        }
        let status = self.program.wait(harness::PAUSE)?;
        let is_done = self.kind.is_copier() && status.success();
        ensure!(is_done, "{} ended with {status}:\n{}", self.name(), self.program.log_tail());
        self.restart()
    }

    pub(super) fn has_committed_since(&self, time: SystemTime) -> bool {
        self.output.newest_append() > time
    }

    pub(super) fn end_input(&mut self) -> Result<()> {
        self.input.end()?;
        if self.kind.is_copier() {
            self.program.shut_down();
            self.program.command = copier(&self.bootstrap, LARGE_TRANSACTIONS)?;
            self.program.start()?;
        }
        Ok(())
    }

    /// Waits until the application has processed all its input, and stops it.
    pub(super) fn finish(&mut self) -> Result<()> {
        let expected = (self.kind.expected)(self.input.written()).len();
        eventually(|| {
            ensure!(self.output.count() >= expected, "{} of {expected} records have arrived", self.output.count());
            ensure_committed(&self.bootstrap, self.name(), &self.kind.input_topic())
        })
        .context(self.name())?;
        self.program.shut_down();
        Ok(())
    }

    pub(super) fn check_output(&self) -> Result<()> {
        let (name, topic, lines) = (self.name(), self.kind.output_topic(), self.input.written());
        let expected = (self.kind.expected)(lines);
        ensure_once(&expected, &kcat::read(&self.bootstrap, &topic, self.kind.format)?).context(name)?;
        ensure_once(&expected, &self.output.records()).with_context(|| format!("{name}, as read during the kills"))?;
        let aborted = kcat::count_uncommitted(&self.bootstrap, &topic)? - expected.len();
        println!("{name}: each of {lines} lines was processed exactly once; {aborted} records were aborted");
        Ok(())
    }
}

impl Kind {
    fn is_copier(&self) -> bool {
        self.suite.is_none()
    }

    fn input_topic(&self) -> String {
        format!("{}-lines", self.name)
    }

    fn output_topic(&self) -> String {
        format!("{}-{}", self.name, self.output)
    }
}

fn copier(bootstrap: &str, size: [&str; 2]) -> Result<std::process::Command> {
    let mut java = kafka::java(&java::FLAGS, "")?;
    java.args([COPIER.class, "--broker-list", bootstrap, "--consumer-group", COPIER.name]);
    java.args(["--input-topic", &COPIER.input_topic(), "--output-topic", &COPIER.output_topic()]);
    java.args(["--transactional-id", COPIER.name, "--input-partition", "-1", "--group-mode", "--use-group-metadata"]);
    java.arg("--enable-random-aborts").args(size);
    Ok(java)
}

/// What a word count without a cache writes: for each occurrence of a word, the word and its count so far.
pub(crate) fn counts(lines: usize) -> Vec<String> {
    let (mut counts, mut records) = (HashMap::<String, usize>::new(), Vec::new());
    for line in (0..lines).map(line) {
        for word in line.split(' ') {
            let count = counts.entry(word.to_owned()).or_default();
            *count += 1;
            records.push(format!("{word} {count}"));
        }
    }
    records
}
