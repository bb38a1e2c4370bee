//! Cuts the network between brokers, in one direction or both, and then heals it. A leader that is cut off must not
//! show its unreplicated records to consumers.
//!
//! By default, the cuts in `ALWAYS` and one of `OTHERS` happen. `CHRONIK_CAMPAIGN_ROUNDS` (`cargo xtask campaign`)
//! makes all cuts happen that many times.

use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, NODES};
use crate::support::load::create_topic;
use crate::support::network::Network;
use crate::support::pump::Pump;
use crate::support::reader::Reader;
use crate::support::wire::batch;
use crate::support::{number_from_environment, random_from_environment};

const TOPIC: &str = "t";
const PARTITIONS: usize = 4;

/// Which connections are cut, between the leader of one partition and its two followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    /// Cuts the leader off from both followers, in both directions. The leader then accepts records that no other
    /// broker will ever have.
    LeaderFromAll,
    /// Drops only the Raft messages between the leader and both followers. The leader learns of no metadata change, but
    /// replication continues.
    LeaderFromRaft,
    LeaderFromOne,
    LeaderIsNotHeard,
    LeaderHearsNobody,
    FollowerFromAll,
    FollowerIsNotHeardByLeader,
}

const ALWAYS: [Cut; 2] = [Cut::LeaderFromAll, Cut::LeaderFromRaft];
const OTHERS: [Cut; 5] = [
    Cut::LeaderFromOne,
    Cut::LeaderIsNotHeard,
    Cut::LeaderHearsNobody,
    Cut::FollowerFromAll,
    Cut::FollowerIsNotHeardByLeader,
];

#[test]
#[ignore = "needs network namespaces"]
fn network_cuts_lose_no_acknowledged_record_and_expose_no_uncommitted_one() {
    let network = Network::new(3);
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    // With this setting, a slow follower stays in sync for ten minutes. An unreachable follower must be removed from
    // the in-sync replicas sooner.
    let patient = Options::with(&["replica.lag.time.max.ms=600000"]);
    let mut cluster = Cluster::on(&network, &patient).started();
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, TOPIC, i32::try_from(PARTITIONS).expect("few"), &[]);
    let settings = [("request.timeout.ms", "3000")];
    let pump = Pump::start_with(&bootstrap, TOPIC, &[0; PARTITIONS], random.random(), &settings);
    let reader = Reader::start(&bootstrap, TOPIC, PARTITIONS);
    for cut in draw(&mut random) {
        pump.advance_each(50);
        cluster.await_in_sync(&NODES);
        let partition = random.random_range(0..PARTITIONS as i32);
        let leader = cluster.await_leader(TOPIC, partition);
        let mut followers = NODES.to_vec();
        followers.retain(|node| *node != leader);
        followers.shuffle(&mut random);
        let started = Instant::now();
        make(&network, cut, leader, &followers);
        if cut == Cut::LeaderFromAll {
            write_to_nobody(&cluster, leader, partition);
        }
        pump.advance_each(1);
        let without = started.elapsed();
        // Consumers also find the new leaders, although the old ones still answer them.
        reader.await_all(&pump.acknowledged_each());
        let unread = started.elapsed() - without;
        std::thread::sleep(Duration::from_millis(random.random_range(0..2000)));
        network.heal();
        pump.advance_each(1);
        println!("{cut:?}, of {leader} and {followers:?}: acks after {without:.1?}, read {unread:.1?} later");
    }
    let ends = pump.finish();
    reader.await_all(&ends);
    println!("{} records, the same on all replicas", cluster.finish_alike(&[(TOPIC, ends)]));
}

fn draw(random: &mut SmallRng) -> Vec<Cut> {
    let mut others = OTHERS.to_vec();
    others.shuffle(random);
    match number_from_environment("CHRONIK_CAMPAIGN_ROUNDS") {
        None => [&ALWAYS[..], &others[..1]].concat(),
        Some(rounds) => [&ALWAYS[..], &others[..]].concat().repeat(rounds as usize),
    }
}

fn make(network: &Network, cut: Cut, leader: i32, followers: &[i32]) {
    let (one, other) = (followers[0], followers[1]);
    let from_all = [(leader, one), (leader, other), (one, leader), (other, leader)];
    let cuts: &[(i32, i32)] = match cut {
        Cut::LeaderFromRaft => return from_all.iter().for_each(|(from, to)| network.cut_raft(*from, *to)),
        Cut::LeaderFromAll => &from_all,
        Cut::LeaderFromOne => &[(leader, one), (one, leader)],
        Cut::LeaderIsNotHeard => &[(leader, one), (leader, other)],
        Cut::LeaderHearsNobody => &[(one, leader), (other, leader)],
        Cut::FollowerFromAll => &[(one, leader), (leader, one), (one, other), (other, one)],
        Cut::FollowerIsNotHeardByLeader => &[(one, leader)],
    };
    cuts.iter().for_each(|(from, to)| network.cut(*from, *to));
}

/// Sends records with acks=1 to a leader that is cut off. No consumer may ever see them, and the leader truncates them
/// when it learns of its successor.
fn write_to_nobody(cluster: &Cluster, leader: i32, partition: i32) {
    let mut wire = cluster[leader].connect();
    for _ in 0..10 {
        let response = wire.produce(TOPIC, partition, 1, batch(&[&[0xff; 100][..]; 20]));
        assert_eq!(response.error_code, 0, "it believes that it leads");
    }
}
