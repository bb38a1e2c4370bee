//! Long outages: how long clients wait meanwhile, and how soon all replicas are in sync afterwards.
//!
//! Owns: the load, the measurement and the limits that all outages share. These are measurements, which
//! `cargo xtask outages` runs on a quiet machine; in the gate, `cuts` and `faults::disk` test short cuts and disk
//! faults. `CHRONIK_OUTAGE_ROUNDS` is the number of times to repeat each cut, and `CHRONIK_CAMPAIGN_SEED` reproduces
//! the choice of victims. Invariants: an exceeded limit fails the test only at its end, because the results of the
//! other outages are still useful.

mod disks;
mod network;

use std::time::{Duration, Instant};

use crate::support::cluster::{Cluster, NODES};
use crate::support::load::create_topic;
use crate::support::pump::Pump;

const TOPIC: &str = "t";
const PARTITIONS: usize = 6;
/// Pauses between two records of a partition, for two load levels: about 1,000 records per second in total, and nearly
/// idle.
const PAUSES: [Duration; 2] = [Duration::from_millis(5), Duration::from_secs(1)];

/// How soon after an outage all replicas must be in sync.
const SYNC_TIME_MAX: Duration = Duration::from_secs(5);

/// A cluster under load. `broken` collects a message for each measurement that exceeded its limit.
struct Outages {
    cluster: Cluster,
    pump: Pump,
    broken: Vec<String>,
}

/// Sleeps for `time`. Returns the longest time that this thread waited for a core. The test prints it, because the
/// brokers may have been delayed just as long.
fn pass(time: Duration) -> Duration {
    let step = Duration::from_millis(10);
    let ends = Instant::now() + time;
    let mut longest = Duration::ZERO;
    while Instant::now() < ends {
        let started = Instant::now();
        std::thread::sleep(step);
        longest = longest.max(started.elapsed() - step);
    }
    longest
}

impl Outages {
    fn start(mut cluster: Cluster) -> Self {
        cluster.launch(&NODES);
        let bootstrap = cluster.bootstrap();
        create_topic(&bootstrap, TOPIC, i32::try_from(PARTITIONS).expect("few"), &[]);
        let pump = Pump::start(&bootstrap, TOPIC, PARTITIONS, 1);
        pump.set_pause(PAUSES[0]);
        pump.advance_each(50);
        cluster.await_in_sync(&NODES);
        Self { cluster, pump, broken: Vec::new() }
    }

    /// Runs an outage, and checks how long clients waited and how soon all replicas were in sync again.
    fn suffer(&mut self, what: &str, wait_max: Duration, outage: impl FnOnce() -> Duration) {
        self.pump.take_longest_wait();
        let core_wait = outage();
        let ended = Instant::now();
        self.cluster.await_in_sync(&NODES);
        let sync_time = ended.elapsed();
        self.pump.advance_each(1);
        let (wait, partition) = self.pump.take_longest_wait();
        let line = format!(
            "{what}: acks after {wait:.1?} at most ({TOPIC}-{partition}), in sync {sync_time:.1?} after it; {} sockets; a core was \
             busy with others for {core_wait:.1?}",
            self.sockets()
        );
        println!("{line}");
        self.expect(wait <= wait_max && sync_time <= SYNC_TIME_MAX, line);
    }

    fn expect(&mut self, is_right: bool, otherwise: String) {
        if !is_right {
            println!("  over the limit");
            self.broken.push(otherwise);
        }
    }

    /// A broker that leads a partition, if possible one that is not the controller.
    fn any_leader(&self, controller: i32) -> i32 {
        let leaders = (0..PARTITIONS as i32).filter_map(|partition| self.cluster.leader(1, TOPIC, partition));
        leaders.max_by_key(|leader| *leader != controller).expect("somebody leads")
    }

    /// How many raft elections the brokers have counted, in total.
    fn elections(&self) -> f64 {
        NODES.iter().map(|node| self.cluster[*node].scrape()["chronik_raft_election_count"]).sum()
    }

    fn sockets(&self) -> usize {
        let open = NODES.iter().flat_map(|node| self.cluster[*node].descriptors().expect("it runs"));
        open.filter(|name| name.to_string_lossy().starts_with("socket:")).count()
    }

    /// Reads everything back, compares all replicas, and fails if an outage exceeded a limit.
    fn finish(mut self) {
        let records = self.cluster.finish_alike(&[(TOPIC, self.pump.finish())]);
        println!("{records} records, the same on all replicas; {} limits broken", self.broken.len());
        assert!(self.broken.is_empty(), "over the limit:\n{}", self.broken.join("\n"));
    }
}
