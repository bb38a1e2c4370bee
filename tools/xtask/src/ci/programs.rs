//! The test programs that cargo builds, and running some of their tests.
//!
//! Invariants: a program that fails does not keep the next from running. A test with special needs runs if the machine
//!   meets them.
//! Why not through cargo: it would wait for the lock that another lane's build holds.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use project::command::{command, output, watched_for};
use serde::Deserialize;

use super::needs::{self, Need};
use super::tally::Tally;

/// The program with real brokers.
pub(crate) const BLACK_BOX: &str = "black_box";
/// Number of its tests that run in parallel. It may exceed the number of cores, because the tests mostly wait.
const BLACK_BOX_TESTS_AT_ONCE: &str = "3";

pub(crate) struct Program {
    /// The name of cargo's target.
    pub name: String,
    pub file: PathBuf,
    /// The folder of its package.
    pub folder: PathBuf,
}

/// A line of cargo's JSON output.
#[derive(Deserialize)]
struct Artifact {
    executable: PathBuf,
    manifest_path: PathBuf,
    target: Target,
    profile: Profile,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

impl Program {
    /// Builds the targets that `cargo_test` selects.
    pub(crate) fn build(cargo_test: &mut Command) -> Result<Vec<Program>> {
        let lines = output(cargo_test.args(["--quiet", "--no-run", "--message-format=json-render-diagnostics"]))?;
        let artifacts = lines.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
        let mut programs: Vec<Program> = artifacts
            .filter(|artifact| artifact.profile.test)
            .map(|it| Program {
                name: it.target.name,
                file: it.executable,
                folder: it.manifest_path.with_file_name(""),
            })
            .collect();
        ensure!(!programs.is_empty(), "cargo has named no test program");
        programs.sort_by(|one, other| one.file.cmp(&other.file));
        Ok(programs)
    }

    pub(crate) fn tests(&self) -> Result<Vec<String>> {
        let listed = output(&mut command(&self.file, ["--list", "--format=terse"]))?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// Runs the wanted tests that are not ignored, and then the ignored ones whose needs this machine meets.
    pub(crate) fn run(&self, is_wanted: impl Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
        let wanted: Vec<String> = self.tests()?.into_iter().filter(|test| is_wanted(test)).collect();
        let (mut succeeded, mut first) = self.run_named(&wanted, &[])?;
        let possible = needs::take_possible(&mut first.skips, Need::probe);
        tally.add(first);
        let (also_succeeded, second) = self.run_named(&possible, &["--ignored"])?;
        let ran = second.passed + second.failed;
        tally.add(second);
        succeeded &= also_succeeded;
        ensure!(ran == possible.len(), "{ran} of {} tests with special needs ran", possible.len());
        ensure!(succeeded, "tests of {} have failed", self.name);
        Ok(())
    }

    fn run_named(&self, tests: &[String], flags: &[&str]) -> Result<(bool, Tally)> {
        if tests.is_empty() {
            return Ok((true, Tally::default()));
        }
        // Only this format gives the reasons of ignored tests. The harness reports times only if it may be unstable.
        let mut program = command(&self.file, ["--format=pretty", "-Zunstable-options", "--report-time", "--exact"]);
        program.args(flags).args(tests).env("RUSTC_BOOTSTRAP", "1").current_dir(&self.folder);
        let is_black_box = self.name == BLACK_BOX;
        if is_black_box {
            program.env("RUST_TEST_THREADS", BLACK_BOX_TESTS_AT_ONCE);
        }
        let (succeeded, lines) = watched_for(&mut program, if is_black_box { |_| true } else { is_notable })?;
        let crashed = |_| Tally { is_incomplete: true, ..Tally::default() };
        let tally = Tally::read(&lines).inspect_err(|error| println!("{}: {error}", self.name)).unwrap_or_else(crashed);
        Ok((succeeded && !tally.is_incomplete, tally))
    }
}

pub(super) fn run_all(programs: &[Program], is_wanted: impl Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let run =
        |program: &Program| program.run(&is_wanted, tally).map_err(|error| format!("{}: {error:#}", program.name));
    let errors: Vec<String> = programs.iter().map(run).filter_map(Result::err).collect();
    ensure!(errors.is_empty(), "{}", errors.join("; "));
    Ok(())
}

/// Whether a line of the harness says more than that a test has passed.
pub(super) fn is_notable(line: &str) -> bool {
    !line.is_empty() && !line.contains(" ... ok")
}
