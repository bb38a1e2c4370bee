//! All brokers use the same replication defaults, whatever each process was started with.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::wire::{BROKER, batch};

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
