//! A disk that is busy, or pauses together with all others, changes nothing. One that hangs alone is given up quickly.

use kafka_client::requests;
use records::batch::{BatchBuilder, NewRecord};

use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::script::{ALL, Cluster, LEADER, TOPIC};
use crate::world::{MS, SECOND};

static LARGE: [u8; 128 << 10] = [7; 128 << 10];

/// Three brokers, of which the first is the controller. The partitions lie on the brokers at these indexes.
fn cluster(seed: u64, partitions: i32, replicas: &[usize]) -> (Cluster, [i32; 3]) {
    let mut cluster = Cluster::ready(seed, &[1, 2, 1]);
    let brokers: [i32; 3] = cluster.controller_and_others();
    let replicas = Vec::from_iter(replicas.iter().map(|index| brokers[*index]));
    cluster.create_topic(partitions, &replicas, &[("min.insync.replicas", "2")]);
    (0..partitions).for_each(|partition| cluster.produce_batch(replicas[0], partition, 1));
    (cluster, brokers)
}

fn pause(cluster: &Cluster, brokers: &[i32], time_ns: u64) {
    brokers.iter().for_each(|broker| cluster.disk(*broker).stall_until(cluster.now_ns() + time_ns));
}

#[test]
fn a_leader_whose_disk_is_busy_for_seconds_keeps_leading() {
    const PARTITIONS: i32 = 16;
    let (mut cluster, [_, leader, _]) = cluster(1, PARTITIONS, &[1, 2, 0]);
    cluster.disk(leader).set_queue_ns_per_kib(3 * MS);
    let sent = Vec::from_iter((0..PARTITIONS).map(|it| cluster.begin_produce(leader, it, &[&LARGE], ALL)));
    assert!(sent.into_iter().all(|it| cluster.finish(it) == Ok(1)));
    cluster.pass(2 * SECOND);
    assert!((0..PARTITIONS).all(|it| cluster.partition(it).partition_epoch.0 == 0));
}

#[test]
fn a_pause_of_all_disks_changes_nothing_and_keeps_the_clients() {
    for leader in [0, 1] {
        let (mut cluster, brokers) = cluster(2, 1, &[leader, 1 - leader, 2]);
        let before = cluster.partition(0);
        for (offset, pause_ms) in (1..).zip([2_100, 2_600, 4_700, 15_000]) {
            pause(&cluster, &brokers, pause_ms * MS);
            assert_eq!(cluster.produce(brokers[leader], 0, b"record", ALL), Ok(offset));
            cluster.pass(2 * SECOND);
            assert_eq!((cluster.partition(0), cluster.controller()), (before.clone(), brokers[0]), "{pause_ms} ms");
        }
    }
}

#[test]
fn a_broker_with_nothing_to_write_does_not_take_over_in_a_pause_of_all_disks() {
    let (mut cluster, brokers @ [controller, _, leader]) = cluster(3, 1, &[2, 1, 0]);
    cluster.ask(controller, requests::create_topic_on("alone", 1, &[leader], &[]).with_timeout_ms(5_000), 4);
    cluster.pass(10 * SECOND);
    let before = cluster.partition(0);
    pause(&cluster, &brokers, 6 * SECOND);
    let batch = BatchBuilder::new(0).with(NewRecord::value(b"record")).build();
    cluster.ask(leader, rpc::produce("alone", 0, batch, ALL), PRODUCE_VERSION);
    cluster.pass(3 * SECOND);
    assert_eq!(cluster.partition(0), before);
}

#[test]
fn a_change_of_the_metadata_in_a_pause_of_all_disks_does_not_depose_the_controller() {
    let (mut cluster, brokers @ [controller, leader, _]) = cluster(4, 1, &[1, 2, 0]);
    let before = cluster.partition(0);
    pause(&cluster, &brokers, 7 * SECOND);
    let sent = cluster.begin_produce(leader, 0, &[b"record"], ALL);
    let answer = cluster.ask(controller, requests::set_configs((2, TOPIC), &[("retention.ms", "99999999")]), 1);
    assert_eq!((answer.responses[0].error_code, cluster.finish(sent)), (0, Ok(1)));
    cluster.pass(3 * SECOND);
    assert_eq!((cluster.partition(0), cluster.controller()), (before, controller));
}

