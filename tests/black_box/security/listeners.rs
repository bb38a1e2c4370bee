//! Each client is told the addresses of the listener that it has used, and no others.

use std::collections::BTreeMap;

use harness::requests;
use kafka_protocol::messages::*;

use super::rig::{Files, start_cluster};
use crate::support::cluster::{LIMIT, NODES};
use crate::support::eventually;
use crate::support::wire::{Wire, batch, fetch_request};

const LEADER_NOT_AVAILABLE: i16 = 5;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const LISTENER_NOT_FOUND: i16 = 72;

/// `host:port` by node id.
type Addresses = BTreeMap<i32, String>;

/// Collects the addresses in the rows of a response.
macro_rules! addresses {
    ($rows:expr, $node:ident) => {
        $rows.iter().map(|row| (row.$node.0, format!("{}:{}", row.host, row.port))).collect::<Addresses>()
    };
}

#[test]
fn a_client_is_told_the_addresses_of_its_own_listener() {
    // Broker 3 lacks the second listener. No client connects to the addresses that it advertises.
    let outside = Addresses::from([1, 2].map(|node| (node, format!("broker-{node}.invalid:909{node}"))));
    let files = Files::new();
    let cluster = start_cluster(|node, broker| {
        let listeners = [("INSIDE", "PLAINTEXT"), ("OUTSIDE", "SASL_PLAINTEXT")];
        broker.secure(&listeners[..if node == 3 { 1 } else { 2 }], &files);
        broker.set(&["offsets.topic.num.partitions=3", &format!("broker.rack=r{node}")], &files);
        if let Some(address) = outside.get(&node) {
            broker.set(&[&format!("advertised.listeners=INSIDE://{},OUTSIDE://{address}", broker.bootstrap())], &files);
        }
    });
    let inside = Addresses::from(NODES.map(|node| (node, cluster[node].bootstrap())));
    let mut insider = cluster[1].connect();
    let mut outsider = Wire::connect(&cluster[1].address("OUTSIDE")).logged_in("alice");
    insider.create_topic_on("on-2", &[2], &[]);
    insider.create_topic_on("on-3", &[3], &[]);
    eventually(LIMIT, "each broker coordinates groups", || (coordinators(&mut insider).0.len() == 3).then_some(()));

    for (wire, expected) in [(&mut insider, &inside), (&mut outsider, &outside)] {
        assert_eq!(addresses!(wire.ask(&requests::metadata("on-2", false), 12).brokers, node_id), *expected);
        assert_eq!(addresses!(wire.ask(&DescribeClusterRequest::default(), 2).brokers, broker_id), *expected);
        assert_eq!(coordinators(wire), (expected.clone(), expected.len() < 3));
        for node in [2, 3] {
            let leader = Addresses::from_iter(expected.get(&node).map(|address| (node, address.clone())));
            assert_eq!(leader_hints(wire, &format!("on-{node}")), [leader.clone(), leader]);
        }
    }
    for (topic, version, expected) in
        [("on-2", 12, (0, 2)), ("on-3", 6, (LISTENER_NOT_FOUND, -1)), ("on-3", 5, (LEADER_NOT_AVAILABLE, -1))]
    {
        let partition = outsider.ask(&requests::metadata(topic, false), version).topics.remove(0).partitions.remove(0);
        assert_eq!((partition.error_code, partition.leader_id.0), expected, "{topic} in version {version}");
    }

    insider.create_topic_on("followed", &[1, 3], &[]);
    let fetch = fetch_request("followed", [0], 0, 1).with_rack_id("r3".into());
    let preferred = |wire: &mut Wire| wire.ask(&fetch, 12).responses[0].partitions[0].preferred_read_replica.0;
    // Each attempt uses a new connection, because one that has reached the end of the log would be redirected only with
    // the next record.
    eventually(LIMIT, "the follower takes readers", || (preferred(&mut cluster[1].connect()) == 3).then_some(()));
    assert_eq!(preferred(&mut outsider), -1, "it could not reach that follower");

    // The subcommands ask so, and must not take a part of the cluster for the whole.
    let all = outsider.ask(&DescribeClusterRequest::default().with_include_fenced_brokers(true), 2).brokers;
    assert_eq!(addresses!(all, broker_id)[&3], ":-1");
}

/// The coordinators of many groups, and whether a group has none.
fn coordinators(wire: &mut Wire) -> (Addresses, bool) {
    let groups = (0..30).map(|group| format!("group-{group}").into()).collect();
    let rows = wire.ask(&FindCoordinatorRequest::default().with_coordinator_keys(groups), 4).coordinators;
    let (found, missing): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row.error_code == 0);
    assert!(missing.iter().all(|row| row.error_code == COORDINATOR_NOT_AVAILABLE), "{missing:?}");
    (addresses!(found, node_id), !missing.is_empty())
}

/// Where Produce and Fetch send a client that has asked the wrong broker.
fn leader_hints(wire: &mut Wire, topic: &str) -> [Addresses; 2] {
    let produced = wire.ask(&requests::produce(topic, 0, -1, batch(&[b"value"])), 10);
    assert_eq!(produced.responses[0].partition_responses[0].error_code, NOT_LEADER_OR_FOLLOWER);
    let mut fetch = fetch_request("", [0], 0, 1);
    fetch.topics[0].topic_id = wire.ask(&requests::metadata(topic, false), 12).topics[0].topic_id;
    let fetched = wire.ask(&fetch, 16);
    assert_eq!(fetched.responses[0].partitions[0].error_code, NOT_LEADER_OR_FOLLOWER);
    [addresses!(produced.node_endpoints, node_id), addresses!(fetched.node_endpoints, node_id)]
}
