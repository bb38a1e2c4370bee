//! A new cluster with a client of its own, which runs only during its turns.
//!
//! Invariants: the client is stopped between turns, and dies with this process. A client with a fixed rate is never
//!   stopped, because it would make up for the pause in a burst.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::cluster::{Cluster, ports};
use harness::process::Process;
use harness::secrets::Secrets;
use project::build::BENCH;
use project::command::command;
use project::workspace;

use crate::clusters::{self, Build, PROMPT, Usage};
use crate::interrupt;
use crate::shapes::Shape;

/// The first ports of the two sides.
pub(crate) const PORTS: [u16; 2] = [27_692, 27_792];
const PRODUCED: &str = "chronik_produce_records_total";
const CONSUMER: &str = "--mode end-to-end";

/// What can be combined with every load.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Setup {
    /// Brokers of each side. Each has a replica of every partition.
    #[arg(long, default_value = "1", value_parser = clusters::nodes_parser())]
    pub nodes: u16,
    /// Shards of each broker, unless its own flags say otherwise.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub shards: u32,
    /// Adds a consumer at the tail to a load by librdkafka. Loads such as `consumed` and `keyed` always have one.
    #[arg(long)]
    pub consumer: bool,
    /// Uses TLS for the clients, and between the brokers.
    #[arg(long)]
    pub tls: bool,
}

/// Totals at one moment, or the difference between two.
pub(crate) struct Work {
    /// The time for which the client has run.
    pub seconds: f64,
    pub records: f64,
    pub fetched: f64,
    pub usage: Usage,
    /// The p50 and the p99 of each second, if the client has a fixed rate. Those of a stopped client would measure its pauses.
    pub latencies_ms: Vec<(f64, f64)>,
}

impl Work {
    pub(crate) fn since(self, before: &Self) -> Result<Self> {
        ensure!(self.records > before.records, "the brokers have stopped taking records");
        Ok(Self {
            seconds: self.seconds - before.seconds,
            records: self.records - before.records,
            fetched: self.fetched - before.fetched,
            usage: self.usage.since(&before.usage),
            latencies_ms: self.latencies_ms.into_iter().skip(before.latencies_ms.len()).collect(),
        })
    }
}

pub(crate) struct Loaded {
    client: Process,
    pub cluster: Cluster,
    /// Set if the client has a fixed rate.
    running_since: Option<Instant>,
    in_turns: Duration,
}

impl Loaded {
    /// Returns when the first records have arrived. `flags` are further flags of chronik-bench.
    pub(crate) fn start(
        build: &Build,
        shape: &Shape,
        flags: &str,
        setup: Setup,
        parent: &Path,
        port: u16,
    ) -> Result<Self> {
        let Setup { nodes, shards, consumer, tls } = setup;
        let folder = workspace::empty_folder(parent.join(port.to_string()))?;
        let secrets = tls.then(|| Secrets::create(&folder)).transpose()?;
        let cluster = Cluster::chronik(&build.server, &folder, port, nodes, |node| {
            let mut options = build.options(shards);
            options.settings.extend(PROMPT.map(str::to_owned));
            if let Some((secrets, (_, port))) = secrets.as_ref().zip(ports(port, nodes).find(|(id, _)| *id == node)) {
                options.settings.push(format!("listeners=SSL://127.0.0.1:{port}"));
                options.settings.extend(secrets.tls_settings());
                options.settings.extend(secrets.peer_settings().into_iter().filter(|_| nodes > 1));
            }
            options
        })?;

        // The client stays in its warm-up. Afterwards it would ask for the brokers' counters, which costs them time.
        let mut load = shape.arguments(nodes);
        load += &format!(" {flags} -b {} --warm-up 60m --replication-factor {nodes}", cluster.bootstrap());
        load += &format!(" --topic-config min.insync.replicas={}", nodes.min(2));
        load.extend(shape.topic_configs().iter().map(|(name, value)| format!(" --topic-config {name}={value}")));
        load.extend((consumer && !load.contains(CONSUMER)).then(|| format!(" {CONSUMER}")));
        let mut bench = command(BENCH.path(), load.split_whitespace());
        if let Some(secrets) = secrets {
            bench.arg("--command-config").arg(secrets.write("client", &secrets.for_java("SSL"))?);
        }
        let client = Process::new(bench, folder.join("log-client"))?;
        let running_since = shape.rate(nodes).map(|_| Instant::now());
        let mut loaded = Self { client, cluster, running_since, in_turns: Duration::ZERO };
        loaded.client.start()?;
        loaded.client.await_until(|| loaded.cluster.metric(PRODUCED) != Some(0.0))?;
        loaded.turn(Duration::ZERO).map(|()| loaded)
    }

    pub(crate) fn turn(&mut self, length: Duration) -> Result<()> {
        let started = Instant::now();
        self.client.signal(libc::SIGCONT)?;
        std::thread::sleep(length);
        if self.running_since.is_none() {
            self.client.signal(libc::SIGSTOP)?;
        }
        self.in_turns += started.elapsed();
        interrupt::check()
    }

    /// Fails if a process has ended, or a record has failed.
    pub(crate) fn work(&mut self) -> Result<Work> {
        for broker in &mut self.cluster.brokers {
            ensure!(broker.is_running(), "a broker has ended:\n{}", broker.log_tail());
        }
        let log = self.client.log();
        let is_well = self.client.is_running() && !log.contains("FAILED");
        ensure!(is_well, "the load has failed:\n{}\n{}", self.client.log_tail(), self.cluster.brokers[0].log_tail());
        let metric = |series| self.cluster.metric(series).with_context(|| format!("a broker reports no {series}"));
        Ok(Work {
            seconds: self.running_since.map_or(self.in_turns, |start| start.elapsed()).as_secs_f64(),
            usage: Usage::so_far(&self.cluster)?,
            records: metric(PRODUCED)?,
            fetched: metric("chronik_fetch_records_total")?,
            latencies_ms: log.lines().filter_map(latencies_ms).filter(|_| self.running_since.is_some()).collect(),
        })
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        clusters::kill(&mut self.cluster);
    }
}

/// Reads a progress line of chronik-bench.
fn latencies_ms(line: &str) -> Option<(f64, f64)> {
    let after = |label: &str| line.split_once(label)?.1.split_once(" ms")?.0.parse().ok();
    after(" p50 ").zip(after(" p99 "))
}
