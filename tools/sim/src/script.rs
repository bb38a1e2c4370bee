//! Real brokers in a simulated world, for tests that script each step.
//!
//! ```text
//! let mut cluster = Cluster::ready(seed, &[1, 1, 2]);      three brokers, the last with two shards
//! cluster.create_topic(1, &[1, 2, 3], &[]);                broker 1 leads its partition
//! cluster.crash(3, Crash::Power);
//! assert_eq!(cluster.produce(1, 0, b"value", ALL), Ok(0));
//! cluster.start(3);
//! cluster.until_equal(0);
//! ```
//!
//! *Invariants*: time passes only within a call that waits, and no wait lasts longer than [`WAIT_NS_MAX`]. A broker that
//! exits on its own fails the test, unless its disk has failed. Brokers are named by their node ids, from 1.
//! *Not here*: requests (`client`), looking at a broker's metadata, metrics and disks (`observe`), share groups
//! (`queues`), and tiered topics (`tiering`).

mod client;
mod observe;
pub(crate) mod queues;
mod tiering;

pub(crate) use client::{ALL, LEADER};

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metrics::PartitionMetrics;
use net::stream::sim::SimNetOptions;
use storage::disk::{Disk, SimDisk};

use crate::console::{Console, Pending};
use crate::operator::failover;
use crate::process::{Broker, Running};
use crate::replicas::{self, Files};
use crate::world::{Crash, MS, MachineId, SECOND, Stopped, World, WorldOptions};

/// The topic that the calls are about.
pub(crate) const TOPIC: &str = "topic";
const WAIT_NS_MAX: u64 = 60 * SECOND;
const POLL_NS: u64 = MS;

pub(crate) struct Cluster {
    pub world: World,
    nodes: Vec<Node>,
    console: Console,
}

struct Node {
    machine: MachineId,
    shards: usize,
    running: Running,
    edited_settings: Rc<Cell<&'static [(&'static str, &'static str)]>>,
    /// The replicas that each shard has listed last. It publishes each list only once.
    listed: RefCell<Vec<Vec<Arc<PartitionMetrics>>>>,
}

impl Cluster {
    /// Brokers with these numbers of shards, all of them voters, and ready.
    pub(crate) fn ready(seed: u64, shards: &[usize]) -> Cluster {
        Cluster::ready_with(seed, shards, |_| {})
    }

    /// As [`Cluster::ready`]. `adjust` may change each broker's settings.
    pub(crate) fn ready_with(seed: u64, shards: &[usize], adjust: impl Fn(&mut Broker)) -> Cluster {
        // Only the script causes faults.
        let net = SimNetOptions { refused_one_in: 0, slow_one_in: 0, ..SimNetOptions::default() };
        Cluster::ready_on(seed, shards, net, adjust)
    }

    /// As [`Cluster::ready_with`], on a network with these options.
    pub(crate) fn ready_on(seed: u64, shards: &[usize], net: SimNetOptions, adjust: impl Fn(&mut Broker)) -> Cluster {
        let mut cluster = Cluster::down(seed, shards, net, adjust);
        let all = cluster.brokers();
        all.iter().for_each(|broker| cluster.start(*broker));
        cluster.until_ready(&all);
        cluster.until("all brokers know each other", |it| {
            let images = all.iter().map(|broker| it.image_of(*broker).expect("it is ready"));
            images.into_iter().all(|it| it.live_brokers().count() == all.len())
        });
        cluster
    }

    /// Brokers that have not started yet.
    pub(crate) fn down(seed: u64, shards: &[usize], net: SimNetOptions, adjust: impl Fn(&mut Broker)) -> Cluster {
        // The test harness shows the trace if a test fails.
        crate::trace::print_from_now_on();
        let mut world = World::new(seed, WorldOptions { net, ..WorldOptions::default() });
        world.log("script", format_args!("begins with seed {seed}"));
        let count = shards.len();
        let nodes = (1..).zip(shards).map(|(number, shards)| {
            let settings = vec![("balance.mode", "off"), ("replica.lag.time.max.ms", "10000")];
            let mut broker = Broker { number, count, settings, ..Broker::default() };
            adjust(&mut broker);
            let (running, edited_settings) = (broker.running.clone(), broker.edited_settings.clone());
            let machine = world.add_machine(&format!("broker {number}"), broker.boot());
            Node { machine, shards: *shards, running, edited_settings, listed: RefCell::default() }
        });
        let nodes = nodes.collect();
        let console = Console::new(&mut world, Duration::from_nanos(WAIT_NS_MAX));
        Cluster { world, nodes, console }
    }

    pub(crate) fn brokers(&self) -> Vec<i32> {
        (1..).take(self.nodes.len()).collect()
    }

    fn node(&self, broker: i32) -> &Node {
        &self.nodes[broker as usize - 1]
    }

    pub(crate) fn machine(&self, broker: i32) -> MachineId {
        self.node(broker).machine
    }

