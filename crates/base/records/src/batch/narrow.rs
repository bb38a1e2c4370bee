//! Copies a batch with only some of its records, for a share consumer that has locked a part of a large batch.
//!
//! *Invariants*: the header keeps its offsets, as after a compaction, so the records keep their bytes.

use std::ops::Range;

use super::{BatchHeader, CODEC, Compression, HEADER_BYTES};
use crate::compression::{Codec, compress, decompress};
use crate::{take_varint, take_varlong};

/// `offsets` must ascend. Returns `None` if the batch is compressed or malformed, or has no record among them.
pub fn narrowed(batch: &[u8], offsets: &[Range<i64>]) -> Option<Vec<u8>> {
    let header = BatchHeader::parse(batch).ok().filter(|it| matches!(it.compression(), Ok(Compression::None)))?;
    let mut rest = batch.get(HEADER_BYTES..)?;
    let mut records = Vec::new();
    let mut record_count = 0;
    for range in offsets {
        let (_, from_first) = skip_below(rest, range.start - header.base_offset)?;
        let (count, after) = skip_below(from_first, range.end - header.base_offset)?;
        records.extend_from_slice(&from_first[..from_first.len() - after.len()]);
        record_count += count;
        rest = after;
    }
    (record_count > 0).then(|| written(BatchHeader { record_count, ..header }, Compression::None, &records))
}

/// The batch without its compression; `None` if it is malformed, or its records take more than `bytes_max`.
pub fn unpacked(batch: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let header = BatchHeader::parse(batch).ok()?;
    let records = decompress(header.compression().ok()?, batch.get(HEADER_BYTES..)?, bytes_max).ok()?;
    Some(written(header, Compression::None, &records))
}

/// Compresses an uncompressed batch at a fast level, because the result is sent only once.
pub fn packed(batch: &[u8], compression: Compression) -> Option<Vec<u8>> {
    let header = BatchHeader::parse(batch).ok()?;
    let records = compress(Codec { compression, level: Some(1) }, batch.get(HEADER_BYTES..)?);
    Some(written(header, compression, &records))
}

fn written(header: BatchHeader, compression: Compression, records: &[u8]) -> Vec<u8> {
    let mut batch = Vec::with_capacity(HEADER_BYTES + records.len());
    BatchHeader { attributes: header.attributes & !CODEC | compression as i16, ..header }.write(records, &mut batch);
    batch
}

/// Returns the number of records below `offset_delta`, and the bytes after them.
fn skip_below(mut records: &[u8], offset_delta: i64) -> Option<(i32, &[u8])> {
    let mut skipped = 0;
    while !records.is_empty() {
        let mut rest = records;
        let length = usize::try_from(take_varint(&mut rest).ok()?).ok()?;
        let mut after_attributes = rest.get(1..length)?;
        let _timestamp_delta = take_varlong(&mut after_attributes).ok()?;
        if i64::from(take_varint(&mut after_attributes).ok()?) >= offset_delta {
            break;
        }
        (records, skipped) = (&rest[length..], skipped + 1);
    }
    Some((skipped, records))
}
