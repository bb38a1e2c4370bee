//! Tests of what a shard's refusals say about a batch. Times are in seconds.

use mesh::message::ProduceError::{Corrupt, NotLeader};
use model::TopicId;
use uuid::Uuid;

use super::*;

const ID: PartitionId = PartitionId { topic_id: TopicId(Uuid::nil()), partition: 0 };
const EPOCH: LeaderEpoch = LeaderEpoch(1);
const ORDER: Cause = Cause::Order(EPOCH);

fn facts(refusals: &Refusals, batch: &BatchHeader, arrival: Arrival) -> RefusalFacts {
    refusals.facts_about(ID, batch, arrival, EPOCH)
}

fn batch(producer: i64, base_sequence: i32) -> BatchHeader {
    BatchHeader { producer_id: ProducerId(producer), base_sequence, ..BatchHeader::gap(0..1, LeaderEpoch(0)) }
}

fn time(seconds: u64) -> Monotonic {
    Monotonic(0).after(Duration::from_secs(seconds))
}

fn at(seconds: u64) -> Arrival {
    Arrival { connection: ConnectionId(time(0)), received: time(seconds), unstored_since: None, refused_at: None }
}

/// A request behind one that its connection has just refused.
fn behind_refusal(seconds: u64) -> Arrival {
    Arrival { refused_at: Some(time(seconds)), ..at(seconds) }
}

/// A request that its connection has held up behind one that was not stored.
fn held_up(from: u64, until: u64) -> Arrival {
    Arrival { unstored_since: Some(time(from)), ..at(until) }
}

/// Holds refusals of the producers from 100 on.
fn full() -> Refusals {
    let mut refusals = Refusals::new(usize::MAX);
    for producer in (100..).take(REFUSALS_MAX) {
        refusals.on_refused(ID, &batch(producer, 5), at(0), NotLeader, Cause::Error);
    }
    refusals
}

#[test]
fn only_the_times_that_one_batch_is_sent_back_are_counted_however_slowly_it_returns() {
    let mut refusals = Refusals::new(usize::MAX);
    let steps = [(0, 1, Cause::Error), (3, 1, ORDER), (99, 1, ORDER), (100, 0, ORDER), (200, 5, Cause::Error)];
    let counts = steps.map(|(seconds, sequence, cause)| {
        refusals.on_refused(ID, &batch(1, sequence), behind_refusal(seconds), NotLeader, cause);
        let facts = facts(&refusals, &batch(1, sequence), at(300));
        (facts.times_sent_back, facts.since_sent_back.as_secs())
    });
    assert_eq!(counts, [(0, 0), (1, 297), (2, 297), (1, 200), (0, 0)]);
}

#[test]
fn the_wait_of_a_new_leader_shortens_no_wait_behind_a_refusal() {
    let mut refusals = Refusals::new(usize::MAX);
    let counts = [at(0), at(1), behind_refusal(20), behind_refusal(21)].map(|arrival| {
        refusals.on_refused(ID, &batch(1, 1), arrival, NotLeader, ORDER);
        let facts = facts(&refusals, &batch(1, 1), at(25));
        (facts.times_sent_back, facts.since_sent_back.as_secs())
    });
    assert_eq!(counts, [(0, 25), (0, 25), (1, 5), (2, 5)]);
}

#[test]
fn each_leadership_sends_a_batch_back_anew() {
    let mut refusals = Refusals::new(usize::MAX);
    let counts = [(0, Cause::Order(LeaderEpoch(0))), (30, ORDER), (31, Cause::Error)].map(|(seconds, cause)| {
        refusals.on_refused(ID, &batch(1, 1), behind_refusal(seconds), NotLeader, cause);
        let facts = facts(&refusals, &batch(1, 1), at(40));
        (facts.times_sent_back, facts.since_sent_back.as_secs())
    });
    assert_eq!(counts, [(0, 0), (1, 10), (1, 10)]);
}

#[test]
fn a_batch_is_sent_back_anew_once_an_earlier_one_is_stored() {
    let mut refusals = Refusals::new(usize::MAX);
    refusals.on_refused(ID, &batch(1, 2), at(0), NotLeader, ORDER);
    refusals.on_stored(ID, &batch(1, 0));
    assert_eq!(facts(&refusals, &batch(1, 2), at(3)).since_sent_back, Duration::ZERO);
    assert_eq!(facts(&refusals, &batch(1, 3), at(3)).earlier_batch_error, Some(NotLeader));
}

#[test]
fn a_full_table_stays_within_its_memory() {
    for bytes_max in (10_000..3_000_000).step_by(230_000) {
        let mut refusals = Refusals::new(bytes_max);
        for producer in 0..2 * refusals.room as i64 {
            refusals.on_refused(ID, &batch(producer, 1), at(0), NotLeader, ORDER);
        }
        assert!(refusals.refused.allocation_size() <= bytes_max, "{bytes_max}");
    }
}

