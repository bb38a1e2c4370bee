//! Kafka's record format (magic 2), as it is on the wire and on disk. `batch` reads, checks and builds record batches,
//! and `compression` has their codecs. This file reads and writes the records within a batch; `skim` checks records
//! that arrive in pieces.
//!
//! *Which core*: any thread where decompressing a batch does not block other tasks.
//! *Invariants*: every length is checked against the remaining bytes before it is used; no input causes a panic.
//! Offsets rise strictly within a batch, and stay within its header's range.
//! *Not here*: segments and logs (`storage`), Kafka's requests (`api`).
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint | key | value |
//!     header count varint | headers
//! key, value: length varint (-1: null), bytes
//! header: name length varint, name, value length varint (-1: null), value
//! ```
//! All varints are zig-zag. Source: <https://kafka.apache.org/documentation/#record>

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]
#![cfg_attr(target_arch = "x86_64", expect(unsafe_code, reason = "the checksum uses SIMD intrinsics"))]

pub mod batch;
pub mod checksum;
pub mod compression;
mod skim;
mod varint;

use std::borrow::Cow;

use crate::batch::{BatchError, BatchHeader, HEADER_BYTES, NewRecord};
use crate::compression::{DecompressError, decompress};
pub(crate) use skim::{Outline, Skim};
use varint::{put_bytes, put_varint, take_bytes, take_varint, take_varlong};

/// Minimum size of a record: its length, attributes, two deltas, null key, null value and no headers.
const RECORD_BYTES_MIN: usize = 7;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordsError {
    /// The codec is unknown, or the batch is shorter than its header says.
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    #[error("record {index} of the batch, byte {position} of its decompressed records: {reason}")]
    Malformed {
        /// Index of the record in the batch, from 0.
        index: i32,
        /// Position of the record in the decompressed records.
        position: usize,
        reason: &'static str,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub offset: i64,
    /// Milliseconds since the Unix epoch, or -1.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    /// `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    headers: &'a [u8],
    header_count: usize,
}

impl<'a> Record<'a> {
    /// The record's headers: name and value, in order. Names should be UTF-8, but the broker does not check that.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut rest = self.headers;
        (0..self.header_count).map_while(move |_| take_header(&mut rest).ok())
    }
}

/// The records of one batch, decompressed.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    header: BatchHeader,
    bytes: Cow<'a, [u8]>,
    /// Records below this offset are left out.
    from_offset: i64,
}

impl<'a> Records<'a> {
    /// The records of `batch`, which must be one whole batch. Fails if they take more than `decompressed_bytes_max`
    /// when decompressed. Does not check the checksum.
    pub fn of(batch: &'a [u8], decompressed_bytes_max: usize) -> Result<Records<'a>, RecordsError> {
        let header = BatchHeader::parse(batch)?;
        let whole = batch.get(HEADER_BYTES..header.batch_bytes);
        let records = whole.ok_or(BatchError::Truncated { have: batch.len(), need: header.batch_bytes })?;
        let bytes = decompress(header.compression()?, records, decompressed_bytes_max)?;
        Ok(Records { header, bytes, from_offset: i64::MIN })
    }

    /// Leaves out records below `offset`: the log start offset may lie within a batch.
    pub fn starting_at(self, offset: i64) -> Records<'a> {
        Records { from_offset: offset, ..self }
    }

    /// Iterates over the records in offset order, stopping after the first error.
    pub fn iter(&self) -> RecordIter<'_> {
        let (header, bytes, from_offset) = (&self.header, &self.bytes, self.from_offset);
        RecordIter { header, bytes, from_offset, position: 0, index: 0, least_delta: 0, is_over: false }
    }

    /// Size of the decompressed records.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// (offset, timestamp) of the first record at or after `timestamp`, ms since the Unix epoch.
    pub fn first_since(&self, timestamp: i64) -> Result<Option<(i64, i64)>, RecordsError> {
        for record in self.iter() {
            let record = record?;
            if record.timestamp >= timestamp {
                return Ok(Some((record.offset, record.timestamp)));
            }
        }
        Ok(None)
    }

    /// (offset, timestamp) of the first record with the largest timestamp.
    pub fn newest(&self) -> Result<Option<(i64, i64)>, RecordsError> {
        let mut newest: Option<(i64, i64)> = None;
        for record in self.iter() {
            let record = record?;
            if newest.is_none_or(|(_, timestamp)| record.timestamp > timestamp) {
                newest = Some((record.offset, record.timestamp));
            }
        }
        Ok(newest)
    }
}

/// Iterates over the records of a batch; see [`Records::iter`].
#[derive(Clone, Debug)]
pub struct RecordIter<'a> {
    header: &'a BatchHeader,
    bytes: &'a [u8],
    from_offset: i64,
    position: usize,
    index: i32,
    /// Smallest offset delta that the next record may have.
    least_delta: i64,
    is_over: bool,
}

