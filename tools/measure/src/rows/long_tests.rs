//! Measurements that run an ignored black-box test, and take their figures from its output line `{"figures": ...}`.
//!
//! Why these measurements are tests: they need the tests' failing disks, links between sites and object stores.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use project::build::{self, BENCH, COMMAND, SERVER, gate_cargo};
use project::command::{command, last_json, watched};
use project::install::{self, conda};

use crate::rig::Rig;
use crate::turns::{Turn, Turns};

pub(crate) fn compaction(rig: &mut Rig) -> Result<Turns> {
    run(rig, test("compaction::large").env("CHRONIK_COMPACTION_GIGABYTES", rig.scaled(10).to_string()))
}

pub(crate) fn copy(rig: &mut Rig) -> Result<Turns> {
    install::all()?;
    run(rig, test("figures::a_large_replica").env("CHRONIK_COPY_MEGABYTES", rig.scaled(5_000).to_string()))
}

pub(crate) fn slow_follower(rig: &mut Rig) -> Result<Turns> {
    install::all()?;
    run(rig, &mut test("figures::one_follower"))
}

pub(crate) fn sites(rig: &mut Rig) -> Result<Turns> {
    install::all()?;
    run(rig, &mut test("sites::figures::"))
}

pub(crate) fn follower_reads(rig: &mut Rig) -> Result<Turns> {
    run(rig, &mut test("follower_reads::figures::"))
}

/// Runs the tiering measurement that the row names, with MinIO as the object store.
pub(crate) fn tiering_with_minio(rig: &mut Rig) -> Result<Turns> {
    install::all()?;
    let path = conda::path_with("minio", "minio-server")?;
    run(rig, tiering(rig).env("CHRONIK_TIERING_STORE", "minio").env("PATH", path))
}

/// Runs the tiering measurement that the row names, with the tests' mock of an object store.
pub(crate) fn tiering_with_mock(rig: &mut Rig) -> Result<Turns> {
    run(rig, &mut tiering(rig))
}

pub(crate) fn take_over(rig: &mut Rig) -> Result<Turns> {
    let records = rig.scaled(1_000_000).to_string();
    let mut tool =
        command(build::as_for_the_gate("clients")?, ["take-over", "--only", "figures", "--records", &records]);
    run(rig, tool.env(COMMAND.variable, COMMAND.path()))
}

fn tiering(rig: &Rig) -> Command {
    let mut test = test("tiering::figures::");
    test.env("CHRONIK_TIERING_ROW", &rig.row.name).env("CHRONIK_TIERING_PERCENT", rig.scaled(100).to_string());
    test
}

fn test(filter: &str) -> Command {
    let mut cargo = gate_cargo("test");
    cargo.args(["--test=black_box", "--", filter, "--include-ignored", "--nocapture"]);
    cargo
}

fn run(rig: &Rig, test: &mut Command) -> Result<Turns> {
    // The tests expect the program `chronik` in their own build folder, so it is built there first.
    build::as_for_the_gate("chronik")?;
    test.envs([SERVER, BENCH].map(|program| (program.variable, program.path())));
    Ok(rig.rounds_with_own_brokers(|| {
        let (has_passed, lines) = watched(test)?;
        ensure!(has_passed, "the test has failed");
        // The test runner may have begun the line with the test's name.
        let line = lines.iter().find_map(|line| line.find(r#"{"figures""#).map(|start| &line[start..]));
        Ok(Turn::from_json(&last_json(line.context("the test has printed no figures")?)?["figures"]))
    }))
}
