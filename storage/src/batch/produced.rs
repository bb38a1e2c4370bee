//! Checks and corrections for batches from a *producer*, in addition to the format checks.
//!
//! *Why* correct the header: retention and timestamp lookups use its max timestamp. Kafka computes that value from the
//! records of every batch; this broker decompresses a batch for it only if the header is evidently wrong.

use super::{
    BatchError, BatchHeader, CRC_START, Compression, DECOMPRESSED_BYTES_MAX, DELETE_HORIZON, HEADER_BYTES,
    LOG_APPEND_TIME, array, max_timestamp_field, understates_max_timestamp, validate,
};
use crate::compression::DecompressError;
use crate::records::{Record, Records, RecordsError};

/// A topic's limits on produced batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducedLimits {
    /// `max.message.bytes`: the largest size of a whole batch.
    pub batch_bytes_max: usize,
    /// Oldest accepted timestamp, ms since the Unix epoch.
    pub timestamp_min: i64,
    /// Newest accepted timestamp, ms since the Unix epoch.
    pub timestamp_max: i64,
    /// Must every record have a key? Compaction removes records without one.
    pub needs_keys: bool,
    /// Records get the time of the append instead of the producer's timestamps (`message.timestamp.type`).
    pub is_log_append_time: bool,
}

/// Why a producer's batch is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducedError {
    /// The batch is malformed or damaged.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// Bytes follow the batch: a request carries one batch for a partition (KIP-98).
    #[error("{0} bytes follow the batch; a request carries one batch for a partition")]
    Several(usize),
    /// The batch has no records, or gaps between their offsets.
    #[error("{record_count} records do not fill offsets 0 to {last_offset_delta}")]
    Gaps { record_count: i32, last_offset_delta: i32 },
    #[error("a batch of {bytes} bytes, the topic takes {max} (max.message.bytes)")]
    TooLarge { bytes: usize, max: usize },
    /// A record has no key, and the topic is compacted.
    #[error("record {0} of the batch has no key, and the topic is compacted")]
    NoKey(usize),
    /// The topic requires a different codec, and the decompressed records would take too much memory.
    #[error("the records take more than {max} bytes decompressed, which the topic's compression.type calls for")]
    TooLargeDecompressed { max: usize },
    /// Only coordinators write control batches.
    #[error("a control batch from a client")]
    Control,
    #[error("transactions are not supported")]
    Transactional,
    /// A timestamp outside `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`.
    #[error("timestamp {timestamp} is outside {min} to {max}")]
    Timestamp { timestamp: i64, min: i64, max: i64 },
    /// The batch says that a broker set its timestamps, but has no max timestamp.
    #[error("timestamp type LogAppendTime without a timestamp")]
    LogAppendTime,
    /// The records do not match the header. Checked only where that is cheap: see [`validate_produced`].
    #[error("the records are malformed: {0}")]
    Records(RecordsError),
    /// The batch has a producer id, but no producer epoch or no sequence.
    #[error("producer id {0} without epoch or sequence")]
    Producer(i64),
}

/// The records of an uncompressed batch are always validated if there are at most this many, which takes about 100 us.
const RECORDS_CHECKED_MAX: i32 = 8192;

/// Checks that `bytes` are exactly one intact batch that a producer may send under `limits`. The records inside are
/// checked if they are uncompressed and not very many, or if the broker must read them anyway. Otherwise only the
/// checksum is checked, and a malformed record is found by its reader.
///
/// Returns the header to store with the batch. Its max timestamp matches the records, and its timestamp type is
/// `CreateTime`, whatever type the producer sent. If the topic uses `LogAppendTime`, the header has that type instead,
/// and [`BatchHeader::appended_at`] fills in the time.
pub fn validate_produced(bytes: &[u8], limits: &ProducedLimits) -> Result<BatchHeader, ProducedError> {
    let mut header = BatchHeader::parse(bytes)?;
    if bytes.len() > header.batch_bytes {
        return Err(ProducedError::Several(bytes.len() - header.batch_bytes));
    }
    // Checked before the checksum, to save reading a batch that is too large.
    if header.batch_bytes > limits.batch_bytes_max {
        return Err(ProducedError::TooLarge { bytes: header.batch_bytes, max: limits.batch_bytes_max });
    }
    validate(bytes)?;
    let (record_count, last_offset_delta) = (header.record_count, header.last_offset_delta);
    if record_count <= 0 || last_offset_delta != record_count - 1 {
        return Err(ProducedError::Gaps { record_count, last_offset_delta });
    }
    if header.is_control() {
        return Err(ProducedError::Control);
    }
    if header.is_transactional() {
        return Err(ProducedError::Transactional);
    }
    if header.is_log_append_time() && max_timestamp_field(bytes) == -1 {
        return Err(ProducedError::LogAppendTime);
    }
    if header.producer_id.0 >= 0 && (header.producer_epoch < 0 || header.base_sequence < 0) {
        return Err(ProducedError::Producer(header.producer_id.0));
    }
    if limits.is_log_append_time {
        if is_cheap_to_read(&header)? {
            newest_timestamp(bytes, &header)?;
        }
        header.attributes = header.attributes & !DELETE_HORIZON | LOG_APPEND_TIME;
    } else {
        correct_timestamps(bytes, &mut header)?;
    }
    if limits.needs_keys {
        check_keys(bytes, &header)?;
    }
    check_timestamps(&header, limits)?;
    Ok(header)
}

