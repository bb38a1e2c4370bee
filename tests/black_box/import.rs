//! The broker's side of a takeover: imports at given offsets, and topics that take nothing else until their promotion.
//!
//! Not here: the copier, and the rights that imports need (`auth::imports`).

mod logs;
mod refusals;
mod replicas;

use kafka_protocol::messages::fetch_response::PartitionData;
use model::transaction::Outcome::{Abort, Commit};
use rdkafka::Message;
use rdkafka::error::KafkaError;
use records::batch::{self, BatchHeader, Compression, NewRecord};

use crate::support::broker::{Broker, Options};
use crate::support::commits::commit;
use crate::support::eventually;
use crate::support::imports::*;
use crate::support::load::{self, LIMIT};
use crate::support::session::total;
use crate::support::wire::{FETCH_VERSION, Wire, fetch_request, with_right_crc};

const OFFSET_OUT_OF_RANGE: i16 = 1;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const POLICY_VIOLATION: i16 = 44;
/// An offset that needs several gap batches, and so several segments.
const FAR: i64 = 5_000_000_000;

fn options(settings: &[&str]) -> Options {
    let always = [
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
        "log.retention.check.interval.ms=500",
    ];
    Options::with(&[&always, settings].concat()).shards(2)
}

/// Reads partition 0 with `read_committed`, once it is led.
fn fetch(wire: &mut Wire, topic: &str, offset: i64) -> PartitionData {
    let request = fetch_request(topic, [0], offset, 16 << 20).with_isolation_level(1);
    eventually(LIMIT, "the partition can be read", || {
        Some(wire.ask(&request, FETCH_VERSION).responses.remove(0).partitions.remove(0)).filter(|it| it.error_code == 0)
    })
}

/// The offsets of the committed records that librdkafka reads from partition 0.
fn read(broker: &Broker, topic: &str, from: i64) -> Vec<i64> {
    let settings = [("isolation.level", "read_committed"), ("enable.partition.eof", "true")];
    let (consumer, mut offsets) = (load::reader_with(&broker.bootstrap(), topic, 0, from, &settings), Vec::new());
    eventually(LIMIT, "the consumer reaches the end", || {
        loop {
            match consumer.poll(LIMIT)? {
                Ok(message) => offsets.push(message.offset()),
                Err(error) => break matches!(error, KafkaError::PartitionEOF(_)).then_some(()),
            }
        }
    });
    offsets
}

/// What Kafka's compaction leaves of a batch that it must keep.
fn emptied(batch: &[u8]) -> Vec<u8> {
    let (header, mut empty) = (BatchHeader::parse(batch).expect("a batch"), Vec::new());
    BatchHeader { record_count: 0, base_timestamp: -1, ..header }.write(&[], &mut empty);
    empty
}

#[test]
fn batches_are_stored_as_the_source_has_them_whatever_the_topic_demands_of_producers() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let configs = [
        ("compression.type", "gzip"),
        ("max.message.bytes", "100"),
        ("message.timestamp.type", "LogAppendTime"),
        ("message.timestamp.before.max.ms", "1"),
    ];
    let target = wire.create_target("t", 1, &configs);
    let (value, producer) = (NewRecord::value(b"value"), imported_producer(0));
    let mut without_max_timestamp = record_at(2);
    without_max_timestamp[35..43].fill(0xff);
    let mut sent = [
        batch_at(0, LONG_AGO_MS).with(NewRecord::value(&vec![7; 3 << 20])).build(),
        batch_at(1, LONG_AGO_MS).attributes(0x08).with(value).build(),
        with_right_crc(without_max_timestamp),
        batch_at(3, i64::MAX / 2).compression(Compression::Zstd).with(value).build(),
        batch_at(4, LONG_AGO_MS).producer(producer.id, 0, 50).with(value).build(),
        batch_at(5, LONG_AGO_MS).producer(producer.id, 0, 99).with(value).build(),
    ];
    assert_eq!(wire.import(target, 0..6, &sent), (0, 6));
    for (offset, batch) in (0..).zip(&mut sent) {
        batch::assign(batch, offset, model::LeaderEpoch(0));
        assert!(fetch(&mut wire, "t", offset).records.is_some_and(|stored| stored.starts_with(batch)), "{offset}");
    }
    eventually(LIMIT, "the records are counted", || {
        (total(&broker, "chronik_produce_records_total") == 6.0).then_some(())
    });
}

