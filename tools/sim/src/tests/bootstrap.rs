//! Three brokers with empty disks form one cluster, while brokers crash and the network fails.
//!
//! *Invariants* (what is checked): no two brokers ever belong to different clusters; once the faults stop, all brokers
//! are in the cluster and ready.

use std::collections::BTreeSet;

use net::stream::sim::SimNetOptions;
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::shortage;
use storage::disk::{DiskErrorReason, Fault, FaultOn};

use crate::script::Cluster;
use crate::world::{Crash, MS, SECOND};

fn three_brokers(seed: u64) -> Cluster {
    Cluster::down(seed, &[1, 1, 1], SimNetOptions::default(), |_| {})
}

fn cluster_ids(cluster: &Cluster) -> BTreeSet<String> {
    let all = cluster.brokers().into_iter().filter_map(|broker| cluster.metrics(broker));
    all.filter_map(|metrics| metrics.process.health.cluster_id().map(str::to_owned)).collect()
}

#[track_caller]
fn assert_ready_within(cluster: &mut Cluster, brokers: &[i32], time_ns: u64) {
    let begun_ns = cluster.now_ns();
    cluster.until_ready(brokers);
    assert!(cluster.now_ns() - begun_ns <= time_ns);
}

#[test]
fn three_brokers_that_start_in_any_order_form_one_cluster() {
    for seed in 0..30 {
        let mut cluster = three_brokers(seed);
        let mut order = cluster.brokers();
        order.shuffle(&mut cluster.world.dice);
        let pause_ns = cluster.world.dice.random_range(0..1500 * MS);
        for broker in order {
            cluster.start(broker);
            cluster.pass(pause_ns);
        }
        assert_ready_within(&mut cluster, &[1, 2, 3], 5 * SECOND);
        assert_eq!(cluster_ids(&cluster).len(), 1);
    }
}

#[test]
fn two_of_three_are_a_cluster_and_the_third_joins_it() {
    for seed in 0..12 {
        let mut cluster = three_brokers(seed);
        let mut early = cluster.brokers();
        let late = early.remove(seed as usize % 3);
        early.iter().for_each(|broker| cluster.start(*broker));
        assert_ready_within(&mut cluster, &early, 15 * SECOND);
        cluster.start(late);
        assert_ready_within(&mut cluster, &[late], 10 * SECOND);
        assert_eq!(cluster_ids(&cluster).len(), 1);
    }
}

/// Brokers crash at any step of the bootstrap, and any message may be lost.
#[test]
fn brokers_never_form_two_clusters_despite_crashes_and_lost_messages() {
    for seed in 0..150 {
        let mut cluster = three_brokers(seed);
        let mut seen = BTreeSet::new();
        for _ in 0..cluster.world.dice.random_range(5..25) {
            let broker = cluster.world.dice.random_range(1..=3);
            let (other, is_up) = (broker % 3 + 1, cluster.is_up(broker));
            match cluster.world.dice.random_range(0..6) {
                0 => cluster.cut_one_way(broker, other),
                1 => cluster.heal(),
                2 => cluster.reset(broker, other),
                3 if is_up => cluster.crash(broker, Crash::Power),
                4 if is_up => cluster.crash(broker, Crash::Kill),
                _ if is_up => {}
                _ => cluster.start(broker),
            }
            let time_ns = cluster.world.dice.random_range(0..400 * MS);
            cluster.pass(time_ns);
            seen.extend(cluster_ids(&cluster));
        }
        cluster.heal();
        for broker in 1..=3 {
            if !cluster.is_up(broker) {
                cluster.start(broker);
            }
        }
        cluster.until_ready(&[1, 2, 3]);
        seen.extend(cluster_ids(&cluster));
        assert_eq!(seen.len(), 1);
    }
}

#[test]
fn the_first_start_waits_for_space_while_it_forms_the_cluster() {
    for (file, earlier_writes) in [("founding", 0), ("founding", 1), ("meta.properties", 1)] {
        let mut cluster = Cluster::down(1, &[1], SimNetOptions::default(), |_| {});
        cluster.disk(1).fail(Fault::next(FaultOn::Write, file).with(DiskErrorReason::NoSpace).after(earlier_writes));
        cluster.start(1);
        cluster.until_ready(&[1]);
        assert!(cluster.now_ns() >= shortage::NO_SPACE_RETRY.as_nanos() as u64, "the write of {file} did not fail");
    }
}
