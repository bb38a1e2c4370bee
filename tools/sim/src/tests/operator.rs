//! Tests of an operator's slips: each costs time, and no record.

use kafka_client::requests;
use net::stream::sim::SimNetOptions;

use crate::replicas;
use crate::script::{ALL, Cluster, TOPIC};
use crate::world::{Crash, SECOND};

#[test]
fn a_leader_that_gets_an_older_copy_takes_its_records_back_from_the_others() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    assert_eq!(cluster.produce(1, 0, b"before", ALL), Ok(0));
    let copy = cluster.copy(1);
    assert_eq!(cluster.produce(1, 0, b"after", ALL), Ok(1));
    cluster.crash(1, Crash::Kill);
    cluster.restore(1, &copy);
    cluster.start(1);
    cluster.until_ready(&[1]);
    cluster.until_equal(0);
    cluster.elect(0, 1);
    assert_eq!(cluster.read(1, 0).expect("it leads"), ["before", "after"]);
}

/// No later entry carries the commit index of the last promotion to the disks.
#[test]
fn any_two_voters_elect_a_controller_after_a_power_cut_that_follows_a_promotion() {
    for survivors in [[1, 2], [1, 3], [2, 3]] {
        let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.latecomers = 2);
        cluster.until("all brokers vote", |it| it.image().voters().len() == 3);
        cluster.pass(SECOND);
        cluster.brokers().into_iter().for_each(|broker| cluster.crash(broker, Crash::Power));
        survivors.into_iter().for_each(|broker| cluster.start(broker));
        cluster.until_ready(&survivors);
    }
}

#[test]
fn a_copy_from_when_its_broker_was_the_only_voter_waits_for_the_later_voters() {
    let mut cluster = Cluster::down(1, &[1, 1, 1], SimNetOptions::default(), |broker| broker.latecomers = 2);
    [1, 2].into_iter().for_each(|broker| cluster.start(broker));
    cluster.until_ready(&[1, 2]);
    assert_eq!(cluster.image().voters().len(), 1);
    let copy = cluster.copy(1);
    cluster.start(3);
    cluster.until("all brokers vote", |it| it.image().voters().len() == 3);
    cluster.create_topic(1, &[2], &[]);
    cluster.pass(SECOND);
    cluster.brokers().into_iter().for_each(|broker| cluster.crash(broker, Crash::Kill));
    cluster.restore(1, &copy);
    for broker in [1, 2] {
        cluster.start(broker);
        cluster.pass(10 * SECOND);
        assert_eq!(cluster.image_of(broker).and_then(|image| image.controller()), None);
    }
    cluster.start(3);
    cluster.until_ready(&[1, 2, 3]);
    assert_eq!(cluster.image_of(1).expect("it is ready").topics().count(), 1);
}

#[test]
fn a_copy_from_when_its_broker_was_the_only_member_follows_those_that_have_joined_since() {
    let mut cluster = Cluster::down(1, &[1, 1, 1], SimNetOptions::default(), |broker| broker.latecomers = 2);
    cluster.start(1);
    cluster.until_ready(&[1]);
    cluster.pass(SECOND);
    let copy = cluster.copy(1);
    [2, 3].into_iter().for_each(|broker| cluster.start(broker));
    cluster.until("all brokers vote", |it| it.image().voters().len() == 3);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    cluster.produce_batch(1, 0, 1);
    cluster.crash(1, Crash::Kill);
    cluster.pass(10 * SECOND);
    cluster.restore(1, &copy);
    cluster.start(1);
    cluster.until_ready(&[1]);
    assert_eq!(cluster.image_of(1).expect("it is ready").topics().count(), 1);
    cluster.until_equal(0);
}

#[test]
fn the_copy_of_an_only_member_goes_on_alone_if_no_broker_dials_it() {
    let mut cluster = Cluster::down(1, &[1, 1, 1], SimNetOptions::default(), |broker| broker.latecomers = 2);
    cluster.start(1);
    cluster.until_ready(&[1]);
    cluster.pass(SECOND);
    let copy = cluster.copy(1);
    cluster.crash(1, Crash::Kill);
    cluster.restore(1, &copy);
    cluster.start(1);
    cluster.until_ready(&[1]);
}

