//! Checks and corrections for batches from a *producer*, in addition to the format checks.
//!
//! *Not here*: the records inside (`check`).
//! *Why* correct the header: retention and timestamp lookups use its max timestamp.

use super::{
    BatchError, BatchHeader, CRC_START, Compression, DELETE_HORIZON, HEADER_BYTES, LOG_APPEND_TIME, array,
    max_timestamp_field, understates_max_timestamp, validate,
};
use crate::RecordsError;
use crate::compression::DecompressError;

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
    /// The request has a transactional id. Then its batches must be transactional; otherwise they must not be.
    pub is_transactional: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducedError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// Bytes follow the batch: a request carries one batch for a partition (KIP-98).
    #[error("{0} bytes follow the batch; a request carries one batch for a partition")]
    Several(usize),
    /// The batch has no records, or gaps between their offsets.
    #[error("{record_count} records do not fill offsets 0 to {last_offset_delta}")]
    Gaps { record_count: i32, last_offset_delta: i32 },
    #[error("batch of {bytes} bytes exceeds max.message.bytes ({max})")]
    TooLarge { bytes: usize, max: usize },
    /// The records with these indexes have no key, and the topic is compacted.
    #[error("a record has no key, and the topic is compacted")]
    NoKey(Vec<i32>),
    #[error("the batch's records exceed {max} bytes when decompressed; send smaller batches")]
    TooLargeDecompressed { max: usize },
    /// Only coordinators write control batches.
    #[error("a control batch from a client")]
    Control,
    #[error("a transactional batch needs a transactional id in its request")]
    Transactional,
    #[error("a request with a transactional id has a batch that is not transactional")]
    NotTransactional,
    /// A timestamp outside `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`.
    #[error("timestamp {timestamp} is outside {min} to {max}")]
    Timestamp { timestamp: i64, min: i64, max: i64, records: Vec<i32> },
    /// The batch says that a broker set its timestamps, but has no max timestamp.
    #[error("timestamp type LogAppendTime without a timestamp")]
    LogAppendTime,
    #[error("the records are malformed: {0}")]
    Records(RecordsError),
    /// The batch has a producer id, but no producer epoch or no sequence.
    #[error("producer id {0} without epoch or sequence")]
    Producer(i64),
}

impl ProducedError {
    /// The indexes of the records that caused the refusal (KIP-467); empty if the batch as a whole did.
    pub fn records(&self) -> &[i32] {
        match self {
            ProducedError::Timestamp { records, .. } | ProducedError::NoKey(records) => records,
            ProducedError::Records(RecordsError::Malformed { index, .. }) => std::slice::from_ref(index),
            _ => &[],
        }
    }
}

impl From<DecompressError> for ProducedError {
    fn from(error: DecompressError) -> Self {
        match error {
            DecompressError::TooLarge { bytes_max } => ProducedError::TooLargeDecompressed { max: bytes_max },
            DecompressError::Corrupt { .. } => ProducedError::Records(error.into()),
        }
    }
}

impl ProducedLimits {
    /// -1 means "no timestamp".
    pub(super) fn allows(&self, timestamp: i64) -> bool {
        self.is_log_append_time || timestamp == -1 || (self.timestamp_min..=self.timestamp_max).contains(&timestamp)
    }

    pub(super) fn refusal_of(&self, timestamp: i64, records: Vec<i32>) -> ProducedError {
        ProducedError::Timestamp { timestamp, min: self.timestamp_min, max: self.timestamp_max, records }
    }
}

/// Checking this many uncompressed records takes about 100 us.
const QUICK_RECORDS_MAX: i32 = 8192;

/// One intact batch whose header a producer may send. Its records are not checked yet.
#[derive(Clone, Copy, Debug)]
pub struct Produced<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) header: BatchHeader,
    pub(super) limits: &'a ProducedLimits,
    compression: Compression,
}

impl<'a> Produced<'a> {
    /// Checks the size, the checksum and the header of `bytes`.
    pub fn new(bytes: &'a [u8], limits: &'a ProducedLimits) -> Result<Self, ProducedError> {
        Produced::validated_by(validate, bytes, limits)
    }

