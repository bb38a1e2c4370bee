//! Builds the test programs, and runs each of their tests in a process of its own.
//!
//! Invariants: a test that fails or crashes does not keep the next from running. A test with special needs runs if the
//!   machine meets them.
//! Why a process for each test: its CPU time is then known, and the tests of several programs can run at once.

use std::fs;
use std::num::NonZero;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use project::build::test_cargo;
use project::command::{command, output};
use project::workspace;
use serde::{Deserialize, Serialize};

use super::Step;
use super::needs::{self, Need};
use super::tally::Tally;
use super::timed::{self, Ended};

/// The program with real brokers.
pub(crate) const BLACK_BOX: &str = "black_box";
pub(super) const BLACK_BOX_TARGETS: [&str; 4] =
    ["--test=black_box", "--bin=chronik-log", "--bin=chronik", "--bin=chronik-server"];
/// Number of its tests that run in parallel. It may exceed the number of cores, because the tests mostly wait.
const BLACK_BOX_TESTS_AT_ONCE: usize = 3;

#[derive(Clone, Serialize, Deserialize)]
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
    /// Runs `cargo build`, and returns the test programs among its targets.
    pub(crate) fn build(cargo_build: &mut Command) -> Result<Vec<Program>> {
        let lines = output(cargo_build.arg("--message-format=json-render-diagnostics"))?;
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

    /// Builds the black-box tests, and the programs that they run.
    pub(crate) fn black_box() -> Result<Program> {
        Ok(Program::build(test_cargo("build").args(BLACK_BOX_TARGETS))?.remove(0))
    }

    /// As [`Program::build`], for later steps. They do not ask cargo, because the other lane may hold its lock.
    pub(super) fn build_for(step: Step, cargo_build: &mut Command) -> Result<()> {
        _ = fs::remove_file(list_file(step));
        Ok(fs::write(list_file(step), serde_json::to_vec(&Program::build(cargo_build)?)?)?)
    }

    pub(super) fn built_by(step: Step) -> Result<Vec<Program>> {
        let list = fs::read(list_file(step)).with_context(|| format!("the step {} has failed", step.name()))?;
        Ok(serde_json::from_slice(&list)?)
    }

    /// The names of the tests that `flags` select.
    pub(crate) fn tests(&self, flags: &[&str]) -> Result<Vec<String>> {
        let listed = output(self.command().args(["--list", "--format=terse"]).args(flags))?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    pub(crate) fn command(&self) -> Command {
        let mut program = command(&self.file, ["--color=never"]);
        program.current_dir(&self.folder);
        program
    }

    /// The wanted tests that can run here, each with whether it is ignored. Adds the others to the tally.
    fn runnable(&self, is_wanted: impl Fn(&str) -> bool, tally: &mut Tally) -> Result<Vec<(String, bool)>> {
        let wanted = |flags| self.tests(flags).map(|all| Vec::from_iter(all.into_iter().filter(|it| is_wanted(it))));
        let (mut tests, ignored) = (wanted(&[])?, wanted(&["--ignored"])?);
        if !ignored.is_empty() {
            // Only this format gives the reasons of ignored tests.
            let lines = output(self.command().args(["--format=pretty", "--exact"]).args(&ignored))?;
            let mut skips = Tally::read(&Vec::from_iter(lines.lines()))?.skips;
            let possible = needs::take_possible(&mut skips, Need::probe);
            tests.retain(|test| !ignored.contains(test) || possible.contains(test));
            tally.skips.extend(skips);
        }
        Ok(tests.into_iter().map(|test| (test.clone(), ignored.contains(&test))).collect())
    }

    fn run_one(&self, test: &str, is_ignored: bool) -> Tally {
        let mut process = self.command();
        process.args(["--exact", test]).args(is_ignored.then_some("--ignored"));
        let ended = timed::run(process, true)
            .unwrap_or_else(|error| Ended { output: format!("{error:#}"), ..Ended::default() });
        let has_passed = ended.status.success() && ended.output.contains("test result: ok. 1 passed;");
        if !has_passed {
            println!("{}\ntest {test} ... FAILED ({}, {})", ended.output, self.name, ended.status);
        } else if self.name == BLACK_BOX {
            println!("{} ok {test}", ended.time);
        }
        Tally::of_one(test, ended.time, (!has_passed).then_some(&ended.output))
    }
}

fn list_file(step: Step) -> PathBuf {
    workspace::target().join(format!("gate-{}-programs.json", step.name()))
}

/// Runs the wanted tests of these programs.
pub(crate) fn run(programs: &[Program], is_wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let mut queue = Vec::new();
    for program in programs {
        let tests = program.runnable(is_wanted, tally)?;
        queue.extend(tests.into_iter().map(|(test, is_ignored)| (program, test, is_ignored)));
    }
    let at_once = match programs.iter().any(|program| program.name == BLACK_BOX) {
        true => BLACK_BOX_TESTS_AT_ONCE,
        false => std::thread::available_parallelism().map_or(1, NonZero::get),
    };
    let (queue, failed_before) = (Mutex::new(queue.into_iter()), tally.failed);
    let next = || queue.lock().expect("no thread panics").next();
    let work = || Vec::from_iter(std::iter::from_fn(next).map(|(program, test, flag)| program.run_one(&test, flag)));
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..at_once).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no thread panics")).for_each(|it| tally.add(it));
    });
    ensure!(tally.failed == failed_before, "{} tests have failed", tally.failed - failed_before);
    Ok(())
}
