//! Starts a cluster and a chronik-bench that loads it. Signals pause and resume the client, so that two clusters can
//! have load in turns.
//!
//! Invariants: the client is stopped between turns, and dies with this process. A client with a fixed rate is never
//!   stopped, because it would make up for the pause in a burst.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::broker::Broker;
use harness::cluster::{Cluster, ports};
use harness::process::Process;
use harness::secrets::Secrets;
use project::build::BENCH;
use project::command::command;
use project::workspace;

use crate::clusters::{self, Build, SHORT_DELAYS, Usage, exact_cpu_seconds};
use crate::interrupt;
use crate::shapes::Shape;

/// The first port of each of the two clusters that a duel compares.
pub(crate) const PORTS: [u16; 2] = [27_692, 27_792];
const PRODUCED: &str = "chronik_produce_records_total";
const FETCHED: &str = "chronik_fetch_records_total";
const CONSUMER: &str = "--mode end-to-end";

/// The options for the brokers and the connection, which can be combined with every load.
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

/// The records that a cluster has handled and the resources that it has used, since its start or between two moments.
pub(crate) struct LoadTotals {
    /// The time for which the client has run.
    pub seconds: f64,
    pub brokers: Vec<BrokerTotals>,
    pub fetched: f64,
    pub usage: Usage,
    /// The client's p50 and p99 latency in each second, until a consumer has the record if the load has one. They
    /// include the client's pauses.
    pub latencies_ms: Vec<(f64, f64)>,
}

/// One broker's part of the [`LoadTotals`].
#[derive(Clone, Copy)]
pub(crate) struct BrokerTotals {
    /// The records that the broker has taken from producers.
    pub records: f64,
    pub cpu_seconds: f64,
}

impl LoadTotals {
    pub(crate) fn records(&self) -> f64 {
        self.brokers.iter().map(|broker| broker.records).sum()
    }

    pub(crate) fn since(self, before: &Self) -> Result<Self> {
        ensure!(self.records() > before.records(), "the brokers have stopped taking records");
        let brokers = self.brokers.iter().zip(&before.brokers).map(|(now, before)| BrokerTotals {
            records: now.records - before.records,
            cpu_seconds: now.cpu_seconds - before.cpu_seconds,
        });
        Ok(Self {
            seconds: self.seconds - before.seconds,
            brokers: brokers.collect(),
            fetched: self.fetched - before.fetched,
            usage: self.usage.since(&before.usage),
            latencies_ms: self.latencies_ms.into_iter().skip(before.latencies_ms.len()).collect(),
        })
    }
}

/// A running cluster, and the chronik-bench process that loads it.
pub(crate) struct LoadedCluster {
    client: Process,
    pub cluster: Cluster,
    /// When the client was started, if it has a fixed rate and is therefore never paused.
    running_since: Option<Instant>,
    /// The total length of the turns in which the client was allowed to run.
    in_turns: Duration,
}

impl LoadedCluster {
    /// Starts the cluster and the client, and waits for the first records. `flags` are further flags of chronik-bench.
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
            options.settings.extend(SHORT_DELAYS.map(str::to_owned));
            if let Some((secrets, (_, port))) = secrets.as_ref().zip(ports(port, nodes).find(|(id, _)| *id == node)) {
                options.settings.push(format!("listeners=SSL://127.0.0.1:{port}"));
                options.settings.extend(secrets.tls_settings());
                options.settings.extend(secrets.peer_settings().into_iter().filter(|_| nodes > 1));
            }
            options
        })?;

        // The long warm-up keeps the client from reaching its measured phase, in which it would poll the brokers'
        // counters and so cost them CPU time.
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

    /// Lets the client run for `length`, and then pauses it unless it has a fixed rate.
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

    /// Returns the totals since the start. Fails if a broker or the client has ended, or if a record has failed.
    pub(crate) fn work(&mut self) -> Result<LoadTotals> {
        for broker in &mut self.cluster.brokers {
            ensure!(broker.is_running(), "a broker has ended:\n{}", broker.log_tail());
        }
        let log = self.client.log();
        let is_well = self.client.is_running() && !log.contains("FAILED");
        ensure!(is_well, "the load has failed:\n{}\n{}", self.client.log_tail(), self.cluster.brokers[0].log_tail());
        let missing = |series| format!("a broker reports no {series}");
        let of_broker = |broker: &Broker| {
            let records = broker.metric(PRODUCED).with_context(|| missing(PRODUCED))?;
            Ok(BrokerTotals { records, cpu_seconds: exact_cpu_seconds(broker)? })
        };
        Ok(LoadTotals {
            seconds: self.running_since.map_or(self.in_turns, |start| start.elapsed()).as_secs_f64(),
            usage: Usage::so_far(&self.cluster)?,
            brokers: self.cluster.brokers.iter().map(of_broker).collect::<Result<_>>()?,
            fetched: self.cluster.metric(FETCHED).with_context(|| missing(FETCHED))?,
            latencies_ms: log.lines().filter_map(latencies_ms).collect(),
        })
    }
}

impl Drop for LoadedCluster {
    fn drop(&mut self) {
        clusters::kill(&mut self.cluster);
    }
}

/// Parses the p50 and the p99 latency from a progress line of chronik-bench.
fn latencies_ms(line: &str) -> Option<(f64, f64)> {
    let after = |label: &str| line.split_once(label)?.1.split_once(" ms")?.0.parse().ok();
    after(" p50 ").zip(after(" p99 "))
}
