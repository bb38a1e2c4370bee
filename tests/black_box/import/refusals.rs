//! What an importing topic refuses, and what its promotion changes.

use extensions::import::{CAUGHT_UP, CONFIGS, PROMOTED, SOURCE, STOPPED};
use model::ProducerId;
use records::batch::BatchBuilder;

use super::*;
use crate::support::transactional_ids::{Instance, codes};
use crate::support::wire::{SET, TOPIC, replace_configs_request};

const CORRUPT_MESSAGE: i16 = 2;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const INVALID_RECORD: i16 = 87;
const THROTTLING_QUOTA_EXCEEDED: i16 = 89;

#[test]
fn a_bad_import_appends_nothing() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let (target, producer, value) = (wire.create_target("t", 2, &[]), imported_producer(0), NewRecord::value(b"value"));
    let changed = |position: usize, byte| {
        let mut batch = record_at(5);
        batch[position] = byte;
        batch
    };
    let second = || batch_at(5, LONG_AGO_MS).with(value);
    for (what, batch, code) in [
        ("a wrong CRC", changed(65, 0xff), CORRUPT_MESSAGE),
        ("a partial batch", record_at(5)[..65].to_vec(), CORRUPT_MESSAGE),
        ("magic 1", changed(16, 1), INVALID_RECORD),
        ("records in an empty batch", with_right_crc(changed(60, 0)), INVALID_RECORD),
        ("an overlap", record_at(1), INVALID_RECORD),
        ("an offset beyond the span", record_at(10), INVALID_RECORD),
        ("the last offset there is", record_at(i64::MAX), INVALID_RECORD),
        ("a producer of this cluster", second().producer(ProducerId(7), 0, 0).build(), INVALID_RECORD),
        ("a transaction without a producer", second().attributes(0x10).build(), INVALID_RECORD),
        ("no marker", second().in_transaction(producer).attributes(0x30).build(), INVALID_RECORD),
    ] {
        assert_eq!(wire.import(target, 0..10, &[record_at(1), batch]).0, code, "{what}");
    }
    for span in [0..1 << 41, i64::MAX - 1..i64::MAX, -1..0] {
        assert_eq!(wire.import(target, span, &[]).0, INVALID_REQUEST);
    }
    assert_eq!(wire.import_all(&target.import([(0, 0..1, record_at(0))]).with_acks(1))[0].0, INVALID_REQUEST);
    let together_too_long = target.import([(1, 0..1, Vec::new()), (0, 0..1 << 40, Vec::new())]);
    assert_eq!(wire.import_all(&together_too_long), [(0, 1), (THROTTLING_QUOTA_EXCEEDED, -1)]);
    assert_eq!(wire.import(target, 0..0, &[]), (0, 0));
}

#[test]
fn only_the_deletion_of_its_source_promotes_a_topic_and_nothing_reverses_that() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let (target, topic) = (wire.create_target("t", 1, &[]), (TOPIC, "t"));
    for note in [CAUGHT_UP, STOPPED, PROMOTED] {
        assert_eq!(wire.alter_config(topic, SET, note, &"x".repeat(1025)).0, INVALID_CONFIG);
        assert_eq!(wire.alter_config(topic, SET, note, "a note").0, 0);
    }
    assert_eq!(wire.alter_config(topic, SET, SOURCE, "another").0, INVALID_CONFIG);
    assert_eq!(wire.ask(&replace_configs_request("t", "retention.ms", "-1"), 2).responses[0].error_code, 0);
    assert_eq!(CONFIGS.map(|name| wire.config(topic, name)), [IMPORTING.1, "a note", "a note", "a note"]);
    assert!(wire.describe_configs(topic, None).configs.iter().all(|config| !config.name.starts_with("import.")));

    assert_eq!(wire.import(target, 0..2, &[record_at(1)]), (0, 2));
    assert_eq!(wire.delete_records("t", &[1]), POLICY_VIOLATION);
    assert_eq!(wire.trim(Target { id: uuid::Uuid::max(), ..target }, 1).0, POLICY_VIOLATION);
    assert_eq!(wire.promote(target), 0);
    assert_eq!([wire.import(target, 2..3, &[]).0, wire.trim(target, 1).0], [POLICY_VIOLATION; 2]);
    assert_eq!(wire.alter_config(topic, SET, SOURCE, IMPORTING.1).0, INVALID_CONFIG);
    assert_eq!(wire.delete_records("t", &[1]), 0);
}

#[test]
fn producers_that_retry_across_the_promotion_keep_their_order() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let (target, instance) = (wire.create_target("t", 1, &[]), wire.start_instance("id", 60_000));
    assert_eq!(wire.import(target, 0..5, &[]), (0, 5));
    let idempotent = |wire: &mut Wire, sequence| {
        let batch = BatchBuilder::new(LONG_AGO_MS).producer(ProducerId(999), 0, sequence).with(NewRecord::value(b"v"));
        wire.produce("t", 0, -1, batch.build().into())
    };
    let transactional = |wire: &mut Wire, sequence| {
        wire.ask(&instance.produce("t", sequence, b"v"), 12).responses.remove(0).partition_responses.remove(0)
    };
    for refused in [idempotent(&mut wire, 0), transactional(&mut wire, 0)] {
        assert_eq!(refused.error_code, NOT_ENOUGH_REPLICAS);
        assert!(refused.error_message.is_some_and(|why| why.contains("take-over promote")));
    }
    assert_eq!(wire.promote(target), 0);
    let outcomes = [1, 0, 1].map(|sequence| [idempotent(&mut wire, sequence), transactional(&mut wire, sequence)]);
    assert_eq!(outcomes.map(|pair| pair.map(|it| it.base_offset)), [[-1, -1], [5, 6], [7, 8]]);
    assert_eq!(wire.ask(&instance.end(true), 5).error_code, 0);
    eventually(LIMIT, "the marker is written", || (fetch(&mut wire, "t", 5).last_stable_offset == 10).then_some(()));
}

#[test]
fn no_marker_of_this_cluster_takes_an_offset() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let (target, instance) = (wire.create_target("t", 1, &[]), wire.start_instance("id", 60_000));
    assert_eq!(codes(&wire.ask(&instance.add("t", &[0]), 3)), [0]);
    assert_eq!(wire.ask(&instance.end(false), 3).error_code, 0);
    eventually(LIMIT, "the transaction ends without a marker", || {
        (wire.transaction_of(&instance).transaction_state.as_str() == "CompleteAbort").then_some(())
    });
    let producer = imported_producer(0);
    assert_eq!(wire.import(target, 0..1, &[transactional_at(0, producer)]), (0, 1));
    let abort = Instance { id: producer.id.0.into(), epoch: producer.epoch, ..instance }.marker("t", false);
    let ask = |wire: &mut Wire| wire.ask(&abort, 1).markers[0].topics[0].partitions[0].error_code;
    assert_eq!((ask(&mut wire), wire.import(target, 1..1, &[])), (POLICY_VIOLATION, (0, 1)));
    assert_eq!((wire.promote(target), ask(&mut wire)), (0, 0));
    assert_eq!(fetch(&mut wire, "t", 0).last_stable_offset, 2);
}
