//! Dumps partitions of the internal topics.

use std::sync::Arc;

use groups::record::consumer::{Change, Current, MemberState, Profile};
use groups::record::{GroupValue, Key, MemberValue, OffsetValue, TopicId};
use model::transaction::{Outcome, Producer};
use serde_json::json;

use super::*;

const GROUP: &str = "a\"\nb";

fn group(protocol_type: &str) -> Vec<u8> {
    let member = MemberValue {
        member_id: "m-1",
        instance_id: Some("i"),
        client_id: "c",
        client_host: "/10.0.0.1",
        rebalance_timeout_ms: 300,
        session_timeout_ms: 45,
        subscription: b"\0\0\0\0\0\x01\0\x01t",
        assignment: b"\0\0\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x03\xff\xff\xff\xff",
    };
    let (protocol, leader, members) = (Some("range"), Some("m-1"), vec![member]);
    GroupValue { protocol_type, generation: 5, protocol, leader, state_timestamp_ms: 9, members }.write().into()
}

/// Writes a partition with this name into `parent`.
fn offsets_partition(parent: &Path, name: &str) -> PathBuf {
    let offset_key = Key::Offset { group_id: GROUP, topic: "t", partition: 3 }.write();
    let group_key = Key::Group { group_id: "g" }.write();
    let offset = OffsetValue {
        offset: 42,
        leader_epoch: 2,
        metadata: "note",
        commit_timestamp_ms: 7,
        expire_timestamp_ms: None,
        topic_id: Some(TopicId([0xff; 16])),
    }
    .write();
    let (consumers, workers) = (group("consumer"), group("connect"));
    let records: [(&[u8], Option<&[u8]>); 7] = [
        (&offset_key[..], Some(&offset[..])),
        (&offset_key[..], None),
        (&group_key[..], Some(&consumers[..])),
        (&group_key[..], None),
        (&group_key[..], Some(&workers[..])),
        (&offset_key[..], Some(&offset[..9])),
        (&b"\0\x63new"[..], None),
    ];
    partition_with(parent, name, records)
}

fn partition_with<'a>(
    parent: &Path,
    name: &str,
    records: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> PathBuf {
    let mut batch = BatchBuilder::new(1);
    for (key, value) in records {
        batch.push(NewRecord { key: Some(key), value, ..NewRecord::default() });
    }
    let dir = parent.join(name);
    fs::create_dir(&dir).unwrap();
    fs::write(segment_path(&dir, 0), batch.build()).unwrap();
    dir
}

