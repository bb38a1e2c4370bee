//! All brokers use the same replication defaults, whatever each process was started with.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, DescribeConfigsRequest, TopicName};
use kafka_protocol::records::Compression;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::wire::{Wire, batch, produce_request};

const NODES: [i32; 3] = [1, 2, 3];

/// Restarts a broker with these `--peers` and settings. Returns the former broker, which owns the data directory.
#[must_use]
fn restart_with(cluster: &mut Cluster, node: i32, peers: &[i32], settings: &[&str]) -> Broker {
    let peers: Vec<String> = peers.iter().map(|id| format!("{id}@localhost:{}", cluster.raft_port(*id))).collect();
    let (peers, port) = (peers.join(","), cluster.raft_port(node));
    let command = format!("--node-id {node} raft-cluster --raft-addr 127.0.0.1:{port} --peers {peers} --shards 1");
    let options = Options {
        command: command.split(' ').map(str::to_owned).collect(),
        settings: settings.iter().map(|setting| (*setting).to_owned()).collect(),
        data_dir: Some(cluster[node].data_dir()),
        ..Options::default()
    };
    assert!(cluster[node].stop(LIMIT).success());
    std::mem::replace(&mut cluster[node], Broker::start_with(options))
}

fn others(node: i32) -> [i32; 2] {
    [1 + node % 3, 1 + (node + 1) % 3]
}

/// The value of a setting that a broker says it uses.
fn in_force(cluster: &Cluster, node: i32, name: &'static str) -> String {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(node.to_string().into())
        .with_configuration_keys(Some(vec![name.into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = Wire::connect(&cluster[node].bootstrap()).ask(&request, 4);
    response.results[0].configs[0].value.as_ref().expect("a value").to_string()
}

/// Creates the topic `t` on two brokers, kills the second, and waits until the first is the only replica in sync.
fn leave_alone(cluster: &mut Cluster, leader: i32, follower: i32) {
    let replicas = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(leader), BrokerId(follower)]);
    let topic = CreatableTopic::default().with_name(TopicName("t".into())).with_assignments(vec![replicas]);
    let topic = topic.with_num_partitions(-1).with_replication_factor(-1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    assert_eq!(Wire::connect(&cluster[leader].bootstrap()).ask(&request, 7).topics[0].error_code, 0);
    cluster.kill(&[follower]);
    eventually(LIMIT, "the follower leaves the ISR", || {
        (cluster.metadata(leader).topics[0].partitions[0].isr_nodes == [BrokerId(leader)]).then_some(())
    });
}

fn produce(cluster: &Cluster, node: i32) -> i16 {
    let request = produce_request("t", 0, -1, batch(&[b"value"], Compression::None));
    Wire::connect(&cluster[node].bootstrap()).ask(&request, 9).responses[0].partition_responses[0].error_code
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
