//! What each step of the gate does, and which steps it needs.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use project::build::{self, test_cargo};
use project::command::{cargo, command, run, watched, watched_for};
use project::{install, workspace};

use super::programs::{self, BLACK_BOX, BLACK_BOX_TARGETS, Program};
use super::tally::{Skip, Tally};
use super::{needs, scripts, workflows};
use crate::{search, tidy};

/// One step of the gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Step {
    /// Check the formatting with rustfmt.
    Fmt,
    /// Check the house rules.
    Tidy,
    /// Install Debian packages, jars and Python clients.
    Tools,
    /// Check the licenses and sources of the dependencies, by deny.toml.
    Deny,
    /// Lint all source code that is not Rust, and check its types. Lint the Ansible role and the workflows.
    Scripts,
    /// Build the programs and the black-box tests.
    Build,
    /// Build all other tests, and the simulator.
    BuildTests,
    /// Check that clippy finds nothing.
    Clippy,
    /// Check that the docs build without a warning, and run their examples.
    Doc,
    /// Run the tests with real brokers and clients.
    BlackBox,
    /// Run those of librdkafka's own tests that take seconds.
    Librdkafka,
    /// Run all other tests.
    Test,
    /// Run simulation seeds.
    Sim,
    /// Fuzz for a minute.
    Fuzz,
}

impl Step {
    pub(crate) fn name(self) -> String {
        self.to_possible_value().expect("no step is hidden").get_name().to_owned()
    }

    /// The steps that must have ended before this one begins.
    pub(super) fn needs(self) -> &'static [Step] {
        match self {
            Step::Scripts => &[Step::Tools],
            Step::BlackBox | Step::Librdkafka => &[Step::Tools, Step::Build],
            Step::Test => &[Step::Tools, Step::BuildTests],
            Step::Sim | Step::Fuzz => &[Step::BuildTests],
            _ => &[],
        }
    }

    /// Such a step has no time limit, and must not slow down the tests that have one.
    pub(super) fn gets_only_idle_time(self) -> bool {
        matches!(self, Step::BuildTests | Step::Clippy | Step::Doc | Step::Sim)
    }

    pub(crate) fn run(self, is_wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
        match self {
            Step::Fmt => run(&mut cargo(["fmt", "--all", "--check"])),
            Step::Tidy => tidy::run(),
            Step::Tools => install::all(),
            Step::Deny => run_deny(tally),
            Step::Scripts => scripts::check().and(workflows::check(tally)),
            Step::Build => Program::build_for(self, test_cargo("build").args(BLACK_BOX_TARGETS).arg("--bin=clients")),
            Step::BuildTests => Program::build_for(self, test_cargo("build").args(build::TESTS_AND_SIMULATOR)),
            Step::Clippy => run(test_cargo("clippy").args(["--all-targets", "--", "-D", "warnings"])),
            Step::Doc => build_docs().and(run_doc_tests(tally)),
            Step::BlackBox => {
                programs::run(&Program::built_by(Step::Build)?, is_wanted, tally)?;
                ensure!(tally.passed > 0, "no black-box test ran");
                Ok(())
            }
            Step::Librdkafka => run_librdkafka(tally),
            Step::Test => {
                let mut all = Program::built_by(Step::BuildTests)?;
                all.retain(|program| program.name != BLACK_BOX);
                programs::run(&all, is_wanted, tally)
            }
            Step::Sim => Program::built_by(Step::BuildTests).and_then(|_| search::sim_in_the_gate()),
            Step::Fuzz => search::fuzz_for(Duration::from_secs(60), &Program::built_by(Step::BuildTests)?),
        }
    }
}

/// The docs need every library checked. With the features of an example and with the variables that `cargo clippy` sets,
/// cargo finds that clippy has done so.
fn build_docs() -> Result<()> {
    let mut doc = test_cargo("doc");
    let clippy = Path::new(doc.get_program()).with_file_name("clippy-driver");
    doc.env("RUSTC_WORKSPACE_WRAPPER", clippy).env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    doc.args(["--lib", "--bins", "--examples", "--no-deps", "--document-private-items"]);
    doc.env("RUSTDOC", workspace::root().join(".cargo/rustdoc"));
    run(doc.env("RUSTDOCFLAGS", "-D warnings"))
}

fn run_doc_tests(tally: &mut Tally) -> Result<()> {
    let mut tests = test_cargo("test");
    tests.args(["--doc", "--no-fail-fast", "--", "--format=pretty"]);
    let (succeeded, lines) = watched_for(&mut tests, |line| !line.is_empty() && !line.contains(" ... ok"))?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded, "examples in the docs have failed");
    Ok(())
}

fn run_deny(tally: &mut Tally) -> Result<()> {
    const PROGRAM: &str = "cargo-deny";
    // It is never compiled, because that takes minutes.
    if !install::conda::can_provide(PROGRAM) {
        tally.skips.push(Skip::for_lack_of(&format!("{PROGRAM} or micromamba"), "cargo deny"));
        return Ok(());
    }
    let mut deny = cargo(["deny", "--workspace", "--locked", "check", "licenses", "bans", "sources"]);
    run(deny.env("PATH", install::conda::path_with(PROGRAM, "cargo-deny=0.19")?))
}

fn run_librdkafka(tally: &mut Tally) -> Result<()> {
    // The tests use fixed ports.
    if let Err(error) = needs::probe_private_loopback() {
        let mut skip = Skip::for_lack_of("a network namespace", "librdkafka's quick tests");
        skip.reason += &format!(" ({error:#})");
        tally.skips.push(skip);
        return Ok(());
    }
    // The programs of an earlier build must not pass for those of a build that has failed.
    Program::built_by(Step::Build)?;
    let mut tests = command(workspace::debug_binary("clients"), ["--quick"]);
    tests.env("CHRONIK_TEST_SERVER", workspace::debug_binary("chronik-server"));
    let (succeeded, lines) = watched(&mut tests)?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded, "{} tests failed", tally.failed);
    Ok(())
}
