//! Runs a Java program that answers each line of its standard input with one line.
//!
//! Why one JVM runs the load in all rounds and against both brokers: a new JVM would spend the measured time compiling
//!   the client's code.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use anyhow::{Context, Result};
use project::install::kafka;

pub(crate) struct Jvm {
    process: Child,
    commands: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Jvm {
    pub(crate) fn start(class: &str) -> Result<Jvm> {
        kafka::install()?;
        let classes = format!("{}:", kafka::compile_loads()?.display());
        let mut java = kafka::java(&["-Xms512m", "-Xmx512m", "-XX:+UseSerialGC"], &classes)?;
        let mut process = harness::process::spawn(java.arg(class).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let (commands, answers) = process.stdin.take().zip(process.stdout.take()).context("no pipes")?;
        Ok(Jvm { process, commands, answers: BufReader::new(answers).lines() })
    }

    pub(crate) fn ask(&mut self, command: &str) -> Result<String> {
        let answer = writeln!(self.commands, "{command}").ok().and_then(|()| self.answers.next());
        Ok(answer.with_context(|| format!("the Java clients ended at {command:?}; their error is printed above"))??)
    }
}

impl Drop for Jvm {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
    }
}
