//! Tests of the records that shards send ahead to a fetch session, before the client asks for them.

use kafka_protocol::ResponseError::OffsetOutOfRange;
use kafka_protocol::messages::FetchRequest;

use super::{PARTITIONS, produce, start};
use crate::support::session::Told::{Error, Records};
use crate::support::session::{LONG_MS, total};
use crate::support::wire::{FETCH_VERSION, batch, fetch_request};

#[test]
fn full_fetches_list_all_partitions_in_their_order_and_read_only_the_changed_ones() {
    let (broker, mut wire, _) = start();
    let mut consumer = broker.connect();
    let mut request = fetch_request("t", 0..PARTITIONS, 0, 1 << 20).with_max_wait_ms(0);
    consumer.ask(&request, FETCH_VERSION);
    let before = total(&broker, "chronik_fetch_partitions_total");
    for changed in 0..PARTITIONS {
        produce(&mut wire, changed);
        request.topics[0].partitions.rotate_left(5);
        let listed = consumer.ask(&request, FETCH_VERSION).responses.remove(0).partitions;
        assert_eq!(listed.len(), PARTITIONS as usize);
        for (asked, data) in request.topics[0].partitions.iter_mut().zip(listed) {
            assert_eq!(data.partition_index, asked.partition);
            assert_eq!(data.high_watermark, i64::from(asked.partition <= changed));
            assert_eq!(data.records.is_some_and(|it| !it.is_empty()), asked.partition == changed);
            asked.fetch_offset = data.high_watermark;
        }
    }
    let looked_at = total(&broker, "chronik_fetch_partitions_total") - before;
    assert!(looked_at <= f64::from(3 * PARTITIONS), "{looked_at} partitions for one record in each");
}

#[test]
fn records_count_once_when_they_are_sent_however_long_a_fetch_gathers_them() {
    let (broker, mut wire, _idle_session) = start();
    let large = batch(&[&[7; 9_000]]);
    let bytes = 3 * PARTITIONS * i32::try_from(large.len()).expect("small");
    let request = fetch_request("t", 0..PARTITIONS, 0, 1 << 20).with_min_bytes(bytes).with_max_wait_ms(LONG_MS);
    let mut consumer = broker.connect();
    let sent = consumer.send(&request, FETCH_VERSION);
    for number in 0..3 * PARTITIONS {
        assert_eq!(wire.produce("t", number % PARTITIONS, -1, large.clone()).error_code, 0);
    }
    for data in consumer.receive::<FetchRequest>(FETCH_VERSION, sent).responses.remove(0).partitions {
        let records = data.records.expect("there are some");
        let offsets = records::batch::batches(&records).map(|batch| batch.expect("it is valid").0.base_offset);
        assert_eq!(Vec::from_iter(offsets), [0, 1, 2]);
    }
    let counted = || total(&broker, "chronik_topic_out_bytes_total") == f64::from(bytes);
    super::eventually(super::LIMIT, "the metrics list the topic", || counted().then_some(()));
}

#[test]
fn delivered_records_give_way_to_deletions_limits_and_seeks() {
    let (_broker, mut wire, mut session) = start();
    (0..2).for_each(|_| produce(&mut wire, 0));
    assert_eq!(wire.delete_records("t", &[1]), 0);
    assert_eq!(session.fetch(0), [(0, Error(OffsetOutOfRange.code()))]);
    session.seek(0, 1);
    session.next.min_bytes = 100_000;
    session.send(LONG_MS);
    assert_eq!(wire.delete_records("t", &[2]), 0);
    assert_eq!(session.receive(), [(0, Error(OffsetOutOfRange.code()))]);
    session.forget(0);

    (0..3).for_each(|_| produce(&mut wire, 1));
    session.next.max_bytes = 1;
    assert_eq!(session.fetch(0), [(1, Records(1))]);
    session.forget(1);

    (0..3).for_each(|_| produce(&mut wire, 2));
    session.seek(2, 2);
    assert_eq!(session.fetch(0), [(2, Records(3))]);
}
