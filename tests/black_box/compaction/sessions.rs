//! Tests of fetch sessions whose records a shard has sent ahead to the session before a compaction, and which the
//! client fetches after it.

use harness::requests;
use kafka_protocol::messages::fetch_response::PartitionData;
use records::batch::{self, BatchBuilder, NewRecord};

use super::topic::{Topic, options};
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::load::LIMIT;
use crate::support::session::{LONG_MS, Session, Told, total};
use crate::support::transactional_ids::{Instance, codes};
use crate::support::wire::{FETCH_VERSION, Wire, fetch_request};

fn batch_of(record: NewRecord<'_>) -> BatchBuilder {
    let now_ms = std::time::UNIX_EPOCH.elapsed().expect("it is past").as_millis() as i64;
    BatchBuilder::new(now_ms).with(record)
}

fn keyed_batch(value_bytes: usize) -> BatchBuilder {
    batch_of(NewRecord { key: Some(b"key"), ..NewRecord::value(&vec![7; value_bytes]) })
}

/// Keeps producing, so that compaction runs, until the response to a fetch at offset 2 no longer satisfies `is_stored`.
fn compact_while(wire: &mut Wire, is_stored: impl Fn(&PartitionData) -> bool) {
    eventually(LIMIT, "compaction removes offset 2", || {
        assert_eq!(wire.produce("t", 0, -1, keyed_batch(1).build().into()).error_code, 0);
        let stored = wire.ask(&fetch_request("t", [0], 2, 1 << 20), FETCH_VERSION);
        (!is_stored(&stored.responses[0].partitions[0])).then_some(())
    });
}

fn write_in_transaction(wire: &mut Wire, producer: &Instance, sequence: i32, value_bytes: usize) {
    eventually(LIMIT, "a transaction is open", || (codes(&wire.ask(&producer.add("t", &[0]), 3)) == [0]).then_some(()));
    let batch = producer.make_transactional(keyed_batch(value_bytes), sequence);
    let request = requests::produce("t", 0, -1, batch).with_transactional_id(Some(producer.name.clone()));
    assert_eq!(wire.ask(&request, 9).responses[0].partition_responses[0].error_code, 0);
}

fn has_marker_at(data: &PartitionData, offset: i64) -> bool {
    let mut headers =
        batch::batches(data.records.as_ref().expect("there are some")).map(|it| it.expect("it is valid").0);
    headers.any(|header| header.is_control() && header.base_offset == offset)
}

/// A client drops a producer's records from an aborted transaction's first offset until it sees the marker. If a
/// response listed the transaction without the marker, the client would drop committed records too.
#[test]
fn a_response_lists_no_aborted_transaction_whose_marker_is_gone() {
    let broker = Broker::start_with(options(&[]));
    Topic::create(&broker.bootstrap(), "t", &[("segment.ms", "100")]);
    let mut wire = broker.connect();
    let [aborting, blocking] = ["aborting", "blocking"].map(|name| wire.start_instance(name, 60_000));
    let mut session = Session::new(broker.connect(), "t", [0]);
    session.next.isolation_level = 1;
    session.fetch(0);

    // The open transaction at offset 1 lets the shard deliver the aborted record, but not its marker at offset 2.
    write_in_transaction(&mut wire, &aborting, 0, 1);
    write_in_transaction(&mut wire, &blocking, 0, 1);
    assert_eq!(wire.ask(&aborting.end(false), 3).error_code, 0);
    // These batches are too large to be sent ahead to the session. They also become the producer's last five batches,
    // so compaction no longer keeps its earlier ones.
    (1..=5).for_each(|sequence| write_in_transaction(&mut wire, &aborting, sequence, 100_000));
    [aborting, blocking].iter().for_each(|producer| assert_eq!(wire.ask(&producer.end(true), 3).error_code, 0));
    compact_while(&mut wire, |data| has_marker_at(data, 2));

    session.send(0);
    let data = session.response().responses.remove(0).partitions.remove(0);
    assert!(!has_marker_at(&data, 2));
    assert_eq!(data.aborted_transactions.unwrap_or_default(), []);
}

#[test]
fn a_response_has_no_value_whose_tombstone_is_gone() {
    let broker = Broker::start_with(options(&[]));
    Topic::create(&broker.bootstrap(), "t", &[("segment.ms", "100")]);
    let mut wire = broker.connect();
    let mut session = Session::new(broker.connect(), "t", [0]);
    session.fetch(0);

    // The shard sends the value ahead to the session. The next batch is too large for that, so the tombstone stays
    // behind.
    let deleted = |value| batch_of(NewRecord { key: Some(b"deleted"), value, ..NewRecord::value(b"") });
    for batch in [deleted(Some(b"value")), keyed_batch(100_000), deleted(None)] {
        assert_eq!(wire.produce("t", 0, -1, batch.build().into()).error_code, 0);
    }
    let has_key = |data: &PartitionData| data.records.iter().flat_map(|it| it.windows(7)).any(|it| it == b"deleted");
    compact_while(&mut wire, has_key);

    session.send(0);
    assert!(!has_key(&session.response().responses[0].partitions[0]));
}

#[test]
fn a_fetch_that_waits_behind_an_open_transaction_keeps_what_it_has_read() {
    const PRODUCES: u32 = 20;
    let produce = |wire: &mut Wire| wire.produce("t", 0, -1, keyed_batch(1).build().into()).error_code;
    let mut broker = Broker::start_with(options(&[]));
    Topic::create(&broker.bootstrap(), "t", &[]);
    let mut wire = broker.connect();
    let producer = wire.start_instance("open", 600_000);
    assert_eq!(produce(&mut wire), 0);
    write_in_transaction(&mut wire, &producer, 0, 100_000);
    // A restart empties the log's tail in memory, so the fetch must read from the disk.
    broker.stop(LIMIT);
    broker.launch();
    let mut wire = broker.connect();
    eventually(LIMIT, "the partition has a leader", || (produce(&mut wire) == 0).then_some(()));

    let mut session = Session::new(broker.connect(), "t", [0]);
    session.next.isolation_level = 1;
    session.next.min_bytes = 100_000;
    session.send(LONG_MS);
    let reads = || total(&broker, "chronik_fetch_partitions_total");
    eventually(LIMIT, "the fetch has arrived", || (reads() > 0.0).then_some(()));
    (0..PRODUCES).for_each(|_| assert_eq!(produce(&mut wire), 0));
    assert!(reads() < 1.5 * f64::from(PRODUCES), "{} reads", reads());

    eventually(LIMIT, "the transaction commits", || (wire.ask(&producer.end(true), 3).error_code == 0).then_some(()));
    std::assert_matches!(session.receive()[..], [(0, Told::Records(2..))]);
}
