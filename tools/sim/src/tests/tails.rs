//! What becomes of the records that a follower has and its leader lacks.

use crate::replicas::is_origin_marker;
use crate::script::{ALL, Cluster, LEADER};
use crate::world::{Crash, SECOND};

/// What `health` reports.
fn only_copies(cluster: &Cluster, broker: i32) -> i64 {
    let metrics = cluster.metrics(broker).expect("it has started");
    metrics.directories.get().into_iter().flatten().map(|it| it.only_copies.get()).sum()
}

/// Broker 2 is down, and has the only copy of the acknowledged offset 1. The others have gone on without it.
fn after_a_hidden_restore() -> Cluster {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    cluster.crash(3, Crash::Kill);
    assert_eq!(cluster.produce(1, 0, b"before", ALL), Ok(0));
    cluster.pass(3 * SECOND);
    let mut copy = cluster.copy(1);
    copy.retain(|path, _| !is_origin_marker(path));
    assert_eq!(cluster.produce(1, 0, b"acknowledged", ALL), Ok(1));
    [1, 2].into_iter().for_each(|broker| cluster.crash(broker, Crash::Power));
    cluster.restore(1, &copy);
    [1, 3].into_iter().for_each(|broker| cluster.start(broker));
    cluster.until_led(1, 0);
    cluster.until("the offset is used again", |it| it.produce(1, 0, b"other", ALL) == Ok(1));
    cluster
}

#[test]
fn records_that_a_hidden_restore_has_replaced_are_set_aside_and_reported() {
    let mut cluster = after_a_hidden_restore();
    cluster.start(2);
    cluster.until_equal(0);
    assert_eq!(cluster.offsets_aside(2, 0), [1]);
    cluster.until("the broker reports them", |it| only_copies(it, 2) == 1);
}

#[test]
fn a_full_disk_keeps_the_tail_until_there_is_room_for_it() {
    let mut cluster = after_a_hidden_restore();
    cluster.cut(1, 2);
    cluster.start(2);
    cluster.pass(3 * SECOND);
    cluster.disk(2).set_capacity_bytes(Some(0));
    cluster.heal();
    cluster.pass(20 * SECOND);
    assert_eq!(cluster.log(2, 0).records[&1].name(), Some("acknowledged"));
    cluster.disk(2).set_capacity_bytes(None);
    cluster.until_equal(0);
    assert_eq!(cluster.offsets_aside(2, 0), [1]);
}

#[test]
fn a_tail_without_room_goes_once_the_leader_has_deleted_its_offsets() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [follower, leader, successor] = cluster.controller_and_others();
    cluster.create_topic(1, &[leader, successor, follower], &[("segment.bytes", "16777216")]);
    cluster.produce_batch(leader, 0, 1);
    [follower, successor].into_iter().for_each(|other| cluster.cut(leader, other));
    for offset in 1..4 {
        assert_eq!(cluster.produce(leader, 0, &vec![1; 900_000], LEADER), Ok(offset));
    }
    cluster.crash(leader, Crash::Kill);
    cluster.until_led(successor, 0);
    cluster.produce_batch(successor, 0, 10);
    cluster.heal();
    cluster.cut(leader, successor);
    cluster.start(leader);
    cluster.pass(3 * SECOND);
    cluster.disk(leader).set_capacity_bytes(Some(cluster.disk(leader).used_bytes() + 200_000));
    cluster.heal();
    cluster.pass(15 * SECOND);
    assert_eq!(cluster.log(leader, 0).end_offset, 4);
    _ = cluster.delete_records(successor, 0, 11);
    cluster.until("the former leader is in sync", |it| it.isr(0).len() == 3);
}

#[test]
fn a_follower_that_has_seen_the_failover_sets_nothing_aside() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [follower, leader, successor] = cluster.controller_and_others();
    cluster.create_topic(1, &[leader, successor, follower], &[]);
    // The follower must also note changes of the ISR within a leader epoch.
    cluster.crash(successor, Crash::Kill);
    cluster.until("the successor is out of sync", |it| it.isr(0).len() == 2);
    cluster.start(successor);
    cluster.until("it is back", |it| it.isr(0).len() == 3);
    cluster.produce_batch(leader, 0, 1);
    cluster.cut(leader, successor);
    assert_eq!(cluster.produce(leader, 0, b"uncommitted", LEADER), Ok(1));
    cluster.until("the follower has the record", |it| it.log(follower, 0).end_offset == 2);
    cluster.crash(leader, Crash::Kill);
    cluster.until_led(successor, 0);
    assert_eq!(cluster.produce(successor, 0, b"other", ALL), Ok(1));
    assert!(cluster.offsets_aside(follower, 0).is_empty());
}

#[test]
fn a_leader_that_is_stopped_drops_what_it_could_not_replicate() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    let [follower, leader, successor] = cluster.controller_and_others();
    cluster.create_topic(1, &[leader, successor, follower], &[]);
    cluster.produce_batch(leader, 0, 1);
    cluster.cut(leader, successor);
    assert_eq!(cluster.produce(leader, 0, b"uncommitted", LEADER), Ok(1));
    cluster.begin_stop(leader);
    cluster.until("the leader may leave", |it| it.image().brokers()[&model::BrokerId(leader)].fenced);
    cluster.until_led(successor, 0);
    cluster.heal();
    cluster.until_stopped(leader);
    assert_eq!(cluster.produce(successor, 0, b"other", ALL), Ok(1));
    cluster.start(leader);
    cluster.until_equal(0);
    assert!(cluster.offsets_aside(leader, 0).is_empty());
}
