//! Checks the status page's script with TypeScript's compiler, which reads its JSDoc types, and with a linter.
//! Checks the Java clients of the benchmarks with the lints of their compiler.

use std::fs;

use anyhow::Result;
use project::command::{command, quietly, run};
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;

const FOLDER: &str = "crates/broker/admin/src/page";

pub(super) fn check() -> Result<()> {
    ensure_packages(Need::Clients)?;
    kafka::compile_loads()?;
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
