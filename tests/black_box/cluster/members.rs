//! Brokers join a running cluster, replace lost disks, gain and lose votes, and leave.

mod archive;
mod recovery;
mod voters;

use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::{self, Record};

/// Starts a broker that must exit, and checks its reason.
fn assert_refused(broker: &mut Broker, reason: &str) {
    broker.launch_only();
    assert!(!broker.wait(LIMIT).success());
    assert!(broker.log_tail().contains(reason), "{}", broker.log_tail());
}

fn unregister(cluster: &Cluster, via: i32, node: i32) -> (i16, String) {
    let response = cluster[via].connect().ask(&UnregisterBrokerRequest::default().with_broker_id(BrokerId(node)), 0);
    (response.error_code, response.error_message.map(|text| text.to_string()).unwrap_or_default())
}

#[test]
fn a_fourth_broker_joins_through_any_member_and_inherits_the_vote_of_one_that_leaves() {
    let mut cluster = Cluster::start();
    let controller = cluster.controller(&NODES);
    cluster.add(4, 1 + controller % 3, &Options::default());
    cluster.launch(&[4]);
    assert!(cluster[4].log().contains("installed the controller's snapshot"), "{}", cluster[4].log());
    cluster.await_members(&NODES, &[4]);
    // The controller hands its role over, and gives up its vote, before it is removed.
    assert_eq!(unregister(&cluster, 4, controller), (0, String::new()));
    let mut removed = cluster.remove(controller);
    assert!(!removed.wait(LIMIT).success());
    assert_refused(&mut removed, "no longer a member");
    let left: Vec<i32> = (1..=4).filter(|node| *node != controller).collect();
    cluster.await_members(&left, &[]);
    // Broker 4 is in nobody's `--peers`, and is needed for a majority after a restart.
    assert_eq!(cluster.create_topic(4, "kept"), 0);
    let (code, reason) = unregister(&cluster, 4, left[0]);
    assert!(code != 0 && reason.contains("still has 3 replicas"), "{reason}");
    cluster.kill(&left);
    cluster.launch_only(&left[1..]);
    cluster.await_ready(&left[1..]);
    assert_eq!(cluster.create_topic_of(4, "after", 2), 0);
}

#[test]
fn a_mistyped_id_harms_nobody_and_a_new_machine_needs_the_operators_word() {
    let mut cluster = Cluster::new(3, &Options::default());
    let typo = |cluster: &Cluster, options: &Options| cluster.outsider(3, 1, options).0;
    cluster.launch(&[1, 2]);
    assert_refused(&mut typo(&cluster, &Options::default()), "belongs to a broker at another address");
    cluster.launch(&[3]);
    let replace = Options::default().arguments(&["--replace"]);
    assert_refused(&mut typo(&cluster, &replace), "another broker runs with the id 3");
    load::create_topic(&cluster.bootstrap(), "kept", 1, &[]);
    load::produce(&cluster.bootstrap(), "kept", 0, &[], &["before"].map(Record::of));
    let mut earlier = cluster.remove(3);
    earlier.kill();
    assert_refused(&mut typo(&cluster, &Options::default()), "belongs to a broker at another address");
    let other_cluster = replace.clone().arguments(&["--cluster-id", "AAAAAAAAAAAAAAAAAAAAAA"]);
    assert_refused(&mut typo(&cluster, &other_cluster), "it belongs to cluster AAAA");
    cluster.add(3, 2, &replace);
    cluster.launch(&[3]);
    cluster.await_members(&NODES, &[]);
    assert_refused(&mut earlier, "no longer a member");
    cluster.finish_alike(&[("kept", vec![1])]);
}

#[test]
fn a_broker_that_has_lost_only_its_metadata_keeps_its_records() {
    let mut cluster = Cluster::start();
    assert_eq!(cluster.create_topic_of(1, "single", 1), 0);
    let node = cluster.await_leader("single", 0);
    cluster.produce(node, "single", 0, -1, b"the only copy");
    cluster.kill(&[node]);
    std::fs::remove_dir_all(cluster[node].data_dir().join("metadata")).expect("it was there");
    assert_refused(&mut cluster[node], "start with --replace");
    cluster[node].options.arguments.push("--replace".into());
    cluster.launch(&[node]);
    cluster.await_members(&NODES, &[]);
    assert_eq!(load::read_all(&cluster.bootstrap(), "single", 0).len(), 1);
}

#[test]
fn a_wiped_broker_takes_its_place_again() {
    let mut cluster = Cluster::start();
    load::create_topic(&cluster.bootstrap(), "kept", 1, &[]);
    load::produce(&cluster.bootstrap(), "kept", 0, &[], &["before"].map(Record::of));
    for node in NODES {
        cluster.wipe(node);
        cluster.launch(&[node]);
        cluster.await_members(&NODES, &[]);
    }
    cluster.finish_alike(&[("kept", vec![1])]);
}
