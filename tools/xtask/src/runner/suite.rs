//! The three suites: their steps, their builds, and the tests that each leaves out.
//!
//! Invariants: the gate has every step, and leaves out no test that the machine can run in it. `test` installs nothing,
//!   and runs no test that needs root or another language.

use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;
use project::build::{dev_cargo, gate_cargo};
use project::{install, workspace};

use super::programs::{BLACK_BOX, Program};
use super::selection::{self, BLACK_BOX_OF_TEST, HEAVY_UNIT_TESTS};
use super::tally::Skip;
use super::{Need, Step};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Suite {
    Test,
    Lint,
    Gate,
}

impl Suite {
    /// The steps that run in the foreground, and those that run beside them. Each lane runs in its order.
    pub(super) fn lanes(self) -> [&'static [Step]; 2] {
        use Step::*;
        match self {
            Suite::Test => [&[Build, BlackBox, Unit], &[BuildTests, Sim]],
            Suite::Lint => [&[Fmt, Tidy, Deny, Scripts], &[Clippy]],
            Suite::Gate => [
                &[Fmt, Tidy, Tools, Deny, Scripts, BlackBox, Librdkafka, Unit, Fuzz, Upgrade],
                // Only this lane calls for cargo's lock.
                &[Build, BuildTests, BuildRelease, Clippy, Doc, Sim, Injected],
            ],
        }
    }

    pub(super) fn steps(self) -> Vec<Step> {
        self.lanes().concat()
    }

    /// The steps of this suite that must have ended before `step` begins.
    pub(super) fn needs_of(self, step: Step) -> impl Iterator<Item = Step> {
        step.needs().iter().copied().filter(move |needed| self.steps().contains(needed))
    }

    /// The step, after all that it needs directly or indirectly.
    pub(super) fn with_needs(self, step: Step) -> Vec<Step> {
        self.needs_of(step).flat_map(|needed| self.with_needs(needed)).chain([step]).collect()
    }

    /// Makes sure that the workspace can be built, and creates the folder of [`Suite::file`].
    pub(crate) fn prepare(self) -> Result<()> {
        match self {
            Suite::Test => install::require_packages(install::Need::Build)?,
            Suite::Lint | Suite::Gate => install::ensure_packages(install::Need::Build)?,
        }
        Ok(fs::create_dir_all(self.file(""))?)
    }

    /// A file in which a run of this suite keeps something.
    pub(crate) fn file(self, name: &str) -> PathBuf {
        workspace::target().join("suites").join(self.to_string()).join(name)
    }

    pub(super) fn cargo(self, subcommand: &str) -> Command {
        if self == Suite::Gate { gate_cargo(subcommand) } else { dev_cargo(subcommand) }
    }

    /// `cargo build`, with the targets that only this suite has.
    pub(super) fn build(self) -> Command {
        let mut build = self.cargo("build");
        if self == Suite::Gate {
            build.args(["--bin=clients", "--examples"]);
        }
        build
    }

    /// The seeds of the simulator. Without optimisation, a seed takes several times as long.
    pub(super) fn seeds(self) -> &'static str {
        if self == Suite::Gate { "1..201" } else { "1..5" }
    }

    /// Whether the suite runs a test with these needs, if the machine meets them.
    pub(super) fn allows(self, needs: &[Need]) -> bool {
        self == Suite::Gate || needs.iter().all(|need| need.is_ordinary())
    }

    /// Succeeds if the suite has time for this test.
    pub(super) fn admit(self, program: &Program, test: &str) -> Result<(), Skip> {
        let is_quick = if program.name == BLACK_BOX {
            selection::has(BLACK_BOX_OF_TEST, test)
        } else {
            !selection::has(HEAVY_UNIT_TESTS, &format!("{}::{test}", program.name))
        };
        if self == Suite::Gate || is_quick { Ok(()) } else { Err(Skip::as_slow(test)) }
    }
}

impl fmt::Display for Suite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no suite is hidden").get_name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(name: &str) -> Program {
        Program {
            name: name.into(),
            file: PathBuf::new(),
            folder: PathBuf::new(),
            is_of_a_crate: false,
            is_rebuilt: false,
        }
    }

    #[test]
    fn the_gate_has_every_step_once() {
        let mut steps = Suite::Gate.steps();
        steps.sort();
        assert_eq!(steps, Step::value_variants());
    }

    #[test]
    fn no_lane_waits_for_ever() {
        for suite in Suite::value_variants() {
            let (mut lanes, mut done) = (suite.lanes().map(|lane| lane.iter().peekable()), Vec::new());
            let can_begin = |step: Step, done: &[Step]| suite.needs_of(step).all(|needed| done.contains(&needed));
            while let Some(step) = lanes.iter_mut().find_map(|lane| lane.next_if(|step| can_begin(**step, &done))) {
                done.push(*step);
            }
            assert_eq!(done.len(), suite.steps().len(), "{suite} ends after {done:?}");
        }
    }

    #[test]
    fn only_the_gate_runs_slow_tests() {
        let (black_box, unit) = (program(BLACK_BOX), program("sim"));
        for (program, test, is_quick) in [
            (&black_box, "crash::a", true),
            (&black_box, "cluster::campaign::a", false),
            (&unit, "a", true),
            (&unit, "tests::drives::a", false),
        ] {
            assert_eq!(Suite::Test.admit(program, test).is_ok(), is_quick, "{test}");
            assert_eq!(Suite::Gate.admit(program, test), Ok(()));
        }
    }

    #[test]
    fn only_the_gate_runs_tests_that_need_root_or_other_programs() {
        for need in [Need::Mounts, Need::Cgroups, Need::NetworkNamespaces, Need::SeaweedFs, Need::Tools] {
            assert!(!Suite::Test.allows(&[Need::IoUring, need]) && Suite::Gate.allows(&[need]), "{need:?}");
        }
        assert!(Suite::Test.allows(&[Need::IoUring, Need::Ipv6]));
    }
}
