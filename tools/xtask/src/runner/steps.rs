//! What each step of a suite does.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use project::build::dev_cargo;
use project::command::{cargo, command, run, watched, watched_for};
use project::{install, workspace};

use super::programs::{BLACK_BOX, BLACK_BOX_TARGETS, Program};
use super::tally::{Skip, Tally};
use super::{Suite, needs, parallel, scripts, workflows};
use crate::{search, tidy, upgrade};

/// One step of a suite.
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
    /// Build the broker of the previous release.
    BuildRelease,
    /// Check that clippy finds nothing.
    Clippy,
    /// Check that the docs build without a warning, and run their examples.
    Doc,
    /// Run the tests with real brokers and clients.
    BlackBox,
    /// Run those of librdkafka's own tests that take seconds.
    Librdkafka,
    /// Run all other tests.
    Unit,
    /// Run seeds of the simulator.
    Sim,
    /// Check that the simulator finds every injected fault.
    Injected,
    /// Fuzz for a minute.
    Fuzz,
    /// Upgrade a loaded cluster from the previous release.
    Upgrade,
}

impl Step {
    pub(crate) fn name(self) -> String {
        self.to_possible_value().expect("no step is hidden").get_name().to_owned()
    }

    /// The steps that must have ended before this one begins, if the suite has them.
    pub(super) fn needs(self) -> &'static [Step] {
        match self {
            Step::BuildTests => &[Step::Build],
            Step::BlackBox | Step::Librdkafka => &[Step::Tools, Step::Build],
            Step::Unit => &[Step::Tools, Step::BuildTests],
            Step::Sim | Step::Injected | Step::Fuzz => &[Step::BuildTests],
            Step::Upgrade => &[Step::Tools, Step::Build, Step::BuildRelease],
            _ => &[],
        }
    }

    pub(super) fn is_build(self) -> bool {
        matches!(self, Step::Build | Step::BuildTests)
    }

    pub(crate) fn run(self, suite: Suite, is_wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
        let built = |step| Program::built_by(suite, step);
        match self {
            Step::Fmt => run(&mut cargo(["fmt", "--all", "--check"])),
            Step::Tidy => tidy::run(),
            Step::Tools => install::all(),
            Step::Deny => run_deny(tally),
            Step::Scripts => scripts::check().and(workflows::check(tally)),
            Step::Build => Program::build_for(suite, self, suite.build().args(BLACK_BOX_TARGETS)),
            Step::BuildTests => Program::build_for(suite, self, suite.build().args(["--tests", "--bin=sim"])),
            Step::BuildRelease => upgrade::build_for_the_gate(),
            Step::Clippy => run(dev_cargo("clippy").args(["--quiet", "--all-targets", "--", "-D", "warnings"])),
            Step::Doc => build_docs().and(run_doc_tests(suite, tally)),
            Step::BlackBox => {
                let is_wanted = |test: &str| is_wanted(test) && !test.starts_with(upgrade::TESTS);
                run_tests(suite, &built(Step::Build)?, &is_wanted, tally)
            }
            // The programs of an earlier build must not pass for those of a build that has failed.
            Step::Librdkafka => built(Step::Build).and_then(|_| run_librdkafka(tally)),
            Step::Unit => {
                let mut programs = built(Step::BuildTests)?;
                programs.retain(|program| program.name != BLACK_BOX);
                run_tests(suite, &programs, is_wanted, tally)
            }
            Step::Sim => built(Step::BuildTests).and_then(|_| search::run_seeds(suite.seeds())),
            Step::Injected => built(Step::BuildTests).and_then(|_| search::find_injected()),
            Step::Fuzz => search::fuzz_for(Duration::from_secs(60), &built(Step::BuildTests)?),
            Step::Upgrade => upgrade::run_in_the_gate(&built(Step::Build)?[0], tally),
        }
    }
}

fn run_tests(suite: Suite, programs: &[Program], is_wanted: &dyn Fn(&str) -> bool, tally: &mut Tally) -> Result<()> {
    let mut tests = Vec::new();
    for program in programs {
        tests.extend(program.runnable(suite, is_wanted, tally)?);
    }
    ensure!(!tests.is_empty() || tally.skips.iter().any(|skip| !skip.missing.is_empty()), "no test was found");
    parallel::run(tests, tally)
}

/// The docs need every library checked. With the features of an example and with the variables that `cargo clippy` sets,
/// cargo finds that clippy has done so.
fn build_docs() -> Result<()> {
    let mut doc = dev_cargo("doc");
    let clippy = Path::new(doc.get_program()).with_file_name("clippy-driver");
    doc.env("RUSTC_WORKSPACE_WRAPPER", clippy).env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    doc.args(["--quiet", "--lib", "--bins", "--examples", "--no-deps", "--document-private-items"]);
    doc.env("RUSTDOC", workspace::root().join(".cargo/rustdoc"));
    run(doc.env("RUSTDOCFLAGS", "-D warnings"))
}

fn run_doc_tests(suite: Suite, tally: &mut Tally) -> Result<()> {
    let mut tests = suite.cargo("test");
    tests.args(["--quiet", "--doc", "--no-fail-fast", "--", "--format=pretty"]);
    let (succeeded, lines) = watched_for(&mut tests, |line| !line.is_empty() && !line.contains(" ... ok"))?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded, "examples in the docs have failed");
    Ok(())
}

fn run_deny(tally: &mut Tally) -> Result<()> {
    const PROGRAM: &str = "cargo-deny";
    // It is never compiled, because that takes minutes. So its release is the latest one that conda-forge has.
    if !install::conda::can_provide(PROGRAM) {
        tally.skips.push(Skip::for_lack_of(&format!("{PROGRAM} or micromamba"), "cargo deny"));
        return Ok(());
    }
    let mut deny = cargo(["deny", "--workspace", "--locked", "check", "licenses", "bans", "sources"]);
    run(deny.env("PATH", install::conda::path_with(PROGRAM, PROGRAM)?))
}

fn run_librdkafka(tally: &mut Tally) -> Result<()> {
    // The tests use fixed ports.
    if let Err(error) = needs::probe_private_loopback() {
        let mut skip = Skip::for_lack_of("a network namespace", "librdkafka's quick tests");
        skip.reason += &format!(" ({error:#})");
        tally.skips.push(skip);
        return Ok(());
    }
    let mut tests = command(workspace::debug_binary("clients"), ["--quick"]);
    tests.env("CHRONIK_TEST_SERVER", workspace::debug_binary("chronik-server"));
    let (succeeded, lines) = watched(&mut tests)?;
    tally.add(Tally::read(&lines)?);
    ensure!(succeeded, "{} tests failed", tally.failed);
    Ok(())
}
