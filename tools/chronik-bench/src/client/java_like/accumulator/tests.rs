//! When batches are sent, and in which order after a failure.

use records::batch::validate;

use super::*;

const LINGER_NS: u64 = 5000;

/// Returns an accumulator whose batches are full with two records.
fn accumulator() -> Accumulator {
    let settings = BatchSettings {
        batch_bytes_max: 250,
        linger_ns: LINGER_NS,
        compression: Compression::None,
        clock_origin_unix_ms: 0,
    };
    Accumulator::new(settings, Some((ProducerId(7), 0)))
}

fn append(accumulator: &mut Accumulator, partition: u32, audit_sequence: u64, now_ns: u64) {
    accumulator.append(&Record { partition, audit_sequence, value: vec![0; 100], ..Record::default() }, 1, now_ns);
}

/// The producer's epoch and sequence of each batch in the leader's next request.
fn drained(accumulator: &mut Accumulator, leader: i32) -> Vec<(i16, i32)> {
    let headers = accumulator.drain_for_request(leader).into_iter().map(|batch| validate(&batch.encoded).unwrap());
    headers.map(|header| (header.producer_epoch, header.base_sequence)).collect()
}

#[test]
fn the_first_batch_that_has_lingered_or_is_full_takes_the_others_along() {
    let mut accumulator = accumulator();
    append(&mut accumulator, 0, 0, 10);
    append(&mut accumulator, 1, 0, 20);
    assert!(accumulator.send_times_by_leader().eq([(1, 10 + LINGER_NS)]));
    (1..3).for_each(|sequence| append(&mut accumulator, 1, sequence, 30));
    assert!(accumulator.send_times_by_leader().eq([(1, 20)]));
    assert_eq!(drained(&mut accumulator, 1), [(0, 0), (0, 0)]);
    assert!(accumulator.send_times_by_leader().eq([(1, 30 + LINGER_NS)]));
}

#[test]
fn failed_batches_go_to_the_new_leader_in_order_once_all_are_answered() {
    let mut accumulator = accumulator();
    (0..5).for_each(|sequence| append(&mut accumulator, 0, sequence, 0));
    let [first, second] = [(); 2].map(|()| accumulator.drain_for_request(1).remove(0));
    accumulator.retry(first, 0);
    accumulator.resume_after_backoff(RETRY_BACKOFF_NS, |_| 2);
    assert_eq!(accumulator.send_times_by_leader().count(), 0);
    accumulator.retry(second, 0);
    accumulator.resume_after_backoff(RETRY_BACKOFF_NS, |_| 2);
    assert_eq!([(); 3].map(|()| drained(&mut accumulator, 2)), [[(0, 0)], [(0, 2)], [(0, 4)]]);
}

#[test]
fn the_batches_after_one_that_was_given_up_begin_a_new_epoch_once_they_are_refused() {
    let mut accumulator = accumulator();
    (0..4).for_each(|sequence| append(&mut accumulator, 0, sequence, 0));
    let [first, second] = [(); 2].map(|()| accumulator.drain_for_request(1).remove(0));
    accumulator.give_up(&first, 0);
    accumulator.retry(Batch { may_be_in_log: true, ..second }, 0);
    accumulator.resume_after_backoff(0, |_| 1);
    let repeated = accumulator.drain_for_request(1).remove(0);
    assert_eq!(validate(&repeated.encoded).unwrap().producer_epoch, 0);
    assert!(accumulator.has_failed_batch(0));
    accumulator.retry(Batch { may_be_in_log: false, ..repeated }, 0);
    accumulator.resume_after_backoff(RETRY_BACKOFF_NS, |_| 1);
    assert_eq!(drained(&mut accumulator, 1), [(1, 0)]);
}
