//! Drives `Loads.java`, which describes the lines that the two exchange.
//!
//! Why one JVM runs all loads on both sides: a new one would spend its turn compiling the client.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use anyhow::{Context, Result, ensure};
use project::install::kafka;

use super::{BUSY_RATE, PARTITIONS, RECORD_BYTES, RECORDS, Step, WIDE_TOPIC, Window};

pub(super) struct Java {
    process: Child,
    commands: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Java {
    pub(super) fn start() -> Result<Java> {
        let classes = format!("{}:", kafka::compile_loads()?.display());
        let mut java = kafka::java(&["-Xms512m", "-Xmx512m", "-XX:+UseSerialGC"], &classes)?;
        let mut process = harness::process::spawn(java.arg("Loads").stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let (commands, answers) = process.stdin.take().zip(process.stdout.take()).context("no pipes")?;
        Ok(Java { process, commands, answers: BufReader::new(answers).lines() })
    }

    /// Commits transactions until `measure` returns. Returns those of each producer.
    pub(super) fn transact(
        &mut self,
        bootstrap: &str,
        topic: &str,
        producers: usize,
        measure: impl FnOnce() -> Result<Window>,
    ) -> Result<(Window, Vec<Vec<Step>>)> {
        self.run(&format!("transact {bootstrap} {topic} {PARTITIONS} {RECORD_BYTES} {producers} {RECORDS}"), measure)
    }

    /// Produces and consumes until `measure` returns. Returns one list, with a step for each record.
    pub(super) fn tail(
        &mut self,
        bootstrap: &str,
        partitions: i32,
        measure: impl FnOnce() -> Result<Window>,
    ) -> Result<(Window, Vec<Vec<Step>>)> {
        self.run(&format!("tail {bootstrap} {WIDE_TOPIC} {partitions} {RECORD_BYTES} {BUSY_RATE}"), measure)
    }

    fn run(&mut self, load: &str, measure: impl FnOnce() -> Result<Window>) -> Result<(Window, Vec<Vec<Step>>)> {
        let answer = self.ask(load)?;
        ensure!(answer == "running", "the Java clients answered {answer:?} to {load:?}");
        let window = measure()?;
        Ok((window, serde_json::from_str(&self.ask("stop")?)?))
    }

    fn ask(&mut self, command: &str) -> Result<String> {
        let answer = writeln!(self.commands, "{command}").ok().and_then(|()| self.answers.next());
        Ok(answer.with_context(|| format!("the Java clients ended at {command:?}; their error is printed above"))??)
    }
}

impl Drop for Java {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
    }
}
