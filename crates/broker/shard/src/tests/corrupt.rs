//! Batches that reach their shard with a wrong CRC.

use std::time::Duration;

use mesh::message::ProduceError;
use model::ProducerId;
use records::batch::{self, BatchBuilder, NewRecord};

use super::rig::Rig;

/// The positions of the lowest bytes of these fields.
const PRODUCER_ID: usize = 50;
const SEQUENCE: usize = 56;

/// Produces one record, with the lowest bit of the byte at `damaged` flipped. Returns its offset.
fn produce(rig: &Rig, sequence: i32, value_bytes: usize, damaged: Option<usize>) -> Result<i64, ProduceError> {
    let batch = BatchBuilder::new(0).producer(ProducerId(7), 0, sequence);
    let mut bytes = batch.with(NewRecord::value(&vec![7; value_bytes])).build();
    damaged.inspect(|at| bytes[*at] ^= 1);
    rig.run(rig.begin_append_bytes(0, bytes, None)).expect("it is answered")[0].map(|it| it.base_offset)
}

#[test]
fn a_corrupt_batch_leaves_no_trace_in_an_open_chunk_a_new_one_or_a_new_segment() {
    let rig = Rig::empty(1);
    rig.create_topic(1, 1, 1 << 20);
    // The small ones make the shard create its journal, with which chunks stay open.
    for (sequence, bytes) in (0..).zip([100; 70].into_iter().chain([1_500, 1_500, 1_500, 600_000, 600_000])) {
        assert_eq!(produce(&rig, sequence, bytes + 50, Some(bytes)), Err(ProduceError::Corrupt));
        assert_eq!(produce(&rig, sequence, bytes, None), Ok(sequence.into()));
        assert!(batch::validate(&rig.fetch(0, sequence.into(), 1).records.joined()).is_ok());
        rig.pass(Duration::from_millis(100));
    }
}

#[test]
fn a_damaged_sequence_is_neither_a_duplicate_nor_a_gap() {
    let rig = Rig::new(1);
    for sequence in 0..3 {
        assert_eq!(produce(&rig, sequence, 10, Some(SEQUENCE)), Err(ProduceError::Corrupt));
        assert_eq!(produce(&rig, sequence, 10, None), Ok(sequence.into()));
    }
}

#[test]
fn no_batch_overtakes_one_whose_producer_id_was_damaged() {
    let rig = Rig::new(1);
    for _ in 0..2 {
        assert_eq!(produce(&rig, 0, 10, Some(PRODUCER_ID)), Err(ProduceError::Corrupt));
        assert_eq!(produce(&rig, 1, 10, None), Err(ProduceError::Unexpected));
    }
    assert_eq!([0, 1].map(|sequence| produce(&rig, sequence, 10, None)), [Ok(0), Ok(1)]);
}
