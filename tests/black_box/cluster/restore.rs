//! Brokers whose data directories were restored from older copies, or have lost a partition's directory.

use std::ops::Range;
use std::process::Command;

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, ElectLeadersRequest, FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, RecordBatchDecoder};

use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::wire::{Wire, batch, produce_request};

const NODES: [i32; 3] = [1, 2, 3];
const TOPIC: &str = "t";
/// What the broker that has lost records logs when it gives up its leadership.
const STEPS_DOWN: &str = "has records that this broker lacks";

/// A copy of a broker's data directory.
struct Backup {
    node: i32,
    folder: tempfile::TempDir,
}

impl Backup {
    /// Copies the directory of a running broker as a snapshot of its disk would.
    fn of_running(cluster: &Cluster, node: i32) -> Backup {
        cluster[node].signal(libc::SIGSTOP);
        let backup = Backup::of(cluster, node);
        cluster[node].signal(libc::SIGCONT);
        backup
    }

    fn of_stopped(cluster: &mut Cluster, node: i32) -> Backup {
        assert!(cluster[node].stop(LIMIT).success());
        let backup = Backup::of(cluster, node);
        cluster[node].launch();
        backup
    }

    fn of(cluster: &Cluster, node: i32) -> Backup {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
        let mut copy = Command::new("cp");
        copy.args(["-a", "--sparse=always"]).arg(cluster[node].data_dir()).arg(folder.path().join("data"));
        assert!(copy.status().expect("cp runs").success());
        Backup { node, folder }
    }

    fn restore(self, cluster: &Cluster) {
        let data_dir = cluster[self.node].data_dir();
        std::fs::remove_dir_all(&data_dir).expect("the broker is down");
        std::fs::rename(self.folder.path().join("data"), data_dir).expect("the same file system");
    }
}

/// A cluster with a topic of one partition, which has these replicas and the records `0..5`.
fn cluster_with(replicas: &[i32], min_insync: &'static str) -> Cluster {
    let cluster = Cluster::start();
    let brokers = replicas.iter().map(|node| BrokerId(*node)).collect();
    let min =
        CreatableTopicConfig::default().with_name("min.insync.replicas".into()).with_value(Some(min_insync.into()));
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(brokers)])
        .with_configs(vec![min]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    assert_eq!(Wire::connect(&cluster[3].bootstrap()).ask(&request, 7).topics[0].error_code, 0);
    produce(&cluster, 3, -1, 0..5);
    cluster
}

/// Produces the numbers to the leader that the broker `via` names, and repeats each until it is acknowledged.
fn produce(cluster: &Cluster, via: i32, acks: i16, numbers: Range<u8>) {
    for number in numbers {
        let request = produce_request(TOPIC, 0, acks, batch(&[&[number]], Compression::None));
        eventually(LIMIT, "a record is acknowledged", || {
            let leader = cluster.leader(via, TOPIC, 0)?;
            let response = Wire::connect(&cluster[leader].bootstrap()).try_ask(&request, 9)?;
            (response.responses[0].partition_responses[0].error_code == 0).then_some(())
        });
    }
}

/// Asserts that the partition takes another record, and holds exactly these numbers before it.
fn assert_holds(cluster: &Cluster, numbers: impl Iterator<Item = u8>) {
    const LAST: u8 = 200;
    produce(cluster, 3, -1, LAST..LAST + 1);
    let mut found: Vec<u8> = Vec::new();
    eventually(LIMIT, "the last record is read", || {
        let offset = i64::try_from(found.len()).expect("few");
        let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(TopicName(TOPIC.into())).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
        let leader = cluster.leader(3, TOPIC, 0)?;
        let response = Wire::connect(&cluster[leader].bootstrap()).try_ask(&request, 12)?;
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
    let backup = Backup::of_running(&cluster, 1);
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
        let backup = Backup::of_stopped(&mut cluster, node);
        cluster.await_in_sync(&NODES);
        produce(&cluster, node, -1, first..first + 5);
        cluster.kill(&NODES);
        backup.restore(&cluster);
        cluster.launch(&NODES);
        cluster.await_ready(&NODES);
    }
    assert_holds(&cluster, 0..20);
}

#[test]
fn a_broker_that_is_restored_while_the_others_run_catches_up() {
    let mut cluster = cluster_with(&NODES, "2");
    let node = 1 + cluster.controller(&NODES) % 3;
    let backup = Backup::of_running(&cluster, node);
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
    cluster[1].launch();
    produce(&cluster, 3, 1, 100..102);
    cluster[2].launch();
    assert_holds(&cluster, 0..10);
    assert!(cluster[1].log().contains(STEPS_DOWN), "{}", cluster[1].log_tail());
}

/// Broker 1 was restored and has acknowledged the records `100..102` alone. Broker 2 has `5..10` at the same offsets.
fn with_two_histories() -> Cluster {
    let mut cluster = with_the_last_leader_restored("1", |cluster| assert!(cluster[2].stop(LIMIT).success()));
    cluster[1].launch();
    produce(&cluster, 3, -1, 100..102);
    cluster[2].launch_only();
    let warning = "lacks the acknowledged records from offset 5";
    eventually(LIMIT, "broker 2 objects", || cluster[2].log().contains(warning).then_some(()));
    cluster
}

#[test]
fn a_follower_keeps_committed_records_until_an_unclean_election_makes_it_the_leader() {
    let mut cluster = with_two_histories();
    eventually(LIMIT, "broker 2 is unfenced", || (cluster.metadata(3).brokers.len() == 3).then_some(()));
    assert!(cluster[1].stop(LIMIT).success());
    let request =
        ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None).with_timeout_ms(10_000);
    eventually(LIMIT, "broker 2 leads", || {
        Wire::connect(&cluster[3].bootstrap()).try_ask(&request, 2)?;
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

#[test]
fn a_broker_stops_rather_than_follow_a_controller_that_has_lost_metadata() {
    let mut cluster = Cluster::start();
    let intact = cluster.controller(&NODES);
    let (absent, restored) = (1 + intact % 3, 1 + (intact + 1) % 3);
    let backup = Backup::of_running(&cluster, restored);
    cluster.kill(&[absent]);
    // That an entry is committed is written to the disk only with the next one.
    for topic in [TOPIC, "u"] {
        assert_eq!(cluster.create_topic_of(intact, topic, 1), 0);
    }
    cluster.kill(&[restored, intact]);
    backup.restore(&cluster);
    cluster.launch(&[absent, restored]);
    cluster.await_ready(&[absent, restored]);
    cluster[intact].launch_only();
    assert!(!cluster[intact].wait(LIMIT).success());
    assert!(cluster[intact].log().contains("the controller lacks entry"), "{}", cluster[intact].log_tail());
}

#[test]
fn a_whole_cluster_is_restored_from_copies_of_its_stopped_brokers() {
    let mut cluster = cluster_with(&NODES, "2");
    cluster.kill(&NODES);
    let backups = NODES.map(|node| Backup::of(&cluster, node));
    cluster.launch(&NODES);
    cluster.await_ready(&NODES);
    produce(&cluster, 1, -1, 5..10);
    cluster.kill(&NODES);
    backups.into_iter().for_each(|backup| backup.restore(&cluster));
    cluster.launch(&NODES);
    cluster.await_ready(&NODES);
    assert_holds(&cluster, 0..5);
}
