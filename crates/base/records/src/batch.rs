//! Kafka's record batch (magic 2), which has the same format on the wire and on disk.
//!
//! *Which core*: any.
//! *Invariants*: records are never re-encoded. A batch is stored as its producer sent it, except for `base_offset` and
//! `partition_leader_epoch`, which the CRC does not cover. If the header's timestamps are wrong or the topic uses
//! `LogAppendTime`, the broker also updates the timestamp fields and the CRC (`produced`). If the topic requires a
//! different codec, the batch is rebuilt (`recompress`).
//! *Not here*: what is inside a batch (the crate's root, `compression`).
//!
//! ```text
//!  0 base_offset i64          16 magic i8                27 base_timestamp i64    51 producer_epoch i16
//!  8 batch_length i32         17 crc u32 (of 21..)       35 max_timestamp i64     53 base_sequence i32
//! 12 leader_epoch i32         21 attributes i16          43 producer_id i64       57 record_count i32
//!                             23 last_offset_delta i32                            61 records...
//! ```
//! Source: <https://kafka.apache.org/documentation/#recordbatch>

mod build;
mod check;
mod empty;
mod imported;
mod iterate;
mod marker;
mod narrow;
pub mod produced;
mod recompress;
mod runs;
mod shared;

pub use build::{BatchBuilder, NewRecord};
pub use check::{Checked, RecordCheck, accept_but_crc};
pub use empty::{ForConsumers, GAP_OFFSETS_MAX, gaps};
pub use empty::{begin_gap_at, write_gap_within};
pub use imported::{ImportedError, check_imported};
pub use iterate::{BadBatch, Batches, batches};
pub use marker::{marker, read_marker};
pub use narrow::{DecompressedRecords, compress_fast, copy_with_offsets, decompress_offsets};
pub use produced::correct;
pub use produced::{Produced, ProducedError, ProducedLimits};
pub use recompress::recompress;
pub use runs::RecordRuns;
pub use shared::SharedBatches;

use model::{LeaderEpoch, ProducerId};

/// Size of the batch header, which precedes the first record.
pub const HEADER_BYTES: usize = 61;
/// Size of the fields that `batch_length` does not count: the base offset and the length itself.
pub const LENGTH_PREFIX_BYTES: usize = 12;
/// Position of the first byte that the CRC covers.
pub const CRC_START: usize = 21;
/// Position of the magic byte, which identifies the format. The position is the same in older formats.
pub const MAGIC_AT: usize = 16;
/// Most decompressed bytes of one batch that the broker holds in memory at once.
pub const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// Attribute bits: the codec.
const CODEC: i16 = 0x07;
/// Attribute bit: a broker set the timestamps.
const LOG_APPEND_TIME: i16 = 0x08;
/// Attribute bit: the batch is part of a transaction.
const TRANSACTIONAL: i16 = 0x10;
/// Attribute bit: a control batch.
const CONTROL: i16 = 0x20;
/// Attribute bit: the base timestamp is the time until which compaction keeps the batch's tombstones (KIP-534).
pub const DELETE_HORIZON: i16 = 0x40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    pub base_offset: i64,
    /// Size of the whole batch, header included.
    pub batch_bytes: usize,
    /// Leader epoch in which it was appended.
    pub leader_epoch: LeaderEpoch,
    /// CRC-32C of everything from byte 21.
    pub crc: u32,
    /// Compression (bits 0-2), timestamp type (3), transactional (4), control (5), delete horizon (6).
    pub attributes: i16,
    /// Offset of the last record minus `base_offset`.
    pub last_offset_delta: i32,
    /// Base for the records' timestamp deltas, in ms since the Unix epoch. It is either the first record's timestamp or
    /// the delete horizon.
    pub base_timestamp: i64,
    /// Largest timestamp of the records, ms since the Unix epoch; with `LogAppendTime`, the timestamp of every record.
    /// If the stored value is too small to be right (see `understates_max_timestamp`), this is `base_timestamp`.
    pub max_timestamp: i64,
    /// The idempotent producer, or -1.
    pub producer_id: ProducerId,
    /// The producer's epoch, or -1.
    pub producer_epoch: i16,
    /// Sequence number of the first record, or -1.
    pub base_sequence: i32,
    pub record_count: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("{have} bytes, {need} needed")]
    Truncated {
        have: usize,
        /// Size of the batch according to its length field, or the header size if even the header is incomplete.
        need: usize,
    },
    /// The length field is below a header's size or negative.
    #[error("batch length {0} is impossible")]
    Length(i32),
    /// Magic 0 or 1 (before Kafka 0.11), or unknown.
    #[error("magic {0} is not supported, only 2")]
    Magic(i8),
    #[error("CRC-32C is {found:#010x}, the header says {expected:#010x}")]
    Crc {
        /// The CRC in the header.
        expected: u32,
        /// The CRC of the bytes.
        found: u32,
    },
    /// The number of records and the offset delta do not agree, or are negative.
    #[error("{record_count} records with a last offset delta of {last_offset_delta}")]
    Count { record_count: i32, last_offset_delta: i32 },
    #[error("compression codec {0} is unknown")]
    Codec(u8),
}

/// How a batch's records are compressed. The discriminants are the codec ids in the batch attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None = 0,
    Gzip = 1,
    /// snappy, raw or in xerial framing.
    Snappy = 2,
    Lz4 = 3,
    Zstd = 4,
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

fn max_timestamp_field(bytes: &[u8]) -> i64 {
    i64::from_be_bytes(array(bytes, 35))
}

