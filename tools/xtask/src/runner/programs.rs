//! Builds the test programs, and finds out which of their tests can run.
//!
//! Invariants: a test with special needs runs if its suite allows them, and the machine meets them.
//! Not here: running the tests (`parallel`).

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use project::build::gate_cargo;
use project::command::{command, output};
use serde::{Deserialize, Serialize};

use super::needs::{Need, Probes};
use super::tally::{Skip, Tally};
use super::{Step, Suite, selection};

/// The program with real brokers.
pub(crate) const BLACK_BOX: &str = "black_box";
pub(crate) const BLACK_BOX_TARGETS: [&str; 4] =
    ["--test=black_box", "--bin=chronik-log", "--bin=chronik", "--bin=chronik-server"];

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Program {
    /// The name of cargo's target.
    pub name: String,
    pub file: PathBuf,
    /// The folder of its package.
    pub folder: PathBuf,
    /// Whether it has the unit tests of a crate. The programs of a `tests/` folder may start other programs of the build.
    pub is_of_a_crate: bool,
    /// Whether this build has compiled it.
    pub is_rebuilt: bool,
}

/// A test that can run on this machine.
pub(crate) struct Test<'a> {
    pub program: &'a Program,
    pub name: String,
    /// Empty unless the test has `#[ignore]`.
    pub needs: Vec<Need>,
}

impl Test<'_> {
    pub(super) fn command(&self) -> Command {
        let mut process = self.program.command();
        process.args(["--exact", &self.name]).args(self.needs.first().map(|_| "--ignored"));
        process
    }
}

/// A line of cargo's JSON output.
#[derive(Deserialize)]
struct Artifact {
    executable: PathBuf,
    manifest_path: PathBuf,
    target: Target,
    profile: Profile,
    fresh: bool,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

impl Program {
    /// Runs `cargo build`, and returns the test programs among its targets.
    pub(crate) fn build(cargo_build: &mut Command) -> Result<Vec<Program>> {
        let mut programs = Vec::new();
        Program::build_each(cargo_build, |program| programs.push(program))?;
        ensure!(!programs.is_empty(), "cargo has named no test program");
        programs.sort_by(|one, other| one.file.cmp(&other.file));
        Ok(programs)
    }

    /// Runs `cargo build`, and calls `on_built` with each test program as soon as it is linked.
    pub(crate) fn build_each(cargo_build: &mut Command, mut on_built: impl FnMut(Program)) -> Result<()> {
        cargo_build.arg("--message-format=json-render-diagnostics").stdout(Stdio::piped());
        let mut cargo = cargo_build.spawn().context("cargo")?;
        for line in BufReader::new(cargo.stdout.take().expect("standard output was asked for")).lines() {
            if let Ok(artifact) = serde_json::from_str::<Artifact>(&line?)
                && artifact.profile.test
            {
                on_built(Program {
                    name: artifact.target.name,
                    file: artifact.executable,
                    folder: artifact.manifest_path.with_file_name(""),
                    is_of_a_crate: artifact.target.kind != ["test"],
                    is_rebuilt: !artifact.fresh,
                });
            }
        }
        ensure!(cargo.wait()?.success(), "the build has failed");
        Ok(())
    }

    /// Builds the black-box tests as the gate does, and the programs that they run.
    pub(crate) fn black_box() -> Result<Program> {
        Ok(Program::build(gate_cargo("build").args(BLACK_BOX_TARGETS))?.remove(0))
    }

    /// As [`Program::build`], for later steps. They do not ask cargo, because the other lane may hold its lock.
    pub(super) fn build_for(suite: Suite, step: Step, cargo_build: &mut Command) -> Result<()> {
        _ = fs::remove_file(list_file(suite, step));
        Ok(fs::write(list_file(suite, step), serde_json::to_vec(&Program::build(cargo_build)?)?)?)
    }

    pub(super) fn built_by(suite: Suite, step: Step) -> Result<Vec<Program>> {
        let list = fs::read(list_file(suite, step)).with_context(|| format!("the step {} has failed", step.name()))?;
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

    /// The wanted tests that the suite runs on this machine. Adds the other wanted tests to the tally, as left out.
    pub(crate) fn runnable(
        &self,
        suite: Suite,
        is_wanted: &dyn Fn(&str) -> bool,
        tally: &mut Tally,
    ) -> Result<Vec<Test<'_>>> {
        let mut names = self.tests(&[])?;
        if self.name == BLACK_BOX {
            selection::check_black_box(&names)?;
        }
        names.retain(|name| is_wanted(name));
        let ignored = self.ignored_among(&names)?;
        let mut probes = Probes::new(Need::probe);
        let mut needs_of = |name: &str| {
            let needs = match ignored.iter().find(|skip| skip.test == name) {
                Some(skip) => Need::listed_in(&skip.reason).filter(|all| suite.allows(all)).ok_or(skip.clone())?,
                None => Vec::new(),
            };
            suite.admit(self, name)?;
            probes.admit(name, &needs).map(|()| needs)
        };
        let mut tests = Vec::new();
        for name in names {
            match needs_of(&name) {
                Ok(needs) => tests.push(Test { program: self, name, needs }),
                Err(skip) => tally.skips.push(skip),
            }
        }
        Ok(tests)
    }

    /// Those of the tests that have `#[ignore]`, with its reason.
    fn ignored_among(&self, names: &[String]) -> Result<Vec<Skip>> {
        let mut ignored = self.tests(&["--ignored"])?;
        ignored.retain(|name| names.contains(name));
        if ignored.is_empty() {
            return Ok(Vec::new());
        }
        // Only this format gives the reasons.
        let lines = output(self.command().args(["--format=pretty", "--exact"]).args(&ignored))?;
        Ok(Tally::read(&Vec::from_iter(lines.lines()))?.skips)
    }
}

fn list_file(suite: Suite, step: Step) -> PathBuf {
    suite.file(&format!("{}-programs.json", step.name()))
}
