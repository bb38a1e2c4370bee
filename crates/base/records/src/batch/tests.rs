//! What a valid batch is, and what a producer may send.

use super::*;
use crate::Records;
use crate::compression::{Codec, Decoder, compress};

const LIMITS: ProducedLimits = ProducedLimits {
    batch_bytes_max: 1 << 20,
    timestamp_min: 1_000,
    timestamp_max: 9_000,
    needs_keys: false,
    is_log_append_time: false,
    is_transactional: false,
};
const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

fn check(batch: &[u8], limits: &ProducedLimits) -> Result<Checked, ProducedError> {
    let produced = Produced::new(batch, limits)?;
    let checked = RecordCheck::new(produced, &mut Decoder::default(), 100 << 20)?.finish();
    if produced.is_quick_to_check() {
        assert_eq!(produced.check_quickly(), checked);
        assert_eq!(accept_but_crc(batch, limits), checked.as_ref().ok().map(|checked| checked.header));
    }
    checked
}

fn validate_produced(batch: &[u8], limits: &ProducedLimits) -> Result<BatchHeader, ProducedError> {
    check(batch, limits).map(|checked| checked.header)
}

fn three() -> BatchBuilder {
    let headers = [("trace", Some(&b"1"[..])), ("empty", None)];
    BatchBuilder::new(5_000)
        .with(NewRecord { key: Some(b"k"), value: Some(b"first"), ..NewRecord::default() })
        .with(NewRecord { timestamp_delta: 70, value: Some(b"second"), headers: &headers, ..NewRecord::default() })
        .with(NewRecord { timestamp_delta: 7, key: Some(b"gone"), ..NewRecord::default() })
}

#[test]
fn a_check_finds_the_size_without_compression() {
    for codec in CODECS {
        let checked = check(&three().compression(codec).build(), &LIMITS).expect("it is valid");
        assert_eq!(checked.uncompressed_bytes, three().build().len(), "{codec:?}");
    }
}

