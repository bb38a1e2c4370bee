//! Disks that fail while clients wait.

use std::time::Duration;

use model::BrokerId;
use replication::Acks;
use storage::disk::{Fault, FaultOn};

use super::cluster::Cluster;
use super::rig::Rig;
use crate::message::ProduceError;

#[test]
fn a_topic_made_on_a_full_disk_is_refused_records_until_there_is_space() {
    let rig = Rig::empty(1);
    rig.disk.set_capacity_bytes(Some(rig.disk.used_bytes()));
    rig.create_topic(1, 2, 1 << 20);
    let outcomes = rig.run(rig.begin_produce(0, 100)).expect("it is answered");
    assert_eq!(outcomes, [Err(ProduceError::Storage)]);
    rig.pass(Duration::from_secs(60));
    rig.disk.set_capacity_bytes(None);
    rig.pass(Duration::from_secs(3));
    rig.produce(0, 100);
    rig.produce(1, 100);
}

#[test]
fn a_log_that_fails_during_maintenance_answers_its_waiting_producers() {
    let mut refused = 0;
    for seed in 0..50 {
        let rig = Rig::empty(seed);
        rig.create_topic(1, 1, 1 << 20);
        rig.disk.fail(Fault::every(FaultOn::Name, "prepared.log"));
        rig.produce(0, 600_000);
        let mut waiting = Vec::new();
        for _ in 0..12 {
            waiting.push(rig.begin_produce(0, 10_000));
            rig.pass(Duration::from_micros(200));
        }
        for answer in waiting {
            let outcomes = rig.run(answer).expect("it is answered");
            refused += u32::from(outcomes[0].is_err());
        }
        assert!(rig.now_ns() < 5_000_000_000, "seed {seed}: answered before anybody gave up");
    }
    assert!(refused > 0, "some were refused");
}

/// The failure is reported to the controller, although the first reports get lost. The broker's other partitions are
/// not affected.
#[test]
fn a_leader_whose_log_fails_is_replaced_and_follows_after_its_next_start() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(seed, &[1, 2, 1]);
        cluster.create_topic(2, 1, &[("min.insync.replicas", "2")]);
        cluster.until_led(1, 0);
        cluster.until_led(1, 1);
        cluster.produce(1, 0, &[1; 300], Acks::All).expect("all are there");
        cluster.lose_reports(3);
        cluster.brokers[0].disk.fail(Fault::next(FaultOn::Write, "topic-0/"));
        let refused = (0..20).find_map(|number| cluster.produce(1, 0, &[number; 300], Acks::All).err());
        assert_eq!(refused, Some(ProduceError::Storage), "seed {seed}");
        assert!(!cluster.leads(1, 0));
        cluster.until_led(2, 0);
        assert_eq!(cluster.partition(0).offline.to_vec(), [BrokerId(1)]);
        assert_eq!((cluster.isr(0), cluster.isr(1)), (vec![2, 3], vec![1, 2, 3]));
        cluster.produce(2, 0, &[2; 300], Acks::All).expect("two are there");
        cluster.produce(1, 1, &[2; 300], Acks::All).expect("its log is another");
        assert_eq!(cluster.produce(1, 0, &[2; 300], Acks::All), Err(ProduceError::Storage));
        cluster.pass(Duration::from_secs(30));
        assert_eq!(cluster.isr(0), [2, 3], "seed {seed}: it does not come back by itself");
        cluster.crash(1, seed % 2 == 0, seed);
        cluster.start(1);
        cluster.wait_for_replicas(0);
        cluster.wait_for_replicas(1);
    }
}

#[test]
fn a_follower_whose_log_fails_leaves_the_isr_without_delay() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(seed, &[1, 1, 2]);
        cluster.create_topic(1, 1, &[("min.insync.replicas", "2")]);
        cluster.until_led(1, 0);
        cluster.produce(1, 0, &[1; 300], Acks::All).expect("all are there");
        cluster.brokers[2].disk.fail(Fault::every(FaultOn::Write, "topic-0/"));
        let begun_ns = cluster.now_ns();
        for number in 0..20 {
            cluster.produce(1, 0, &[number; 300], Acks::All).expect("two are there");
        }
        assert_eq!(cluster.isr(0), [1, 2]);
        assert!(
            cluster.now_ns() - begun_ns < 5_000_000_000,
            "seed {seed}: before it would have been put out for its lag"
        );
        cluster.brokers[2].disk.heal();
        cluster.crash(3, false, seed);
        cluster.start(3);
        cluster.wait_for_replicas(0);
    }
}

#[test]
fn a_log_that_does_not_open_is_offline_and_the_next_start_may_open_it() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(seed, &[1, 1, 1]);
        cluster.create_topic(1, 1, &[]);
        cluster.until_led(1, 0);
        cluster.produce(1, 0, &[1; 300], Acks::All).expect("all are there");
        cluster.crash(1, true, seed);
        cluster.brokers[0].disk.fail(Fault::every(FaultOn::Read, "topic-0/"));
        cluster.start(1);
        cluster.until_led(2, 0);
        assert_eq!(cluster.produce(1, 0, &[2; 300], Acks::All), Err(ProduceError::Storage));
        cluster.produce(2, 0, &[2; 300], Acks::All).expect("two are there");
        assert_eq!((cluster.partition(0).offline.to_vec(), cluster.isr(0)), (vec![BrokerId(1)], vec![2, 3]));
        cluster.brokers[0].disk.heal();
        cluster.pass(Duration::from_secs(5));
        assert_eq!(cluster.offsets(1, 0), None, "seed {seed}: it is not tried again");
        cluster.crash(1, false, seed);
        cluster.start(1);
        cluster.wait_for_replicas(0);
    }
}
