//! The records inside compressed and large batches: no batch is acknowledged that consumers cannot read.

use bytes::Bytes;
use harness::requests;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ApiVersionsRequest, ProduceRequest};
use records::batch::{BatchBuilder, Compression, HEADER_BYTES, NewRecord};
use records::compression::compress;

use crate::support::broker::{Broker, Options};
use crate::support::load::{Record, create_topic, offsets, read_all};
use crate::support::shared;
use crate::support::wire::{PRODUCE_VERSION, Wire, stored, with_right_crc};

const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_TIMESTAMP: i16 = 32;
const INVALID_RECORD: i16 = 87;
const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
const TIMESTAMP: i64 = 1_690_000_000_000;
const RECORD: NewRecord<'_> = NewRecord { timestamp_delta: 0, key: Some(b"k"), value: Some(b"value"), headers: &[] };

fn builder(count: usize) -> BatchBuilder {
    (0..count).fold(BatchBuilder::new(TIMESTAMP), |batch, _| batch.with(RECORD))
}

/// Uncompressed records with the offset deltas 0, 1, 2 and so on.
fn records(count: usize) -> Vec<u8> {
    builder(count).build().split_off(HEADER_BYTES)
}

/// A batch with a correct checksum whose header announces `count` records, whatever `body` is.
fn batch_of(codec: Compression, count: usize, body: &[u8]) -> Vec<u8> {
    let mut batch = [&builder(count).compression(codec).build()[..HEADER_BYTES], body].concat();
    let length = i32::try_from(batch.len() - 12).expect("a small batch");
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    with_right_crc(batch)
}

fn request(topic: &str, batch: Vec<u8>) -> ProduceRequest {
    requests::produce(topic, 0, -1, batch)
}

fn send(bootstrap: &str, topic: &str, batch: Vec<u8>) -> PartitionProduceResponse {
    Wire::connect(bootstrap).produce(topic, 0, -1, Bytes::from(batch))
}

#[test]
fn unreadable_records_are_refused_and_consumers_reach_the_records_after_them() {
    // The timestamps are old.
    let (bootstrap, topic) = shared::new_topic("records", 1, &[("retention.ms", "-1")]);
    let mut accepted = 0;
    for (codec, count) in CODECS.into_iter().flat_map(|codec| [(codec, 5), (codec, 10_000)]) {
        let good = records(count);
        let whole = compress(codec, &good);
        let wrong = [
            ("a cut stream", whole[..whole.len() - 3].to_vec()),
            ("a cut record", compress(codec, &good[..good.len() - 4])),
            ("a record too few", compress(codec, &records(count - 1))),
            ("a record too many", compress(codec, &records(count + 1))),
            ("a byte after the records", compress(codec, &[&good[..], &[0]].concat())),
            ("all offset deltas 0", compress(codec, &records(1).repeat(count))),
            ("offset deltas from 1", compress(codec, &records(count + 1)[records(1).len()..])),
        ];
        for (name, body) in wrong {
            let code = send(&bootstrap, &topic, batch_of(codec, count, &body)).error_code;
            assert_eq!(code, INVALID_RECORD, "{count} records, {codec:?}: {name}");
        }
        assert_eq!(send(&bootstrap, &topic, batch_of(codec, count, &whole)).error_code, 0);
        accepted += count;
    }
    assert_eq!(read_all(&bootstrap, &topic, 0).len(), accepted);
}

#[test]
fn a_compressed_record_without_a_key_or_from_the_future_is_named() {
    let (bootstrap, topic) = shared::new_topic("records", 1, &[("cleanup.policy", "compact")]);
    let future = NewRecord { timestamp_delta: TIMESTAMP, ..RECORD };
    for codec in CODECS {
        for (record, code) in [(NewRecord::value(b"no key"), INVALID_RECORD), (future, INVALID_TIMESTAMP)] {
            let body = builder(2).with(record).with(RECORD).compression(codec).build().split_off(HEADER_BYTES);
            // The header shows nothing wrong.
            let refusal = send(&bootstrap, &topic, batch_of(codec, 4, &body));
            let named: Vec<i32> = refusal.record_errors.iter().map(|error| error.batch_index).collect();
            assert_eq!((refusal.error_code, named), (code, vec![2]), "{codec:?}");
        }
    }
    assert_eq!(offsets(&bootstrap, &topic, 0), (0, 0));
}

