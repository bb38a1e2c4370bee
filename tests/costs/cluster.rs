//! Brokers with many shards in virtual time, on a healthy network and healthy drives.
//!
//! *Why* simulated: each shard then has a core of its own, and the counts are the same in every run, however busy or small
//! the machine is.

use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik::server::{LargeBatches, Setup, World, metadata_core, shard_core};
use config::process::Machine;
use config::{Config, Given, Origin, Sources};
use futures_util::FutureExt;
use metrics::{Metrics, ShardMetrics, State};
use model::ShardId;
use net::stream::sim::{SimNet, SimNetOptions};
use net::stream::{ReadHalf, WriteHalf};
use runtime::sim::{SimExecutor, SimRuntime};
use runtime::{Rt, StopFlag};
use storage::disk::{Disk, SimDisk, SimDiskOptions};

pub(crate) const SHARDS: usize = 16;
const SEED: u64 = 1;
/// The most virtual time that a test may take. A test that exceeds it is taken to hang, and fails.
const TIME_MAX_NS: u64 = 300_000_000_000;

/// The name of each element of [`Counts`]. A call is a request from one shard to another on behalf of a client. A frame
/// is a write to a socket, which takes a system call on each side.
pub(crate) const COUNT_NAMES: [&str; 5] = ["calls", "wake-ups", "frames", "device writes", "device reads"];
/// How often each event in [`COUNT_NAMES`] happens per unit of work, such as one request.
pub(crate) type Counts = [f64; COUNT_NAMES.len()];

pub(crate) struct Cluster {
    /// The runtime of the test's clients, with their clock.
    pub(crate) rt: Rt,
    runtime: SimRuntime,
    net: SimNet,
    brokers: Vec<Broker>,
}

struct Broker {
    shards: Vec<SimExecutor>,
    disk: SimDisk,
    metrics: Arc<Metrics>,
}

impl Cluster {
    /// Runs `test` once the brokers are ready.
    pub(crate) fn run(brokers: u8, test: impl AsyncFnOnce(&Cluster)) {
        crate::counters::exempt_this_thread();
        // All packets have the same latency, so that the pieces of a frame arrive together.
        let network = SimNetOptions {
            latency_min_ns: 50_000,
            latency_max_ns: 50_000,
            slow_one_in: 0,
            refused_one_in: 0,
            pieces_one_in: 0,
            ..SimNetOptions::default()
        };
        let runtime = SimRuntime::new(SEED);
        let (_, rt) = runtime.new_executor("clients");
        let (_signal, stop) = runtime::stop_pair();
        let mut cluster = Cluster { rt, runtime, net: SimNet::new(SEED, network), brokers: Vec::new() };
        (1..=brokers).for_each(|node| cluster.start(node, config(node, brokers), stop.clone()));
        let mut test = pin!(async {
            while cluster.brokers.iter().any(|broker| broker.metrics.process.health.state() != State::Ready) {
                cluster.rt.sleep(Duration::from_millis(10)).await;
            }
            test(&cluster).await;
        });
        while test.as_mut().now_or_never().is_none() {
            cluster.step();
        }
    }

    fn start(&mut self, node: u8, config: Config, stop: StopFlag) {
        let disk = SimDisk::new(node.into(), SimDiskOptions { has_fua: true, ..SimDiskOptions::default() });
        let net = self.net.host(host(node).into());
        let metrics = Arc::new(Metrics::new(SHARDS));
        let setup = Setup {
            security: security::Security::start(&config, &metrics.security, [0; 32]).expect("it needs no files"),
            config: Arc::new(config),
            metrics: metrics.clone(),
            stop,
            shards: SHARDS,
            large_batches: LargeBatches::new(u64::MAX, SHARDS),
            copy_links: Arc::default(),
            admin: Arc::default(),
            disk_status: Arc::default(),
            cluster_clock: Arc::default(),
        };
        let mut shards = Vec::new();
        for (core, ends) in mesh::full_mesh(SHARDS).into_iter().enumerate() {
            let (executor, rt) = self.runtime.new_executor(&format!("{node}/{core}"));
            let world = World { rt: rt.clone(), disk: Disk::Sim(disk.clone()), net: net.clone(), store: None };
            if core == 0 {
                rt.spawn(metadata_core::run(world, setup.clone(), ends));
            } else {
                rt.spawn(shard_core::run(world, setup.clone(), ShardId(shards.len()), ends));
                shards.push(executor);
            }
        }
        self.brokers.push(Broker { shards, disk, metrics });
    }