#[test]
fn a_batch_that_is_sent_back_has_room_of_its_own_until_it_meets_an_error() {
    let mut refusals = full();
    for (cause, follows) in [(Cause::Error, true), (ORDER, false), (Cause::Error, true)] {
        refusals.on_refused(ID, &batch(1, 1), at(1), NotLeader, cause);
        refusals.on_refused(ID, &batch(2, 1), at(2), NotLeader, Cause::Error);
        assert_eq!(facts(&refusals, &batch(1, 1), at(3)).follows_forgotten_refusal, follows);
    }
}

#[test]
fn a_batch_that_was_sent_back_outlasts_other_refusals() {
    for (seconds, is_kept) in [(299, true), (300, false)] {
        let mut refusals = full();
        refusals.on_refused(ID, &batch(1, 1), at(0), NotLeader, ORDER);
        refusals.on_refused(ID, &batch(2, 1), at(seconds), NotLeader, Cause::Error);
        assert_eq!(refusals.refused.contains_key(&(ID, ProducerId(1))), is_kept);
    }
}

#[test]
fn a_refusal_behind_a_batch_that_is_given_up_leaves_its_time() {
    let mut refusals = Refusals::new(usize::MAX);
    refusals.on_refused(ID, &batch(1, 0), at(0), NotLeader, Cause::Error);
    refusals.on_refused(ID, &batch(1, 1), at(9), NotLeader, ORDER);
    assert_eq!([10, 19].map(|it| facts(&refusals, &batch(1, 2), at(it)).follows_forgotten_refusal), [true, false]);
}

#[test]
fn an_append_ends_no_refusal_of_a_later_epoch() {
    let mut refusals = Refusals::new(usize::MAX);
    let in_epoch = |producer_epoch| BatchHeader { producer_epoch, ..batch(1, 0) };
    refusals.on_refused(ID, &in_epoch(1), at(0), NotLeader, Cause::Error);
    for (epoch, is_kept) in [(0, true), (1, false)] {
        refusals.on_stored(ID, &in_epoch(epoch));
        assert_eq!(refusals.refused.contains_key(&(ID, ProducerId(1))), is_kept);
    }
}

#[test]
fn a_refusal_leaves_its_time_if_one_of_an_earlier_epoch_replaces_it() {
    for (epochs, follows) in [([1, 0], true), ([0, 1], false)] {
        let mut refusals = Refusals::new(usize::MAX);
        for producer_epoch in epochs {
            refusals.on_refused(ID, &BatchHeader { producer_epoch, ..batch(1, 0) }, at(1), NotLeader, Cause::Error);
        }
        assert_eq!(facts(&refusals, &batch(2, 1), at(2)).follows_forgotten_refusal, follows);
    }
}

#[test]
fn a_refusal_counts_for_as_long_as_a_request_behind_it_is_held_up() {
    let mut refusals = Refusals::new(usize::MAX);
    refusals.on_refused(ID, &batch(1, 0), at(5), NotLeader, Cause::Error);
    for (arrival, counts) in [(at(14), true), (at(15), false), (held_up(5, 9_000), true), (held_up(6, 9_000), false)] {
        assert_eq!(facts(&refusals, &batch(1, 1), arrival).earlier_batch_error.is_some(), counts, "{arrival:?}");
    }
}

#[test]
fn a_refusal_that_finds_no_room_or_must_make_room_leaves_its_time() {
    let mut refusals = full();
    let follows = |refusals: &Refusals, arrival| facts(refusals, &batch(1, 1), arrival).follows_forgotten_refusal;
    assert!(!follows(&refusals, at(1)));
    refusals.on_refused(ID, &batch(1, 0), at(1), NotLeader, Cause::Error);
    assert_eq!([at(2), at(11)].map(|it| refusals.may_concern(&it)), [true, false]);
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
    assert_eq!(facts(&refusals, &batch(100, 5), at(2)).earlier_batch_error, Some(NotLeader));
}

#[test]
fn an_anonymous_refusal_counts_until_the_batch_has_been_refused_after_it() {
    for is_corrupt in [false, true] {
        let mut refusals = Refusals::new(usize::MAX);
        for refused_at in [0, 100] {
            let mut behind = held_up(refused_at, refused_at + 30);
            match is_corrupt {
                true => refusals.on_refused(ID, &batch(7, 7), at(refused_at), Corrupt, Cause::Error),
                false => behind.refused_at = Some(time(refused_at)),
            }
            refusals.on_stored(ID, &batch(-1, -1));
            assert!(facts(&refusals, &batch(1, 1), behind).follows_anonymous_refusal);
            refusals.on_refused(ID, &batch(1, 1), behind, NotLeader, ORDER);
            let retry = Arrival { received: time(refused_at + 60), ..behind };
            assert!(!facts(&refusals, &batch(1, 1), retry).follows_anonymous_refusal);
            let was_never_sent_back = batch(1, 0);
            assert!(facts(&refusals, &was_never_sent_back, retry).follows_anonymous_refusal);
            let elsewhere = Arrival { connection: ConnectionId(time(1)), ..retry };
            assert!(facts(&refusals, &batch(1, 1), elsewhere).follows_anonymous_refusal);
        }
    }
}
