//! Compacted topics on three brokers keep the newest value of every key, while brokers are killed, records are deleted
//! and configs change.
//!
//! Owns: the faults, and the order of the steps. `support::updates` has the model and the final comparison, and
//! `support::members::sole` the consumers. `CHRONIK_KEYS_MINUTES` is the duration of the long test.
//! `CHRONIK_CAMPAIGN_SEED` reproduces the random choices.

mod balance;
mod damaged;
mod disks;
mod load;
mod moves;
mod wiped;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rdkafka::admin::{AlterConfig, ResourceSpecifier};

use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::{admin, admin_options, at_offset, create_topic};
use crate::support::members::sole::SoleMember;
use crate::support::pump::Pump;
use crate::support::updates::{self, History, PARTITIONS, audit};
use crate::support::{eventually, number_from_environment, random_from_environment};

/// Names and `cleanup.policy` of the topics. Records are deleted from the last one.
const TOPICS: [(&str, &str); 2] = [("compact", "compact"), ("both", "compact,delete")];
const SETTINGS: [&str; 6] = [
    "log.cleaner.backoff.ms=200",
    "log.retention.check.interval.ms=500",
    "auto.leader.rebalance.enable=false",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "offsets.topic.segment.bytes=1048576",
];
/// The values between which the configs change. The first ones are those at the start.
const CONFIGS: [(&str, &[&str]); 6] = [
    ("delete.retention.ms", &["500", "0", "1000"]),
    ("min.cleanable.dirty.ratio", &["0.1", "0.01", "0.5"]),
    ("segment.ms", &["604800000", "1000"]),
    ("min.compaction.lag.ms", &["0", "300"]),
    ("max.compaction.lag.ms", &["2000", "9223372036854775807"]),
    ("compression.type", &["producer", "producer", "snappy"]),
];
/// A long absence lasts for this many records of each partition. That takes at least 4 s and fills more than a segment,
/// so the other brokers can compact tombstones that the absent one has never seen.
const LONG_ABSENCE_RECORDS: usize = 800;

#[test]
fn every_replica_has_the_newest_value_of_every_key_after_a_few_faults() {
    run(Duration::ZERO);
}

#[test]
#[ignore = "takes minutes: cargo xtask keys"]
fn every_replica_has_the_newest_value_of_every_key_after_minutes_of_faults() {
    run(Duration::from_secs(60 * u64::from(number_from_environment("CHRONIK_KEYS_MINUTES").unwrap_or(20))));
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    LongAbsence,
    ShortAbsence,
    AllKilled,
}

/// The first rounds have one fault of each kind; later rounds draw theirs.
const FAULTS: [Fault; 3] = [Fault::LongAbsence, Fault::ShortAbsence, Fault::AllKilled];

/// One topic with its producer and its member of the group.
struct Topic {
    name: &'static str,
    policy: &'static str,
    pump: Pump,
    history: Arc<History>,
    member: SoleMember,
    /// For each partition, the offset below which records were deleted.
    starts: [usize; PARTITIONS],
}

fn run(time: Duration) {
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut cluster = Cluster::with(&SETTINGS);
    let bootstrap = cluster.bootstrap();
    let mut topics = TOPICS.map(|(name, policy)| Topic::start(&bootstrap, name, policy, random.random()));
    advance(&topics, 200);
    topics.iter().for_each(Topic::await_commits);
    let begun = Instant::now();
    for round in (0..).take_while(|round| *round < FAULTS.len() || begun.elapsed() < time) {
        let fault = *FAULTS.get(round).or(FAULTS.choose(&mut random)).expect("there are some");
        let (victims, records) = match fault {
            Fault::LongAbsence => (vec![random.random_range(1..=3)], LONG_ABSENCE_RECORDS),
            Fault::ShortAbsence => (vec![random.random_range(1..=3)], random.random_range(0..100)),
            Fault::AllKilled => (NODES.to_vec(), 0),
        };
        victims.iter().for_each(|node| cluster[*node].signal(libc::SIGKILL));
        victims.iter().for_each(|node| _ = cluster[*node].wait(LIMIT));
        advance(&topics, records);
        if victims.len() == 1 && random.random() {
            topics[1].delete_records(&bootstrap, &mut random);
        }
        cluster.launch(&victims);
        topics[1].delete_records(&bootstrap, &mut random);
        let topic = topics.choose(&mut random).expect("there are some");
        topic.alter(&bootstrap, &configs(topic.policy, |values| values.choose(&mut random).expect("there are some")));
        advance(&topics, random.random_range(50..400));
        topics.iter_mut().for_each(|topic| topic.member.check_committed());
        println!("{:.0?}: {fault:?} of {victims:?}, {:?} records", begun.elapsed(), topics[0].acknowledged());
    }
    finish(&mut cluster, &mut topics);
}

