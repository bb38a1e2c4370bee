//! Brokers join a running cluster, replace lost disks, gain and lose votes, and leave.

mod archive;
mod duplicates;
mod recovery;
mod voters;

use harness::requests;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::load::{self, Record};
use crate::support::manual::Manual;
use crate::support::wire::{SET, TOPIC};

/// Starts a broker that must exit, and checks its reason.
fn assert_refused(broker: &mut Broker, reason: &str) {
    broker.launch_only();
    assert!(!broker.wait(LIMIT).success());
    assert!(broker.log_tail().contains(reason), "{}", broker.log_tail());
}

fn unregister(cluster: &Cluster, via: i32, node: i32) -> (i16, String) {
    let response = cluster[via].connect().ask(&requests::unregister_broker(node), 0);
    (response.error_code, response.error_message.map(|text| text.to_string()).unwrap_or_default())
}

#[test]
fn a_fourth_broker_joins_through_any_member_and_inherits_the_vote_of_one_that_leaves() {
    let mut cluster = Cluster::start();
    let controller = cluster.controller(&NODES);
    cluster.add(4, 1, &Options::default());
    let via = 1 + controller % 3;
    let page = Manual::open(&cluster.bootstrap())
        .replacing("0.0.0.0:9192", format!("127.0.0.1:{}", cluster.raft_port(4)))
        .replacing("1@kafka1.example.com:9192", format!("{via}@localhost:{}", cluster.raft_port(via)))
        .replacing("kafka4.example.com --data-dir /var/lib/chronik", "localhost");
    cluster[4].options.command = page.arguments("Adding a broker");
    cluster.launch(&[4]);
    assert!(cluster[4].log().contains("installed the controller's snapshot"), "{}", cluster[4].log());
    cluster.await_members(&NODES, &[4]);
    // The controller hands its role over, and gives up its vote, before it is removed.
    assert_eq!(unregister(&cluster, controller, controller), (0, String::new()));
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
    let mut refused = typo(&cluster, &replace);
    assert_refused(&mut refused, "another broker runs with the id 3");
    load::create_topic(&cluster.bootstrap(), "kept", 1, &[]);
    load::produce(&cluster.bootstrap(), "kept", 0, &[], &["before"].map(Record::of));
    let mut earlier = cluster.remove(3);
    earlier.kill();
    // A service manager starts it again and again.
    assert_refused(&mut refused, "was refused as its replacement");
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
fn the_only_copy_survives_the_loss_of_its_metadata_and_a_start_without_its_disk() {
    let mut cluster = Cluster::start();
    assert_eq!(cluster.create_topic_of(1, "single", 1), 0);
    let node = cluster.await_leader("single", 0);
    let (data_dir, other) = (cluster[node].data_dir(), 1 + node % 3);
    cluster.produce(node, "single", 0, -1, b"the only copy");
    cluster.kill(&[node]);
    std::fs::remove_dir_all(data_dir.join("metadata")).expect("it was there");
    assert_refused(&mut cluster[node], "start with --replace");
    cluster[node].options.arguments.push("--replace".into());
    cluster.launch(&[node]);
    cluster.await_members(&NODES, &[]);
    assert_eq!(load::read_all(&cluster.bootstrap(), "single", 0).len(), 1);

    // The disk is not mounted, so the broker finds an empty directory.
    cluster.kill(&[node]);
    std::fs::rename(&data_dir, data_dir.with_extension("away")).expect("the same file system");
    cluster.launch(&[node]);
    cluster.await_members(&NODES, &[]);
    assert_eq!(cluster.leader(other, "single", 0), None);
    cluster.wipe(node);
    std::fs::rename(data_dir.with_extension("away"), &data_dir).expect("the same file system");
    assert_refused(&mut cluster[node], "no longer a member");
    std::fs::remove_dir_all(data_dir.join("metadata")).expect("it was there");
    cluster.launch(&[node]);
    let unclean = requests::elect_unclean_leaders();
    cluster[other].connect().ask(&unclean.with_timeout_ms(25_000), 2);
    assert_eq!(load::read_all(&cluster.bootstrap(), "single", 0).len(), 1);
}

#[test]
fn an_unclean_election_does_not_let_an_empty_disk_replace_the_records_of_another_replica() {
    let mut cluster = Cluster::start();
    assert_eq!(cluster.create_topic_with(1, "pair", 1, 2), 0);
    assert_eq!(cluster[1].connect().alter_config((TOPIC, "pair"), SET, "min.insync.replicas", "1").0, 0);
    let [first, second] = cluster.replicas(1, "pair", 0)[..] else { panic!("two replicas") };
    cluster.produce(first, "pair", 0, -1, b"on both");
    assert!(cluster[second].stop(LIMIT).success());
    cluster.produce(first, "pair", 0, -1, b"lost");
    cluster.wipe(first);
    cluster.launch(&[second]);
    cluster.launch_only(&[first]);
    cluster[first].await_logged("has the only complete copy");
    cluster[first].kill();
    cluster[first].options.arguments.push("--replace".into());
    cluster.launch(&[first]);
    let unclean = requests::elect_unclean_leaders();
    cluster[second].connect().ask(&unclean.with_timeout_ms(25_000), 2);
    cluster.await_in_sync(&NODES);
    assert_eq!(load::read_all(&cluster.bootstrap(), "pair", 0).len(), 1);
}

#[test]
fn a_topic_that_enables_unclean_elections_gets_the_longest_log() {
    let mut cluster = Cluster::with_learners(3, 5, |_| Options::default()).started();
    cluster[1].connect().create_topic_on("t", &[3, 4, 5], &[("min.insync.replicas", "1")]);
    for node in [4, 5, 3] {
        cluster.produce(1, "t", 0, -1, b"record");
        assert!(cluster[node].stop(LIMIT).success());
    }
    cluster.launch(&[4, 5]);
    let elections = |cluster: &Cluster| cluster.metadata(1).topics[0].partitions[0].leader_epoch;
    let before = elections(&cluster);
    assert_eq!(cluster[1].connect().alter_config((TOPIC, "t"), SET, "unclean.leader.election.enable", "true").0, 0);
    let leader = eventually(LIMIT, "it has a leader", || cluster.leader(1, "t", 0));
    assert_eq!((leader, elections(&cluster)), (5, before + 1));
    let served = || load::try_offsets(&cluster[1].bootstrap(), "t", 0).ok();
    assert_eq!(eventually(LIMIT, "its probation is over", served), (0, 2));
}

#[test]
fn a_broker_joins_while_a_voter_that_started_late_is_the_controller() {
    let mut cluster = Cluster::new(3, &Options::default());
    cluster.launch(&[2, 3]);
    cluster.launch(&[1]);
    eventually(4 * LIMIT, "broker 1 is the controller", || match cluster.controller(&NODES) {
        1 => Some(()),
        other => {
            cluster.kill(&[other]);
            cluster.launch(&[other]);
            None
        }
    });
    cluster.add(4, 2, &Options::default());
    cluster.launch(&[4]);
}