    // Faults.

    pub(crate) fn is_up(&self, broker: i32) -> bool {
        self.world.is_up(self.machine(broker))
    }

    /// Starts a broker's process, and does not wait for it.
    pub(crate) fn start(&mut self, broker: i32) {
        self.node(broker).listed.take();
        self.console.forget(broker);
        self.world.start(self.machine(broker), 1 + self.node(broker).shards);
    }

    /// Restarts a broker with these changes to its first settings, and waits until it is ready.
    pub(crate) fn restart_with(&mut self, broker: i32, settings: &'static [(&'static str, &'static str)]) {
        self.crash(broker, Crash::Kill);
        self.node(broker).edited_settings.set(settings);
        self.start(broker);
        self.until_ready(&[broker]);
    }

    /// Begins a clean shutdown of the broker, as SIGTERM does.
    pub(crate) fn begin_stop(&self, broker: i32) {
        self.node(broker).running.begin_stop();
    }

    pub(crate) fn until_stopped(&mut self, broker: i32) {
        self.until("the broker has stopped", |it| it.node(broker).running.has_stopped());
        self.crash(broker, Crash::Kill);
    }

    pub(crate) fn crash(&mut self, broker: i32, crash: Crash) {
        self.world.crash(self.machine(broker), crash);
    }

    /// Blocks all packets from one broker to another; the other direction works.
    pub(crate) fn cut_one_way(&self, from: i32, to: i32) {
        self.world.net.cut(self.world.ip(self.machine(from)), self.world.ip(self.machine(to)));
    }

    pub(crate) fn cut(&self, one: i32, other: i32) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Resets all connections between two brokers.
    pub(crate) fn reset(&self, one: i32, other: i32) {
        self.world.net.reset_between(self.world.ip(self.machine(one)), self.world.ip(self.machine(other)));
    }

    /// Resets all connections of the script to a broker.
    pub(crate) fn reset_clients(&self, broker: i32) {
        // The console's machine follows the brokers.
        let console = [10, 0, 0, self.nodes.len() as u8 + 1].into();
        self.world.net.reset_between(console, self.world.ip(self.machine(broker)));
        self.console.forget(broker);
    }

    /// Ends all cuts.
    pub(crate) fn heal(&self) {
        self.world.net.heal_all();
    }

    pub(crate) fn disk(&self, broker: i32) -> &SimDisk {
        self.world.disk(self.machine(broker))
    }

    /// The disk that holds a data directory.
    pub(crate) fn disk_at(&self, broker: i32, dir: &str) -> SimDisk {
        self.world.disk_at(self.machine(broker), dir)
    }

    /// A snapshot of a broker's disks.
    pub(crate) fn copy(&self, broker: i32) -> Files {
        self.world.copy_disks(self.machine(broker))
    }

    /// Gives a broker that is down a disk with these files.
    pub(crate) fn restore(&mut self, broker: i32, copy: &Files) {
        self.world.replace_disk(self.machine(broker), copy);
    }

    /// Does what `recover-metadata` does, on a broker that is down.
    pub(crate) fn recover_metadata(&mut self, broker: i32, lost: &[i32]) {
        let (disk, lost) = (self.disk(broker).clone(), lost.iter().copied().map(model::BrokerId).collect());
        let identity = replicas::identity(&disk).expect("it has metadata");
        self.run(async move |_| failover::recover(Disk::Sim(disk), identity, lost, 7).await).expect("it is recovered");
    }

    // Time.

    pub(crate) fn now_ns(&self) -> u64 {
        self.world.now_ns()
    }

    pub(crate) fn pass(&mut self, time_ns: u64) {
        self.run_until(self.now_ns() + time_ns, || false);
    }

    /// Waits until `holds` returns true. It may send requests.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, mut holds: impl FnMut(&mut Cluster) -> bool) {
        let limit_ns = self.now_ns() + WAIT_NS_MAX;
        while !holds(self) {
            assert!(self.now_ns() < limit_ns, "waited in vain until {what}");
            self.pass(POLL_NS);
        }
    }

    /// Waits for work that has begun.
    pub(crate) fn finish<T>(&mut self, pending: Pending<T>) -> T {
        self.run_until(self.now_ns() + WAIT_NS_MAX, || pending.is_done());
        pending.take().expect("the work ends in time")
    }

    pub(crate) fn begin<T: 'static>(&self, work: impl AsyncFnOnce(Console) -> T + 'static) -> Pending<T> {
        self.console.begin(work)
    }

    pub(crate) fn run<T: 'static>(&mut self, work: impl AsyncFnOnce(Console) -> T + 'static) -> T {
        let pending = self.begin(work);
        self.finish(pending)
    }

    fn run_until(&mut self, until_ns: u64, is_done: impl Fn() -> bool) {
        let stopped = self.world.run_until(until_ns, is_done);
        assert_ne!(stopped, Stopped::Died, "{}", self.world.last_exit());
    }
}