#[test]
fn librdkafka_reads_a_batch_that_was_sent_as_several_gzip_members() {
    let (bootstrap, topic) = shared::new_topic("records", 1, &[]);
    let members: Vec<u8> = records(5).chunks(20).flat_map(|part| compress(Compression::Gzip, part)).collect();
    assert_eq!(send(&bootstrap, &topic, batch_of(Compression::Gzip, 5, &members)).error_code, 0);
    let expected = Record { key: Some(b"k".to_vec()), timestamp_ms: Some(TIMESTAMP), ..Record::of("value") };
    assert_eq!(read_all(&bootstrap, &topic, 0), vec![expected; 5]);
}

/// A batch of one record with a value of this many MiB of zeros. It takes a few KB.
fn zeros(mebibytes: usize) -> Vec<u8> {
    let varint = |number: usize| {
        let digits = (0..5).map(move |index| (number << 1 >> (7 * index)) as u8 & 0x7f);
        digits.enumerate().map(|(index, digit)| if index < 4 { digit | 0x80 } else { digit })
    };
    let value_bytes = mebibytes << 20;
    // Length; attributes, two deltas and a null key; the value's length. After the value, the number of headers.
    let start: Vec<u8> = varint(value_bytes + 10).chain([0, 0, 0, 1]).chain(varint(value_bytes)).collect();
    let frame = |bytes: &[u8]| compress(Compression::Zstd, bytes);
    batch_of(Compression::Zstd, 1, &[frame(&start), frame(&vec![0; 1 << 20]).repeat(mebibytes), frame(&[0])].concat())
}

#[test]
fn batches_that_compress_very_well_use_little_memory_keep_their_order_and_block_no_other_client() {
    const PIPELINED: i64 = 12;
    let broker = Broker::start_with(Options::default().shards(1));
    let bootstrap = broker.bootstrap();
    for topic in ["large", "other"] {
        create_topic(&bootstrap, topic, 1, &[]);
    }
    let (large, small) = (zeros(250), builder(1).compression(Compression::Zstd).build());
    assert_eq!(send(&bootstrap, "other", small.clone()).error_code, 0);
    let before = broker.peak_resident_mib().expect("it runs");

    let (mut wire, mut other) = (Wire::connect(&bootstrap), Wire::connect(&bootstrap));
    let batches = [&large, &small].into_iter().cycle().take(PIPELINED as usize);
    let sent: Vec<i32> = batches.map(|batch| wire.send(&request("large", batch.clone()), PRODUCE_VERSION)).collect();
    let answered_meanwhile = std::thread::scope(|scope| {
        let producer = scope.spawn(|| {
            for (offset, id) in (0..).zip(sent) {
                let answer = &wire.receive::<ProduceRequest>(PRODUCE_VERSION, id).responses[0].partition_responses[0];
                assert_eq!((answer.error_code, answer.base_offset), (0, offset));
            }
        });
        let mut answered = 0;
        while !producer.is_finished() {
            // A refused batch is decompressed, too, but does not wait for the disk.
            let refused = batch_of(Compression::Zstd, 2, &small[HEADER_BYTES..]);
            assert_eq!(other.produce("other", 0, -1, refused.into()).error_code, INVALID_RECORD);
            assert_eq!(other.ask(&ApiVersionsRequest::default(), 0).error_code, 0);
            answered += 1;
        }
        answered
    });
    // Without pauses within a check, the other client would get at most one turn for each batch.
    assert!(answered_meanwhile > PIPELINED, "{answered_meanwhile}");
    assert_eq!(send(&bootstrap, "large", zeros(256)).error_code, MESSAGE_TOO_LARGE);
    assert_eq!(stored(&bootstrap, "large", 0)[16..large.len()], large[16..]);
    let grown = broker.peak_resident_mib().expect("it runs") - before;
    assert!(grown < 64.0, "{grown} MiB");
}

#[test]
fn a_broker_that_trusts_its_producers_reads_only_the_records_that_it_needs() {
    let broker = Broker::start_with(Options::with(&["record.validation.enable=false"]));
    let bootstrap = broker.bootstrap();
    let topics = [
        ("cleanup.policy", "delete", 0),
        ("cleanup.policy", "compact", INVALID_RECORD),
        ("compression.type", "gzip", INVALID_RECORD),
    ];
    for (config, value, code) in topics {
        create_topic(&bootstrap, value, 1, &[(config, value)]);
        assert_eq!(send(&bootstrap, value, batch_of(Compression::Lz4, 5, b"garbage")).error_code, code, "{value}");
    }
}
