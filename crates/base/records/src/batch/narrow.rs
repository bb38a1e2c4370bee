//! Copies a batch with only some of its records, for a share consumer that has locked a part of a large batch.
//!
//! *Invariants*: the header keeps its offsets, as after a compaction, so the records keep their bytes.

use std::ops::Range;

use super::{BatchHeader, Compression, HEADER_BYTES};
use crate::{take_varint, take_varlong};

/// Returns `None` if the batch is compressed or malformed, or if all or none of its records are among `offsets`.
pub fn narrowed(batch: &[u8], offsets: Range<i64>) -> Option<Vec<u8>> {
    let header = BatchHeader::parse(batch).ok().filter(|it| matches!(it.compression(), Ok(Compression::None)))?;
    if offsets.start <= header.base_offset && header.end_offset() <= offsets.end {
        return None;
    }
    let (_, from_first) = skip_below(batch.get(HEADER_BYTES..)?, offsets.start - header.base_offset)?;
    let (record_count, after) = skip_below(from_first, offsets.end - header.base_offset)?;
    let records = &from_first[..from_first.len() - after.len()];
    let mut narrowed = Vec::with_capacity(HEADER_BYTES + records.len());
    BatchHeader { record_count, ..header }.write(records, &mut narrowed);
    (record_count > 0).then_some(narrowed)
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
