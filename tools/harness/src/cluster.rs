//! One or more brokers on fixed ports of loopback, with their data and logs in one folder.
//!
//! Invariants: dropping a cluster stops its brokers and deletes the folder.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::broker::{Broker, Options};
use crate::process::Process;

pub struct Cluster {
    /// In order of node id.
    pub brokers: Vec<Broker>,
    folder: PathBuf,
}

/// The node id and client port of each broker. The port after a client port is that broker's peer listener.
pub fn ports(first: u16, nodes: u16) -> impl Iterator<Item = (i32, u16)> {
    (1..=i32::from(nodes)).zip((first..).step_by(2))
}

impl Cluster {
    /// Starts our brokers in an empty folder, with the options for each node id. A single broker runs standalone.
    pub fn chronik(
        server: &Path,
        folder: &Path,
        port: u16,
        nodes: u16,
        options: impl Fn(i32) -> Options,
    ) -> Result<Self> {
        let listeners: Vec<_> = ports(port, nodes).map(|(node, port)| (node, None, port + 1)).collect();
        let broker = |(node, port)| {
            let mut options = options(node);
            if nodes > 1 {
                options = options.in_cluster(node, &listeners).arguments(&["--bootstrap"]);
            }
            let command = options.to_command(server, port, &folder.join(format!("data-{node}")));
            Broker::chronik(command, None, port, folder.join(format!("log-{port}")))
        };
        Self::start(folder, ports(port, nodes).map(broker).collect::<Result<_>>()?)
    }

    /// Starts the brokers, and waits until they are ready.
    pub fn start(folder: &Path, brokers: Vec<Broker>) -> Result<Self> {
        let mut cluster = Self { brokers, folder: folder.to_owned() };
        for broker in &mut cluster.brokers {
            ensure!(!broker.listens(), "something listens on port {} already", broker.port());
            broker.start()?;
        }
        cluster.await_ready()?;
        Ok(cluster)
    }

    pub fn await_ready(&mut self) -> Result<()> {
        self.brokers.iter_mut().try_for_each(Broker::await_ready)
    }

    /// Stops the brokers and starts them again on the same data. Returns the time from the start until they were ready.
    pub fn restart(&mut self) -> Result<Duration> {
        self.stop();
        let started = Instant::now();
        self.brokers.iter_mut().try_for_each(|broker| broker.start())?;
        self.await_ready()?;
        Ok(started.elapsed())
    }

    fn stop(&mut self) {
        self.brokers.iter().for_each(|broker| broker.request_stop());
        self.brokers.iter_mut().for_each(|broker| broker.await_stop());
    }

    /// Addresses for clients: `host:port,...`.
    pub fn bootstrap(&self) -> String {
        self.brokers.iter().map(Broker::bootstrap).collect::<Vec<_>>().join(",")
    }

    /// The sum of a figure, such as [`Process::cpu_seconds`], over all brokers.
    pub fn sum(&self, figure: fn(&Process) -> Result<f64>) -> Result<f64> {
        self.brokers.iter().map(|broker| figure(broker)).sum()
    }

    /// The sum of a [`Broker::metric`]; `None` unless all brokers report it.
    pub fn metric(&self, series: &str) -> Option<f64> {
        self.brokers.iter().map(|broker| broker.metric(series)).sum()
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop();
        // If the folder cannot be deleted, the next run empties it.
        let _left = std::fs::remove_dir_all(&self.folder);
    }
}
