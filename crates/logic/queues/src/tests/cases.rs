//! Single cases, among them faults that Kafka has had.

use std::ops::Range;
use std::time::Duration;

use model::share::{Progress, ShareConfig, Unfinished};

use super::{CONFIG, holder, ms};
use crate::{Acknowledgement, AcquireMode, Demand, Grant, NotHeld, Queue, Verdict};

fn progress(unfinished: &[(Range<i64>, u16)], end_offset: i64) -> Progress {
    let start_offset = unfinished.first().map_or(end_offset, |(offsets, _)| offsets.start);
    let unfinished =
        unfinished.iter().cloned().map(|(offsets, deliveries)| Unfinished { offsets, deliveries }).collect();
    Progress { start_offset, end_offset, unfinished, lineage: Vec::new() }
}

fn loaded(unfinished: &[(Range<i64>, u16)], end_offset: i64) -> Queue {
    Queue::new(&progress(unfinished, end_offset), CONFIG, Default::default())
}

fn demand(by: u64, records_max: usize) -> Demand {
    Demand { holder: holder(by), mode: AcquireMode::RecordLimit, records_max, allowance: usize::MAX, is_first: true }
}

fn take(queue: &mut Queue, demand: Demand, batches: &[Range<i64>]) -> Vec<(Range<i64>, u16)> {
    let mut grant = Grant::default();
    queue.acquire(ms(0), demand, 0..batches.last().unwrap().end, batches, &mut grant);
    grant.deliveries.into_iter().map(|it| (it.offsets, it.count)).collect()
}

fn accept(queue: &mut Queue, by: u64, offsets: Range<i64>) -> Result<(), NotHeld> {
    queue.acknowledge(ms(0), holder(by), &[Acknowledgement { offsets, verdict: Verdict::Accept }])
}

/// KAFKA-19954, KAFKA-19632.
#[test]
fn a_loaded_state_inside_a_batch_gives_no_overlapping_locks() {
    let queue = &mut loaded(&[(3..6, 1)], 6);
    assert_eq!(take(queue, demand(1, 2), &[0..10]), [(3..5, 2)]);
    assert_eq!(take(queue, demand(2, 99), &[0..10]), [(5..6, 2), (6..10, 1)]);
    assert_eq!(take(queue, demand(3, 99), &[0..10]), []);
}

/// KAFKA-18494.
#[test]
fn locked_records_between_finished_ones_are_stored() {
    let queue = &mut loaded(&[], 0);
    take(queue, demand(1, 9), &[0..10]);
    assert_eq!([accept(queue, 1, 2..4), accept(queue, 1, 6..9)], [Ok(()); 2]);
    let next = &mut Queue::new(&queue.progress(Vec::new()), CONFIG, Default::default());
    assert_eq!(take(next, demand(2, 99), &[0..10]), [(0..2, 1), (4..6, 1), (9..10, 1)]);
}

/// KAFKA-19808.
#[test]
fn a_short_read_at_the_limit_of_locks_locks_only_what_it_has() {
    let queue = &mut loaded(&[], 0);
    assert_eq!(take(queue, demand(1, 500), &[0..10, 10..200]), [(0..100, 1)]);
    queue.close(holder(1));
    assert_eq!(take(queue, demand(2, 500), &[0..10]), [(0..10, 2)]);
}

#[test]
fn a_session_that_is_always_throttled_loses_its_locks_too() {
    let queue = &mut loaded(&[], 0);
    take(queue, demand(1, 1), &[0..1]);
    (0..99).for_each(|_| queue.prolong(holder(1), Duration::from_millis(100)));
    assert_eq!(queue.next_expiry(), Some(ms(430)));
}

/// KAFKA-19953.
#[test]
fn a_closing_session_releases_its_records_beyond_those_of_another() {
    let queue = &mut loaded(&[], 0);
    for by in [1, 2, 1] {
        take(queue, demand(by, 3), &[0..9]);
    }
    queue.close(holder(1));
    assert_eq!(take(queue, demand(3, 99), &[0..9]), [(0..3, 2), (6..9, 2)]);
}

/// KAFKA-19972.
#[test]
fn a_record_that_crashes_its_consumers_is_given_up_alone() {
    let (queue, mut sizes) = (&mut loaded(&[], 0), Vec::new());
    while let [(offsets, _)] = &take(queue, demand(1, 99), &[0..40])[..] {
        match offsets.contains(&7) {
            true => sizes.push(offsets.end - offsets.start),
            false => accept(queue, 1, offsets.clone()).unwrap(),
        }
        queue.close(holder(1));
    }
    let tally = queue.take_tally();
    assert_eq!((sizes, tally.accepted, tally.given_up), (vec![40, 40, 40, 20, 1], 39, vec![7..8]));
}

/// KAFKA-19476.
#[test]
fn an_expiry_and_a_deletion_during_a_write_undo_nothing_and_need_another_write() {
    let queue = &mut loaded(&[], 0);
    take(queue, demand(1, 99), &[0..10]);
    accept(queue, 1, 6..8).unwrap();
    let written = queue.changes();
    queue.advance(ms(30), 4, CONFIG);
    assert!(queue.changes() > written);
    assert_eq!(queue.progress(Vec::new()), progress(&[(4..6, 1), (8..10, 1)], 10));
}

#[test]
fn one_held_record_takes_one_lock() {
    let queue = &mut loaded(&[], 0);
    take(queue, demand(1, 1), &[0..10_000]);
    for start in (1..9_000).step_by(99) {
        assert_eq!(take(queue, demand(2, 500), &[0..10_000]), [(start..start + 99, 1)]);
        accept(queue, 2, start..start + 99).unwrap();
    }
}

#[test]
fn a_batch_is_completed_only_within_the_allowance() {
    let (queue, demand) =
        (&mut loaded(&[], 0), Demand { mode: AcquireMode::BatchOptimized, allowance: 30, ..demand(1, 15) });
    assert_eq!(take(queue, demand, &[0..10, 10..20, 20..90]), [(0..20, 1)]);
    assert_eq!(take(queue, demand, &[0..10, 10..20, 20..90]), [(20..50, 1)]);
}

#[test]
fn a_gap_of_any_size_takes_no_lock() {
    let far = 1 << 40;
    assert_eq!(take(&mut loaded(&[(0..5, 1)], 5), demand(1, 90), &[far..far + 500]), [(far..far + 90, 1)]);
}

#[test]
fn a_record_that_waits_while_the_limit_is_lowered_is_delivered_once_more() {
    let queue = &mut loaded(&[(0..1, 3)], 1);
    queue.advance(ms(0), 0, ShareConfig { delivery_limit: 2, ..CONFIG });
    assert_eq!(take(queue, demand(1, 9), &[0..1]), [(0..1, 4)]);
    queue.close(holder(1));
    assert_eq!(queue.take_tally().given_up, [0..1]);
}

#[test]
fn a_later_read_neither_goes_back_nor_adds_to_a_last_delivery() {
    for (unfinished, expected) in [(0..1, 1), (0..1, 4)].into_iter().zip([Some(1), None]) {
        let queue = &mut loaded(&[unfinished], 1);
        let mut grant = Grant::default();
        queue.acquire(ms(0), demand(1, 9), 0..1, &[0..1], &mut grant);
        queue.advance(ms(30), 0, CONFIG);
        assert_eq!(queue.next_read_offset(demand(1, 9), &grant), expected);
    }
}