impl<'a> RecordIter<'a> {
    fn read(&mut self) -> Result<Record<'a>, &'static str> {
        let mut rest = &self.bytes[self.position..];
        let length = take_varint(&mut rest)?;
        let length = usize::try_from(length).map_err(|_| "a negative length")?;
        let (body, after) = rest.split_at_checked(length).ok_or("longer than the bytes that are left")?;
        let Fields { timestamp_delta, offset_delta, key, value, headers, header_count } = Fields::of(body)?;
        let offset_delta = i64::from(offset_delta);
        if offset_delta < self.least_delta || offset_delta > i64::from(self.header.last_offset_delta) {
            return Err("its offset is out of order or outside the batch's range");
        }
        self.position = self.bytes.len() - after.len();
        self.least_delta = offset_delta + 1;
        let timestamp = if self.header.is_log_append_time() {
            self.header.max_timestamp
        } else {
            self.header.base_timestamp.wrapping_add(timestamp_delta)
        };
        let offset = self.header.base_offset.saturating_add(offset_delta);
        Ok(Record { offset, timestamp, key, value, headers, header_count })
    }

    fn next_or_reason(&mut self) -> Option<Result<Record<'a>, &'static str>> {
        let left = self.bytes.len() - self.position;
        let missing = i64::from(self.header.record_count) - i64::from(self.index);
        if missing <= 0 {
            return (left > 0).then_some(Err("bytes follow the last record"));
        }
        // Fail early if the remaining bytes cannot hold the remaining number of records.
        if missing.saturating_mul(RECORD_BYTES_MIN as i64) > left as i64 {
            return Some(Err("fewer bytes than the records that are still to come"));
        }
        Some(self.read())
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.is_over {
            let (index, position) = (self.index, self.position);
            match self.next_or_reason()? {
                Ok(record) => {
                    self.index += 1;
                    if record.offset >= self.from_offset {
                        return Some(Ok(record));
                    }
                }
                Err(reason) => {
                    self.is_over = true;
                    return Some(Err(RecordsError::Malformed { index, position, reason }));
                }
            }
        }
        None
    }
}

/// A record as it is encoded.
struct Fields<'a> {
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: &'a [u8],
    header_count: usize,
}

impl<'a> Fields<'a> {
    /// `body` is a record without its length.
    #[inline(always)]
    fn of(mut body: &'a [u8]) -> Result<Self, &'static str> {
        let _attributes = body.split_off_first().ok_or("no attributes")?;
        let timestamp_delta = take_varlong(&mut body)?;
        let offset_delta = take_varint(&mut body)?;
        let key = take_bytes(&mut body)?;
        let value = take_bytes(&mut body)?;
        let header_count = take_header_count(&mut body)?;
        let headers = body;
        for _ in 0..header_count {
            take_header(&mut body)?;
        }
        if !body.is_empty() {
            return Err("longer than its fields");
        }
        Ok(Fields { timestamp_delta, offset_delta, key, value, headers, header_count })
    }
}

#[inline(always)]
fn take_header_count(bytes: &mut &[u8]) -> Result<usize, &'static str> {
    usize::try_from(take_varint(bytes)?).map_err(|_| "a negative number of headers")
}

fn take_header<'a>(bytes: &mut &'a [u8]) -> Result<(&'a [u8], Option<&'a [u8]>), &'static str> {
    let name = take_bytes(bytes)?.ok_or("a header without a name")?;
    Ok((name, take_bytes(bytes)?))
}

pub(crate) fn encode(out: &mut Vec<u8>, offset_delta: i32, record: &NewRecord<'_>) {
    let mut body = vec![0];
    put_varint(&mut body, record.timestamp_delta);
    put_varint(&mut body, i64::from(offset_delta));
    put_bytes(&mut body, record.key);
    put_bytes(&mut body, record.value);
    put_varint(&mut body, record.headers.len() as i64);
    for (name, value) in record.headers {
        put_bytes(&mut body, Some(name.as_bytes()));
        put_bytes(&mut body, *value);
    }
    put_varint(out, body.len() as i64);
    out.extend(body);
}

/// Re-encodes `record` for the batch with header `batch`, and appends it to `out`. Only the deltas change, because they
/// are relative to the batch's base offset and base timestamp.
pub fn encode_again(out: &mut Vec<u8>, batch: &BatchHeader, record: &Record<'_>) {
    let mut body = vec![0];
    put_varint(&mut body, record.timestamp.wrapping_sub(batch.base_timestamp));
    put_varint(&mut body, record.offset - batch.base_offset);
    put_bytes(&mut body, record.key);
    put_bytes(&mut body, record.value);
    put_varint(&mut body, record.header_count as i64);
    body.extend(record.headers);
    put_varint(out, body.len() as i64);
    out.extend(body);
}

#[cfg(test)]
mod tests;
