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
    Arrival { connection: ConnectionId(time(0)), received: time(seconds), unstored_since: None, refused_at: None }
}

/// A request that its connection has held up behind one that was not stored.
fn held_up(from: u64, until: u64) -> Arrival {
    Arrival { unstored_since: Some(time(from)), ..at(until) }
}

/// Holds refusals of the producers from 100 on.
fn full() -> Refusals {
    let mut refusals = Refusals::default();
    for producer in (100..).take(REFUSALS_MAX) {
        refusals.on_refused(ID, &batch(producer, 5), at(0), NotLeader, Cause::Error);
    }
    refusals
}

#[test]
fn only_the_times_that_one_batch_is_sent_back_are_counted_however_slowly_it_returns() {
    let mut refusals = Refusals::default();
    let steps = [
        (0, 1, Cause::Error),
        (3, 1, Cause::Order),
        (99, 1, Cause::Order),
        (100, 0, Cause::Order),
        (200, 5, Cause::Error),
    ];
    let counts = steps.map(|(seconds, sequence, cause)| {
        refusals.on_refused(ID, &batch(1, sequence), at(seconds), NotLeader, cause);
        let refusal = refusals.facts_about(ID, &batch(1, sequence), at(seconds + 50)).producer_refusal.unwrap();
        (refusal.times_sent_back, refusal.since_first_refusal.as_secs() - 50)
    });
    assert_eq!(counts, [(0, 0), (1, 3), (2, 99), (1, 100), (0, 0)]);
}

#[test]
fn a_batch_that_is_sent_back_has_room_of_its_own_until_it_meets_an_error() {
    let mut refusals = full();
    for (cause, follows) in [(Cause::Error, true), (Cause::Order, false), (Cause::Error, true)] {
        refusals.on_refused(ID, &batch(1, 1), at(1), NotLeader, cause);
        refusals.on_refused(ID, &batch(2, 1), at(2), NotLeader, Cause::Error);
        assert_eq!(refusals.facts_about(ID, &batch(1, 1), at(3)).follows_forgotten_refusal, follows);
    }
}

#[test]
fn a_batch_that_was_sent_back_outlasts_other_refusals() {
    for (seconds, is_kept) in [(299, true), (300, false)] {
        let mut refusals = full();
        refusals.on_refused(ID, &batch(1, 1), at(0), NotLeader, Cause::Order);
        refusals.on_refused(ID, &batch(2, 1), at(seconds), NotLeader, Cause::Error);
        assert_eq!(refusals.has_refused_producer(ID, &batch(1, 1)), is_kept);
    }
}

#[test]
fn a_refusal_behind_a_batch_that_is_given_up_leaves_its_time() {
    let mut refusals = Refusals::default();
    refusals.on_refused(ID, &batch(1, 0), at(0), NotLeader, Cause::Error);
    refusals.on_refused(ID, &batch(1, 1), at(9), NotLeader, Cause::Order);
    assert_eq!(
        [10, 19].map(|it| refusals.facts_about(ID, &batch(1, 2), at(it)).follows_forgotten_refusal),
        [true, false]
    );
}

#[test]
fn an_append_ends_no_refusal_of_a_later_epoch() {
    let mut refusals = Refusals::default();
    let in_epoch = |producer_epoch| BatchHeader { producer_epoch, ..batch(1, 0) };
    refusals.on_refused(ID, &in_epoch(1), at(0), NotLeader, Cause::Error);
    for (epoch, is_kept) in [(0, true), (1, false)] {
        refusals.on_appended(ID, &in_epoch(epoch));
        assert_eq!(refusals.has_refused_producer(ID, &in_epoch(1)), is_kept);
    }
}

#[test]
fn a_refusal_leaves_its_time_if_one_of_an_earlier_epoch_replaces_it() {
    for (epochs, follows) in [([1, 0], true), ([0, 1], false)] {
        let mut refusals = Refusals::default();
        for producer_epoch in epochs {
            refusals.on_refused(ID, &BatchHeader { producer_epoch, ..batch(1, 0) }, at(1), NotLeader, Cause::Error);
        }
        assert_eq!(refusals.facts_about(ID, &batch(2, 1), at(2)).follows_forgotten_refusal, follows);
    }
}

#[test]
fn a_refusal_counts_for_as_long_as_a_request_behind_it_is_held_up() {
    let mut refusals = Refusals::default();
    refusals.on_refused(ID, &batch(1, 0), at(5), NotLeader, Cause::Error);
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
    refusals.on_refused(ID, &batch(1, 0), at(1), NotLeader, Cause::Error);
    assert_eq!([at(2), at(11)].map(|it| refusals.may_have_refused(ID, &batch(1, 1), &it)), [true, false]);
    assert_eq!([at(2), at(11), held_up(1, 99)].map(|it| follows(&refusals, it)), [true, false, true]);

    let mut refusals = full();
    refusals.on_refused(ID, &batch(2, 0), at(10), NotLeader, Cause::Error);
    assert_eq!(refusals.refused.len(), 1);
    assert_eq!([at(11), held_up(0, 11)].map(|it| follows(&refusals, it)), [false, true]);
}

#[test]
fn an_earlier_batch_replaces_a_later_one_although_there_is_no_room() {
    let mut refusals = full();
    refusals.on_refused(ID, &batch(100, 4), at(1), NotLeader, Cause::Error);
    assert_eq!(refusals.facts_about(ID, &batch(100, 5), at(2)).producer_refusal.unwrap().base_sequence, 4);
}

#[test]
fn an_anonymous_refusal_counts_until_the_batch_has_been_refused_after_it() {
    for is_corrupt in [false, true] {
        let mut refusals = Refusals::default();
        for refused_at in [0, 100] {
            let mut behind = held_up(refused_at, refused_at + 30);
            match is_corrupt {
                true => refusals.on_refused(ID, &batch(7, 7), at(refused_at), Corrupt, Cause::Error),
                false => behind.refused_at = Some(time(refused_at)),
            }
            refusals.on_appended(ID, &batch(-1, -1));
            assert!(refusals.facts_about(ID, &batch(1, 1), behind).follows_anonymous_refusal);
            refusals.on_refused(ID, &batch(1, 1), behind, NotLeader, Cause::Order);
            let retry = Arrival { received: time(refused_at + 60), ..behind };
            assert!(!refusals.facts_about(ID, &batch(1, 1), retry).follows_anonymous_refusal);
            let was_never_sent_back = batch(1, 0);
            assert!(refusals.facts_about(ID, &was_never_sent_back, retry).follows_anonymous_refusal);
            let elsewhere = Arrival { connection: ConnectionId(time(1)), ..retry };
            assert!(refusals.facts_about(ID, &batch(1, 1), elsewhere).follows_anonymous_refusal);
        }
    }
}