#[test]
fn pipelined_imports_keep_their_order_on_every_shard_and_a_repeated_one_changes_nothing() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let target = wire.create_target("t", 8, &[]);
    let round = |n: i64| target.import((0..8).map(|index| (index, 10 * n..10 * n + 10, record_at(10 * n + 4))));
    let rounds = [(0, 0, 10), (1, 0, 20), (1, OFFSET_OUT_OF_RANGE, 20), (3, OFFSET_OUT_OF_RANGE, 20), (2, 0, 30)];
    let sent = rounds.map(|(n, ..)| wire.send(&round(n), 13));
    for (id, (_, code, end)) in sent.into_iter().zip(rounds) {
        let response = wire.receive::<kafka_protocol::messages::ProduceRequest>(13, id);
        let partitions = response.responses[0].partition_responses.iter();
        let outcomes = Vec::from_iter(partitions.map(|it| (it.index, it.error_code, it.base_offset)));
        assert_eq!(outcomes, Vec::from_iter((0..8).map(|index| (index, code, end))));
    }
    assert_eq!(read(&broker, "t", 0), [4, 14, 24]);
    let mut coordinator = Wire::to_coordinator(&broker.bootstrap(), "g");
    assert_eq!(coordinator.commit(&commit("g", "t", 0..1, 15, "")), 0);
    assert_eq!(coordinator.committed("g", "t"), Ok(15));
}

#[test]
fn aborted_transactions_are_listed_by_their_first_offsets() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let target = wire.create_target("t", 1, &[]);
    let [outer, inner] = [0, 1].map(imported_producer);
    let nested = [
        transactional_at(0, outer),
        transactional_at(1, inner),
        marker_at(2, inner, Abort),
        marker_at(3, outer, Abort),
    ];
    assert_eq!(wire.import(target, 0..4, &nested), (0, 4));
    let aborted = fetch(&mut wire, "t", 0).aborted_transactions.unwrap();
    assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.first_offset)), [0, 1]);
}

#[test]
fn a_transaction_whose_batches_are_deleted_stays_forgotten_after_a_crash() {
    let mut broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let target = wire.create_target("t", 1, &[]);
    assert_eq!(wire.import(target, 0..9, &[transactional_at(0, imported_producer(0)), record_at(8)]), (0, 9));
    assert_eq!(wire.trim(target, 1), (0, 1));
    broker.kill();
    broker.launch();
    assert_eq!(read(&broker, "t", 1), [8]);
}

#[test]
fn imported_markers_end_imported_transactions() {
    let mut broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let (target, [a, b, c]) = (wire.create_target("t", 1, &[]), [0, 1, 2].map(imported_producer));
    let batches = [
        emptied(&marker_at(0, c, Commit)),
        transactional_at(1, a),
        transactional_at(2, b),
        marker_at(5, a, Abort),
        emptied(&record_at(6)),
        record_at(7),
    ];
    assert_eq!(wire.import(target, 0..8, &batches), (0, 8));
    assert_eq!(fetch(&mut wire, "t", 0).last_stable_offset, 2);
    assert_eq!(wire.import(target, 8..9, &[marker_at(8, b, Commit)]), (0, 9));
    broker.kill();
    broker.launch();
    assert_eq!([read(&broker, "t", 0), read(&broker, "t", 5)], [vec![2, 7], vec![7]]);
}
