//! Offsets stay with their topics, whatever becomes of the names.

use std::collections::BTreeMap;

use groups::{FetchOffsets, Now, OffsetToCommit, Response, Settings, TopicOffsets, Topics, WriteError};
use proptest::prelude::*;

use super::broker::Broker;
use super::metadata::SKIPPED_EPOCH;
use super::requests;
use super::transcripts::Stage;

/// Returns whether the commit was acknowledged.
fn commit(broker: &mut Broker, topic: &str, offset: i64, leader_epoch: i32) -> bool {
    let partitions = vec![OffsetToCommit { partition: 0, offset, leader_epoch, metadata: "" }];
    let request = requests::commit(TopicOffsets { topic, topic_id: broker.topic_id(topic), partitions });
    let response = broker.ask(|groups, now, ticket, effects| groups.commit_offsets(now, ticket, &request, effects));
    matches!(response, Response::CommitOffsets(topics) if topics[0].partitions[0].result.is_ok())
}

fn offsets(broker: &mut Broker) -> BTreeMap<String, i64> {
    let request = FetchOffsets { group_id: "g", topics: None };
    let response = broker.ask(|groups, _, ticket, effects| groups.fetch_offsets(ticket, &request, effects));
    let Response::FetchOffsets(Ok(topics)) = response else { panic!("{response:?}") };
    topics.iter().map(|it| (it.topic.to_string(), it.partitions[0].offset)).collect()
}

proptest! {
    #[test]
    fn each_listed_topic_has_its_own_last_offset(steps in prop::collection::vec((0..12, 0..3_usize, 0..60_usize), 0..80)) {
        let (mut broker, mut expected) = (Broker::new(Settings::default()), BTreeMap::new());
        let metadata = broker.metadata.clone();
        for (offset, (action, name, index)) in (0..).zip(steps) {
            let (name, all) = (["t", "u", "v"][name], metadata.all());
            match (action, all.get(index % all.len().max(1))) {
                (0..3, _) => {
                    broker.refusals.clear();
                    prop_assert!(commit(&mut broker, name, offset, 0));
                    expected.insert(metadata.id_of(name).unwrap(), offset);
                }
                (3..5, Some(topic)) => broker.on_topic_changed(&metadata.list(topic.id, None)),
                (5..8, Some(topic)) if metadata.id_of(name).is_none() => broker.on_topic_changed(&metadata.list(topic.id, Some(name))),
                (8, Some(topic)) => broker.on_topic_changed(&metadata.purge(topic.id)),
                (9, _) => broker.fail_over(),
                (10, _) => broker.refusals.push_back(WriteError::NotEnoughReplicas),
                _ => broker.advance_to(broker.now_ms + [1, 2, 6_000][index % 3]),
            }
            let listed = metadata.all().into_iter().filter(|it| !it.is_hidden);
            prop_assert_eq!(offsets(&mut broker), listed.map(|it| (it.name.to_string(), expected[&it.id])).collect::<BTreeMap<_, _>>());
        }
        broker.refusals.clear();
        broker.advance_to(broker.now_ms + 20_000);
        broker.check_replay();
        prop_assert_eq!(broker.groups.records().count(), metadata.all().len(), "one record for each topic that is kept");
    }
}

#[test]
fn a_position_in_another_topic_of_the_name_replaces_no_offset() {
    let mut broker = Broker::new(Settings::default());
    assert!(commit(&mut broker, "t", 7, 0) && commit(&mut broker, "t", 90, SKIPPED_EPOCH));
    assert_eq!(offsets(&mut broker)["t"], 7);
}

#[test]
fn only_a_running_group_finds_the_offsets_of_a_hidden_topic_and_only_while_its_name_is_free() {
    let mut stage = Stage::default();
    let metadata = stage.broker.metadata.clone();
    assert!(commit(&mut stage.broker, "t", 7, 0));
    stage.broker.on_topic_changed(&metadata.list(metadata.id_of("t").unwrap(), None));
    assert!(stage.play("fetch t:0").contains("t:0=-1"));
    assert!(stage.play("join a old\nfetch t:0").contains("t:0=7"));
    assert!(offsets(&mut stage.broker).is_empty());
    metadata.named("t");
    assert!(stage.play("fetch t:0").contains("t:0=-1"));
}

#[test]
fn a_deletion_of_offsets_waits_until_they_are_under_their_names() {
    let mut stage = Stage::default();
    let metadata = stage.broker.metadata.clone();
    assert!(commit(&mut stage.broker, "t", 7, 0));
    stage.broker.refusals.push_back(WriteError::NotEnoughReplicas);
    stage.broker.on_topic_changed(&metadata.list(metadata.id_of("t").unwrap(), Some("u")));
    metadata.named("t");
    assert!(stage.play("delete-offsets t:0").contains("COORDINATOR_LOAD_IN_PROGRESS"));
    assert!(stage.play("time 6000\ndelete-offsets t:0\nfetch u:0").contains("u:0=7"));
    assert!(stage.play("delete-offsets u:0\nfetch u:0").contains("u:0=-1"));
}

#[test]
fn no_offset_expires_by_a_clock_that_has_jumped() {
    let mut broker = Broker::new(Settings::default());
    assert!(commit(&mut broker, "t", 7, 0));
    for (hours, has_jumped) in [(1, true), (2, false)] {
        let now = Now { monotonic_ms: hours * 3_600_000, wall_ms: broker.now().wall_ms + 8 * 86_400_000, has_jumped };
        broker.call(|groups, _, effects| groups.on_timer(now, effects));
        assert_eq!(offsets(&mut broker).contains_key("t"), has_jumped);
    }
}
