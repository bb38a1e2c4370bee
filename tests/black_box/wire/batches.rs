//! Record batches with wrong fields.

use bytes::Bytes;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use model::ProducerId;
use rdkafka::Offset;
use rdkafka::consumer::Consumer;
use records::batch::{BatchBuilder, Compression as Codec, NewRecord};

use crate::support::load::{LIMIT, at_offset, create_topic, offsets, read_all, reader};
use crate::support::wire::{Wire, batch, stored, stored_codecs, with_right_crc};
use crate::support::{fresh_name, shared};

/// The length of a record batch without its records.
const HEADER_BYTES: usize = 61;
const CORRUPT_MESSAGE: i16 = 2;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_TIMESTAMP: i16 = 32;

/// Sends one batch. Returns the error code; `None`: the broker closed the connection instead.
fn outcome(bootstrap: &str, topic: &str, batch: Vec<u8>) -> Option<i16> {
    let partition = response(bootstrap, topic, batch)?;
    assert_eq!(partition.error_code == 0, partition.base_offset >= 0, "an error never carries an offset");
    Some(partition.error_code)
}

fn response(bootstrap: &str, topic: &str, batch: Vec<u8>) -> Option<PartitionProduceResponse> {
    Wire::connect(bootstrap).try_produce(topic, 0, -1, Bytes::from(batch))
}

#[test]
fn a_batch_with_any_bit_flipped_is_refused() {
    let (bootstrap, topic) = shared::new_topic("flip", 1, &[]);
    let good = batch(&[b"first", b"second"]);
    for at in 0..good.len() {
        let mut spoiled = good.to_vec();
        spoiled[at] ^= 1 << (at % 8);
        let code = outcome(&bootstrap, &topic, spoiled);
        match at {
            // The broker sets the base offset and the leader epoch. It may ignore or refuse a producer's values for
            // them.
            0..=7 | 12..=15 => {}
            HEADER_BYTES.. => assert_eq!(code, Some(CORRUPT_MESSAGE), "byte {at}"),
            // A field with an impossible value is refused before the checksum is verified.
            _ => assert_ne!(code, Some(0), "byte {at}"),
        }
    }
    assert_only_whole_batches(&bootstrap, &topic);
}

#[test]
fn a_batch_whose_fields_disagree_is_refused_though_its_checksum_is_right() {
    let (bootstrap, topic) = shared::new_topic("lies", 1, &[]);
    let good = batch(&[b"first", b"second"]).to_vec();
    let spoil = |at: usize, bytes: &[u8]| {
        let mut spoiled = good.clone();
        spoiled[at..at + bytes.len()].copy_from_slice(bytes);
        with_right_crc(spoiled)
    };
    let lies = [
        ("an unknown codec", spoil(21, &7_i16.to_be_bytes())),
        ("a control batch", spoil(21, &0x20_i16.to_be_bytes())),
        ("a last offset delta beyond the count", spoil(23, &7_i32.to_be_bytes())),
        ("a last offset delta below the count", spoil(23, &0_i32.to_be_bytes())),
        ("a negative last offset delta", spoil(23, &(-1_i32).to_be_bytes())),
        ("a count beyond the records", spoil(57, &3_i32.to_be_bytes())),
        ("no records", spoil(57, &0_i32.to_be_bytes())),
        ("a negative count", spoil(57, &(-2_i32).to_be_bytes())),
        ("a count of two billion", spoil(57, &i32::MAX.to_be_bytes())),
        ("half a record", with_right_crc(shortened(&good, 3))),
        ("nothing but a header", with_right_crc(shortened(&good, good.len() - 61))),
        ("magic 1", spoil(16, &[1])),
        ("magic 3", spoil(16, &[3])),
    ];
    for (name, batch) in lies {
        let code = outcome(&bootstrap, &topic, batch);
        assert_ne!(code, Some(0), "{name}");
    }
    assert_eq!(offsets(&bootstrap, &topic, 0), (0, 0));
    assert_eq!(outcome(&bootstrap, &topic, good), Some(0));
}

/// Removes the last `by` bytes of a batch and adjusts its length field to match.
fn shortened(batch: &[u8], by: usize) -> Vec<u8> {
    let mut batch = batch[..batch.len() - by].to_vec();
    let length = i32::try_from(batch.len() - 12).expect("a small batch");
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch
}

/// The response names the refused records (KIP-467), so that the producer fails only these.
#[test]
fn a_refusal_names_the_records_that_are_too_old() {
    let (bootstrap, topic) = shared::new_topic("old", 1, &[("message.timestamp.before.max.ms", "1000")]);
    let old = batch(&[b"first", b"second"]).to_vec();
    let refusal = response(&bootstrap, &topic, old).expect("a response");
    let records: Vec<i32> = refusal.record_errors.iter().map(|error| error.batch_index).collect();
    assert_eq!((refusal.error_code, &records[..]), (INVALID_TIMESTAMP, &[0, 1][..]));
}

