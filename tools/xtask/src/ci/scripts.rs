//! Checks the status page's script with TypeScript's compiler, which reads its JSDoc types, and with a linter.
//! Checks the Java clients of the benchmarks with the lints of their compiler, and lints the other clients of
//! `cargo xtask compare` and the Ansible role.

use std::fs;

use anyhow::Result;
use project::build::QUICK_GO;
use project::command::{command, quietly, run};
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;

use crate::package::ansible;

const FOLDER: &str = "crates/broker/admin/src/page";
const PATTERNS: &str = "tests/clients/compare";

pub(super) fn check() -> Result<()> {
    ensure_packages(Need::Clients)?;
    kafka::compile_loads()?;
    run(command("go", ["vet", "-C", PATTERNS]).envs(QUICK_GO))?;
    let mut ruff = command(workspace::target().join("clients/bin/ruff"), ["check", "--quiet", "--no-cache"]);
    run(ruff.args(["--isolated", "--select", "ANN,B,E,F,I", "--line-length", "120", PATTERNS, ansible::FOLDER]))?;
    ansible::lint()?;
    let (home, wanted) =
        (workspace::target().join("script-checkers"), workspace::read(format!("{FOLDER}/package.json"))?);
    once(&home, &wanted, || {
        fs::write(home.join("package.json"), &wanted)?;
        quietly(command("npm", ["install", "--include=dev", "--no-audit", "--no-fund"]).current_dir(&home))
    })?;
    let programs = home.join("node_modules/.bin");
    run(&mut command(programs.join("tsc"), ["--project", FOLDER]))?;
    run(&mut command(programs.join("oxlint"), ["--deny-warnings", "--warn", "suspicious", FOLDER]))
}
