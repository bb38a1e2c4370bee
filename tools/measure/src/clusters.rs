//! Starts the measured clusters, and reads what their processes use.

use std::path::Path;

use anyhow::{Context, Result};
use harness::broker::Options;
use harness::cluster::Cluster;
use harness::process::Process;
use harness::{PAUSE, poll};
use project::build::SERVER;
use project::install::kafka::{install, java};

use crate::disk;
use crate::topics::{LIMIT, Topics};

/// Starts the server under test, with these `name=value` settings.
pub(crate) fn under_test(port: u16, nodes: u16, settings: &[&str]) -> Result<Cluster> {
    chronik(&SERVER.path(), &disk::folder("chronik")?, port, nodes, settings)
}

/// Starts any build of this broker in an empty folder.
pub(crate) fn chronik(
    server: &Path,
    folder: &Path,
    port: u16,
    nodes: u16,
    settings: &[impl AsRef<str>],
) -> Result<Cluster> {
    Cluster::chronik(server, folder, port, nodes, |_| Options::with(settings))
        .with_context(|| server.display().to_string())
}

/// Installs Apache Kafka, and starts it in an empty folder.
pub(crate) fn kafka(folder: &Path, port: u16, nodes: u16, settings: &[&str]) -> Result<Cluster> {
    install()?;
    harness::kafka::start(|flags| java(flags, ""), folder, port, nodes, settings)
}

/// What all brokers of a cluster have used.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    pub cpu_seconds: f64,
    pub written_bytes: f64,
}

impl Usage {
    pub(crate) fn so_far(cluster: &Cluster) -> Result<Self> {
        Ok(Self {
            cpu_seconds: cluster.sum(Process::cpu_seconds)?,
            written_bytes: cluster.sum(Process::written_bytes)?,
        })
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            written_bytes: self.written_bytes - before.written_bytes,
        }
    }

    pub(crate) fn during<T>(cluster: &Cluster, work: impl FnOnce() -> Result<T>) -> Result<(T, Self)> {
        let before = Self::so_far(cluster)?;
        Ok((work()?, Self::so_far(cluster)?.since(before)))
    }
}

/// A cluster that is started for one run, and thrown away afterwards.
pub(crate) struct Started {
    pub cluster: Cluster,
    /// The `host:port` of each broker.
    pub addresses: Vec<String>,
}

impl Started {
    /// Waits until all brokers have registered: Kafka listens before that.
    pub(crate) fn new(cluster: Cluster) -> Result<Self> {
        let mut topics = Topics::at(&cluster.brokers[0])?;
        let addresses = poll(LIMIT, PAUSE, "all brokers have registered", || {
            Ok(Some(topics.brokers()?).filter(|addresses| addresses.len() == cluster.brokers.len()))
        })?;
        Ok(Self { cluster, addresses })
    }
}

impl Drop for Started {
    /// Kills the brokers: their data is not used again, and a clean stop of Kafka takes up to a minute.
    fn drop(&mut self) {
        self.cluster.brokers.iter_mut().for_each(|broker| broker.kill_if_running());
    }
}