/// Asserts that only complete copies of the good batch were stored.
fn assert_only_whole_batches(bootstrap: &str, topic: &str) {
    let records = read_all(bootstrap, topic, 0);
    for pair in records.chunks(2) {
        let values: Vec<&[u8]> = pair.iter().map(|record| record.value.as_deref().expect("a value")).collect();
        assert_eq!(values, [&b"first"[..], b"second"]);
    }
}

/// Older sarama clients leave the max timestamp in the batch header unset. Retention and lookups by timestamp depend on
/// that field.
#[test]
fn the_broker_adds_a_missing_max_timestamp_to_a_batch() {
    let (bootstrap, topic) = shared::new_topic("untimed", 1, &[]);
    let good = batch(&[b"first", b"second"]);
    let mut untimed = good.to_vec();
    untimed[35..43].copy_from_slice(&(-1_i64).to_be_bytes());
    assert_eq!(outcome(&bootstrap, &topic, with_right_crc(untimed)), Some(0));
    let stored = stored(&bootstrap, &topic, 0);
    // The stored batch equals what a correct client would send, apart from the base offset and the leader epoch, which
    // the broker sets.
    assert_eq!((&stored[8..12], &stored[16..]), (&good[8..12], &good[16..]));
}

#[test]
fn records_of_a_log_append_time_topic_get_their_append_time() {
    let (bootstrap, topic) = (shared::bootstrap(), fresh_name("append-time"));
    // A `LogAppendTime` topic ignores both the producer's timestamps (here from 2023) and the timestamp limits.
    let configs = [("message.timestamp.type", "LogAppendTime"), ("message.timestamp.before.max.ms", "1000")];
    create_topic(&bootstrap, &topic, 1, &configs);
    // The batch has a producer id and a sequence number, so that the broker recognizes the second request as a
    // duplicate.
    let sent = compressed(Codec::Gzip, &[b"first", b"second"]).producer(ProducerId(7), 0, 0).build();
    let before = now_ms();
    let answer = response(&bootstrap, &topic, sent.clone()).expect("a response");
    assert_eq!((answer.error_code, answer.base_offset), (0, 0));
    let time = answer.log_append_time_ms;
    assert!((before..=now_ms()).contains(&time), "{time}");
    let again = response(&bootstrap, &topic, sent).expect("a response");
    assert_eq!((again.error_code, again.base_offset, again.log_append_time_ms), (0, 0, time), "a duplicate");
    let times: Vec<Option<i64>> = read_all(&bootstrap, &topic, 0).iter().map(|record| record.timestamp_ms).collect();
    assert_eq!(times, [Some(time); 2]);
    let client = reader(&bootstrap, &topic, 0, 0);
    let found = |time: i64| {
        let wanted = at_offset(&topic, 0, time);
        client.offsets_for_times(wanted, LIMIT).expect("an answer").elements()[0].offset()
    };
    assert_eq!((found(time), found(time + 1)), (Offset::Offset(0), Offset::End));
}

/// A batch with timestamps from 2023.
fn compressed(codec: Codec, values: &[&[u8]]) -> BatchBuilder {
    let batch = BatchBuilder::new(1_690_000_000_000).compression(codec);
    values.iter().fold(batch, |batch, value| batch.with(NewRecord::value(value)))
}

fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    i64::try_from(since.as_millis()).expect("before the year 292 million")
}

#[test]
fn the_broker_stores_batches_with_the_compression_type_of_the_topic() {
    let (bootstrap, codecs) = (shared::bootstrap(), ["uncompressed", "gzip", "snappy", "lz4", "zstd"]);
    for (number, codec) in (0..).zip(codecs) {
        let topic = fresh_name(codec);
        create_topic(&bootstrap, &topic, 1, &[("compression.type", codec), ("max.message.bytes", "2000")]);
        for sent in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let batch = compressed(sent, &[b"first", b"second"]).build();
            let answer = response(&bootstrap, &topic, batch).expect("a response");
            assert_eq!((answer.error_code, answer.log_append_time_ms), (0, -1), "{codec} {sent:?}");
        }
        assert_eq!(stored_codecs(&bootstrap, &topic, 0), [number; 5], "{codec}");
        assert_only_whole_batches(&bootstrap, &topic);
        // This batch is too large only if it is stored uncompressed.
        let zeros = compressed(Codec::Zstd, &[&[0; 5000]]).build();
        let expected = if number == 0 { MESSAGE_TOO_LARGE } else { 0 };
        assert_eq!(outcome(&bootstrap, &topic, zeros), Some(expected), "{codec}");
    }
}
