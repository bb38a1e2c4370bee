//! Builds the workspace: for its tests, and optimised for a measurement or a long test.
//!
//! Invariants: programs are selected with `--bin`, never with `--package`. Cargo would otherwise give the dependencies
//!   other features, and build everything above them again.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::Result;

use crate::command::{cargo, run};
use crate::workspace;

/// The arguments of `cargo build` for all tests. With the tests, the simulator gets the same features as they do.
pub const TESTS_AND_SIMULATOR: [&str; 3] = ["--tests", "--bin=sim", "--examples"];

static STORES_FIGURES: AtomicBool = AtomicBool::new(false);

/// A cargo command in the profile of `cargo test`, which all steps of the gate share.
pub fn test_cargo(subcommand: &str) -> Command {
    debug_cargo(subcommand, "test")
}

/// A cargo command in the profile `dev` or `test`. They share their dependencies.
pub fn debug_cargo(subcommand: &str, profile: &str) -> Command {
    let mut cargo = cargo([subcommand, "--quiet", "--profile", profile]);
    // librdkafka's makefile optimises in every profile, which costs more build time than it saves in the tests. `CFLAGS`
    // would reach the other C libraries too.
    cargo.env("GNUMAKEFLAGS", "--eval=%.o:CFLAGS+=-O0 --eval=%.o:CFLAGS+=-g0");
    cargo
}

/// Builds a program with the features of the gate, which has usually built it already. Returns its path.
pub fn as_for_tests(name: &str) -> Result<PathBuf> {
    // An example has the features of the tests, and is the quickest such target.
    run(test_cargo("build").args(["--bin", name, "--example", "broken-server"]))?;
    Ok(workspace::debug_binary(name))
}

/// From now on, [`optimised`] builds what the packages contain.
pub(crate) fn for_stored_figures() {
    STORES_FIGURES.store(true, Relaxed);
}

/// `dist` if this run stores a figure, and otherwise `measure`, which is quick to rebuild.
pub fn profile() -> &'static str {
    if STORES_FIGURES.load(Relaxed) { "dist" } else { "measure" }
}

/// Builds a program in [`profile`], and returns its path.
pub fn optimised(name: &str) -> Result<PathBuf> {
    run(&mut cargo(["build", "--quiet", "--profile", profile(), "--bin", name]))?;
    Ok(workspace::optimised_binary(name))
}

/// Builds the server under test, unless `CHRONIK_TEST_SERVER` names one.
pub fn server() -> Result<()> {
    match std::env::var_os("CHRONIK_TEST_SERVER") {
        Some(_) => Ok(()),
        None => optimised("chronik-server").map(drop),
    }
}
