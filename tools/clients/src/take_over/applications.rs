//! Moves exactly-once applications that have input left: Kafka Streams, and Flink with a savepoint.
//! The commands are those of the migration guide.
//!
//! Invariants: each application gets input in Kafka while it runs and after it has stopped, and more in Chronik. Its
//!   committed output in Chronik must have the result of each line once.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use project::workspace;

use super::clusters::{Clusters, LIMIT, QUICK, finish, while_running};
use super::guide::{self, Guide};
use super::release::Release;
use super::topics;
use crate::exactly_once::application::counts;
use crate::exactly_once::open;
use crate::exactly_once::topics::Input;
use crate::lines::{ensure_once, eventually, line};
use crate::{brokers, java, kcat, run_folder, security};

const STREAMS: &str = "kafka-streams";
const FLINK: &str = "flink";
pub(super) const SUITES: [&str; 2] = [STREAMS, FLINK];

/// The number of lines that are left in Kafka at least, and of those that are written in Chronik.
const LINES: usize = 500;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// Its local state names offsets in the changelog, which stay valid.
    Streams,
    /// It restores its state from the copied changelog.
    StreamsWithoutState,
    /// Its savepoint has the offsets, so its group does not move.
    Flink,
}

const KINDS: [(&str, Kind); 3] =
    [("streams", Kind::Streams), ("streams-without-state", Kind::StreamsWithoutState), ("flink", Kind::Flink)];

struct Application {
    name: &'static str,
    kind: Kind,
    folder: PathBuf,
    /// The number of lines in its input.
    lines: usize,
}

pub(super) fn run(release: Release<'_>) -> Result<()> {
    let (_zookeeper, kafka) = release.start(1, &[])?;
    let clusters = Clusters::new("applications", kafka, brokers(3, &QUICK)?)?;
    let applications = KINDS.into_iter().map(|(name, kind)| Application::run_in_kafka(&clusters, name, kind));
    let applications: Vec<Application> = applications.collect::<Result<_>>()?;
    let guide = Guide::new(&clusters)?;
    let plan = guide.run(guide::PLAN, "")?;
    ensure!(plan.contains("streams-counts-changelog"), "the plan lacks a topic:\n{plan}");
    let mut copier = guide.start(guide::COPY, "")?;
    while_running(&mut [&mut copier], || guide.run(guide::STATUS, ""))?;
    for application in applications.iter().filter(|application| application.kind != Kind::Flink) {
        // Kafka Streams does not leave its group when it closes. The group is empty after the session timeout.
        while_running(&mut [&mut copier], || guide.run(guide::GROUP, application.name))?;
    }
    guide.run(guide::PROMOTE, "")?;
    finish(copier).context("the copier, after the promotion")?;
    guide.run(guide::VERIFY, "")?;
    applications.into_iter().try_for_each(|application| {
        let name = application.name;
        application.go_on(&clusters).context(name)
    })
}

impl Application {
    fn run_in_kafka(clusters: &Clusters, name: &'static str, kind: Kind) -> Result<Self> {
        let (kafka, mut application) = (&clusters.kafka.bootstrap(), Self::new(name, kind)?);
        topics::create(kafka, &application.input(), 3, &[])?;
        topics::create(kafka, &application.output(), 3, &[])?;
        let mut input = Input::start(kafka, &application.input())?;
        let mut program = application.start(clusters, kafka, "sink")?;
        while_running(&mut [&mut program], || application.read_at_least(kafka, LINES))?;
        application.stop(program)?;
        input.end()?;
        application.lines = input.written();
        application.write(kafka)?;
        Ok(application)
    }

    fn new(name: &'static str, kind: Kind) -> Result<Self> {
        Ok(Self { name, kind, folder: run_folder(name)?, lines: 0 })
    }

    fn go_on(mut self, clusters: &Clusters) -> Result<()> {
        let chronik = &clusters.chronik.bootstrap();
        let copied = self.read_at_least(chronik, LINES)?.lines().count();
        if self.kind == Kind::StreamsWithoutState {
            workspace::empty_folder(self.folder.clone())?;
        }
        // A new uid drops the state of Flink's sink. That names the last transactions, which the stop has committed. The
        // sink would commit them again, and fail because no coordinator here knows their producer ids.
        let mut program = self.start(clusters, chronik, "moved-sink")?;
        self.write(chronik)?;
        let expected = if self.kind == Kind::Flink { (0..self.lines).map(line).collect() } else { counts(self.lines) };
        while_running(&mut [&mut program], || self.read_at_least(chronik, expected.len()))?;
        self.stop(program)?;
        eventually(|| open::ensure_none(chronik))?;
        ensure_once(&expected, &self.read_at_least(chronik, 0)?)?;
        println!("{}: each of {} results is there once; {copied} come from Kafka", self.name, expected.len());
        Ok(())
    }

    fn start(&self, clusters: &Clusters, bootstrap: &str, sink_uid: &str) -> Result<Process> {
        let (suite, class, last) = match self.kind {
            Kind::Flink => (FLINK, "CopyToSavepoint", sink_uid),
            _ => (STREAMS, "WordCount", "exactly_once_v2"),
        };
        let mut java = java::program(suite, class)?;
        java.args([bootstrap, self.name]).arg(&self.folder).arg(last).envs(security::variables());
        clusters.start(self.name, java)
    }

    fn stop(&self, mut program: Process) -> Result<()> {
        if self.kind == Kind::Flink {
            fs::write(self.folder.join("stop"), "")?;
            return finish(program).map(drop);
        }
        program.request_stop();
        program.wait(LIMIT).map(drop)
    }

    fn write(&mut self, bootstrap: &str) -> Result<()> {
        let mut producer = kcat::Producer::start(bootstrap, &self.input())?;
        (self.lines..self.lines + LINES).try_for_each(|number| writeln!(producer, "{}", line(number)))?;
        self.lines += LINES;
        producer.finish()
    }

    /// The committed output.
    fn read_at_least(&self, bootstrap: &str, least: usize) -> Result<String> {
        let records = kcat::read(bootstrap, &self.output(), if self.kind == Kind::Flink { "%s" } else { "%k %s" })?;
        ensure!(records.lines().count() >= least, "{} of {least} results are there", records.lines().count());
        Ok(records)
    }

    fn input(&self) -> String {
        format!("{}-lines", self.name)
    }

    fn output(&self) -> String {
        format!("{}-{}", self.name, if self.kind == Kind::Flink { "copies" } else { "counts" })
    }
}
