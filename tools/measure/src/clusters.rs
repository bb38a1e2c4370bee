//! Starts the measured clusters, and reads what their processes use.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use harness::broker::Options;
use harness::cluster::Cluster;
use harness::process::Process;
use harness::{PAUSE, poll};
use project::build::SERVER;
use project::install::kafka::{install, java};

use crate::disk;
use crate::topics::{LIMIT, Topics};

/// Chronik and Kafka check every five minutes by default, which is longer than a measurement.
pub(crate) const RETENTION_CHECK: &str = "log.retention.check.interval.ms=500";

pub(crate) fn nodes_parser() -> impl TypedValueParser<Value = u16> {
    PossibleValuesParser::new(["1", "3"]).try_map(|count| count.parse::<u16>())
}

/// A server and its flags, which a user gives as one argument.
#[derive(Clone)]
pub(crate) struct Build {
    pub server: PathBuf,
    pub flags: Vec<String>,
}

impl Build {
    /// `shards` applies unless the flags name a number.
    pub(crate) fn options(&self, shards: u32) -> Options {
        let options = Options { arguments: self.flags.clone(), ..Options::default() };
        if self.flags.iter().any(|flag| flag.starts_with("--shards")) { options } else { options.shards(shards) }
    }
}

impl FromStr for Build {
    type Err = std::io::Error;

    fn from_str(text: &str) -> std::io::Result<Self> {
        let (server, flags) = text.split_at(text.find(" --").unwrap_or(text.len()));
        let flags = flags.split_whitespace().map(str::to_owned).collect();
        Ok(Self { server: Path::new(server.trim()).canonicalize()?, flags })
    }
}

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
        Ok(Self { cpu_seconds: cluster.sum(exact_cpu_seconds)?, written_bytes: cluster.sum(Process::written_bytes)? })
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

/// [`Process::cpu_seconds`] has steps of 10 ms, which are too coarse for short rounds.
fn exact_cpu_seconds(process: &Process) -> Result<f64> {
    let (pid, mut clock, mut time) = (process.pid()?.try_into()?, 0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: each call writes only to the local variable that it is given.
    let is_read =
        unsafe { libc::clock_getcpuclockid(pid, &mut clock) == 0 && libc::clock_gettime(clock, &mut time) == 0 };
    ensure!(is_read, "cannot read the CPU time of process {pid}");
    Ok(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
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
