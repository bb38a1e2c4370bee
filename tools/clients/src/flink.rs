//! Flink: a job copies a topic, fails once, and continues from its last checkpoint (`tests/clients/flink`).

use anyhow::{Result, ensure};
use project::install::kafka::pom_property;
use project::workspace;

use super::checks::{Check, run_checks};
use super::java;
use super::kafka_tools::ensure_committed;
use super::kcat::{self, Producer};
use super::lines::{Lines, ensure_arrived, eventually};
use super::{Skip, Test};

const NAME: &str = "flink";
const CHECKS: [Check; 1] = [("a job that fails and starts again from its checkpoint copies every record", copy)];

pub(crate) fn install(client: &str) -> Result<String> {
    java::install(client)?;
    pom_property(&workspace::read(java::home(client).join("pom.xml"))?, "flink.version")
}

pub(crate) fn run(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    run_checks(client, &[1, 3], &CHECKS, skips)
}

fn copy(bootstrap: &str) -> Result<()> {
    java::empty_folder(NAME)?;
    let mut lines = Lines::new(Producer::start(bootstrap, "lines")?);
    // The job needs its input topic to exist.
    lines.write_until(|| kcat::read(bootstrap, "lines", "%s"))?;
    let mut job = java::start(NAME, "CopyLines", &[bootstrap])?;
    lines.write_until(|| {
        ensure!(job.log().contains("failing on purpose"), "the job has no checkpoint yet");
        Ok(())
    })?;
    let next = [lines.next()];
    lines.write_until(|| ensure_arrived(&next, &kcat::read(bootstrap, "copies", "%s")?))?;
    let (written, producer) = lines.end();
    producer.finish()?;
    eventually(|| ensure_arrived(&written, &kcat::read(bootstrap, "copies", "%s")?))?;
    eventually(|| ensure_committed(bootstrap, NAME, "lines"))?;
    job.shut_down();
    Ok(())
}
