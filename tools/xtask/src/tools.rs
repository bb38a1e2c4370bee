//! Installs the third-party programs that the tests use.
//!
//! Owns: `target/kafka-tools` (Kafka's jars), `target/clients` (a Python environment), and Debian packages, if we may
//!   install them.
//! Invariants: installation is idempotent. If something cannot be installed, the error gives the command to run by
//!   hand.
//! Not here: the use of these programs (tests/black_box, `versus`).
//! Why: to pass the gate, a clone of the repository and a Rust toolchain with a C compiler must be enough.

mod debian;
mod kafka;
mod python;

use anyhow::Result;

pub(crate) use debian::{Need, ensure_packages};
pub(crate) use kafka::{
    fetch_jars, install as install_kafka, jars as kafka_jars, scripts as kafka_scripts, version as kafka_version,
};
pub(crate) use python::{environment as python_environment, pip};

/// Installs everything that the gate needs.
pub(crate) fn install_all() -> Result<()> {
    ensure_packages(Need::Build)?;
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::FileSystems)?;
    kafka::install()?;
    python::install()
}
