//! What the members and the admin of a share group may do.

use auth::acl::{Operation, Pattern, Permission, ResourceType, WILDCARD};
use kafka_client::requests::{self, text};
use kafka_protocol::ResponseError::{
    GroupAuthorizationFailed, NonEmptyGroup, ShareSessionLimitReached, TopicAuthorizationFailed,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use net::stream::sim::SimNetOptions;

use super::{ONE_COORDINATOR, alone, holding, join_at_earliest, nth};
use crate::client::queue::protocol::Ack::Accept;
use crate::client::queue::protocol::{LAST_EPOCH, acquired};
use crate::script::{Cluster, TOPIC};
use crate::world::SECOND;

/// KAFKA-20742.
#[test]
fn a_group_that_begins_at_the_end_gets_all_records_of_an_added_partition() {
    for (is_faulty, expected) in [(false, 0..3), (true, 0..0)] {
        let mut cluster = Cluster::ready_with(1, &[1], |broker| {
            broker.settings.push(ONE_COORDINATOR);
            broker.injected.broker.shares.start_added_at_latest = is_faulty.into();
        });
        cluster.create_topic(1, &[1], &[]);
        cluster.produce_batch(1, 0, 3);
        cluster.join(0);
        assert_eq!(cluster.drain(1, 0), []);
        cluster.ask(1, requests::create_partitions(TOPIC, 2).with_timeout_ms(30_000), 3);
        cluster.until_led(1, 1);
        cluster.produce_batch(1, 1, 3);
        cluster.join(1);
        assert_eq!(cluster.drain(1, 1), nth(1, expected));
    }
}

/// KAFKA-19972.
#[test]
fn a_record_that_crashes_its_consumers_is_given_up_without_its_neighbours() {
    const POISONED: i64 = 4;
    let (mut cluster, mut counts, mut accepted) = (alone(&[]), Vec::new(), Vec::new());
    cluster.produce_batch(1, 0, 10);
    cluster.until("all records are finished", |it| {
        let worker = it.worker(1, 0);
        let taken = it.take(&worker, 500).expect("it leads");
        let offsets = taken.iter().map(|(offset, _)| *offset);
        if let Some((_, count)) = taken.iter().find(|(offset, _)| *offset == POISONED) {
            counts.push(*count);
        } else if it.ack(&worker, offsets.clone(), Accept).is_ok() {
            accepted.extend(offsets);
        }
        it.progress(0) == Ok((10, 0))
    });
    accepted.sort_unstable();
    assert_eq!((counts, accepted), (vec![1, 2, 3, 4, 5], vec![0, 1, 2, 3, 5, 6, 7, 8, 9]));
}

#[test]
fn a_held_record_takes_one_lock_and_a_freed_lock_wakes_a_waiting_fetch() {
    let mut cluster = alone(&[]);
    cluster.configure_group(&[("share.partition.max.record.locks", "100")]);
    cluster.produce_batch(1, 0, 300);
    let (slow, other) = (holding(&mut cluster, 1, 0..100), cluster.worker(1, 0));
    let waiting = cluster.begin_take(&other, 500, 20_000);
    cluster.pass(SECOND);
    assert_eq!(cluster.ack(&slow, 1..100, Accept), Ok(()));
    let (freed_ns, part) = (cluster.now_ns(), cluster.finish(waiting));
    assert!(cluster.now_ns() - freed_ns < SECOND);
    assert_eq!(Vec::from_iter(acquired(&part)), nth(1, 100..150), "each of two sessions gets half");
    assert_eq!(cluster.take(&other, 500), Ok(nth(1, 150..199)));
}

#[test]
fn a_connection_that_closes_during_a_fetch_gives_back_its_session_and_its_records() {
    let mut cluster = alone(&[]);
    cluster.restart_with(1, &[("group.share.max.share.sessions", "1")]);
    cluster.join(0);
    cluster.produce_batch(1, 0, 1);
    let (first, second) = (holding(&mut cluster, 1, 0..1), cluster.worker(1, 0));
    assert_eq!(cluster.take(&second, 1), Err(ShareSessionLimitReached));
    cluster.begin_take(&first, 1, 25_000);
    cluster.pass(SECOND);
    cluster.reset_clients(1);
    cluster.pass(SECOND);
    let third = cluster.worker(1, 0);
    assert_eq!(cluster.take(&third, 1), Ok(nth(2, [0])));
}

#[test]
fn a_reset_needs_an_empty_group_and_outdates_what_the_leader_holds() {
    let mut cluster = alone(&[]);
    cluster.produce_batch(1, 0, 10);
    let worker = holding(&mut cluster, 1, 0..10);
    assert_eq!(cluster.ack(&worker, 0..8, Accept), Ok(()));
    assert_eq!(cluster.seek(3), Err(NonEmptyGroup));
    cluster.heartbeat(1, LAST_EPOCH);
    assert_eq!(cluster.seek(3), Ok(()));
    assert!(cluster.ack(&worker, [8], Accept).is_err());
    assert_eq!(cluster.drain(1, 0), nth(1, 3..10));
    assert_eq!(cluster.seek(6), Ok(()));
    assert_eq!(cluster.drain(1, 0), nth(1, 6..10));
}

#[test]
fn a_new_acl_applies_to_a_session_that_is_open() {
    for (kind, error) in
        [(ResourceType::Topic, TopicAuthorizationFailed), (ResourceType::Group, GroupAuthorizationFailed)]
    {
        let mut cluster = Cluster::ready_with(1, &[1], |broker| {
            broker.is_secure = true;
            broker.settings.extend([
                ONE_COORDINATOR,
                ("super.users", "User:admin"),
                ("allow.everyone.if.no.acl.found", "true"),
            ]);
        });
        cluster.create_topic(1, &[1], &[]);
        cluster.produce_batch(1, 0, 2);
        join_at_earliest(&mut cluster);
        let worker = holding(&mut cluster, 1, 0..1);
        let denial = AclCreation::default()
            .with_resource_type(kind as i8)
            .with_resource_pattern_type(Pattern::Literal as i8)
            .with_resource_name(text(WILDCARD))
            .with_principal(text("User:ANONYMOUS"))
            .with_host(text(WILDCARD))
            .with_operation(Operation::Read as i8)
            .with_permission_type(Permission::Deny as i8);
        assert_eq!(cluster.ask(1, requests::create_acls([denial]), 3).results[0].error_code, 0);
        assert_eq!(cluster.take(&worker, 1), Err(error));
        assert_eq!(cluster.ack(&worker, [0], Accept), Err(error));
    }
}

#[test]
fn a_new_cluster_serves_members_before_its_last_broker_has_started() {
    let net = SimNetOptions { refused_one_in: 0, slow_one_in: 0, ..SimNetOptions::default() };
    let mut cluster = Cluster::down(0, &[1, 1, 1], net, |broker| {
        broker.settings.extend([ONE_COORDINATOR, ("offsets.topic.replication.factor", "2")]);
    });
    [1, 2].into_iter().for_each(|broker| cluster.start(broker));
    cluster.until_ready(&[1, 2]);
    cluster.create_topic(1, &[1, 2], &[]);
    cluster.join(0);
}

#[test]
fn a_session_that_stays_open_notices_a_reset() {
    let mut cluster = alone(&[]);
    cluster.produce_batch(1, 0, 10);
    let worker = holding(&mut cluster, 1, 0..10);
    assert_eq!(cluster.ack(&worker, 0..10, Accept), Ok(()));
    cluster.heartbeat(1, LAST_EPOCH);
    assert_eq!(cluster.seek(3), Ok(()));
    cluster.until("the records come again", |it| it.take(&worker, 10) == Ok(nth(1, 3..10)));
}