/// Together, the copy and broker 3 would be enough to commit other records at the same offsets.
#[test]
fn a_partition_waits_for_its_intact_replica_rather_than_elect_a_copy() {
    let mut cluster = Cluster::ready(1, &[1; 5]);
    cluster.create_topic(1, &[1, 2, 3], &[("min.insync.replicas", "2")]);
    assert_eq!(cluster.produce(1, 0, b"before", ALL), Ok(0));
    let copy = cluster.copy(1);
    cluster.crash(3, Crash::Kill);
    assert_eq!(cluster.produce(1, 0, b"after", ALL), Ok(1));
    cluster.crash(2, Crash::Kill);
    cluster.until("broker 1 is the last", |it| it.isr(0) == [1]);
    cluster.crash(1, Crash::Kill);
    cluster.restore(1, &copy);
    [1, 3].into_iter().for_each(|broker| cluster.start(broker));
    cluster.until_ready(&[1, 3]);
    cluster.pass(15 * SECOND);
    assert_eq!(cluster.leader(0), None);
    cluster.start(2);
    cluster.until_equal(0);
    cluster.elect(0, 1);
    assert_eq!(cluster.read(1, 0).expect("it leads"), ["before", "after"]);
}

/// The copy is the controller before it registers, as in a cluster that is restored as a whole.
#[test]
fn the_copy_of_an_only_voter_leaves_its_partitions_to_an_intact_observer() {
    let mut cluster = Cluster::down(1, &[1, 1, 1], SimNetOptions::default(), |broker| broker.latecomers = 2);
    [1, 2].into_iter().for_each(|broker| cluster.start(broker));
    cluster.until_ready(&[1, 2]);
    cluster.create_topic(1, &[1, 2], &[("min.insync.replicas", "2")]);
    assert_eq!(cluster.produce(1, 0, b"before", ALL), Ok(0));
    cluster.pass(5 * SECOND);
    let copy = cluster.copy(1);
    assert_eq!(cluster.produce(1, 0, b"after", ALL), Ok(1));
    cluster.crash(1, Crash::Kill);
    cluster.restore(1, &copy);
    cluster.start(1);
    cluster.until("the copy has registered", |it| it.isr(0) == [2]);
    assert!(cluster.partition(0).elr.is_empty(), "the copy may be elected");
    cluster.until_equal(0);
    cluster.elect(0, 1);
    assert_eq!(cluster.read(1, 0).expect("it leads"), ["before", "after"]);
}

#[test]
fn copies_that_were_restored_together_stay_eligible_to_lead() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[("min.insync.replicas", "3")]);
    cluster.produce_batch(1, 0, 1);
    for broker in cluster.brokers() {
        cluster.crash(broker, Crash::Power);
        cluster.restore(broker, &cluster.copy(broker));
    }
    cluster.brokers().into_iter().for_each(|broker| cluster.start(broker));
    cluster.until("the topic is known", |it| it.image_of(1).is_some_and(|image| image.topics().count() == 1));
    cluster.until("a broker has left the ISR", |it| it.isr(0).len() < 3);
    let partition = cluster.partition(0);
    assert_eq!(partition.isr.len() + partition.elr.len(), 3);
}

/// The first directory still has traces of the replica, so the broker takes it back there.
#[test]
fn a_replica_that_was_moving_to_a_replaced_disk_is_lost_only_once() {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.settings.push(("log.dirs", "/data,/more")));
    cluster.pass(SECOND);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    cluster.produce_batch(1, 0, 1);
    let place = |it: &Cluster| replicas::places(it.disk(3)).replicas.values().next().copied();
    let first = place(&cluster);
    cluster.ask(3, requests::move_to_log_dir("/more", TOPIC, &[0]), 2);
    cluster.until("the move begins", |it| place(it) != first);
    let replaced = place(&cluster);
    cluster.crash(3, Crash::Kill);
    cluster.world.replace_second_disk(cluster.machine(3));
    cluster.start(3);
    cluster.until_ready(&[3]);
    assert_ne!(place(&cluster), replaced);
    cluster.until_equal(0);
}
