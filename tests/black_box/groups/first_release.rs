//! Clusters of the first release had no groups, and may have a user's topic that is named `__consumer_offsets`.

use std::fs;

use cluster::raft_log::record::{HeaderBytes, RECORD_ALIGN, RecordHeader};
use harness::requests;

use super::coordinator;
use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::commits::{OFFSETS, commit};
use crate::support::eventually;
use crate::support::load::{Record, create_topic, produce, read_all};

/// Clients can no longer create a topic named `__consumer_offsets`. So the test creates one whose name has the same
/// length, and renames it in the brokers' files.
const STAND_IN: &str = "as-the-first-named";
const KEPT: &str = "__consumer_offsets-before-groups";
const PARTITIONS: i32 = 2;

#[test]
fn a_user_topic_named_consumer_offsets_is_renamed_and_keeps_its_records() {
    let mut cluster = Cluster::with(&["offsets.topic.replication.factor=2"]);
    create_topic(&cluster.bootstrap(), STAND_IN, PARTITIONS, &[]);
    let records: Vec<Record> = (0..500).map(|number| Record::of(format!("of users, {number}"))).collect();
    (0..PARTITIONS).for_each(|partition| _ = produce(&cluster.bootstrap(), STAND_IN, partition, &[], &records));
    cluster.await_in_sync(&[1, 2, 3]);
    cluster.kill(&[1, 2, 3]);
    (1..=3).for_each(|node| rename_in_files(&cluster[node]));

    // Broker 3 is down while the topic gets its new name.
    cluster.launch(&[1, 2]);
    eventually(LIMIT, "an offset is committed", || {
        let mut wire = cluster[coordinator(&cluster, "g")].connect();
        (wire.try_ask(&commit("g", KEPT, 0..1, 42, ""), 8)?.topics[0].partitions[0].error_code == 0).then_some(())
    });
    let said = format!("topic {OFFSETS} is named {KEPT} from now on");
    assert_eq!((1..=2).filter(|node| cluster[*node].log().contains(&said)).count(), 1, "the controller says so");
    let series = format!("chronik_partition_high_watermark{{topic=\"{KEPT}\",partition=\"0\"}}");
    eventually(LIMIT, "the metrics have the new name", || {
        (1..=2).any(|node| cluster[node].scrape().get(&series) == Some(&500.0)).then_some(())
    });
    let check = |cluster: &Cluster| {
        cluster.await_in_sync(&[1, 2, 3]);
        for partition in 0..PARTITIONS {
            let read = read_all(&cluster.bootstrap(), KEPT, partition).into_iter();
            let read: Vec<Record> = read.map(|record| Record { timestamp_ms: None, ..record }).collect();
            assert!(read == records, "partition {partition} is whole");
        }
        let found = eventually(LIMIT, "the group is loaded", || {
            let found =
                cluster[coordinator(cluster, "g")].connect().try_ask(&requests::fetch_offsets("g", KEPT, &[0]), 5)?;
            (found.error_code == 0).then(|| found.topics[0].partitions[0].committed_offset)
        });
        assert_eq!(found, 42);
    };
    cluster.launch(&[3]);
    check(&cluster);
    cluster.kill(&[1, 2, 3]);
    cluster.launch(&[1, 2, 3]);
    check(&cluster);
}

/// Renames the stand-in to `OFFSETS`, in the metadata log and in the names of its partitions' directories.
fn rename_in_files(broker: &Broker) {
    for partition in 0..PARTITIONS {
        let directory = |topic| broker.partition_dir(topic, partition);
        fs::rename(directory(STAND_IN), directory(OFFSETS)).expect("it holds records");
    }
    let path = broker.data_dir().join("metadata/raft.log");
    let mut log = fs::read(&path).expect("there is a metadata log");
    let (mut at, mut is_renamed) = (0, false);
    while let HeaderBytes::Header(header) = RecordHeader::read(&log[at..]) {
        let (head, payload) = log[at..].split_at_mut(RECORD_ALIGN);
        let payload = &mut payload[..header.payload_bytes];
        while let Some(name) = payload.windows(STAND_IN.len()).position(|bytes| bytes == STAND_IN.as_bytes()) {
            payload[name..][..OFFSETS.len()].copy_from_slice(OFFSETS.as_bytes());
            let header = RecordHeader::of(payload, header.number, header.write, header.ends_write);
            head.copy_from_slice(&header.to_bytes());
            is_renamed = true;
        }
        at += usize::try_from(header.record_bytes()).expect("it is in memory");
    }
    assert!(is_renamed, "{} names the topic", path.display());
    fs::write(&path, log).expect("it can be written");
}
