//! Builds the workspace: for its tests, and optimised for a measurement or a long test.
//!
//! Invariants: programs are selected with `--bin`, never with `--package`. Cargo would otherwise give the dependencies
//!   other features, and build everything above them again. A process uses one optimised profile: `dist` if
//!   [`choose_dist`] has chosen it, and otherwise `measure`.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Result, ensure};

use crate::command::{cargo, run};
use crate::workspace;

pub const SERVER: Binary = Binary { name: "chronik-server", variable: "CHRONIK_TEST_SERVER" };
pub const BENCH: Binary = Binary { name: "chronik-bench", variable: "CHRONIK_TEST_BENCH" };
pub const COMMAND: Binary = Binary { name: "chronik", variable: "CHRONIK_TEST_COMMAND" };

/// Environment variables that make Go compile quickly, without optimisation. On a new machine Go first compiles its
/// standard library, once for each set of flags. So all Go commands of the gate must use these variables.
pub const QUICK_GO: [(&str, &str); 3] =
    [("GOFLAGS", "-buildvcs=false '-gcflags=all=-N -l -dwarf=false'"), ("CGO_ENABLED", "0"), ("GOGC", "800")];

/// The profile of the packages and of stored figures.
const DIST: &str = "dist";

static PROFILE: OnceLock<&str> = OnceLock::new();

/// A program of the product that a measurement or a long test runs.
#[derive(Clone, Copy)]
pub struct Binary {
    name: &'static str,
    /// The environment variable that names a prebuilt program to use instead.
    pub variable: &'static str,
}

impl Binary {
    pub fn prebuilt(self) -> Option<PathBuf> {
        std::env::var_os(self.variable).map(PathBuf::from)
    }

    /// The prebuilt program, or the one that [`binaries`] builds.
    pub fn path(self) -> PathBuf {
        self.prebuilt().unwrap_or_else(|| workspace::optimised_binary(self.name))
    }

    /// Whether a prebuilt program is to be used, and lies in a folder that is not named `dist`. The folder is the only
    /// evidence of the profile in which the program was built.
    pub fn is_prebuilt_outside_dist(self) -> bool {
        self.prebuilt().is_some_and(|path| {
            !workspace::root().join(path).canonicalize().is_ok_and(|file| file.with_file_name("").ends_with(DIST))
        })
    }
}

/// A cargo command in the profile `dev`, which `cargo xtask check`, `cargo xtask test` and `cargo test` share.
pub fn dev_cargo(subcommand: &str) -> Command {
    let mut cargo = cargo([subcommand]);
    // librdkafka's makefile optimises in every profile, which costs more build time than it saves in the tests. `CFLAGS`
    // would reach the other C libraries too.
    cargo.env("GNUMAKEFLAGS", "--eval=%.o:CFLAGS+=-O0 --eval=%.o:CFLAGS+=-g0");
    cargo
}

/// As [`dev_cargo`], but it optimises the crates that the gate spends its time in. The two share their dependencies.
pub fn gate_cargo(subcommand: &str) -> Command {
    let mut cargo = dev_cargo(subcommand);
    cargo.arg("--config").arg(workspace::root().join(".cargo/gate.toml"));
    cargo
}

/// Builds a program as the gate does, which has usually built it already. Returns its path.
pub fn as_for_the_gate(name: &str) -> Result<PathBuf> {
    // An example has the features of the tests, and is the quickest such target.
    run(gate_cargo("build").args(["--quiet", "--bin", name, "--example", "broken-server"]))?;
    Ok(workspace::debug_binary(name))
}

/// Makes `dist` the optimised profile of this process, as it must be for figures that are stored.
/// Fails if this process has already built or looked up a program in another profile.
pub fn choose_dist() -> Result<()> {
    let chosen = *PROFILE.get_or_init(|| DIST);
    ensure!(chosen == DIST, "no figure can be stored, because this run already uses the profile `{chosen}`");
    Ok(())
}

/// The optimised profile of this process. The first call fixes it.
pub fn profile() -> &'static str {
    PROFILE.get_or_init(|| "measure")
}

/// Builds a program in [`profile`], and returns its path.
pub fn optimised(name: &str) -> Result<PathBuf> {
    run(optimised_build().args(["--bin", name]))?;
    Ok(workspace::optimised_binary(name))
}

/// Builds those programs that are not prebuilt, in [`profile`]. One command lets cargo link them in parallel.
pub fn binaries(binaries: &[Binary]) -> Result<()> {
    let own = binaries.iter().filter(|binary| binary.prebuilt().is_none());
    let targets = Vec::from_iter(own.flat_map(|binary| ["--bin", binary.name]));
    if targets.is_empty() { Ok(()) } else { run(optimised_build().args(targets)) }
}

fn optimised_build() -> Command {
    cargo(["build", "--quiet", "--profile", profile()])
}
