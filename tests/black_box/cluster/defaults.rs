//! All brokers use the same defaults for replication and deletion, whatever each process was started with.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiVersionsRequest, BrokerId};

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::load::offsets;
use crate::support::manual::Manual;
use crate::support::wire::{APPEND, BROKER, SET, TOPIC, batch};

/// Restarts a broker with these `--peers` and settings. Returns the former broker, which owns the data directory.
#[must_use]
fn restart_with(cluster: &mut Cluster, node: i32, peers: &[i32], settings: &[&str]) -> Broker {
    let listeners: Vec<_> = peers.iter().chain([&node]).map(|id| (*id, None, cluster.raft_port(*id))).collect();
    let options = Options::with(settings).in_cluster(node, &listeners).shards(1).data_dir(cluster[node].data_dir());
    assert!(cluster[node].stop(LIMIT).success());
    std::mem::replace(&mut cluster[node], Broker::start_with(options))
}

fn others(node: i32) -> [i32; 2] {
    [1 + node % 3, 1 + (node + 1) % 3]
}

/// The value of a setting that a broker says it uses.
fn in_force(cluster: &Cluster, node: i32, name: &'static str) -> String {
    cluster[node].connect().config((BROKER, &node.to_string()), name)
}

/// Creates the topic `t` on two brokers, kills the second, and waits until the first is the only replica in sync.
fn leave_alone(cluster: &mut Cluster, leader: i32, follower: i32) {
    cluster[leader].connect().create_topic_on("t", &[leader, follower], &[]);
    cluster.kill(&[follower]);
    eventually(LIMIT, "the follower leaves the ISR", || {
        (cluster.metadata(leader).topics[0].partitions[0].isr_nodes == [BrokerId(leader)]).then_some(())
    });
}

fn produce(cluster: &Cluster, node: i32) -> i16 {
    cluster[node].connect().produce("t", 0, -1, batch(&[b"value"])).error_code
}

#[test]
fn a_short_list_of_peers_lowers_no_default() {
    let mut cluster = Cluster::start();
    let controller = cluster.controller(&NODES);
    let [leader, follower] = others(controller);
    let _former = restart_with(&mut cluster, leader, &[controller], &[]);
    assert_eq!(in_force(&cluster, leader, "default.replication.factor"), "3");
    assert_eq!(in_force(&cluster, leader, "offsets.topic.replication.factor"), "3");
    leave_alone(&mut cluster, leader, follower);
    assert_eq!(produce(&cluster, leader), ResponseError::NotEnoughReplicas.code());
}

#[test]
fn a_lower_minimum_takes_effect_once_every_broker_has_it() {
    const LOWER: &[&str] = &["min.insync.replicas=1"];
    let mut cluster = Cluster::start();
    let await_minimum = |cluster: &Cluster, min: &str| {
        eventually(LIMIT, "broker 1 uses it", || (in_force(cluster, 1, "min.insync.replicas") == min).then_some(()));
    };
    let _first = restart_with(&mut cluster, 1, &others(1), LOWER);
    await_minimum(&cluster, "2");
    leave_alone(&mut cluster, 1, 2);
    assert_eq!(produce(&cluster, 1), ResponseError::NotEnoughReplicas.code());

    cluster[2].launch();
    let _others = others(1).map(|node| restart_with(&mut cluster, node, &others(node), LOWER));
    await_minimum(&cluster, "1");
    cluster.kill(&[2]);
    eventually(LIMIT, "one replica is enough", || (produce(&cluster, 1) == 0).then_some(()));
}

#[test]
fn defaults_that_are_changed_at_run_time_bind_the_controller_and_the_leaders() {
    let mut cluster = Cluster::start();
    let controller = cluster.controller(&NODES);
    let [leader, follower] = others(controller);
    let change = |cluster: &Cluster, node: i32, broker: &str, verb, name: &str, value: &str| {
        cluster[node].connect().alter_config((BROKER, broker), verb, name, value)
    };
    let (code, why) = change(&cluster, 1, "1", SET, "min.insync.replicas", "1");
    assert!(code == ResponseError::InvalidRequest.code() && why.contains("--entity-default"), "{code} {why}");
    leave_alone(&mut cluster, leader, follower);
    assert_eq!(produce(&cluster, leader), ResponseError::NotEnoughReplicas.code());
    assert_eq!(change(&cluster, leader, "", SET, "min.insync.replicas", "1").0, 0);
    assert_eq!(cluster[leader].connect().config((TOPIC, "t"), "min.insync.replicas"), "1");
    assert_eq!(produce(&cluster, leader), 0);

    // The follower lacks that record, so it is no longer eligible, and leads only by an unclean election.
    cluster.kill(&[leader]);
    cluster.launch(&[follower]);
    eventually(LIMIT, "no replica may lead", || cluster.leader(follower, "t", 0).is_none().then_some(()));
    assert_eq!(change(&cluster, follower, "", SET, "unclean.leader.election.enable", "TRUE").0, 0);
    eventually(LIMIT, "the follower leads", || (cluster.leader(follower, "t", 0) == Some(follower)).then_some(()));
    eventually(LIMIT, "it takes records", || (produce(&cluster, follower) == 0).then_some(()));

    assert_eq!(change(&cluster, follower, "", APPEND, "log.cleanup.policy", "compact").0, 0);
    assert_eq!(cluster[follower].connect().config((TOPIC, "t"), "cleanup.policy"), "delete,compact");
    assert_eq!(produce(&cluster, follower), ResponseError::InvalidRecord.code(), "the record has no key");

    assert_eq!(change(&cluster, follower, &follower.to_string(), SET, "max.connections", "4").0, 0);
    let mut open: Vec<_> = (0..5).map(|_| cluster[follower].connect()).collect();
    // The connection that changed the limit may still count, so the broker can refuse one and accept the next.
    assert!(open.iter_mut().any(|wire| wire.try_ask(&ApiVersionsRequest::default(), 0).is_none()));
}

#[test]
fn a_broker_that_joins_without_settings_deletes_nothing_that_the_others_keep() {
    const CHECK_OFTEN: &str = "log.retention.check.interval.ms=500";
    let mut cluster = Cluster::with(&["log.retention.hours=-1", CHECK_OFTEN]);
    cluster.add(4, 1, &Options::with(&["log.retention.ms=1", CHECK_OFTEN]));
    cluster.launch(&[4]);
    let mut wire = cluster[4].connect();
    wire.create_topic_on("kept", &[4, 1], &[]);
    wire.create_topic_on("witness", &[4, 1], &[("retention.ms", "1")]);
    ["kept", "witness"].into_iter().for_each(|topic| cluster.produce(4, topic, 0, -1, b"value"));
    let await_deleted = |topic, offset| {
        let is_deleted = || offsets(&cluster.bootstrap(), topic, 0).0 == offset;
        eventually(LIMIT, "retention deletes the record", || is_deleted().then_some(()));
    };
    // A whole check of all logs lies between the two deletions.
    await_deleted("witness", 1);
    cluster.produce(4, "witness", 0, -1, b"value");
    await_deleted("witness", 2);
    assert_eq!(offsets(&cluster.bootstrap(), "kept", 0), (0, 1));
    assert_eq!(wire.config((TOPIC, "kept"), "retention.ms"), "-1");
    let health = Manual::open(&cluster.bootstrap()).shell("chronik health -b $BROKERS").stdout;
    assert!(health.contains("log.retention.ms: all use -1, which keeps most, but broker 4 has 1"), "{health}");

    assert_eq!(wire.alter_config((BROKER, ""), SET, "log.retention.ms", "1").0, 0);
    await_deleted("kept", 1);
}
