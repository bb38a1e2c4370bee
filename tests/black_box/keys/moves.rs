//! All partitions of a loaded cluster are reassigned again and again, and a broker is killed each time. No record is
//! lost or duplicated, no deleted key comes back, and no committed offset is lost.
//!
//! `CHRONIK_REASSIGNMENT_ROUNDS` is the number of rounds (`cargo xtask reassignments`).

use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::load::Load;
use super::{PARTITIONS, SETTINGS};
use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::wire::{BROKER, SET};
use crate::support::{eventually, number_from_environment, random_from_environment, replicas};

const NODES: [i32; 4] = [1, 2, 3, 4];
/// The topics that move, with their numbers of partitions.
const MOVED: [(&str, i32); 3] = [("plain", PARTITIONS as i32), ("table", PARTITIONS as i32), ("__consumer_offsets", 3)];

#[test]
fn nothing_is_lost_in_reassignments_with_a_broker_killed_in_each() {
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut cluster = Cluster::new(NODES.len(), &Options::with(&SETTINGS)).started();
    let mut load = Load::start(&cluster, PARTITIONS, random.random());
    for round in 0..number_from_environment("CHRONIK_REASSIGNMENT_ROUNDS").unwrap_or(2) {
        let begun = Instant::now();
        let victim = reassign_and_kill(&mut cluster, &mut random);
        load.advance();
        println!("round {round}: broker {victim} was killed, all moves were complete after {:.1?}", begun.elapsed());
    }

    let (table, ends) = load.finish(&cluster);
    for partition in 0..PARTITIONS {
        // Each replica in turn leads, and is compared with the model.
        let nodes = cluster.replicas(1, "table", partition as i32);
        for first in 0..nodes.len() {
            cluster.reassign(1, "table", partition as i32, &nodes[first..]);
            cluster.await_reassigned(1);
            cluster.elect_preferred_of(nodes[first], "table", partition as i32);
            table.compare(&cluster, nodes[first], partition);
        }
    }
    cluster.await_in_sync(&NODES);
    let holders: Vec<Vec<i32>> = (0..PARTITIONS as i32).map(|index| cluster.replicas(1, "plain", index)).collect();
    NODES.iter().for_each(|node| cluster[*node].signal(libc::SIGTERM));
    NODES.iter().for_each(|node| assert!(cluster[*node].wait(LIMIT).success()));
    for ((index, holders), end) in (0..).zip(holders).zip(ends) {
        let folder = |node: &i32| cluster[*node].partition_dir("plain", index);
        replicas::assert_same(&holders.iter().map(folder).collect::<Vec<_>>(), 0..end);
        assert!(NODES.iter().all(|node| holders.contains(node) == folder(node).exists()), "plain-{index}: {holders:?}");
    }
}

/// Gives every partition three random brokers. A throttle keeps the copies going until the kill, or shortly before.
/// Returns the broker that was killed.
fn reassign_and_kill(cluster: &mut Cluster, random: &mut SmallRng) -> i32 {
    let victim = *NODES.choose(random).expect("there are some");
    let via = 1 + victim % 4;
    let throttle = |cluster: &Cluster, rate: &str| {
        let set = || cluster[via].connect().alter_config((BROKER, ""), SET, "leader.replication.throttled.rate", rate);
        eventually(LIMIT, "the throttle is set", || (set().0 == 0).then_some(()));
    };
    throttle(cluster, "100000");
    let mut targets = Vec::new();
    for (topic, index) in MOVED.into_iter().flat_map(|(topic, count)| (0..count).map(move |index| (topic, index))) {
        let target: Vec<i32> = NODES.sample(random, 3).copied().collect();
        cluster.reassign(via, topic, index, &target);
        targets.push((topic, index, target));
    }
    if random.random() {
        throttle(cluster, "1000000000");
    }
    std::thread::sleep(Duration::from_millis(random.random_range(0..300)));
    cluster.kill(&[victim]);
    throttle(cluster, "1000000000");
    cluster.launch(&[victim]);
    cluster.await_reassigned(via);
    targets.iter().for_each(|(topic, index, target)| assert_eq!(cluster.replicas(via, topic, *index), *target));
    victim
}
