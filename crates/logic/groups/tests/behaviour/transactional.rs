//! Offsets in transactions count from their markers on, in the order of their records.

use std::rc::Rc;

use groups::record::{Key, OffsetValue, TopicId};
use groups::{
    Allowance, DeleteOffsets, Effect, Effects, FetchOffsets, Groups, Memory, Now, OffsetToCommit, Response, Settings,
    Ticket, TopicOffsets, TopicPartitions,
};
use model::ProducerId;
use model::transaction::{Marker, Outcome, Producer};

use super::metadata::Metadata;
use super::requests;

/// A record for the one partition of these tests.
#[derive(Clone, Copy, Debug)]
enum Logged {
    Plain(i64),
    Tombstone,
    /// A producer, and its offset.
    Pending(i64, i64),
    End(i64, Outcome),
}
use Logged::{End, Pending, Plain, Tombstone};
use Outcome::{Abort, Commit};

fn load(log: &[Logged]) -> Groups {
    load_with(Metadata::with("t"), log)
}

fn load_with(metadata: Rc<Metadata>, log: &[Logged]) -> Groups {
    let (mut groups, key) =
        (Groups::new(Settings::default(), metadata), Key::Offset { group_id: "g", topic: "t", partition: 0 });
    let value = |offset| {
        let (expire_timestamp_ms, topic_id) = (None, None);
        OffsetValue { offset, leader_epoch: -1, metadata: "", commit_timestamp_ms: 0, expire_timestamp_ms, topic_id }
            .write()
    };
    let key = key.write();
    for (at, logged) in (0..).zip(log) {
        match *logged {
            Plain(offset) => groups.replay(at, &key, Some(&value(offset))).unwrap(),
            Tombstone => groups.replay(at, &key, None).unwrap(),
            Pending(id, offset) => groups.replay_pending(at, ProducerId(id), &key, Some(&value(offset))).unwrap(),
            End(id, outcome) => groups.replay_marker(at, &marker(id, outcome)),
        }
    }
    groups.on_loaded(Now::default(), &mut Effects::new());
    groups
}

fn marker(id: i64, outcome: Outcome) -> Marker {
    Marker { producer: Producer { id: ProducerId(id), epoch: 0 }, coordinator_epoch: 0, outcome }
}

/// The offset, and whether it is unstable.
fn fetch(groups: &Groups) -> (i64, bool) {
    let (mut effects, topics) = (Effects::new(), Some(vec![TopicPartitions { topic: "t", partitions: vec![0] }]));
    groups.fetch_offsets(Ticket(1), &FetchOffsets { group_id: "g", topics }, &mut effects);
    let Some(Effect::Answer { response: Response::FetchOffsets(Ok(topics)), .. }) = effects.pop() else { panic!() };
    (topics[0].partitions[0].offset, topics[0].partitions[0].is_unstable)
}

#[test]
fn the_last_record_that_counts_decides() {
    let cases: [(&[Logged], (i64, bool)); 8] = [
        (&[Pending(1, 5)], (-1, true)),
        (&[Plain(3), Pending(1, 5)], (3, true)),
        (&[Plain(3), Pending(1, 5), Pending(1, 6), End(1, Commit)], (6, false)),
        (&[Plain(3), Pending(1, 5), End(1, Abort), End(1, Commit)], (3, false)),
        (&[Pending(1, 5), Plain(3), End(1, Commit)], (3, false)),
        (&[Pending(1, 5), Pending(2, 7), End(2, Commit)], (7, true)),
        (&[Pending(1, 5), Pending(2, 7), End(2, Commit), End(1, Commit)], (7, false)),
        (&[Pending(1, 5), Tombstone, End(1, Commit)], (-1, false)),
    ];
    for (log, expected) in cases {
        let groups = load(log);
        assert_eq!(fetch(&groups), expected, "{log:?}");
        if !expected.1 {
            let alike: &[Logged] = if expected.0 < 0 { &[] } else { &[Plain(0)] };
            assert_eq!(groups.memory(), load(alike).memory(), "{log:?}");
        }
    }
}

#[test]
fn an_open_transaction_keeps_offsets_from_expiring_and_brings_back_none_of_a_deleted_topic() {
    let metadata = Metadata::with("t");
    let (mut groups, mut effects) = (load_with(metadata.clone(), &[Plain(3), Pending(1, 5)]), Effects::new());
    let in_years =
        |years: u32| Now { monotonic_ms: u64::from(years) << 35, wall_ms: i64::from(years) << 35, has_jumped: false };
    groups.on_timer(in_years(1), &mut effects);
    groups.on_topic_changed(in_years(2), &metadata.delete("t"), &mut effects);
    assert!(effects.is_empty(), "a tombstone would delete the pending offset");
    groups.replay_marker(2, &marker(1, Commit));
    assert_eq!(fetch(&groups), (-1, false));
    groups.on_timer(in_years(3), &mut effects);
    std::assert_matches!(effects.pop(), Some(Effect::Write { records, .. }) if records[0].value.is_none());
}

