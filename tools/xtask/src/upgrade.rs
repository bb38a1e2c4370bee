//! Upgrades a loaded cluster from an earlier commit's build to the current one.
//!
//! Owns: the earlier build.
//! Not here: the steps, the load and the checks (tests/black_box/upgrade.rs).

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use project::command::{cargo, command, run as run_command};
use project::workspace;

use crate::long_tests::Tests;

const PREVIOUS_RELEASE: &str = "06ce6cb8";

/// Arguments of `cargo xtask upgrade`.
#[derive(Args)]
pub(crate) struct Options {
    /// Commit that the cluster runs at first; it is built in target/released.
    #[arg(long, value_name = "COMMIT", default_value = PREVIOUS_RELEASE)]
    from: String,
    /// Use this built server instead of a commit.
    #[arg(long, value_name = "PATH")]
    from_server: Option<PathBuf>,
    /// Runs no consumer groups, for an earlier build that has none.
    #[arg(long)]
    without_groups: bool,
    /// Least duration of the load.
    #[arg(long, default_value_t = 60)]
    seconds: u32,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let old = match &options.from_server {
        Some(server) => server.canonicalize().with_context(|| server.display().to_string())?,
        None => build(&options.from)?,
    };
    let mut tests =
        Tests::of(&["upgrade::"]).env("CHRONIK_UPGRADE_FROM", old).set("CHRONIK_UPGRADE_SECONDS", options.seconds);
    if options.without_groups {
        tests = tests.set("CHRONIK_UPGRADE_WITHOUT_GROUPS", 1);
    }
    tests.with_clients().run()
}

/// Builds the server of an earlier commit, in a git worktree that is kept for the next run.
fn build(commit: &str) -> Result<PathBuf> {
    let tree = workspace::target().join("released").join(commit);
    if !tree.exists() {
        fs::create_dir_all(tree.parent().expect("it lies in the build folder"))?;
        let path = tree.display().to_string();
        run_command(&mut command("git", ["worktree", "add", "--quiet", "--detach", &path, commit]))?;
    }
    let target = tree.join("target");
    let mut build = cargo(["build", "--quiet", "--release", "--bin", "chronik-server"]);
    run_command(build.current_dir(&tree).env("CARGO_TARGET_DIR", &target))?;
    Ok(target.join("release").join("chronik-server"))
}