/// Checks the timestamps against the limits, unless the topic uses the time of the append.
pub(super) fn check_timestamps(header: &BatchHeader, limits: &ProducedLimits) -> Result<(), ProducedError> {
    if limits.is_log_append_time {
        return Ok(());
    }
    let (min, max) = (limits.timestamp_min, limits.timestamp_max);
    // Retention depends only on the first record's (base) timestamp and the max timestamp. -1 means "no timestamp".
    for timestamp in [header.base_timestamp, header.max_timestamp] {
        if timestamp != -1 && !(min..=max).contains(&timestamp) {
            return Err(ProducedError::Timestamp { timestamp, min, max });
        }
    }
    Ok(())
}

fn check_keys(bytes: &[u8], header: &BatchHeader) -> Result<(), ProducedError> {
    let records =
        Records::under(*header, bytes, DECOMPRESSED_BYTES_MAX.max(bytes.len())).map_err(ProducedError::Records)?;
    for (index, record) in records.iter().enumerate() {
        if record.map_err(ProducedError::Records)?.key.is_none() {
            return Err(ProducedError::NoKey(index));
        }
    }
    Ok(())
}

/// Returns the indexes of the first `count_max` records that caused [`validate_produced`] to refuse `batch` (KIP-467).
pub fn refused_records(batch: &[u8], error: &ProducedError, count_max: usize) -> Vec<i32> {
    let all = |is_refused: &dyn Fn(&Record<'_>) -> bool| {
        let records = Records::of(batch, DECOMPRESSED_BYTES_MAX.max(batch.len()));
        let records = (0..).zip(records.iter().flat_map(Records::iter).map_while(Result::ok));
        records.filter(|(_, record)| is_refused(record)).map(|(index, _)| index).take(count_max).collect()
    };
    match error {
        ProducedError::Timestamp { min, max, .. } => {
            all(&|record| record.timestamp != -1 && !(*min..=*max).contains(&record.timestamp))
        }
        ProducedError::NoKey(_) => all(&|record| record.key.is_none()),
        ProducedError::Records(RecordsError::Malformed { index, .. }) => vec![*index],
        _ => Vec::new(),
    }
}

impl BatchHeader {
    /// Returns the header for a batch that is appended at `now_ms`. If the topic uses `LogAppendTime`
    /// ([`ProducedLimits::is_log_append_time`]), `now_ms` becomes the timestamp of all records.
    pub fn appended_at(self, batch: &[u8], now_ms: i64) -> BatchHeader {
        if !self.is_log_append_time() {
            return self;
        }
        BatchHeader { max_timestamp: now_ms, ..self }.with_crc_of(batch)
    }

    /// Recomputes the CRC over this header and the records of `batch`.
    fn with_crc_of(self, batch: &[u8]) -> BatchHeader {
        let mut head = [0; HEADER_BYTES];
        head.copy_from_slice(&batch[..HEADER_BYTES]);
        put_corrections(&mut head, &self);
        let crc = crc32c::crc32c_append(crc32c::crc32c(&head[CRC_START..]), &batch[HEADER_BYTES..]);
        BatchHeader { crc, ..self }
    }
}

/// Replaces those header fields of the batch at the start of `bytes` that a broker may change: CRC, attributes and max
/// timestamp.
pub(crate) fn correct(bytes: &mut [u8], header: &BatchHeader) {
    if u32::from_be_bytes(array(bytes, 17)) != header.crc {
        put_corrections(bytes, header);
    }
}

fn put_corrections(bytes: &mut [u8], header: &BatchHeader) {
    bytes[17..21].copy_from_slice(&header.crc.to_be_bytes());
    bytes[21..23].copy_from_slice(&header.attributes.to_be_bytes());
    bytes[35..43].copy_from_slice(&header.max_timestamp.to_be_bytes());
}

/// Are the records cheap enough to check in every case?
fn is_cheap_to_read(header: &BatchHeader) -> Result<bool, BatchError> {
    Ok(header.compression()? == Compression::None && header.record_count <= RECORDS_CHECKED_MAX)
}

/// Corrects the header's timestamps to match the records, and its CRC to match the new header.
fn correct_timestamps(bytes: &[u8], header: &mut BatchHeader) -> Result<(), ProducedError> {
    let is_wrong = header.attributes & (LOG_APPEND_TIME | DELETE_HORIZON) != 0 || understates_max_timestamp(bytes);
    if !is_wrong && !is_cheap_to_read(header)? {
        return Ok(());
    }
    // Only a broker may set these attributes.
    header.attributes &= !(LOG_APPEND_TIME | DELETE_HORIZON);
    header.max_timestamp = newest_timestamp(bytes, header)?;
    if is_wrong || header.max_timestamp != max_timestamp_field(bytes) {
        *header = header.with_crc_of(bytes);
    }
    Ok(())
}

/// Validates the records and returns their largest timestamp. If they are too large to decompress, returns the base
/// timestamp (the first record's timestamp). The result is never below the base timestamp, because
/// [`BatchHeader::parse`] ignores a smaller max timestamp.
fn newest_timestamp(batch: &[u8], header: &BatchHeader) -> Result<i64, ProducedError> {
    let records = Records::under(*header, batch, DECOMPRESSED_BYTES_MAX.max(batch.len()));
    match records.and_then(|records| records.newest()) {
        Ok(newest) => Ok(newest.map_or(header.base_timestamp, |(_, timestamp)| timestamp.max(header.base_timestamp))),
        Err(RecordsError::Decompress(DecompressError::TooLarge { .. })) => Ok(header.base_timestamp),
        Err(error) => Err(ProducedError::Records(error)),
    }
}
