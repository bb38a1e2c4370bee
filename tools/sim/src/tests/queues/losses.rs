//! Share groups whose partition loses records, and gives their offsets to others.

use kafka_client::requests;
use kafka_protocol::ResponseError::NotLeaderOrFollower;
use model::injected::ShareFaults;

use super::{ONE_COORDINATOR, apart, join_at_earliest, nth};
use crate::client::queue::protocol::LAST_EPOCH;
use crate::client::reconfigure::ALL_BROKERS;
use crate::script::{ALL, Cluster};
use crate::world::{Crash, MS, SECOND};

fn elect_uncleanly(cluster: &mut Cluster, broker: i32) {
    cluster.until("the stale replica leads", |it| {
        it.pass(200 * MS);
        it.ask(broker, requests::elect_unclean_leaders(), 2);
        it.leader(0) == Some(broker)
    });
    cluster.until_led(broker, 0);
}

/// The first broker leads with 15 records. The second is down, and has 10 of them.
fn with_stale_replica() -> (Cluster, [i32; 2]) {
    let (mut cluster, [leader, follower, _]) = apart(ShareFaults::default());
    cluster.crash(follower, Crash::Kill);
    cluster.until("the leader is alone", |it| it.isr(0) == [leader]);
    cluster.produce_batch(leader, 0, 5);
    (cluster, [leader, follower])
}

/// Replaces the leader by a broker that is down, and gives that broker new records.
fn replace(cluster: &mut Cluster, leader: i32, successor: i32, records: usize) {
    cluster.crash(leader, Crash::Kill);
    cluster.start(successor);
    cluster.until_ready(&[successor]);
    elect_uncleanly(cluster, successor);
    cluster.produce_batch(successor, 0, records);
}

fn leave_and_seek(cluster: &mut Cluster, offset: i64) {
    let coordinator = cluster.coordinator();
    cluster.heartbeat(coordinator, LAST_EPOCH);
    assert_eq!(cluster.seek(offset), Ok(()));
}

#[test]
fn new_records_at_the_offsets_that_an_unclean_election_has_freed_are_delivered() {
    let (mut cluster, [first, second]) = with_stale_replica();
    assert_eq!(cluster.drain(first, 0), nth(1, 0..15));
    replace(&mut cluster, first, second, 8);
    assert_eq!(cluster.drain(second, 0), nth(1, 10..18));
}

#[test]
fn an_older_leader_epoch_that_runs_further_in_the_new_log_is_delivered() {
    // Once its records are deleted, nothing shows how far the older leader epoch ran.
    for (log_start, expected) in [(0, 10..17), (12, 0..17)] {
        let (mut cluster, [first, second]) = with_stale_replica();
        replace(&mut cluster, first, second, 8);
        assert_eq!(cluster.delete_records(second, 0, log_start), Ok(log_start));
        assert_eq!(cluster.drain(second, 0), nth(1, log_start..18));
        replace(&mut cluster, second, first, 2);
        assert_eq!(cluster.drain(first, 0), nth(1, expected));
    }
}

#[test]
fn a_reset_skips_no_record_that_a_later_leader_writes_below_its_offset() {
    let (mut cluster, [first, second]) = with_stale_replica();
    leave_and_seek(&mut cluster, 15);
    replace(&mut cluster, first, second, 8);
    assert_eq!(cluster.drain(second, 0), nth(1, 10..18));
}

#[test]
fn a_reset_in_a_leader_epoch_without_records_outlasts_a_clean_election() {
    let (mut cluster, [leader, follower, _]) = apart(ShareFaults::default());
    cluster.elect(0, follower);
    leave_and_seek(&mut cluster, 7);
    cluster.elect(0, leader);
    assert_eq!(cluster.drain(leader, 0), nth(1, 7..10));
}

/// The test uses an unclean election, but a restore from a backup has the same effect: the metadata no longer vouches
/// for the leader epoch in which the group was reset.
#[test]
fn a_reset_in_a_leader_epoch_without_records_outlasts_an_unclean_election() {
    for reaches_leader in [true, false] {
        let (mut cluster, [leader, follower, coordinator]) = apart(ShareFaults::default());
        cluster.elect(0, follower);
        cluster.elect(0, leader);
        if reaches_leader {
            leave_and_seek(&mut cluster, 10);
        } else {
            cluster.cut(leader, coordinator);
            leave_and_seek(&mut cluster, 10);
            cluster.heal();
            cluster.pass(15 * SECOND);
            assert_eq!(cluster.drain(leader, 0), []);
        }
        cluster.crash(follower, Crash::Kill);
        cluster.until("the leader is alone", |it| it.isr(0) == [leader]);
        replace(&mut cluster, leader, follower, 2);
        assert_eq!(cluster.drain(follower, 0), nth(1, 10..12));
    }
}

#[test]
fn a_replaced_leader_does_not_lower_a_reset_to_the_end_of_its_log() {
    let (mut cluster, [leader, follower, _]) = apart(ShareFaults::default());
    cluster.cut(leader, follower);
    cluster.until_led(follower, 0);
    cluster.produce_batch(follower, 0, 5);
    leave_and_seek(&mut cluster, 13);
    let worker = cluster.worker(leader, 0);
    assert_eq!(cluster.take(&worker, 1).unwrap_or_default(), []);
    assert_eq!(cluster.drain(follower, 0), nth(1, 13..15));
}

#[test]
fn after_a_failover_the_group_goes_on_where_the_other_sites_log_ends() {
    let with_coordinator_in_east = |seed| {
        let mut cluster = Cluster::ready_with(seed, &[1, 1, 1], |broker| {
            broker.rack = Some(if broker.number == 3 { "west" } else { "east" }.to_owned());
            broker.settings.push(ONE_COORDINATOR);
        });
        (cluster.coordinator() != 3).then_some(cluster)
    };
    let mut cluster = (1..20).find_map(with_coordinator_in_east).expect("some seed puts the coordinator in the east");
    // The west goes on getting the group's progress, but not the records.
    let coordinator = cluster.coordinator();
    let leader = if coordinator == 1 { 2 } else { 1 };
    cluster.create_topic(1, &[leader, 3 - leader, 3], &[("replica.placement", "east:2,west:1:async")]);
    join_at_earliest(&mut cluster);
    cluster.produce_batch(leader, 0, 3);
    cluster.until("the west has the records", |it| it.log(3, 0).end_offset == 3);
    let nearby = cluster.worker(3, 0);
    assert_eq!(cluster.take(&nearby, 1), Err(NotLeaderOrFollower));
    cluster.cut(leader, 3);
    cluster.produce_batch(leader, 0, 2);
    assert_eq!(cluster.drain(leader, 0), nth(1, 0..5));

    cluster.brokers().into_iter().for_each(|broker| cluster.crash(broker, Crash::Power));
    cluster.recover_metadata(3, &[1, 2]);
    cluster.start(3);
    cluster.until_ready(&[3]);
    // The topic of offsets was synchronous in both sites, and has one replica left.
    cluster.alter(ALL_BROKERS, &[("active.site", "west"), ("min.insync.replicas", "1")]);
    elect_uncleanly(&mut cluster, 3);
    cluster.until("the east is asynchronous", |it| it.partition(0).asynchronous.len() == 2);
    cluster.until("the west takes a record", |it| it.produce(3, 0, b"west", ALL).is_ok());
    cluster.until("the progress is ahead of the log", |it| it.progress(0).is_ok_and(|(start, _)| start == 5));
    assert_eq!(cluster.drain(3, 0), nth(1, [3]));
}
