//! Upgrades a loaded cluster from an earlier commit's build to the current one.
//!
//! Owns: the earlier build.
//! Not here: the steps, the load and the checks (tests/black_box/upgrade.rs).

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use project::command::{capture, cargo, command, quietly, run as run_command, watched};
use project::{install, workspace};

use crate::long_tests::Tests;
use crate::runner::Tally;
use crate::runner::programs::Program;

const PREVIOUS_RELEASE: &str = "7e6473ab";
/// How the names of the upgrade's black-box tests begin.
pub(crate) const TESTS: &str = "upgrade::";
const EARLIER_SERVER: &str = "CHRONIK_UPGRADE_FROM";

/// Arguments of `cargo xtask upgrade`.
#[derive(Args)]
pub(crate) struct Options {
    /// Commit that the cluster runs at first; it is built in target/released.
    #[arg(long, value_name = "COMMIT", default_value = PREVIOUS_RELEASE)]
    from: String,
    /// Use this built server instead of a commit.
    #[arg(long, value_name = "PATH")]
    from_server: Option<PathBuf>,
    /// Least duration of the load.
    #[arg(long, default_value_t = 60)]
    seconds: u32,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let old = match &options.from_server {
        Some(server) => server.canonicalize().with_context(|| server.display().to_string())?,
        None => build_optimised(&options.from)?,
    };
    let tests = Tests::of(&[TESTS]).env(EARLIER_SERVER, old).set("CHRONIK_UPGRADE_SECONDS", options.seconds);
    tests.with_clients().run()
}

/// Builds the server of an earlier commit as its users have built it.
fn build_optimised(commit: &str) -> Result<PathBuf> {
    let tree = unpack(commit)?;
    run_command(build_server(commit).arg("--release").current_dir(&tree))?;
    Ok(tree.join("target/release/chronik-server"))
}

/// Builds the previous release without optimisation, and with those of our compiled dependencies that it has too.
pub(crate) fn build_for_the_gate() -> Result<()> {
    let tree = unpack(PREVIOUS_RELEASE)?;
    let mut build = build_server(PREVIOUS_RELEASE);
    // In the tree, cargo would add its flags to ours, and share nothing.
    build.arg("--manifest-path").arg(tree.join("Cargo.toml"));
    build.env("CARGO_BUILD_BUILD_DIR", workspace::target()).env("CARGO_INCREMENTAL", "0");
    // Cargo keeps separate files for each wrapper. Without one, the crates of the release would overwrite ours.
    run_command(build.env("RUSTC_WORKSPACE_WRAPPER", tree.join(".cargo/rustc")))
}

/// Upgrades from the server that [`build_for_the_gate`] has built, with each phase as short as its checks allow.
pub(crate) fn run_in_the_gate(black_box: &Program, tally: &mut Tally) -> Result<()> {
    let old = tree(PREVIOUS_RELEASE).join("target/debug/chronik-server");
    ensure!(old.exists(), "the previous release was not built");
    let (succeeded, lines) = watched(black_box.command().args([TESTS, "--ignored"]).env(EARLIER_SERVER, old))?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded && tally.passed > 0, "the upgrade has not passed");
    Ok(())
}

fn build_server(commit: &str) -> Command {
    let mut build = cargo(["build", "--quiet", "--locked", "--bin=chronik-server"]);
    build.env("CARGO_TARGET_DIR", tree(commit).join("target")).env("BUILD_COMMIT", commit);
    build
}

/// Copies the files of a commit into a folder that is kept for the next run, and returns that folder.
fn unpack(commit: &str) -> Result<PathBuf> {
    let id = capture(&mut command("git", ["rev-parse", "--verify", &format!("{commit}^{{commit}}")]));
    let id =
        id.with_context(|| format!("this clone lacks {commit}; `git fetch --unshallow` gets the whole history"))?;
    let (tree, archive) = (tree(commit), tree(commit).join("files.tar"));
    install::once(&tree, &id, || {
        quietly(command("git", ["archive", commit, "--output"]).arg(&archive))?;
        // With the commit's own times, cargo could take the files for older than those of its last build.
        quietly(command("tar", ["--extract", "--touch", "--file"]).arg(&archive).current_dir(&tree))?;
        Ok(fs::remove_file(&archive)?)
    })?;
    Ok(tree)
}

fn tree(commit: &str) -> PathBuf {
    workspace::target().join("released").join(commit)
}
