//! librdkafka's own tests of share consumers.
//!
//! Why these tests are a separate suite: the release of librdkafka that the workspace links has no share consumer. This
//! module writes a dummy package into the build folder, so that cargo downloads a later release of `rdkafka-sys`.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;

use super::{Access, SETTINGS, TestProgram, configure, jobs, make, partial, parts, run_all, sources};
use crate::{Skip, Test, brokers, security, selection};

pub(crate) const NAME: &str = "librdkafka-share";

/// The Cargo.toml of the dummy package, whose only purpose is to make cargo download librdkafka's sources.
const MANIFEST: &str = r#"
package = { name = "sources", edition = "2024" }
lib = { path = "unused.rs" }
dependencies = { rdkafka-sys = { version = "=4.11.1", default-features = false } }
workspace = {}
"#;

/// The numbers of librdkafka's tests of share consumers that need a broker.
const NUMBERS: [&str; 14] =
    ["0170", "0171", "0172", "0173", "0174", "0175", "0176", "0177", "0178", "0179", "0180", "0181", "0184", "0185"];

/// A broker setting that lets groups have short record locks, because some tests wait until a lock expires.
const SHORT_LOCKS: &str = "group.share.min.record.lock.duration.ms=1000";

/// Builds librdkafka and its tests of share consumers, and returns librdkafka's version.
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
    let program = TestProgram { suite: NAME, home: home(), kafka_version: "4.2.0" };
    run_all(jobs, &program, "default", &cluster.bootstrap(), &Access::to(security::protocol())?)
}

fn home() -> PathBuf {
    workspace::target().join(NAME)
}
