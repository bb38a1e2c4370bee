//! Brokers whose data directories were restored from older copies, or have lost a partition's directory.

use std::ops::Range;

use harness::requests;
use kafka_protocol::records::RecordBatchDecoder;

use crate::support::cluster::{Backup, Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::manual::Manual;
use crate::support::wire::{FETCH_VERSION, fetch_request};

const TOPIC: &str = "t";
/// What the broker that has lost records logs when it gives up its leadership.
const STEPS_DOWN: &str = "has records that this broker lacks";

/// Copies the directory of a running broker as a snapshot of its disk would.
fn snapshot(cluster: &Cluster, node: i32) -> Backup {
    cluster[node].signal(libc::SIGSTOP);
    let backup = Backup::of(cluster, node);
    cluster[node].signal(libc::SIGCONT);
    backup
}

/// Starts a restored broker that the operator has told not to wait for the voters that are down.
fn launch_without_waiting(cluster: &mut Cluster, node: i32) {
    let page = Manual::open("").replacing("/var/lib/chronik", cluster[node].data_dir().display());
    page.run("Metadata after a restore");
    cluster.launch(&[node]);
}

/// Lets a copy pass for the original, as an image of the whole device does.
fn hide_the_restore(cluster: &Cluster, node: i32) {
    let files = std::fs::read_dir(cluster[node].data_dir().join("metadata")).expect("it is restored").flatten();
    let markers = files.filter(|file| file.file_name().to_string_lossy().starts_with("original-"));
    markers.for_each(|marker| std::fs::remove_file(marker.path()).expect("the broker is down"));
}

/// A cluster with a topic of one partition, which has these replicas and the records `0..5`.
fn cluster_with(replicas: &[i32], min_insync: &'static str) -> Cluster {
    let cluster = Cluster::start();
    cluster[3].connect().create_topic_on(TOPIC, replicas, &[("min.insync.replicas", min_insync)]);
    produce(&cluster, 3, -1, 0..5);
    cluster
}

fn produce(cluster: &Cluster, via: i32, acks: i16, numbers: Range<u8>) {
    numbers.for_each(|number| cluster.produce(via, TOPIC, 0, acks, &[number]));
}

/// Asserts that the partition takes another record, and holds exactly these numbers before it.
fn assert_holds(cluster: &Cluster, numbers: impl Iterator<Item = u8>) {
    const LAST: u8 = 200;
    produce(cluster, 3, -1, LAST..LAST + 1);
    let mut found: Vec<u8> = Vec::new();
    eventually(LIMIT, "the last record is read", || {
        let offset = i64::try_from(found.len()).expect("few");
        let request = fetch_request(TOPIC, [0], offset, 1 << 20);
        let leader = cluster.leader(3, TOPIC, 0)?;
        let response = cluster[leader].connect().try_ask(&request, FETCH_VERSION)?;
        let batches = RecordBatchDecoder::decode_all(&mut response.responses[0].partitions[0].records.clone()?);
        let records = batches.expect("batches").into_iter().flat_map(|batch| batch.records);
        found.extend(records.map(|record| record.value.expect("a number")[0]));
        (found.last() == Some(&LAST)).then_some(())
    });
    // The producer is not idempotent.
    found.dedup();
    assert_eq!(found, numbers.chain([LAST]).collect::<Vec<_>>());
}

fn await_isr(cluster: &Cluster, via: i32, isr: &[i32]) {
    eventually(LIMIT, "these replicas are in sync", || {
        let mut found: Vec<i32> =
            cluster.metadata(via).topics.first()?.partitions[0].isr_nodes.iter().map(|id| id.0).collect();
        found.sort_unstable();
        (found == isr).then_some(())
    });
}

/// Broker 1 is the last in-sync replica, and has only the records `0..5` of `0..10`. Brokers 1 and 2 are down.
fn with_the_last_leader_restored(min_insync: &'static str, end_second: fn(&mut Cluster)) -> Cluster {
    let mut cluster = cluster_with(&[1, 2], min_insync);
    let backup = snapshot(&cluster, 1);
    await_isr(&cluster, 3, &[1, 2]);
    produce(&cluster, 3, -1, 5..10);
    await_isr(&cluster, 3, &[1, 2]);
    end_second(&mut cluster);
    await_isr(&cluster, 3, &[1]);
    cluster.kill(&[1]);
    backup.restore(&cluster);
    cluster
}

#[test]
fn nothing_is_lost_if_one_broker_is_restored_while_all_are_down() {
    let mut cluster = cluster_with(&NODES, "2");
    for (node, first) in NODES.into_iter().zip([5, 10, 15]) {
        assert!(cluster[node].stop(LIMIT).success());
        let backup = Backup::of(&cluster, node);
        cluster[node].launch();
        cluster.await_in_sync(&NODES);
        produce(&cluster, node, -1, first..first + 5);
        cluster.kill(&NODES);
        backup.restore(&cluster);
        cluster.launch(&NODES);
    }
    assert_holds(&cluster, 0..20);
}

#[test]
fn a_broker_that_is_restored_while_the_others_run_catches_up() {
    let mut cluster = cluster_with(&NODES, "2");
    let node = 1 + cluster.controller(&NODES) % 3;
    let backup = snapshot(&cluster, node);
    assert_eq!(cluster.create_topic(node, "u"), 0);
    produce(&cluster, node, -1, 5..10);
    assert!(cluster[node].stop(LIMIT).success());
    backup.restore(&cluster);
    cluster[node].launch();
    assert_eq!(cluster.topics(node), [TOPIC, "u"]);
    assert_holds(&cluster, 0..10);
    cluster.finish_alike(&[(TOPIC, vec![11])]);
}

#[test]
fn a_restored_leader_steps_down_for_a_replica_that_is_neither_in_sync_nor_eligible() {
    let mut cluster = with_the_last_leader_restored("1", |cluster| cluster.kill(&[2]));
    cluster[2].launch();
    cluster[1].launch();
    assert_holds(&cluster, 0..10);
    assert!(cluster[1].log().contains(STEPS_DOWN), "{}", cluster[1].log_tail());
}

#[test]
fn a_restored_leader_that_returns_first_steps_down_for_an_eligible_replica_that_comes_late() {
    let mut cluster = with_the_last_leader_restored("2", |cluster| assert!(cluster[2].stop(LIMIT).success()));
    hide_the_restore(&cluster, 1);
    cluster.launch(&[1]);
    produce(&cluster, 3, 1, 100..102);
    cluster[2].launch();
    assert_holds(&cluster, 0..10);
    assert!(cluster[1].log().contains(STEPS_DOWN), "{}", cluster[1].log_tail());
}

#[test]
fn giving_up_a_voter_does_not_give_up_its_records() {
    let mut cluster = with_the_last_leader_restored("2", |cluster| cluster.kill(&[2]));
    launch_without_waiting(&mut cluster, 1);
    await_isr(&cluster, 3, &[]);
    cluster[2].launch();
    assert_holds(&cluster, 0..10);
}

/// Broker 1 was restored and has acknowledged the records `100..102` alone. Broker 2 has `5..10` at the same offsets.
fn with_two_histories() -> Cluster {
    let mut cluster = with_the_last_leader_restored("1", |cluster| assert!(cluster[2].stop(LIMIT).success()));
    launch_without_waiting(&mut cluster, 1);
    produce(&cluster, 3, -1, 100..102);
    cluster[2].launch_only();
    cluster[2].await_logged("lacks the acknowledged records from offset 5");
    cluster
}

#[test]
fn a_follower_keeps_committed_records_until_an_unclean_election_makes_it_the_leader() {
    let mut cluster = with_two_histories();
    eventually(LIMIT, "broker 2 is unfenced", || (cluster.metadata(3).brokers.len() == 3).then_some(()));
    assert!(cluster[1].stop(LIMIT).success());
    let request = requests::elect_unclean_leaders().with_timeout_ms(10_000);
    eventually(LIMIT, "broker 2 leads", || {
        cluster[3].connect().try_ask(&request, 2)?;
        (cluster.leader(3, TOPIC, 0) == Some(2)).then_some(())
    });
    cluster[1].launch();
    await_isr(&cluster, 3, &[1, 2]);
    assert_holds(&cluster, 0..10);
}

#[test]
fn a_follower_whose_partition_directory_was_removed_copies_the_records_again() {
    let mut cluster = with_two_histories();
    assert!(cluster[2].stop(LIMIT).success());
    std::fs::remove_dir_all(cluster[2].partition_dir(TOPIC, 0)).expect("the broker is down");
    cluster[2].launch();
    await_isr(&cluster, 3, &[1, 2]);
    assert!(cluster[1].stop(LIMIT).success());
    eventually(LIMIT, "broker 2 leads", || (cluster.leader(3, TOPIC, 0) == Some(2)).then_some(()));
    assert_holds(&cluster, (0..5).chain(100..102));
}

/// Two brokers have created topics while the third was down. Then one of them was restored, and runs with the third.
/// Returns the intact broker, which is down, and the restored one.
fn with_a_restored_voter_waiting() -> (Cluster, i32, i32) {
    let mut cluster = Cluster::start();
    let intact = cluster.controller(&NODES);
    let (absent, restored) = (1 + intact % 3, 1 + (intact + 1) % 3);
    let backup = snapshot(&cluster, restored);
    cluster.kill(&[absent]);
    // That an entry is committed is written to the disk only with the next one.
    for topic in [TOPIC, "u"] {
        assert_eq!(cluster.create_topic_of(intact, topic, 1), 0);
    }
    cluster.kill(&[restored, intact]);
    backup.restore(&cluster);
    cluster.launch_only(&[absent, restored]);
    cluster[restored].await_logged(&format!("waits for the voters [{intact}] before it votes"));
    (cluster, intact, restored)
}

#[test]
fn a_restored_voter_waits_for_the_one_that_has_the_newest_metadata() {
    let (mut cluster, intact, restored) = with_a_restored_voter_waiting();
    cluster[intact].launch_only();
    cluster.await_ready(&NODES);
    assert_eq!(cluster.topics(restored), [TOPIC, "u"]);
}

#[test]
fn a_broker_stops_rather_than_follow_a_controller_that_has_lost_metadata() {
    let (mut cluster, intact, restored) = with_a_restored_voter_waiting();
    cluster.kill(&[restored]);
    launch_without_waiting(&mut cluster, restored);
    cluster[intact].launch_only();
    assert!(!cluster[intact].wait(LIMIT).success());
    assert!(cluster[intact].log().contains("differs from the cluster's"), "{}", cluster[intact].log_tail());
}

#[test]
fn a_whole_cluster_is_restored_from_copies_of_its_stopped_brokers() {
    let mut cluster = cluster_with(&NODES, "2");
    cluster.kill(&NODES);
    let backups = NODES.map(|node| Backup::of(&cluster, node));
    cluster.launch(&NODES);
    produce(&cluster, 1, -1, 5..10);
    cluster.kill(&NODES);
    backups.into_iter().for_each(|backup| backup.restore(&cluster));
    cluster.launch(&NODES);
    assert_holds(&cluster, 0..5);
    // A replica that has missed the restore could otherwise pass for equal to the others.
    let leader_epoch = cluster.metadata(1).topics[0].partitions[0].leader_epoch;
    assert!(leader_epoch > 1000, "leader epoch {leader_epoch} may have been used after the copy");
}
