//! Tests of what a shard's refusals say about a batch. Times are in seconds.

use mesh::message::ProduceError::{Corrupt, NotLeader};
use model::{LeaderEpoch, TopicId};
use uuid::Uuid;

use super::*;

const ID: PartitionId = PartitionId { topic_id: TopicId(Uuid::nil()), partition: 0 };

fn batch(producer: i64, base_sequence: i32) -> BatchHeader {
    BatchHeader { producer_id: ProducerId(producer), base_sequence, ..BatchHeader::gap(0..1, LeaderEpoch(0)) }
}

fn time(seconds: u64) -> Monotonic {
    Monotonic(0).after(Duration::from_secs(seconds))
}

fn at(seconds: u64) -> Arrival {
    Arrival { received: time(seconds), unstored_since: None, refused_at: None }
}

/// A request that its connection has held up behind one that was not stored.
fn held_up(from: u64, until: u64) -> Arrival {
    Arrival { unstored_since: Some(time(from)), ..at(until) }
}

/// Holds refusals of the producers from 100 on.
fn full() -> Refusals {
    let mut refusals = Refusals::default();
    for producer in (100..).take(REMEMBERED_REFUSALS_MAX) {
        refusals.on_refused(ID, &batch(producer, 5), at(0), NotLeader);
    }
    refusals
}

#[test]
fn a_producers_wait_counts_from_its_first_refusal_until_it_stays_away() {
    let mut refusals = Refusals::default();
    let waits = [0, 3, 11, 21].map(|seconds| {
        refusals.on_refused(ID, &batch(1, 1), at(seconds), NotLeader);
        let refusal = refusals.facts_about(ID, &batch(1, 2), at(seconds)).producer_refusal.unwrap();
        (refusal.count, refusal.since_first_refusal.as_secs())
    });
    assert_eq!(waits, [(1, 0), (2, 3), (3, 11), (1, 0)]);
}

#[test]
fn a_refusal_counts_for_as_long_as_a_request_behind_it_is_held_up() {
    let mut refusals = Refusals::default();
    refusals.on_refused(ID, &batch(1, 0), at(5), NotLeader);
    for (arrival, counts) in [(at(14), true), (at(15), false), (held_up(5, 9_000), true), (held_up(6, 9_000), false)] {
        assert_eq!(refusals.facts_about(ID, &batch(1, 1), arrival).producer_refusal.is_some(), counts, "{arrival:?}");
    }
}

#[test]
fn a_refusal_that_finds_no_room_or_must_make_room_leaves_its_time() {
    let mut refusals = full();
    let follows =
        |refusals: &Refusals, arrival| refusals.facts_about(ID, &batch(1, 1), arrival).follows_forgotten_refusal;
    assert!(!follows(&refusals, at(1)));
    refusals.on_refused(ID, &batch(1, 0), at(1), NotLeader);
    assert_eq!([at(2), at(11), held_up(1, 99)].map(|it| follows(&refusals, it)), [true, false, true]);

    let mut refusals = full();
    refusals.on_refused(ID, &batch(2, 0), at(10), NotLeader);
    assert_eq!(refusals.refused.len(), 1);
    assert_eq!([at(11), held_up(0, 11)].map(|it| follows(&refusals, it)), [false, true]);
}

#[test]
fn an_earlier_batch_replaces_a_later_one_although_there_is_no_room() {
    let mut refusals = full();
    refusals.on_refused(ID, &batch(100, 4), at(1), NotLeader);
    assert_eq!(refusals.facts_about(ID, &batch(100, 5), at(2)).producer_refusal.unwrap().base_sequence, 4);
}

#[test]
fn an_anonymous_refusal_counts_until_the_batch_has_been_refused_after_it() {
    for is_corrupt in [false, true] {
        let mut refusals = Refusals::default();
        for refused_at in [0, 100] {
            let mut behind = held_up(refused_at, refused_at + 30);
            match is_corrupt {
                true => refusals.on_refused(ID, &batch(7, 7), at(refused_at), Corrupt),
                false => behind.refused_at = Some(time(refused_at)),
            }
            refusals.on_appended(ID, &batch(-1, -1));
            assert!(refusals.facts_about(ID, &batch(1, 1), behind).follows_anonymous_refusal);
            refusals.on_refused(ID, &batch(1, 1), behind, NotLeader);
            let retry = Arrival { received: time(refused_at + 60), ..behind };
            assert!(!refusals.facts_about(ID, &batch(1, 1), retry).follows_anonymous_refusal);
        }
    }
}
