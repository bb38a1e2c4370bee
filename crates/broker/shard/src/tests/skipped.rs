//! Batches of an idempotent producer that follow a refused one.

use mesh::message::ProduceError;
use model::ProducerId;
use records::batch::{BatchBuilder, NewRecord};

use super::rig::Rig;

/// Produces a batch of one record with this sequence number. Returns its base offset, or why it was refused.
fn produce(rig: &Rig, sequence: i32) -> Result<i64, ProduceError> {
    let batch = BatchBuilder::new(0).producer(ProducerId(7), 0, sequence).with(NewRecord::value(b"value"));
    let outcomes = rig.run(rig.begin_append(0, batch)).expect("it is answered");
    outcomes[0].map(|acknowledged| acknowledged.base_offset)
}

#[test]
fn batches_after_a_refused_one_are_refused_until_it_is_retried() {
    let rig = Rig::empty(1);
    assert_eq!(produce(&rig, 0), Err(ProduceError::UnknownPartition));
    rig.create_topic(1, 1, 1 << 20);
    // These were sent before the producer got the first answer.
    assert_eq!([1, 2].map(|sequence| produce(&rig, sequence)), [Err(ProduceError::Unexpected); 2]);
    assert_eq!([0, 1, 2].map(|sequence| produce(&rig, sequence)), [Ok(0), Ok(1), Ok(2)]);
    let errors = [ProduceError::Unexpected, ProduceError::OutOfOrderSequence];
    assert_eq!([4, 4].map(|sequence| produce(&rig, sequence)), errors.map(Err));
}

#[test]
fn a_producer_may_skip_a_refused_batch() {
    let rig = Rig::empty(1);
    assert_eq!(produce(&rig, 0), Err(ProduceError::UnknownPartition));
    rig.create_topic(1, 1, 1 << 20);
    assert_eq!([1, 1].map(|sequence| produce(&rig, sequence)), [Err(ProduceError::Unexpected), Ok(0)]);
}

#[test]
fn no_batch_is_believed_whose_mark_has_found_no_room() {
    let rig = Rig::empty(1);
    let produce = |producer, sequence| {
        let batch = BatchBuilder::new(0).producer(ProducerId(producer), 0, sequence).with(NewRecord::value(b"value"));
        rig.run(rig.begin_append(0, batch)).expect("it is answered")[0].map(|it| it.base_offset)
    };
    rig.create_topic(1, 1, 1 << 20);
    for producer in 0..=9_000 {
        assert_eq!(produce(producer, 1), Err(ProduceError::Unexpected));
    }
    assert_eq!([1, 0, 1].map(|sequence| produce(9_000, sequence)), [Err(ProduceError::Unexpected), Ok(0), Ok(1)]);
}