#[test]
fn a_freeze_of_all_processes_changes_nothing() {
    let (mut cluster, brokers @ [_, leader, follower]) = cluster(5, 1, &[1, 2, 0]);
    let before = cluster.partition(0);
    for (offset, frozen_ms) in (1..).zip([1_900, 4_000, 12_000]) {
        // The follower still lacks the record when the processes go on.
        pause(&cluster, &[follower], (frozen_ms + 200) * MS);
        let sent = cluster.begin_produce(leader, 0, &[b"record"], ALL);
        cluster.pass(50 * MS);
        for executor in brokers.iter().flat_map(|broker| cluster.world.executors(cluster.machine(*broker))) {
            cluster.world.runtime.stall_executor(*executor, cluster.now_ns() + frozen_ms * MS);
        }
        assert_eq!(cluster.finish(sent), Ok(offset));
        cluster.pass(3 * SECOND);
        assert_eq!(cluster.partition(0), before, "after {frozen_ms} ms");
    }
}

#[test]
fn a_disk_that_hangs_alone_is_given_up_even_below_the_minimum_and_its_clients_are_sent_away() {
    for (sick, within_ms) in [(1, 2_900), (0, 3_300)] {
        let (mut cluster, brokers) = cluster(6, 1, &[sick, 2]);
        let begun_ns = cluster.now_ns();
        pause(&cluster, &[brokers[sick]], 50 * SECOND);
        let sent = cluster.begin_produce(brokers[sick], 0, &[b"record"], ALL);
        cluster.until("the follower leads", |it| it.leader(0) == Some(brokers[2]));
        assert!(cluster.now_ns() - begun_ns < within_ms * MS);
        assert!(cluster.finish(sent).is_err() && cluster.now_ns() - begun_ns < 5_100 * MS);
    }
}

#[test]
fn followers_that_a_flood_outruns_stay_in_sync_where_the_minimum_needs_them() {
    const PARTITIONS: i32 = 64;
    let (mut cluster, [one, leader, other]) = cluster(8, PARTITIONS, &[1, 2, 0]);
    [one, other].iter().for_each(|follower| cluster.disk(*follower).set_queue_ns_per_kib(MS));
    let begun_ns = cluster.now_ns();
    for partition in (0..PARTITIONS).flat_map(|partition| [partition; 3]) {
        cluster.produce(leader, partition, &LARGE, LEADER).expect("it leads");
    }
    cluster.until("all records are committed", |it| {
        assert!((0..PARTITIONS).all(|partition| it.isr(partition).len() >= 2));
        (0..PARTITIONS).all(|partition| it.offsets(leader, partition) == Some([0, 4, 4]))
    });
    assert!(cluster.now_ns() - begun_ns > 20 * SECOND, "the followers were late");
}

#[test]
fn the_controller_gives_up_its_vote_although_all_disks_warn() {
    let (mut cluster, brokers @ [controller, ..]) = cluster(9, 3, &[0, 1, 2]);
    for (partition, broker) in (0..).zip(brokers) {
        cluster.elect(partition, broker);
    }
    brokers
        .iter()
        .for_each(|broker| cluster.disk(*broker).set_capacity_bytes(Some(cluster.disk(*broker).used_bytes())));
    for (partition, broker) in (0..).zip(brokers) {
        while cluster.produce(broker, partition, &LARGE, LEADER).is_ok() {}
    }
    cluster.pass(5 * SECOND);
    let image = cluster.image();
    let voter = image.voters().values().find(|voter| voter.node_id.0 == controller).expect("it votes");
    let request = requests::remove_voter(controller, voter.directory_id.expect("it has connected"));
    assert_eq!(cluster.ask(controller, request, 0).error_code, 0);
}
