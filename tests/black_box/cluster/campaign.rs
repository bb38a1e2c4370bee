//! Kills, freezes and restarts brokers under load, one fault at a time. No acknowledged record is lost, duplicated or
//! reordered, no deleted record comes back, and all replicas are equal, byte for byte.
//!
//! By default, each kind of fault happens once. With `CHRONIK_CAMPAIGN_ROUNDS=10` (`cargo xtask campaign --rounds 10`),
//! there are ten rounds, each with the fourteen faults in `ROUND`. `CHRONIK_CAMPAIGN_SEED` reproduces the
//! order, the victims and the pauses.

use std::time::{Duration, Instant};

use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, rngs::SmallRng};

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, NODES};
use crate::support::load::create_topic;
use crate::support::pump::Pump;
use crate::support::reader::Reader;
use crate::support::trimmer::Trimmer;
use crate::support::{eventually, number_from_environment, random_from_environment};

/// Each topic has its own producer and consumer. "one" accepts records with a single in-sync replica, the others need
/// two. The records of "trimmed" are deleted as soon as they are read.
const TOPICS: [(&str, &[(&str, &str)]); 4] = [
    ("two", &[("segment.bytes", "1048576")]),
    ("one", &[("segment.bytes", "1048576"), ("min.insync.replicas", "1")]),
    ("long", &[]),
    ("trimmed", &[("segment.bytes", "1048576")]),
];
const PARTITIONS: usize = 4;
const STOP: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// SIGKILL to a leader, after all replicas were in sync.
    LeaderDies,
    /// SIGKILL to any broker at any time.
    OneDies,
    /// SIGKILL to all brokers at once.
    AllDie,
    /// SIGSTOP to a leader. When it resumes, it believes for a moment that it still leads.
    Freeze,
    /// SIGTERM to one broker after the other.
    Roll,
}

/// Number of times that each fault occurs in one round.
const ROUND: [(Fault, usize); 5] =
    [(Fault::LeaderDies, 5), (Fault::OneDies, 5), (Fault::AllDie, 1), (Fault::Freeze, 2), (Fault::Roll, 1)];

#[test]
fn acknowledged_records_keep_their_offsets_on_every_replica_after_broker_faults() {
    let rounds = number_from_environment("CHRONIK_CAMPAIGN_ROUNDS");
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut campaign = Campaign::start(&mut random);
    for fault in draw(rounds, &mut random) {
        campaign.pumps.iter().for_each(|pump| pump.advance(200));
        std::thread::sleep(Duration::from_millis(random.random_range(0..700)));
        let started = Instant::now();
        let what = campaign.suffer(fault, rounds.is_some(), &mut random);
        campaign.pumps.iter().for_each(|pump| pump.advance_each(1));
        let acknowledged: i64 = campaign.pumps.iter().map(Pump::acknowledged).sum();
        println!("{what}; all producers resumed after {:.1?}, {acknowledged} acknowledged", started.elapsed());
    }
    campaign.finish();
}

/// Returns the faults for all rounds, shuffled within each round.
fn draw(rounds: Option<u32>, random: &mut SmallRng) -> Vec<Fault> {
    let mut faults = Vec::new();
    for _ in 0..rounds.unwrap_or(1) {
        let each = ROUND.iter().map(|(fault, count)| vec![*fault; if rounds.is_some() { *count } else { 1 }]);
        let mut round: Vec<Fault> = each.flatten().collect();
        round.shuffle(random);
        faults.extend(round);
    }
    faults
}

struct Campaign {
    cluster: Cluster,
    pumps: Vec<Pump>,
    readers: Vec<Reader>,
    trimmer: Trimmer,
}