    pub(super) fn validated_by(
        validate: impl FnOnce(&[u8]) -> Result<BatchHeader, BatchError>,
        bytes: &'a [u8],
        limits: &'a ProducedLimits,
    ) -> Result<Self, ProducedError> {
        let header = BatchHeader::parse(bytes)?;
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
        match (header.is_transactional(), limits.is_transactional) {
            (true, false) => return Err(ProducedError::Transactional),
            (false, true) => return Err(ProducedError::NotTransactional),
            (true, true) if header.producer_id.0 < 0 => return Err(ProducedError::Producer(header.producer_id.0)),
            (true, true) | (false, false) => {}
        }
        if header.is_log_append_time() && max_timestamp_field(bytes) == -1 {
            return Err(ProducedError::LogAppendTime);
        }
        if header.producer_id.0 >= 0 && (header.producer_epoch < 0 || header.base_sequence < 0) {
            return Err(ProducedError::Producer(header.producer_id.0));
        }
        Ok(Produced { bytes, header, limits, compression: header.compression()? })
    }

    pub fn compression(&self) -> Compression {
        self.compression
    }

    /// Whether the records are uncompressed and so few that their check needs no pause.
    pub fn is_quick_to_check(&self) -> bool {
        self.compression == Compression::None && self.header.record_count <= QUICK_RECORDS_MAX
    }

    /// Whether the broker needs the records even if it trusts the producer: for their keys, or because the header's max
    /// timestamp is evidently wrong.
    pub fn must_be_read(&self) -> bool {
        let is_wrong =
            self.header.attributes & (LOG_APPEND_TIME | DELETE_HORIZON) != 0 || understates_max_timestamp(self.bytes);
        self.limits.needs_keys || (is_wrong && !self.limits.is_log_append_time)
    }

    /// Returns the header to store if the records are taken to be as the header says.
    pub fn trusted(&self) -> Result<BatchHeader, ProducedError> {
        self.header_to_store(self.header.max_timestamp)
    }

    /// The header for records whose largest timestamp is `newest`. Its timestamp type is the topic's, whatever type the
    /// producer sent; for `LogAppendTime`, [`BatchHeader::appended_at`] fills in the time.
    pub(super) fn header_to_store(&self, newest: i64) -> Result<BatchHeader, ProducedError> {
        let sent = self.header;
        // Only a broker may set these attributes.
        let attributes = sent.attributes & !(LOG_APPEND_TIME | DELETE_HORIZON);
        if self.limits.is_log_append_time {
            return Ok(BatchHeader { attributes: attributes | LOG_APPEND_TIME, ..sent });
        }
        // `BatchHeader::parse` ignores a max timestamp below the base timestamp.
        let max_timestamp = newest.max(sent.base_timestamp);
        if let Some(timestamp) = [sent.base_timestamp, max_timestamp].into_iter().find(|it| !self.limits.allows(*it)) {
            return Err(self.limits.refusal_of(timestamp, Vec::new()));
        }
        if (attributes, max_timestamp) == (sent.attributes, max_timestamp_field(self.bytes)) {
            return Ok(sent);
        }
        Ok(BatchHeader { attributes, max_timestamp, ..sent }.with_crc_of(self.bytes))
    }
}

impl BatchHeader {
    /// Returns the header for a batch that is appended at `now_ms`. If the topic uses `LogAppendTime`
    /// ([`ProducedLimits::is_log_append_time`]), `now_ms` becomes the timestamp of all records.
    #[inline]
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
#[inline]
pub fn correct(bytes: &mut [u8], header: &BatchHeader) {
    if u32::from_be_bytes(array(bytes, 17)) != header.crc {
        put_corrections(bytes, header);
    }
}

fn put_corrections(bytes: &mut [u8], header: &BatchHeader) {
    bytes[17..21].copy_from_slice(&header.crc.to_be_bytes());
    bytes[21..23].copy_from_slice(&header.attributes.to_be_bytes());
    bytes[35..43].copy_from_slice(&header.max_timestamp.to_be_bytes());
}