/// Replaces some bytes of the batch and recomputes its checksum.
fn patched(mut batch: Vec<u8>, at: usize, bytes: &[u8]) -> Vec<u8> {
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    let crc = crc32c::crc32c(&batch[CRC_START..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// The expected bytes follow Kafka's documentation, and match what Kafka 4.3's library writes for these records.
#[test]
fn a_batch_has_the_same_bytes_as_in_kafka() {
    let batch = BatchBuilder::new(1_700_000_000_000)
        .at(3, LeaderEpoch(7))
        .producer(ProducerId(9), 1, 4)
        .with(NewRecord { key: Some(b"k"), value: Some(b"v"), headers: &[("h", Some(b"x"))], ..NewRecord::default() })
        .with(NewRecord { timestamp_delta: 5, value: Some(b""), ..NewRecord::default() })
        .build();
    let hex: String = batch.iter().map(|byte| format!("{byte:02x}")).collect();
    let golden = concat!(
        "00000000000000030000004500000007026fff2c0d",
        "0000000000010000018bcfe568000000018bcfe5680500000000000000090001000000040000000218",
        "000000026b027602026802780c000a02010000",
    );
    assert_eq!(hex, golden);
}

#[test]
fn validation_finds_every_flipped_bit_except_in_offset_and_leader_epoch() {
    let batch = three().build();
    let header = validate(&batch).unwrap();
    for (byte, bit) in (0..batch.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
        let mut flipped = batch.clone();
        flipped[byte] ^= 1 << bit;
        let is_place = byte < 8 || (12..16).contains(&byte);
        match validate(&flipped) {
            Ok(other) => assert!(is_place && other != header, "byte {byte} bit {bit}"),
            Err(_) => assert!(!is_place, "byte {byte} bit {bit}"),
        }
    }
}

#[test]
fn a_batch_cut_at_any_byte_is_truncated() {
    let batch = three().compression(Compression::Zstd).build();
    for have in 0..batch.len() {
        let need = if have < HEADER_BYTES { HEADER_BYTES } else { batch.len() };
        assert_eq!(validate(&batch[..have]), Err(BatchError::Truncated { have, need }));
    }
}

#[test]
fn assigning_an_offset_and_leader_epoch_keeps_the_checksum_valid() {
    let mut batch = three().build();
    assign(&mut batch, i64::MAX - 1, LeaderEpoch(12));
    let header = validate(&batch).unwrap();
    assert_eq!((header.base_offset, header.leader_epoch), (i64::MAX - 1, LeaderEpoch(12)));
    // No log has such an offset, but a producer may send it.
    assert_eq!(header.end_offset(), i64::MAX);
}

/// The iterator follows each batch's length field, and does not stop after the first batch.
#[test]
fn the_iterator_returns_all_batches_up_to_the_first_invalid_one() {
    let mut log = Vec::new();
    let mut starts = Vec::new();
    for (number, codec) in CODECS.into_iter().enumerate() {
        starts.push(log.len());
        log.extend(three().compression(codec).at(3 * number as i64, LeaderEpoch(0)).build());
    }
    let end = log.len();
    log.extend([0; 100]);
    let mut iterator = batches(&log);
    for (number, start) in starts.iter().enumerate() {
        assert_eq!(iterator.position(), *start);
        let (header, bytes) = iterator.next().unwrap().unwrap();
        assert_eq!((header.base_offset, bytes.len()), (3 * number as i64, header.batch_bytes));
    }
    assert_eq!(iterator.next(), Some(Err(BadBatch { position: end, error: BatchError::Magic(0) })));
    assert_eq!(iterator.next(), None);
    assert!(batches(&[]).next().is_none());
}

#[test]
fn valid_produced_batches_are_accepted_in_every_codec() {
    for codec in CODECS {
        let batch = three().compression(codec).producer(ProducerId(1), 0, 0).build();
        assert_eq!(validate_produced(&batch, &LIMITS).unwrap().compression(), Ok(codec));
    }
    let timeless = BatchBuilder::new(-1).with(NewRecord::value(b"x")).build();
    assert_eq!(validate_produced(&timeless, &LIMITS).unwrap().max_timestamp, -1);
}

/// The batch as it is stored, and its header as it is read back.
fn stored(batch: &[u8]) -> (Vec<u8>, BatchHeader) {
    let header = validate_produced(batch, &LIMITS).unwrap();
    let mut stored = batch.to_vec();
    correct(&mut stored, &header);
    assert_eq!(validate(&stored), Ok(header));
    (stored, header)
}

/// sarama before 1.45.1 sends such batches.
#[test]
fn a_wrong_max_timestamp_is_corrected_from_the_records_in_every_codec() {
    for codec in CODECS {
        let right = three().compression(codec).build();
        let (kept, header) = stored(&right);
        assert_eq!((&kept[..], header.max_timestamp), (&right[..], 5_070), "{codec:?}: nothing to correct");
        assert_eq!(stored(&patched(right.clone(), 35, &[0xff; 8])).0, right, "{codec:?}: -1");
        assert_eq!(stored(&patched(right.clone(), 35, &4_999_i64.to_be_bytes())).0, right, "{codec:?}: too early");
        for wrong in [5_000_i64, 8_000] {
            assert_eq!(stored(&patched(right.clone(), 35, &wrong.to_be_bytes())).0, right, "{codec:?}: {wrong}");
        }
    }
}

#[test]
fn a_produced_batch_with_log_append_time_is_stored_with_create_time() {
    for codec in CODECS {
        let right = three().compression(codec).build();
        assert_eq!(stored(&patched(right.clone(), 22, &[0x08 | codec as u8])).0, right, "{codec:?}");
    }
}

#[test]
fn a_corrected_max_timestamp_keeps_to_the_limits() {
    let late = patched(three().compression(Compression::Gzip).build(), 35, &[0xff; 8]);
    let limits = ProducedLimits { timestamp_max: 5_069, ..LIMITS };
    std::assert_matches!(validate_produced(&late, &limits), Err(ProducedError::Timestamp { timestamp: 5_070, .. }));
}

/// The header of [`three`], followed by these bytes.
fn with_records(codec: Compression, records: &[u8]) -> Vec<u8> {
    let mut batch = Vec::new();
    validate(&three().compression(codec).build()).unwrap().write(records, &mut batch);
    batch
}

#[test]
fn malformed_records_are_refused_in_every_codec() {
    let good = three().build().split_off(HEADER_BYTES);
    let with = |at: usize, byte: u8| [&good[..at], &[byte], &good[at + 1..]].concat();
    let last = good.len() - 11;
    let wrong = [
        ("a cut record", good[..good.len() - 1].to_vec(), 2),
        ("a missing record", good[..last].to_vec(), 2),
        ("no record", Vec::new(), 0),
        ("a byte too many", [&good[..], &[0]].concat(), 3),
        ("a record too many", [&good[..], &good[last..]].concat(), 3),
        ("a first offset of 1", with(3, 2), 0),
        ("an offset twice", with(last + 3, 2), 2),
        ("a value length of -2", with(good.len() - 2, 3), 2),
    ];
    for (codec, limits) in CODECS.into_iter().flat_map(|codec| [(codec, LIMITS), (codec, APPEND_TIME)]) {
        assert!(check(&with_records(codec, &compress(codec, &good)), &limits).is_ok());
        for (name, records, index) in &wrong {
            let error = check(&with_records(codec, &compress(codec, records)), &limits).unwrap_err();
            assert!(matches!(error, ProducedError::Records(_)), "{codec:?}, {name}: {error}");
            assert_eq!(error.records(), [*index], "{codec:?}, {name}: {error}");
        }
    }
}

#[test]
fn gzip_with_several_members_must_be_recompressed() {
    let records = three().build().split_off(HEADER_BYTES);
    for (size, expected) in [(records.len(), false), (20, true)] {
        let members: Vec<u8> = records.chunks(size).flat_map(|part| compress(Compression::Gzip, part)).collect();
        let checked = check(&with_records(Compression::Gzip, &members), &LIMITS).unwrap();
        assert_eq!(checked.must_be_recompressed, expected);
    }
}

#[test]
fn a_batch_that_is_too_large_for_compaction_is_refused_only_by_a_compacted_topic() {
    let zeros = vec![0; DECOMPRESSED_BYTES_MAX];
    let record = NewRecord { key: Some(b"k"), ..NewRecord::value(&zeros) };
    let batch = BatchBuilder::new(5_000).compression(Compression::Zstd).with(record).build();
    assert!(check(&batch, &LIMITS).is_ok());
    let refused = check(&batch, &ProducedLimits { needs_keys: true, ..LIMITS });
    assert_eq!(refused, Err(ProducedError::TooLargeDecompressed { max: DECOMPRESSED_BYTES_MAX }));
}

#[test]
fn a_trusted_batch_is_read_only_for_its_keys_or_its_max_timestamp() {
    let batch = three().compression(Compression::Zstd).build();
    let must_be_read = |batch: &[u8], limits| Produced::new(batch, &limits).unwrap().must_be_read();
    assert!(!must_be_read(&batch, LIMITS));
    assert!(must_be_read(&batch, ProducedLimits { needs_keys: true, ..LIMITS }));
    assert!(must_be_read(&patched(batch.clone(), 35, &[0xff; 8]), LIMITS));
    assert_eq!(Produced::new(&batch, &LIMITS).unwrap().trusted(), validate_produced(&batch, &LIMITS));
    let early = ProducedLimits { timestamp_max: 5_069, ..LIMITS };
    std::assert_matches!(Produced::new(&batch, &early).unwrap().trusted(), Err(ProducedError::Timestamp { .. }));
}

/// Older releases stored such headers: the maximum is then taken to be the first record's timestamp.
#[test]
fn a_stored_header_without_max_timestamp_uses_the_first_timestamp() {
    let old = patched(three().build(), 35, &[0xff; 8]);
    assert_eq!(validate(&old).unwrap().max_timestamp, 5_000);
    assert!(understates_max_timestamp(&old) && !understates_max_timestamp(&three().build()));
}

#[test]
fn invalid_produced_batches_are_refused_with_the_matching_error() {
    let good = three().build();
    let refusal = |batch: &[u8]| validate_produced(batch, &LIMITS).unwrap_err();
    let two = [three().build(), three().build()].concat();
    assert_eq!(refusal(&two), ProducedError::Several(good.len()));
    assert_eq!(refusal(&[]), ProducedError::Batch(BatchError::Truncated { have: 0, need: HEADER_BYTES }));
    assert_eq!(refusal(&patched(good.clone(), 16, &[1])), ProducedError::Batch(BatchError::Magic(1)));
    // A message of magic 0 may be shorter than a header of magic 2.
    let short = [&[0; 8][..], &[0, 0, 0, 15], &[0; 15]].concat();
    assert_eq!(refusal(&short), ProducedError::Batch(BatchError::Magic(0)));
    assert_eq!(refusal(&patched(good.clone(), 22, &[5])), ProducedError::Batch(BatchError::Codec(5)));
    assert_eq!(refusal(&patched(good.clone(), 8, &[0xff; 4])), ProducedError::Batch(BatchError::Length(-1)));
    assert_eq!(refusal(&patched(good.clone(), 8, &[0, 0, 0, 48])), ProducedError::Batch(BatchError::Length(48)));
    std::assert_matches!(refusal(&patched(good.clone(), 57, &[0; 4])), ProducedError::Gaps { record_count: 0, .. });
    std::assert_matches!(
        refusal(&patched(good.clone(), 57, &[0, 0, 0, 2])),
        ProducedError::Gaps { record_count: 2, .. }
    );
    let more = patched(good.clone(), 57, &[0, 0, 0, 4]);
    std::assert_matches!(refusal(&more), ProducedError::Batch(BatchError::Count { record_count: 4, .. }));
    let extremes = [0x7f, 0xff, 0xff, 0xff];
    let most = patched(patched(good.clone(), 57, &extremes), 23, &extremes);
    std::assert_matches!(refusal(&most), ProducedError::Gaps { record_count: i32::MAX, last_offset_delta: i32::MAX });
    assert_eq!(refusal(&patched(good.clone(), 22, &[0x20])), ProducedError::Control);
    let with_id = |batch: &[u8]| Produced::new(batch, &ProducedLimits { is_transactional: true, ..LIMITS }).err();
    let transactional = BatchBuilder::new(5_000).attributes(0x10).with(NewRecord::value(b"v"));
    assert_eq!(with_id(&good), Some(ProducedError::NotTransactional));
    assert_eq!(with_id(&transactional.build()), Some(ProducedError::Producer(-1)));
    assert_eq!(
        with_id(&transactional.clone().producer(ProducerId(1), 0, -1).build()),
        Some(ProducedError::Producer(1))
    );
    assert_eq!(with_id(&transactional.producer(ProducerId(1), 0, 0).build()), None);
    assert_eq!(refusal(&patched(good.clone(), 22, &[0x10])), ProducedError::Transactional);
    let untimed = patched(patched(good.clone(), 22, &[0x08]), 35, &[0xff; 8]);
    assert_eq!(refusal(&untimed), ProducedError::LogAppendTime);
    assert_eq!(refusal(&three().producer(ProducerId(7), 0, -1).build()), ProducedError::Producer(7));
    assert_eq!(refusal(&three().producer(ProducerId(7), -1, 0).build()), ProducedError::Producer(7));
    let mut flipped = good.clone();
    flipped[70] ^= 1;
    std::assert_matches!(refusal(&flipped), ProducedError::Batch(BatchError::Crc { .. }));
    let small = ProducedLimits { batch_bytes_max: good.len() - 1, ..LIMITS };
    let too_large = ProducedError::TooLarge { bytes: good.len(), max: good.len() - 1 };
    assert_eq!(validate_produced(&good, &small), Err(too_large));
    let exact = ProducedLimits { batch_bytes_max: good.len(), timestamp_min: 5_000, timestamp_max: 5_070, ..LIMITS };
    assert!(validate_produced(&good, &exact).is_ok());
    for limits in [ProducedLimits { timestamp_min: 5_001, ..exact }, ProducedLimits { timestamp_max: 5_069, ..exact }] {
        std::assert_matches!(validate_produced(&good, &limits), Err(ProducedError::Timestamp { .. }));
    }
}

#[test]
fn a_refusal_lists_the_invalid_records() {
    for codec in CODECS {
        let batch = three().compression(codec).build();
        let refused = |limits: ProducedLimits| check(&batch, &limits).unwrap_err().records().to_vec();
        assert_eq!(refused(ProducedLimits { timestamp_max: 5_069, ..LIMITS }), [1]);
        assert_eq!(refused(ProducedLimits { timestamp_min: 5_008, ..LIMITS }), [0, 2]);
        assert_eq!(refused(ProducedLimits { timestamp_min: 6_000, ..LIMITS }), [0, 1, 2]);
        assert_eq!(refused(ProducedLimits { needs_keys: true, ..LIMITS }), [1], "the second has no key");
        assert_eq!(refused(ProducedLimits { batch_bytes_max: 1, ..LIMITS }), [], "it is the batch");
    }
    let batch = (0..2000).fold(BatchBuilder::new(5_000), |batch, _| batch.with(NewRecord::value(b"x"))).build();
    let error = check(&batch, &ProducedLimits { needs_keys: true, ..LIMITS }).unwrap_err();
    assert_eq!(error, ProducedError::NoKey((0..1000).collect()));
    // Neither timestamp in the header shows that a record in the middle is too old.
    let old = three().with(NewRecord { timestamp_delta: -4_500, ..NewRecord::default() }).build();
    assert_eq!(check(&old, &LIMITS).unwrap_err().records(), [3]);
}

const APPEND_TIME: ProducedLimits = ProducedLimits { is_log_append_time: true, ..LIMITS };

/// The producer's own timestamps are ignored, so a batch is accepted even if the producer's clock is wrong.
#[test]
fn log_append_time_sets_all_record_timestamps_to_the_append_time() {
    for (codec, now_ms) in CODECS.into_iter().flat_map(|codec| [(codec, 4_000), (codec, 90_000)]) {
        let mut batch = three().compression(codec).build();
        let limits = ProducedLimits { timestamp_max: 0, ..APPEND_TIME };
        let header = validate_produced(&batch, &limits).unwrap().appended_at(&batch, now_ms);
        correct(&mut batch, &header);
        assert_eq!(validate(&batch), Ok(header), "{codec:?}");
        let records = Records::of(&batch, 1 << 20).unwrap();
        assert!(records.iter().all(|record| record.unwrap().timestamp == now_ms), "{codec:?}");
        assert_eq!((header.max_timestamp, records.first_since(now_ms)), (now_ms, Ok(Some((0, now_ms)))));
    }
    let batch = three().build();
    let header = validate_produced(&batch, &LIMITS).unwrap();
    assert_eq!(header.appended_at(&batch, 1), header, "the producer's time counts");
}

#[test]
fn a_recompressed_batch_changes_only_in_its_codec() {
    let of = |codec| three().compression(codec).producer(ProducerId(7), 3, 9).build();
    for (from, to) in CODECS.into_iter().flat_map(|from| CODECS.map(|to| (from, to))) {
        for limits in [LIMITS, APPEND_TIME] {
            let batch = of(from);
            let header = validate_produced(&batch, &limits).unwrap();
            let (mut anew, header) = recompress(&batch, &header, to.into(), &limits).unwrap();
            assert_eq!(validate(&anew), Ok(header), "{from:?} to {to:?}");
            let is_as_sent = limits == APPEND_TIME || anew == of(to);
            assert!(is_as_sent, "{from:?} to {to:?}: not what the producer would have made of the records");
            let appended = header.appended_at(&anew, 8_000);
            correct(&mut anew, &appended);
            let newest = if limits == LIMITS { 5_070 } else { 8_000 };
            assert_eq!(validate(&anew).unwrap().max_timestamp, newest);
        }
    }
}

/// Returns pseudorandom bytes that are the same in every run.
fn random_bytes(count: usize) -> Vec<u8> {
    use rand::{RngExt, SeedableRng};
    let mut random = rand::rngs::SmallRng::seed_from_u64(1);
    (0..count).map(|_| random.random()).collect()
}

#[test]
fn a_higher_compression_level_makes_a_smaller_batch() {
    let value: Vec<u8> =
        random_bytes(40_000).iter().flat_map(|byte| format!("{} of ", byte / 9).into_bytes()).collect();
    let batch = BatchBuilder::new(5_000).with(NewRecord::value(&value)).build();
    let header = validate_produced(&batch, &LIMITS).unwrap();
    let bytes = |compression, level| {
        recompress(&batch, &header, Codec { compression, level: Some(level) }, &LIMITS).unwrap().0.len()
    };
    assert!(bytes(Compression::Gzip, 9) < bytes(Compression::Gzip, 1));
    assert!(bytes(Compression::Zstd, 19) < bytes(Compression::Zstd, -50));
}

#[test]
fn the_topics_limits_also_apply_to_a_recompressed_batch() {
    let zeros = vec![0; 10_000];
    let builder = BatchBuilder::new(5_000).with(NewRecord::value(&zeros));
    let (plain, small) = (builder.build(), builder.clone().compression(Compression::Gzip).build());
    let anew = |batch: &[u8], codec: Compression, limits: &ProducedLimits| {
        recompress(batch, &validate_produced(batch, limits).unwrap(), codec.into(), limits)
    };
    let limits = ProducedLimits { batch_bytes_max: plain.len() - 1, ..LIMITS };
    std::assert_matches!(anew(&small, Compression::None, &limits), Err(ProducedError::TooLargeDecompressed { .. }));
    assert!(anew(&small, Compression::None, &ProducedLimits { batch_bytes_max: plain.len(), ..LIMITS }).is_ok());
    assert!(anew(&small, Compression::Lz4, &limits).is_ok());
    let random = BatchBuilder::new(5_000).with(NewRecord::value(&random_bytes(9_000))).build();
    let limits = ProducedLimits { batch_bytes_max: random.len(), ..LIMITS };
    assert!(matches!(anew(&random, Compression::Gzip, &limits), Err(ProducedError::TooLarge { .. })), "it has grown");
}
