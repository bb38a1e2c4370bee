//! Tests of groups that exceed a limit, and of large groups that do not.

use groups::{Join, OffsetToCommit, Response, Settings, Ticket, TopicOffsets};

use super::broker::{Broker, Done};
use super::requests::{commit, join};
use super::transcripts::Stage;

fn with_offsets(count: i32) -> Broker {
    let mut broker = Broker::new(Settings::default());
    let offset = |partition| OffsetToCommit { partition, offset: 1, leader_epoch: -1, metadata: "" };
    let topic = "a-topic-with-a-name";
    let request =
        commit(TopicOffsets { topic, topic_id: broker.topic_id(topic), partitions: (0..count).map(offset).collect() });
    broker.request(|groups, now, ticket, effects| groups.commit_offsets(now, ticket, &request, effects));
    broker.done.clear();
    broker
}

fn delete(broker: &mut Broker) -> Ticket {
    broker.request(|groups, _, ticket, effects| groups.delete_group(ticket, "g", effects))
}

fn batches(broker: &mut Broker) -> Vec<usize> {
    let sizes = broker.done.drain(..).filter_map(|done| match done {
        Done::Wrote(_, records) => Some(records.iter().map(|record| record.key.len()).sum()),
        _ => None,
    });
    sizes.collect()
}

#[test]
fn a_large_group_is_deleted_in_several_batches() {
    let mut broker = with_offsets(20_000);
    let ticket = delete(&mut broker);
    assert_eq!(broker.done.pop(), Some(Done::Answered(ticket, Response::DeleteGroup(Ok(())))));
    let batches = batches(&mut broker);
    assert!(batches.len() > 1 && batches.iter().all(|size| *size < 300_000), "{batches:?}");
    assert_eq!(broker.state("g"), None);
    broker.check_replay();
}

#[test]
fn a_large_group_is_not_deleted_further_once_it_has_members() {
    let mut broker = with_offsets(20_000);
    broker.replicates = false;
    let ticket = delete(&mut broker);
    broker.request(|groups, now, ticket, effects| groups.join(now, ticket, &join(b"", "a", 1), effects));
    broker.replicate();
    let refused = Done::Answered(ticket, Response::DeleteGroup(Err(groups::Error::NonEmptyGroup)));
    assert_eq!(broker.done.pop(), Some(refused));
}

#[test]
fn many_offsets_expire_in_several_batches() {
    let mut broker = with_offsets(20_000);
    broker.now_ms = 8 * 24 * 3_600_000;
    broker.advance_to(broker.now_ms + 100);
    let batches = batches(&mut broker);
    assert!(batches.len() > 1 && batches.iter().all(|size| *size < 300_000), "{batches:?}");
    assert_eq!(broker.state("g"), None);
    broker.check_replay();
}

#[test]
fn oversized_join_requests_are_refused() {
    let mut broker = Broker::new(Settings::default());
    let (large, long) = (vec![0; 17 << 20], "a".repeat(20_000));
    for (request, error) in [
        (join(&large, "a", 1), groups::Error::GroupMaxSizeReached),
        (join(b"", &long, 1), groups::Error::InvalidRequest),
        (join(b"", "a", 101), groups::Error::InconsistentGroupProtocol),
        (Join { group_id: &long, ..join(b"", "a", 1) }, groups::Error::InvalidGroupId),
    ] {
        let response = broker.ask(|groups, now, ticket, effects| groups.join(now, ticket, &request, effects));
        assert!(matches!(response, Response::Join(Err(refused)) if refused.error == error), "{error}");
        assert_eq!(broker.state("g"), None);
    }
}

#[test]
fn a_large_assignment_needs_room_in_the_budget_of_members() {
    let mut stage = Stage::default();
    stage.play("budgets members=10000\njoin a old\ntime 3000");
    let refused = stage.play(&format!("sync a-1 1 a-1={}", "x".repeat(10_000)));
    assert_eq!(refused, "over the budget of Members\n2: GROUP_MAX_SIZE_REACHED\n= CompletingRebalance\n");
    assert!(stage.play(&format!("sync a-1 1 a-1={}", "x".repeat(5_000))).ends_with("= Stable\n"));
}
