//! Starts the measured clusters, and reads what their processes use.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use extensions::load::PAUSE_METER_THREAD;
use harness::broker::Options;
use harness::cluster::Cluster;
use harness::process::Process;
use harness::{PAUSE, poll};
use project::build::SERVER;

use crate::disk;

/// Broker settings that shorten two delays, which would outlast a measurement. By default, retention is checked every
/// five minutes, and a new group waits for 3 s.
pub(crate) const SHORT_DELAYS: [&str; 2] =
    ["log.retention.check.interval.ms=500", "group.initial.rebalance.delay.ms=0"];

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
    /// The options that start this server with its flags, and with `shards` shards unless the flags have `--shards`.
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

/// Ends brokers whose data is not used again. A clean stop of Kafka would take up to a minute.
pub(crate) fn kill(cluster: &mut Cluster) {
    cluster.brokers.iter_mut().for_each(|broker| broker.kill_if_running());
    // The kernel closes a dead broker's listener a moment later. If it does not, the next start says so.
    let is_closed = || Ok(cluster.brokers.iter().all(|broker| !broker.listens()).then_some(()));
    let _still_open = poll(Duration::from_secs(5), PAUSE, "the ports are closed", is_closed);
}

/// Counts the journal files of all brokers. A shard creates its journal after its first small writes, and fills it with
/// zeros. That would distort a measurement, so callers wait until this count stops growing.
pub(crate) fn journal_files(cluster: &Cluster) -> usize {
    let of_node = |node| fs::read_dir(cluster.folder().join(format!("data-{node}/journal")));
    (1..=cluster.brokers.len()).flat_map(of_node).flatten().count()
}

/// The CPU time, the written bytes and the sleeps of all brokers of a cluster.
pub(crate) struct Usage {
    pub cpu_seconds: f64,
    pub written_bytes: f64,
    /// The voluntary context switches of each thread, by its folder in /proc. A single sum would fall when a thread
    /// ends.
    sleeps: BTreeMap<PathBuf, f64>,
}

impl Usage {
    pub(crate) fn so_far(cluster: &Cluster) -> Result<Self> {
        let cpu_seconds = cluster.sum(exact_cpu_seconds)?;
        let mut sleeps = BTreeMap::new();
        for broker in &cluster.brokers {
            let threads = fs::read_dir(format!("/proc/{}/task", broker.pid()?))?.flatten();
            sleeps.extend(threads.filter_map(|thread| Some((thread.path(), sleeps_of(&thread.path())?))));
        }
        Ok(Self { cpu_seconds, written_bytes: cluster.sum(Process::written_bytes)?, sleeps })
    }

    pub(crate) fn since(mut self, before: &Self) -> Self {
        self.cpu_seconds -= before.cpu_seconds;
        self.written_bytes -= before.written_bytes;
        self.sleeps.iter_mut().for_each(|(thread, sleeps)| *sleeps -= before.sleeps.get(thread).unwrap_or(&0.0));
        self
    }

    /// How often the brokers' threads have given up their processor to wait.
    pub(crate) fn sleeps(&self) -> f64 {
        self.sleeps.values().sum()
    }

    /// Calls `work`, and returns its result and what the brokers used meanwhile.
    pub(crate) fn during<T>(cluster: &Cluster, work: impl FnOnce() -> Result<T>) -> Result<(T, Self)> {
        let before = Self::so_far(cluster)?;
        Ok((work()?, Self::so_far(cluster)?.since(&before)))
    }
}

/// Reads a process's CPU time from its CPU clock. [`Process::cpu_seconds`] has steps of 10 ms, which are too coarse
/// for short rounds.
pub(crate) fn exact_cpu_seconds(process: &Process) -> Result<f64> {
    let pid = process.pid()?.try_into()?;
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: each call writes only to the local variable that it is given.
    let is_read =
        unsafe { libc::clock_getcpuclockid(pid, &mut clock) == 0 && libc::clock_gettime(clock, &mut time) == 0 };
    ensure!(is_read, "cannot read the CPU time of process {pid}");
    Ok(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
}

fn sleeps_of(thread: &Path) -> Option<f64> {
    // One thread sleeps only because the benchmark reads the broker's counters.
    let status = fs::read_to_string(thread.join("status")).ok().filter(|it| !it.contains(PAUSE_METER_THREAD))?;
    status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?.trim().parse().ok()
}
