//! The part of librdkafka's tests that runs in the gate: tests that take seconds.
//!
//! Invariants: the tests are linked with the library that cargo has compiled for our own tests, and only the tests
//! themselves are compiled, so that the gate stays short. Tests that depend on timing are left out.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use project::install::{Need, ensure_packages, kafka};
use project::workspace;

use super::{Access, CRATE, Job, SETTINGS, Test, TestProgram, partial, run_all};
use crate::brokers;

const NUMBERS: [&str; 22] = [
    "0002", "0003", "0005", "0007", "0008", "0012", "0013", "0016", "0021", "0022", "0029", "0031", "0035", "0039",
    "0044", "0048", "0064", "0073", "0090", "0099", "0112", "0130",
];

pub(crate) fn install() -> Result<()> {
    ensure_packages(Need::Build)?;
    ensure_packages(Need::Clients)?;
    kafka::install()?;
    partial::build(&compiled()?, &workspace::empty_folder(home())?, &NUMBERS)
}

pub(crate) fn run() -> Result<Vec<Test>> {
    let cluster = brokers(3, &SETTINGS)?;
    let jobs = NUMBERS.map(Job::whole);
    run_all(jobs.to_vec(), &TestProgram::at(home()), "default", &cluster.bootstrap(), &Access::default())
}

fn home() -> PathBuf {
    workspace::target().join("librdkafka-quick")
}

/// The folder where cargo has compiled librdkafka most recently, in any profile.
fn compiled() -> Result<PathBuf> {
    let mut found = Vec::new();
    for profile in folders(&workspace::target())? {
        for unit in folders(&profile.join("build").join(CRATE)).unwrap_or_default() {
            if let Ok(library) = fs::metadata(unit.join("out/src/librdkafka.a")) {
                found.push((library.modified()?, unit.join("out")));
            }
        }
    }
    found.into_iter().max().map(|(_, folder)| folder).context("librdkafka is not compiled yet: cargo test --no-run")
}

fn folders(parent: &Path) -> Result<Vec<PathBuf>> {
    fs::read_dir(parent)?.map(|entry| Ok(entry?.path())).collect()
}
