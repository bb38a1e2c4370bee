//! librdkafka's own tests of share consumers.
//!
//! Why a suite of its own: the release that the workspace links has no share consumer. So cargo fetches a later release
//! of the same crate, for a package that exists only in the build folder.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;

use super::{Access, Program, SETTINGS, configure, jobs, make, partial, parts, run_all, sources};
use crate::{Skip, Test, brokers, security, selection};

pub(crate) const NAME: &str = "librdkafka-share";

const MANIFEST: &str = r#"
package = { name = "sources", edition = "2024" }
lib = { path = "unused.rs" }
dependencies = { rdkafka-sys = { version = "=4.11.1", default-features = false } }
workspace = {}
"#;

/// The tests of share consumers that need a broker.
const NUMBERS: [&str; 14] =
    ["0170", "0171", "0172", "0173", "0174", "0175", "0176", "0177", "0178", "0179", "0180", "0181", "0184", "0185"];

/// Some tests wait until the lock of a record expires.
const SHORT_LOCKS: &str = "group.share.min.record.lock.duration.ms=1000";

/// Builds the library and these tests; returns the version.
pub(crate) fn install(_client: &str) -> Result<String> {
    ensure_packages(Need::Build)?;
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::Suites)?;
    kafka::install()?;
    once(&home(), &format!("{MANIFEST}{NUMBERS:?}"), || {
        fs::write(home().join("Cargo.toml"), MANIFEST)?;
        let (version, sources) = sources(&home())?;
        fs::write(home().join("version"), version)?;
        let library = home().join("library");
        configure(&sources, &library)?;
        make(&library, &["libs", "CPPFLAGS=-O0 -w -fPIC -I."])?;
        partial::build(&library, &home(), &NUMBERS)
    })?;
    workspace::read(home().join("version"))
}

pub(crate) fn run(_client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    let mut jobs = jobs(&NUMBERS.map(str::to_owned), skips, |number| parts(&home().join("tests"), number))?;
    jobs.retain(|job| selection::includes(&job.name()));
    let cluster = brokers(3, &[&SETTINGS[..], &[SHORT_LOCKS]].concat())?;
    let program = Program { suite: NAME, home: home(), kafka_version: "4.2.0" };
    run_all(jobs, &program, "default", &cluster.bootstrap(), &Access::to(security::protocol())?)
}

fn home() -> PathBuf {
    workspace::target().join(NAME)
}