#[test]
fn the_offset_of_an_open_transaction_follows_its_topic_to_another_name() {
    let (metadata, mut effects) = (Metadata::with("t"), Effects::new());
    let (mut groups, id) = (load_with(metadata.clone(), &[Plain(3), Pending(1, 5)]), metadata.named("t").unwrap());
    groups.on_topic_changed(Now::default(), &metadata.list(id, Some("u")), &mut effects);
    let asked = OffsetToCommit { partition: 0, offset: 1, leader_epoch: -1, metadata: "" };
    let request = requests::commit(TopicOffsets { topic: "t", topic_id: metadata.named("t"), partitions: vec![asked] });
    groups.commit_offsets(Now::default(), Ticket(1), &request, &mut effects);
    assert!(matches!(effects.pop(), Some(Effect::Answer { .. })), "the successor's commit must be repeated later");
    for expected in [(3, true), (5, false)] {
        groups.fetch_offsets(Ticket(2), &FetchOffsets { group_id: "g", topics: None }, &mut effects);
        let Some(Effect::Answer { response: Response::FetchOffsets(Ok(topics)), .. }) = effects.pop() else { panic!() };
        assert_eq!(
            (&*topics[0].topic, (topics[0].partitions[0].offset, topics[0].partitions[0].is_unstable)),
            ("u", expected)
        );
        groups.replay_marker(2, &marker(1, Commit));
    }
}

#[test]
fn a_transaction_that_commits_under_both_names_of_a_topic_leaves_its_later_offset() {
    let (metadata, mut effects) = (Metadata::with("t"), Effects::new());
    let (mut groups, topic_id) = (load_with(metadata.clone(), &[Pending(1, 5)]), metadata.named("t"));
    groups.on_topic_changed(Now::default(), &metadata.list(topic_id.unwrap(), Some("a")), &mut effects);
    let key = Key::Offset { group_id: "g", topic: "a", partition: 0 }.write();
    let value = OffsetValue {
        offset: 9,
        leader_epoch: -1,
        metadata: "",
        commit_timestamp_ms: 0,
        expire_timestamp_ms: None,
        topic_id,
    };
    groups.replay_pending(1, ProducerId(1), &key, Some(&value.write())).unwrap();
    groups.replay_marker(2, &marker(1, Commit));
    groups.fetch_offsets(Ticket(1), &FetchOffsets { group_id: "g", topics: None }, &mut effects);
    let Some(Effect::Answer { response: Response::FetchOffsets(Ok(topics)), .. }) = effects.pop() else { panic!() };
    assert_eq!((&*topics[0].topic, topics[0].partitions[0].offset), ("a", 9));
}

#[test]
fn a_full_budget_lets_transactions_replace_offsets_until_they_take_a_quarter_of_it() {
    let mut groups = load(&[Plain(3)]);
    let limit = Memory { groups: 1 << 20, members: 0 };
    let mut commit = |used: usize, partition: i32| {
        let asked = OffsetToCommit { partition, offset: 4, leader_epoch: -1, metadata: "" };
        let request =
            requests::commit(TopicOffsets { topic: "t", topic_id: Some(TopicId([1; 16])), partitions: vec![asked] });
        let mut effects = Effects::new();
        groups.allow(Allowance { used: Memory { groups: used, members: 0 }, limit });
        groups.commit_in_transaction(Now::default(), Ticket(1), (&request, marker(1, Commit).producer), &mut effects);
        matches!(effects.pop(), Some(Effect::Write { .. }))
    };
    assert!(commit(limit.groups, 0));
    assert!(!commit(limit.groups, 1), "a new offset needs room in the budget");
    assert!(!commit(limit.groups / 4 * 5, 0));
}

#[test]
fn a_group_with_only_pending_offsets_exists_and_they_can_be_deleted() {
    let (mut groups, mut effects) = (load(&[Pending(1, 5)]), Effects::new());
    assert_eq!(groups.statuses(None, 10).len(), 1);
    let request = DeleteOffsets { group_id: "g", topics: vec![TopicPartitions { topic: "t", partitions: vec![0] }] };
    groups.delete_offsets(Ticket(1), &request, &mut effects);
    std::assert_matches!(effects.pop(), Some(Effect::Write { records, .. }) if records[0].value.is_none());
    assert_eq!(load(&[Pending(1, 5), End(1, Abort)]).memory(), load(&[]).memory());
}