fn finish(cluster: &mut Cluster, topics: &mut [Topic]) {
    topics.iter_mut().for_each(|topic| topic.finish(&cluster.bootstrap()));
    compare_all(cluster, topics);
}

/// Compares what each broker serves with the model.
fn compare_all(cluster: &mut Cluster, topics: &mut [Topic]) {
    for node in NODES {
        cluster.make_leader(node);
        for topic in &mut *topics {
            (0..PARTITIONS).for_each(|partition| topic.compare(cluster, node, partition));
            topic.member.check_committed();
        }
    }
}

fn configs(
    policy: &'static str,
    mut choose: impl FnMut(&[&'static str]) -> &'static str,
) -> Vec<(&'static str, &'static str)> {
    let chosen = CONFIGS.map(|(name, values)| (name, choose(values)));
    [&[("cleanup.policy", policy), ("segment.bytes", "1048576")][..], &chosen].concat()
}

/// Waits until each partition has acknowledged this many more records.
fn advance(topics: &[Topic], records: usize) {
    let goal = |topic: &Topic| Vec::from_iter(topic.acknowledged().iter().map(|count| count + records as i64));
    let goals: Vec<_> = topics.iter().map(goal).collect();
    topics.iter().zip(goals).for_each(|(topic, goal)| topic.pump.await_acknowledged(&goal));
}

impl Topic {
    fn start(bootstrap: &str, name: &'static str, policy: &'static str, seed: u64) -> Topic {
        create_topic(bootstrap, name, PARTITIONS as i32, &configs(policy, |values| values[0]));
        let (pump, history) = updates::start(bootstrap, name, seed);
        let member = SoleMember::join(bootstrap, name, Arc::clone(&history));
        Topic { name, policy, pump, history, member, starts: [0; PARTITIONS] }
    }

    fn acknowledged(&self) -> Vec<i64> {
        self.pump.assert_sound();
        self.pump.acknowledged_each()
    }

    /// Waits until the member has committed all records that are acknowledged now.
    fn await_commits(&self) {
        self.member.await_commits(&self.acknowledged());
    }

    /// Stops the producer, and waits until the member has read and committed everything.
    fn finish(&mut self, bootstrap: &str) {
        let last = [
            ("cleanup.policy", self.policy),
            // A reader that takes longer than this may see a value and miss its tombstone.
            ("delete.retention.ms", "86400000"),
            // The last segment must be compacted, too.
            ("max.compaction.lag.ms", "1000"),
        ];
        self.alter(bootstrap, &last);
        self.pump.stop();
        self.await_commits();
        self.member.finish(&self.starts);
    }

    /// Compares a partition that `node` leads with the model.
    fn compare(&self, cluster: &Cluster, node: i32, partition: usize) {
        audit::compare(cluster, node, (self.name, partition), self.starts[partition], &self.history.of(partition));
    }

    /// Deletes some of the older records of a partition.
    fn delete_records(&mut self, bootstrap: &str, random: &mut SmallRng) {
        let partition = random.random_range(0..PARTITIONS);
        let start = self.starts[partition];
        let start = start + random.random_range(0..=(self.acknowledged()[partition] as usize - start) / 4);
        let offsets = at_offset(self.name, partition as i32, start as i64);
        eventually(LIMIT * 3, "records are deleted", || {
            let answer = block_on(admin(bootstrap).delete_records(&offsets, &admin_options())).ok()?;
            answer.elements()[0].error().ok()
        });
        self.starts[partition] = start;
    }

    /// Replaces all configs.
    fn alter(&self, bootstrap: &str, configs: &[(&str, &str)]) {
        let change = AlterConfig::new(ResourceSpecifier::Topic(self.name));
        let change = configs.iter().fold(change, |change, (name, value)| change.set(name, value));
        eventually(LIMIT * 3, "the configs are changed", || {
            let mut answers = block_on(admin(bootstrap).alter_configs([&change], &admin_options())).ok()?;
            answers.pop()?.inspect_err(|error| println!("{configs:?}: {error:?}")).ok()
        });
    }
}