    /// Runs the tasks, and advances the time to the next event.
    fn step(&self) {
        self.runtime.run_ready();
        let disks = self.brokers.iter().map(|broker| &broker.disk);
        let events = disks.clone().map(SimDisk::next_due).chain([self.runtime.next_due(), self.net.next_due()]);
        let now_ns = events.flatten().min().filter(|due_ns| *due_ns < TIME_MAX_NS).expect("the test ends in time");
        self.runtime.run_due(now_ns);
        self.net.run_due(now_ns);
        disks.for_each(|disk| disk.run_due(now_ns));
    }

    /// Slows all drives down, so that a flush cycle takes some milliseconds.
    pub(crate) fn slow_down_drives(&self) {
        self.brokers.iter().for_each(|broker| broker.disk.slow_down(15));
    }

    /// Connects to the first broker.
    pub(crate) async fn connect(&self) -> (ReadHalf, WriteHalf) {
        self.net.host(host(100).into()).connect(SocketAddr::from((host(1), 9092))).await.expect("the broker listens")
    }

    /// Runs `work`, and returns the events that all brokers have had meanwhile, divided by `units`.
    pub(crate) async fn count(&self, units: usize, work: impl Future) -> Counts {
        let before = self.totals();
        work.await;
        let after = self.totals();
        std::array::from_fn(|index| (after[index] - before[index]) as f64 / units as f64)
    }

    /// The sum of a figure over all shards of all brokers.
    pub(crate) fn sum(&self, figure: impl Fn(&ShardMetrics) -> u64) -> u64 {
        self.brokers.iter().flat_map(|broker| &broker.metrics.shards).map(|shard| figure(shard)).sum()
    }

    /// The bytes that each shard of the first broker has received from clients, and has sent to them.
    pub(crate) fn client_bytes_by_shard(&self) -> Vec<u64> {
        self.brokers[0].metrics.shards.iter().map(|shard| shard.bytes_in.get() + shard.bytes_out.get()).collect()
    }

    fn totals(&self) -> [u64; COUNT_NAMES.len()] {
        let sum = |count: &dyn Fn(&Broker) -> u64| self.brokers.iter().map(count).sum();
        [
            self.sum(|shard| shard.cross_shard_calls.get()),
            sum(&|broker| broker.shards.iter().map(|shard| self.runtime.sleep_count(*shard)).sum()),
            self.net.send_count(),
            sum(&|broker| broker.disk.io_counts().writes),
            sum(&|broker| broker.disk.io_counts().reads),
        ]
    }
}

fn host(node: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, node)
}

fn config(node: u8, brokers: u8) -> Config {
    let address = host(node);
    let mut settings = format!("data-dir=/data pin=false shards={SHARDS} bind-addr=0.0.0.0 advertised-addr={address}");
    if brokers > 1 {
        let others = (1..=brokers).filter(|other| *other != node);
        let peers = Vec::from_iter(others.map(|other| format!("{other}@{}:9192", host(other)))).join(",");
        settings += &format!(" node-id={node} raft-addr=0.0.0.0:9192 peers={peers} bootstrap=true");
    }
    let given = |(name, text): (&str, &str)| Given { name: name.into(), text: text.into(), origin: Origin::Default };
    let flags = settings.split(' ').filter_map(|setting| setting.split_once('=')).map(given).collect();
    let loaded = Config::load(&Sources { flags, ..Sources::default() }, &Machine::with_processors(1));
    let mut config = loaded.unwrap_or_else(|errors| panic!("{errors}"));
    // The journals are small and appear with the first records, which keeps the tests quick.
    config.journal.writes_min = 1;
    config.journal.file_bytes = 2 << 20;
    config
}
