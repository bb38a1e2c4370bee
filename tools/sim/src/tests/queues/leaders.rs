//! Share groups whose leader or coordinator changes.

use kafka_protocol::ResponseError::{InvalidRecordState, NotLeaderOrFollower};
use kafka_protocol::messages::ElectLeadersRequest;
use model::injected::ShareFaults;

use super::{ONE_COORDINATOR, apart, holding, join_at_earliest, nth};
use crate::client::queue::protocol::Ack::{Accept, Reject, Release};
use crate::client::reconfigure::ALL_BROKERS;
use crate::script::{ALL, Cluster};
use crate::world::{Crash, MS, SECOND};

fn elect_uncleanly(cluster: &mut Cluster, broker: i32) {
    cluster.until("the stale replica leads", |it| {
        it.pass(200 * MS);
        it.ask(broker, ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None), 2);
        it.leader(0) == Some(broker)
    });
    cluster.until_led(broker, 0);
}

/// KAFKA-19954.
#[test]
fn a_new_leader_hands_out_each_unfinished_record_of_a_batch_once() {
    let (mut cluster, [leader, follower, _]) = apart(ShareFaults::default());
    let worker = holding(&mut cluster, leader, 0..8);
    assert_eq!(cluster.ack(&worker, [0, 1, 4], Accept), Ok(()));
    assert_eq!(cluster.ack(&worker, [6], Reject), Ok(()));
    assert_eq!(cluster.ack(&worker, [3], Release), Ok(()));
    cluster.elect(0, follower);
    let workers = [(); 6].map(|()| cluster.worker(follower, 0));
    let taken = Vec::from_iter(workers.iter().flat_map(|worker| cluster.take(worker, 2).expect("it leads")));
    assert_eq!(taken, [(2, 1), (3, 2), (5, 1), (7, 1), (8, 1), (9, 1)]);
    assert_eq!(cluster.ack(&worker, [2], Accept), Err(NotLeaderOrFollower));
    cluster.elect(0, leader);
    assert!(cluster.ack(&worker, [2], Accept).is_err(), "the lock has ended with the first leadership");
}

/// KAFKA-19567.
#[test]
fn a_waiting_fetch_learns_of_the_new_leader_at_once() {
    for keeps_replica in [true, false] {
        let (mut cluster, [leader, follower, _]) = apart(ShareFaults::default());
        let worker = holding(&mut cluster, leader, 0..10);
        let waiting = cluster.begin_take(&worker, 10, 25_000);
        cluster.pass(SECOND);
        assert!(!waiting.is_done());
        if keeps_replica {
            cluster.elect(0, follower)
        } else {
            cluster.move_to(follower)
        }
        let (moved_ns, part) = (cluster.now_ns(), cluster.finish(waiting));
        assert!(cluster.now_ns() - moved_ns < 200 * MS);
        assert_eq!((part.error_code, part.current_leader.leader_id), (NotLeaderOrFollower.code(), follower));
        assert_eq!(cluster.drain(follower, 0), nth(1, 0..10));
    }
}

/// KAFKA-19476.
#[test]
fn locks_expire_and_the_log_start_moves_while_a_write_waits_for_the_coordinator() {
    let (mut cluster, [leader, follower, coordinator]) = apart(ShareFaults::default());
    let worker = holding(&mut cluster, leader, 0..10);
    cluster.pass(29 * SECOND);
    cluster.crash(coordinator, Crash::Power);
    let accepting = cluster.begin_ack(&worker, [1, 5], Accept);
    assert_eq!(cluster.delete_records(leader, 0, 3), Ok(3));
    cluster.pass(3 * SECOND / 2);
    assert!(!accepting.is_done(), "nothing is stored");
    cluster.start(coordinator);
    assert_eq!(cluster.finish(accepting).acknowledge_error_code, 0);
    assert_eq!(cluster.ack(&worker, [4], Accept), Err(InvalidRecordState));
    assert_eq!(cluster.take(&worker, 1), Ok(nth(2, [3])));
    assert_eq!(cluster.ack(&worker, [3], Accept), Ok(()));
    cluster.elect(0, follower);
    assert_eq!(cluster.drain(follower, 0), nth(2, [4, 6, 7, 8, 9]));
}

#[test]
fn a_replaced_leader_confirms_no_record_that_its_successor_has_delivered() {
    for accept_old_leader in [false, true] {
        let (mut cluster, [leader, follower, _]) = apart(ShareFaults { accept_old_leader, ..ShareFaults::default() });
        let old = holding(&mut cluster, leader, 0..10);
        cluster.cut(leader, follower);
        cluster.until_led(follower, 0);
        let _new = holding(&mut cluster, follower, 0..10);
        assert_eq!(cluster.ack(&old, 0..10, Accept).is_ok(), accept_old_leader);
    }
}

#[test]
fn new_records_at_the_offsets_that_an_unclean_election_has_freed_are_delivered() {
    for (skip_cut, first) in [(false, 10), (true, 15)] {
        let (mut cluster, [leader, follower, _]) = apart(ShareFaults { skip_cut, ..ShareFaults::default() });
        cluster.crash(follower, Crash::Kill);
        cluster.until("the leader is alone", |it| it.isr(0) == [leader]);
        cluster.produce_batch(leader, 0, 5);
        assert_eq!(cluster.drain(leader, 0), nth(1, 0..15));
        cluster.crash(leader, Crash::Kill);
        cluster.start(follower);
        cluster.until_ready(&[follower]);
        elect_uncleanly(&mut cluster, follower);
        cluster.produce_batch(follower, 0, 8);
        assert_eq!(cluster.drain(follower, 0), nth(1, first..18));
    }
}

#[test]
fn after_a_failover_the_group_goes_on_where_the_other_sites_log_ends() {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| {
        broker.rack = Some(if broker.number == 3 { "west" } else { "east" }.to_owned());
        broker.settings.push(ONE_COORDINATOR);
    });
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
    cluster.alter(ALL_BROKERS, &[("active.site", "west")]);
    elect_uncleanly(&mut cluster, 3);
    cluster.until("the east is asynchronous", |it| it.partition(0).asynchronous.len() == 2);
    cluster.until("the west takes a record", |it| it.produce(3, 0, b"west", ALL).is_ok());
    cluster.until("the progress is ahead of the log", |it| it.progress(0).is_ok_and(|(start, _)| start == 5));
    assert_eq!(cluster.drain(3, 0), nth(1, [3]));
}