#[test]
fn offsets_groups_and_tombstones_are_decoded_as_text() {
    let parent = tempfile::tempdir().unwrap();
    let (is_good, out) = run(&["dump", "--records"], &offsets_partition(parent.path(), "__consumer_offsets-7"));
    let lines: Vec<&str> = out.lines().skip(2).collect();
    assert_eq!(
        lines[..5],
        [
            r#"  offset 0, time 1, group "a\"\nb", topic "t", partition 3: committed offset 42 at 7, leader epoch 2, topic id _____________________w, metadata "note""#,
            r#"  offset 1, time 1, group "a\"\nb", topic "t", partition 3: deleted"#,
            r#"  offset 2, time 1, group "g": generation 5, protocol type "consumer", protocol "range", leader "m-1", 1 member"#,
            r#"    member "m-1", instance "i", client "c" at "/10.0.0.1", session timeout 45 ms, rebalance timeout 300 ms, subscription ["t"], assignment ["t" [0, 3]]"#,
            r#"  offset 3, time 1, group "g": deleted"#,
        ]
    );
    assert!(lines[6].contains(r#"subscription "\u{0}"#), "{out}");
    assert!(lines[7].contains(", key \"") && lines[7].ends_with("it is too short"), "{out}");
    assert!(is_good && lines[8].contains("not decoded: the kind of its key is unknown"), "{out}");
}

#[test]
fn json_has_the_decoded_record_beside_its_bytes() {
    let parent = tempfile::tempdir().unwrap();
    let (_, found) = run_json(&["dump", "--records"], &offsets_partition(parent.path(), "__consumer_offsets-7"));
    assert_eq!((&found[1]["decoded"]["group"], &found[1]["decoded"]["value"]["offset"]), (&json!(GROUP), &json!(42)));
    assert_eq!(found[4]["decoded"], json!({"type": "group", "group": "g", "value": null}));
    let member = &found[3]["decoded"]["value"]["members"][0];
    assert_eq!(member["subscription"], json!(["t"]));
    assert_eq!(member["assignment"], json!([{"topic": "t", "partitions": [0, 3]}]));
    assert!(found[6]["not_decoded"].is_string() && found[6]["decoded"].is_null());
    assert!(found[1..].iter().all(|record| record["key"].is_string()));
}

#[test]
fn the_directory_or_the_flag_decides_whether_records_are_decoded() {
    let parent = tempfile::tempdir().unwrap();
    for (name, is_topic) in [("__consumer_offsets+groups-0", true), ("__consumer_offsets-old-0", false), ("x", false)] {
        let segment = segment_path(&offsets_partition(parent.path(), name), 0);
        let decodes = |how| run(&["dump", "--records", "--decode", how], &segment).1.contains("committed offset");
        assert_eq!(["auto", "offsets", "bytes"].map(decodes), [is_topic, true, false], "{name}");
    }
}

/// The text of each record, and its JSON.
fn dump(directory: &str, records: &[groups::Record]) -> (Vec<String>, Vec<serde_json::Value>) {
    let parent = tempfile::tempdir().unwrap();
    let dir = partition_with(parent.path(), directory, records.iter().map(|it| (&it.key[..], it.value.as_deref())));
    let ((_, text), (_, json)) = (run(&["dump", "--records"], &dir), run_json(&["dump", "--records"], &dir));
    let lines = text.lines().filter_map(|line| Some(line.split_once(", time 1, ")?.1.to_owned()));
    (lines.collect(), json[1..].iter().map(|record| record["decoded"].clone()).collect())
}

#[test]
fn the_records_of_the_consumer_protocol_are_decoded() {
    let profile = Profile { client_id: "c\x1b\u{202e}".into(), topics: ["t".into()].into(), ..Profile::default() };
    let revoking = [(model::TopicId(Default::default()), [(2, 4), (5, 4)].into())].into();
    let current = Current { member_epoch: 4, state: MemberState::Unrevoked, revoking, ..Current::default() };
    let changes = [
        Change::Member("m", Some(Arc::new(profile))),
        Change::Current("m", Some(Arc::new(current))),
        Change::Regex("t.*", None),
    ];
    let (lines, json) = dump("__consumer_offsets-0", &changes.map(|change| change.write("g")));
    assert_eq!(
        lines,
        [
            r#"group "g", member "m", subscription: client host "", client id "c\u{1b}\u{202e}", protocol "consumer", rebalance timeout ms 0, topics ["t"]"#,
            r#"group "g", member "m", current assignment: assigned [], member epoch 4, revoking [(partitions [2, 5], topic id "AAAAAAAAAAAAAAAAAAAAAA")], state "unrevoked""#,
            r#"group "g", regex "t.*", matching topics: deleted"#,
        ]
    );
    assert_eq!(json[2], json!({"type": "matching_topics", "group": "g", "regex": "t.*", "value": null}));
}

#[test]
fn the_states_of_transactions_are_decoded() {
    use ::transactions::{Partitions, State, Status, Topic, record};
    let topic = Topic { name: "t".into(), partitions: [3].into() };
    let state = State {
        producer: Producer { id: model::ProducerId(7), epoch: 2 },
        next_id: None,
        predecessor: None,
        timeout_ms: 900,
        status: Status::Prepare(Outcome::Commit),
        partitions: Partitions([(model::TopicId(Default::default()), topic)].into()),
        is_v2: true,
        has_refused_add_partitions: false,
        updated_ms: 20,
        started_ms: 10,
    };
    let (lines, json) = dump("__transaction_state-4", &[record::encode("x", Some(&state)), record::encode("x", None)]);
    assert_eq!(
        lines,
        [
            r#"transactional id "x", transaction: producer epoch 2, producer id 7, start timestamp 10, state "PrepareCommit", timeout ms 900, topics [(partitions [3], topic "t")]"#,
            r#"transactional id "x", transaction: deleted"#,
        ]
    );
    assert_eq!(json[0]["value"]["topics"], json!([{"topic": "t", "partitions": [3]}]));
}

#[test]
fn the_records_of_share_groups_are_decoded() {
    use groups::record::share::{Change, GroupEpoch, PartitionCounts, PartitionState};
    use model::share::{Progress, Unfinished};
    let id = model::PartitionId { topic_id: model::TopicId(Default::default()), partition: 2 };
    let unfinished = vec![Unfinished { offsets: 5..7, deliveries: 1 }];
    let progress =
        Some(Progress { start_offset: 5, unfinished, ..Progress::reset_to(9, model::LeaderEpoch(2)) }.into());
    let changes = [
        Change::Epoch(Some(GroupEpoch(3))),
        Change::Member("m", None),
        Change::Current("m", Some(Default::default())),
        Change::Topic(id.topic_id, Some(PartitionCounts { first: 1, present: 3 })),
        Change::Partition(id, Some(PartitionState { number: 4, progress, ..PartitionState::default() })),
    ];
    let (lines, json) = dump("__consumer_offsets-0", &changes.map(|change| change.write("g")));
    assert_eq!(
        lines,
        [
            r#"group "g", share group epoch: epoch 3"#,
            r#"group "g", member "m", share subscription: deleted"#,
            r#"group "g", member "m", share assignment: assigned [], member epoch 0"#,
            r#"group "g", topic id "AAAAAAAAAAAAAAAAAAAAAA", share topic: first partition count 1, partition count 3"#,
            r#"group "g", topic id "AAAAAAAAAAAAAAAAAAAAAA", partition 2, share partition: progress (end offset 9, lineage [(end 9, leader epoch 2)], start offset 5, unfinished [(deliveries 1, end 7, start 5)]), write number 4"#,
        ]
    );
    assert_eq!(json[4]["partition"], 2);
}
