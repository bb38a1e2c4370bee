//! Flink: a job copies a topic, fails once, and continues from its last checkpoint (`tests/clients/flink`).

use std::fs;

use anyhow::{Context, Result, ensure};

use super::checks::{Check, run_checks};
use super::java::{self, Program};
use super::kafka_tools::ensure_all_committed;
use super::kcat::{self, Producer};
use super::lines::{Lines, ensure_arrived, eventually};
use super::{Skip, Test};

const NAME: &str = "flink";
const CHECKS: [Check; 1] = [("a job that fails and starts again from its checkpoint copies every record", copy)];

pub(crate) fn install() -> Result<String> {
    java::install(NAME)?;
    let pom = fs::read_to_string(java::home(NAME).join("pom.xml"))?;
    let version = pom.split_once("<flink.version>").and_then(|(_, rest)| rest.split_once('<'));
    version.map(|(version, _)| version.to_owned()).context("the pom names no version of Flink")
}

pub(crate) fn run(skips: &[Skip]) -> Result<Vec<Test>> {
    run_checks(NAME, &[1, 3], &CHECKS, skips)
}

fn copy(bootstrap: &str) -> Result<()> {
    java::empty_folder(NAME)?;
    let mut lines = Lines::new(Producer::start(bootstrap, "lines")?);
    // The job needs its input topic to exist.
    lines.write_until(|| kcat::read(bootstrap, "lines", "%s"))?;
    let mut job = Program::start(NAME, "CopyLines", &[bootstrap])?;
    lines.write_until(|| {
        ensure!(job.said()?.contains("failing on purpose"), "the job has no checkpoint yet");
        Ok(())
    })?;
    let next = [lines.next()];
    lines.write_until(|| ensure_arrived(&next, &kcat::read(bootstrap, "copies", "%s")?))?;
    let (written, producer) = lines.end();
    producer.finish()?;
    eventually(|| ensure_arrived(&written, &kcat::read(bootstrap, "copies", "%s")?))?;
    eventually(|| ensure_all_committed(bootstrap, NAME))?;
    job.process.ask_to_stop();
    job.process.await_end();
    Ok(())
}