/// Whether the header at the start of `bytes` has a max timestamp below the first record's timestamp. sarama before
/// 1.45.1 sends -1 in that field, and older releases of this broker stored it unchanged, so the real maximum must be
/// read from the records. Always false if a broker set the timestamps, because the append time may be earlier than the
/// producer's timestamps.
pub fn understates_max_timestamp(bytes: &[u8]) -> bool {
    let is_by_broker = i16::from_be_bytes(array(bytes, 21)) & (LOG_APPEND_TIME | DELETE_HORIZON) != 0;
    !is_by_broker && max_timestamp_field(bytes) < i64::from_be_bytes(array(bytes, 27))
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`; the body need not be there. Checks magic and length only.
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        // Checked first, because a message of an older format may be shorter than our header.
        if let Some(&magic) = bytes.get(MAGIC_AT).filter(|magic| **magic != 2) {
            return Err(BatchError::Magic(magic as i8));
        }
        if bytes.len() < HEADER_BYTES {
            return Err(BatchError::Truncated { have: bytes.len(), need: HEADER_BYTES });
        }
        let length = i32::from_be_bytes(array(bytes, 8));
        if length < (HEADER_BYTES - LENGTH_PREFIX_BYTES) as i32 {
            return Err(BatchError::Length(length));
        }
        let base_timestamp = i64::from_be_bytes(array(bytes, 27));
        let max_timestamp = if understates_max_timestamp(bytes) { base_timestamp } else { max_timestamp_field(bytes) };
        Ok(BatchHeader {
            base_offset: i64::from_be_bytes(array(bytes, 0)),
            batch_bytes: length as usize + LENGTH_PREFIX_BYTES,
            leader_epoch: LeaderEpoch(i32::from_be_bytes(array(bytes, 12))),
            crc: u32::from_be_bytes(array(bytes, 17)),
            attributes: i16::from_be_bytes(array(bytes, 21)),
            last_offset_delta: i32::from_be_bytes(array(bytes, 23)),
            base_timestamp,
            max_timestamp,
            producer_id: ProducerId(i64::from_be_bytes(array(bytes, 43))),
            producer_epoch: i16::from_be_bytes(array(bytes, 51)),
            base_sequence: i32::from_be_bytes(array(bytes, 53)),
            record_count: i32::from_be_bytes(array(bytes, 57)),
        })
    }

    /// Offset of the last record. Saturates: a producer may send any base offset, which the broker replaces.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// Offset after the last record: where the next batch must begin.
    pub fn end_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    pub fn compression(&self) -> Result<Compression, BatchError> {
        match self.attributes & CODEC {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            codec => Err(BatchError::Codec(codec as u8)),
        }
    }

    /// Whether the timestamp type is `LogAppendTime`, in which case `max_timestamp` is the timestamp of every record.
    pub fn is_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME != 0
    }

    /// Time until which compaction keeps the batch's tombstones, in ms since the Unix epoch. Set by the first
    /// compaction that sees the tombstones (KIP-534).
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }
}

/// The size that the first batch states, whether or not it is valid.
pub fn stated_bytes(batches: &[u8]) -> Option<usize> {
    let length = batches.get(..LENGTH_PREFIX_BYTES)?.last_chunk()?;
    Some(u32::from_be_bytes(*length) as usize + LENGTH_PREFIX_BYTES)
}

/// Checks the whole batch at the start of `bytes`: size, counts, codec, CRC-32C. Ignores the bytes after it.
pub fn validate(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    validate_with(bytes, |batch| expect_crc(batch, crate::checksum::append(0, &batch[CRC_START..])))
}

/// As [`validate`], for a caller that leaves the CRC to [`copy_checked`].
pub fn validate_but_crc(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    validate_with(bytes, |_| Ok(()))
}

/// Copies one whole batch, and checks its CRC in the same pass.
pub fn copy_checked(to: &mut [u8], batch: &[u8]) -> Result<(), BatchError> {
    to[..CRC_START].copy_from_slice(&batch[..CRC_START]);
    expect_crc(batch, crate::checksum::copy(0, &mut to[CRC_START..], &batch[CRC_START..]))
}

fn expect_crc(batch: &[u8], found: u32) -> Result<(), BatchError> {
    let expected = u32::from_be_bytes(array(batch, CRC_START - size_of::<u32>()));
    if found == expected { Ok(()) } else { Err(BatchError::Crc { expected, found }) }
}

fn validate_with(
    bytes: &[u8],
    check_crc: impl FnOnce(&[u8]) -> Result<(), BatchError>,
) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::parse(bytes)?;
    if bytes.len() < header.batch_bytes {
        return Err(BatchError::Truncated { have: bytes.len(), need: header.batch_bytes });
    }
    // Check the CRC before the other fields, so that corruption is not reported as a producer's mistake.
    check_crc(&bytes[..header.batch_bytes])?;
    header.compression()?;
    let (record_count, last_offset_delta) = (header.record_count, header.last_offset_delta);
    // Compaction may leave fewer records than offsets, never more; a producer's batch has exactly as many.
    if record_count < 0 || last_offset_delta < 0 || record_count > last_offset_delta.saturating_add(1) {
        return Err(BatchError::Count { record_count, last_offset_delta });
    }
    Ok(header)
}

/// Sets the base offset and the leader epoch of the batch at the start of `bytes`. The CRC covers neither.
#[inline]
pub fn assign(bytes: &mut [u8], base_offset: i64, leader_epoch: LeaderEpoch) {
    bytes[0..8].copy_from_slice(&base_offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&leader_epoch.0.to_be_bytes());
}

#[cfg(test)]
mod tests;
