//! Installs and starts the Apache Kafka that this broker is compared with.

use std::path::Path;

use anyhow::Result;
use harness::cluster::Cluster;
use project::install::kafka::{install, java};

/// Starts `nodes` brokers with empty storage. `settings` are further lines of `name=value`.
pub(crate) fn start(home: &Path, first: u16, nodes: u16, settings: &[&str]) -> Result<Cluster> {
    install()?;
    harness::kafka::start(|flags| java(flags, ""), home, first, nodes, settings)
}