impl Campaign {
    fn start(random: &mut SmallRng) -> Self {
        // Brokers may differ in their number of shards.
        let cluster = Cluster::build(&[1, 2, 1], |_| Options::default()).started();
        let bootstrap = cluster.bootstrap();
        // With a short timeout, producers switch to the new leader while the old leader is still frozen.
        let settings = [("request.timeout.ms", "3000")];
        let mut pumps = Vec::new();
        let mut readers = Vec::new();
        for (topic, configs) in TOPICS {
            create_topic(&bootstrap, topic, i32::try_from(PARTITIONS).expect("few"), configs);
            pumps.push(Pump::start_with(&bootstrap, topic, &[0; PARTITIONS], random.random(), &settings));
            readers.push(Reader::start(&bootstrap, topic, PARTITIONS));
        }
        let trimmer = Trimmer::start(&bootstrap, TOPICS[TOPICS.len() - 1].0, readers[TOPICS.len() - 1].progress());
        Self { cluster, pumps, readers, trimmer }
    }

    /// Injects a fault and restarts any brokers that it took down. Returns a description of the fault.
    fn suffer(&mut self, fault: Fault, is_long: bool, random: &mut SmallRng) -> String {
        match fault {
            Fault::LeaderDies => {
                self.await_in_sync();
                let victim = self.any_leader(random);
                self.cluster.kill(&[victim]);
                let killed = Instant::now();
                self.pumps.iter().for_each(|pump| pump.advance_each(1));
                let without = killed.elapsed();
                self.cluster.launch(&[victim]);
                format!("leader {victim} died; the others took over within {without:.1?}")
            }
            Fault::OneDies => {
                let victim = *NODES.choose(random).expect("three");
                self.cluster.kill(&[victim]);
                std::thread::sleep(Duration::from_millis(random.random_range(0..3000)));
                self.cluster.launch(&[victim]);
                format!("{victim} died")
            }
            Fault::AllDie => {
                NODES.iter().for_each(|node| self.cluster[*node].signal(libc::SIGKILL));
                let mut order = NODES;
                order.shuffle(random);
                self.cluster.kill(&NODES);
                self.cluster.launch(&order);
                format!("all died and came back as {order:?}")
            }
            Fault::Freeze => {
                let victim = self.any_leader(random);
                let time = Duration::from_millis(random.random_range(1000..if is_long { 15_000 } else { 4000 }));
                self.cluster[victim].signal(libc::SIGSTOP);
                std::thread::sleep(time);
                self.cluster[victim].signal(libc::SIGCONT);
                format!("leader {victim} was frozen for {time:.1?}")
            }
            Fault::Roll => {
                let mut order = NODES;
                order.shuffle(random);
                for node in order {
                    let status = self.cluster[node].stop(STOP);
                    assert_eq!(status.code(), Some(0), "broker {node} ended with {status}");
                    self.cluster.launch(&[node]);
                }
                format!("{order:?} were restarted")
            }
        }
    }

    /// Waits until all replicas are in sync, and the producers are at work again.
    fn await_in_sync(&self) {
        self.cluster.await_in_sync(&NODES);
        self.pumps.iter().for_each(|pump| pump.advance(200));
    }

    fn any_leader(&self, random: &mut SmallRng) -> i32 {
        let (topic, _) = TOPICS.choose(random).expect("three");
        let partition = random.random_range(0..PARTITIONS as i32);
        eventually(STOP, "somebody leads", || self.cluster.leader(1, topic, partition))
    }

    /// Reads all records from the final leaders, and compares the replicas on all disks.
    fn finish(mut self) {
        let mut begins = vec![vec![0; PARTITIONS]; TOPICS.len() - 1];
        begins.push(self.trimmer.finish());
        println!("{} records were deleted", begins.iter().flatten().sum::<i64>());
        let mut left = Vec::new();
        for (((topic, _), begins), (pump, reader)) in
            TOPICS.iter().zip(begins).zip(self.pumps.into_iter().zip(self.readers))
        {
            let ends = pump.finish_from(&begins);
            reader.await_all(&ends);
            left.push((*topic, begins.into_iter().zip(ends).map(|(begin, end)| begin..end).collect()));
        }
        println!("{} records, the same on all replicas", self.cluster.finish_alike_in(&left));
    }
}
