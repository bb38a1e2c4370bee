//! Copies a batch with only some of its records, for a share consumer that has locked a part of a large batch.
//!
//! *Invariants*: the header keeps its offsets, as after a compaction, so the records keep their bytes.

use std::borrow::Cow;
use std::ops::Range;

use super::{BatchHeader, CODEC, Compression, DECOMPRESSED_BYTES_MAX, HEADER_BYTES};
use crate::compression::{Codec, Decoder, Stream, compress};
use crate::{take_varint, take_varlong};

/// The approximate distance in bytes between two records that [`DecompressedRecords`] lists in its index.
const INDEX_INTERVAL_BYTES: usize = 16 << 10;

/// Copies an uncompressed batch with only the records at `offsets`, which must ascend. Returns `None` if the batch is
/// compressed or malformed, or has no record at those offsets.
pub fn copy_with_offsets(batch: &[u8], offsets: &[Range<i64>]) -> Option<Vec<u8>> {
    let header = BatchHeader::parse(batch).ok().filter(|it| matches!(it.compression(), Ok(Compression::None)))?;
    batch_with_offsets(header, batch.get(HEADER_BYTES..)?, offsets)
}

/// Builds an uncompressed batch with `header`. `rest` holds encoded records, of which the batch gets those at
/// `offsets`.
fn batch_with_offsets(header: BatchHeader, mut rest: &[u8], offsets: &[Range<i64>]) -> Option<Vec<u8>> {
    let mut runs = Vec::new();
    let mut record_count = 0;
    for range in offsets {
        let (_, from_first) = skip_below(rest, range.start - header.base_offset)?;
        let (count, after) = skip_below(from_first, range.end - header.base_offset)?;
        runs.push(&from_first[..from_first.len() - after.len()]);
        record_count += count;
        rest = after;
    }
    let records = match runs[..] {
        [only] => Cow::Borrowed(only),
        _ => Cow::Owned(runs.concat()),
    };
    (record_count > 0).then(|| encode_batch(BatchHeader { record_count, ..header }, Compression::None, &records))
}

/// Some records of a compressed batch, held in decompressed form.
pub struct DecompressedRecords {
    header: BatchHeader,
    records: Vec<u8>,
    /// A sparse index into `records`: the offset and the byte position of some records. With it, a small fetch need not
    /// search through megabytes.
    positions_by_offset: Vec<(i64, usize)>,
    /// The range of offsets in which `records` lacks no record of the compressed batch.
    pub complete_offsets: Range<i64>,
}

impl DecompressedRecords {
    pub fn held_bytes(&self) -> usize {
        self.records.capacity()
    }

    /// Builds an uncompressed batch with only the records at `offsets`, which must ascend.
    pub fn to_batch(&self, offsets: &[Range<i64>]) -> Option<Vec<u8>> {
        let first_offset = offsets.first()?.start;
        let index = &self.positions_by_offset;
        let earlier = &index[..index.partition_point(|(offset, _)| *offset <= first_offset)];
        let position = earlier.last().map_or(0, |(_, position)| *position);
        batch_with_offsets(self.header, &self.records[position..], offsets)
    }
}

/// Decompresses the records at `offsets`, which must ascend, and about `read_ahead_bytes` of the records after them.
/// Returns `None` if the batch is malformed, or if the wanted records, any single record or the codec need more than
/// `bytes_max`.
pub fn decompress_offsets(
    batch: &[u8],
    offsets: &[Range<i64>],
    read_ahead_bytes: usize,
    bytes_max: usize,
) -> Option<DecompressedRecords> {
    let header = BatchHeader::parse(batch).ok()?;
    let last = offsets.last()?;
    let mut decoder = Decoder::default();
    let compressed = batch.get(HEADER_BYTES..)?;
    let stream = Stream::new(&mut decoder, header.compression().ok()?, compressed, DECOMPRESSED_BYTES_MAX).ok()?;
    let mut stream = stream.with_memory_limit(bytes_max);
    let mut complete_offsets = last.start..header.end_offset();
    let mut ahead_left = read_ahead_bytes;
    let mut unparsed = Vec::new();
    let mut records = Vec::new();
    let mut positions_by_offset = Vec::new();
    'pieces: while let Some(piece) = stream.next_piece().ok()? {
        unparsed.extend_from_slice(piece);
        let mut rest = &unparsed[..];
        while let Some((offset_delta, record)) = take_record(&mut rest) {
            let offset = header.base_offset + offset_delta;
            if offset >= last.end {
                let Some(left) = ahead_left.checked_sub(record.len()) else {
                    complete_offsets.end = offset;
                    unparsed.clear();
                    break 'pieces;
                };
                ahead_left = left;
            } else if !offsets[offsets.partition_point(|it| it.end <= offset)].contains(&offset) {
                continue;
            } else if records.len() + record.len() > bytes_max {
                return None;
            }
            if records.len() > (positions_by_offset.len() + 1) * INDEX_INTERVAL_BYTES {
                positions_by_offset.push((offset, records.len()));
            }
            records.extend_from_slice(record);
        }
        unparsed.drain(..unparsed.len() - rest.len());
        if unparsed.len() > bytes_max {
            return None;
        }
    }
    records.shrink_to_fit();
    unparsed.is_empty().then_some(DecompressedRecords { header, records, positions_by_offset, complete_offsets })
}

/// Compresses an uncompressed batch at a fast level. A higher level would not pay, because the result is sent to one
/// consumer and is not stored.
pub fn compress_fast(batch: &[u8], compression: Compression) -> Option<Vec<u8>> {
    let header = BatchHeader::parse(batch).ok()?;
    let records = compress(Codec { compression, level: Some(1) }, batch.get(HEADER_BYTES..)?);
    Some(encode_batch(header, compression, &records))
}

fn encode_batch(header: BatchHeader, compression: Compression, records: &[u8]) -> Vec<u8> {
    let mut batch = Vec::with_capacity(HEADER_BYTES + records.len());
    BatchHeader { attributes: header.attributes & !CODEC | compression as i16, ..header }.write(records, &mut batch);
    batch
}

/// Skips the records whose offset delta is below `offset_delta`. Returns their number, and the remaining bytes.
fn skip_below(mut records: &[u8], offset_delta: i64) -> Option<(i32, &[u8])> {
    let mut skipped = 0;
    while !records.is_empty() {
        let mut rest = records;
        if take_record(&mut rest)?.0 >= offset_delta {
            break;
        }
        records = rest;
        skipped += 1;
    }
    Some((skipped, records))
}

/// Splits the first record off, and returns its offset delta and its bytes; `None`: it is incomplete or malformed.
fn take_record<'a>(records: &mut &'a [u8]) -> Option<(i64, &'a [u8])> {
    let mut rest = *records;
    let length = usize::try_from(take_varint(&mut rest).ok()?).ok()?;
    let mut after_attributes = rest.get(1..length)?;
    let _timestamp_delta = take_varlong(&mut after_attributes).ok()?;
    let offset_delta = take_varint(&mut after_attributes).ok()?;
    Some((offset_delta.into(), records.split_off(..records.len() - rest.len() + length)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Records;
    use crate::batch::{BatchBuilder, NewRecord, validate};

    const RECORD_BYTES: usize = 1_000;

    fn of_1000_records(codec: Compression) -> Vec<u8> {
        let add = |batch: BatchBuilder, offset: usize| batch.with(NewRecord::value(&[offset as u8; RECORD_BYTES]));
        (0..1_000).fold(BatchBuilder::new(0).compression(codec), add).build()
    }

    fn offsets_in(batch: &[u8]) -> Vec<i64> {
        validate(batch).unwrap();
        let records = Records::of(batch, usize::MAX).unwrap();
        let intact = records.iter().flatten().filter(|it| it.value == Some(&[it.offset as u8; RECORD_BYTES][..]));
        intact.map(|it| it.offset).collect()
    }

    fn all_in(unpacked: &DecompressedRecords) -> Vec<i64> {
        offsets_in(&unpacked.to_batch(&[0..500, 500..1_000]).unwrap())
    }

    #[test]
    fn a_search_for_kept_records_begins_shortly_before_them() {
        let mut all =
            decompress_offsets(&of_1000_records(Compression::Lz4), &[0..1, 1..2], usize::MAX, 10_000).unwrap();
        for offset in 0..998 {
            let cut = all.to_batch(&[offset..offset + 1, 999..1_000]).unwrap();
            assert_eq!(offsets_in(&cut), [offset, 999]);
        }
        // Destroy the earlier records, so that a search that ignored the index would fail.
        all.records[..900 * RECORD_BYTES].fill(0xff);
        assert_eq!(offsets_in(&all.to_batch(&[920..921, 999..1_000]).unwrap()), [920, 999]);
    }

    #[test]
    fn a_batch_beyond_the_limit_yields_the_wanted_records_and_some_after_them() {
        for codec in [Compression::Gzip, Compression::Lz4] {
            let batch = of_1000_records(codec);
            let part = decompress_offsets(&batch, &[3..4, 700..702], 2_500, 10_000).unwrap();
            assert_eq!((all_in(&part), part.complete_offsets), (vec![3, 700, 701, 702, 703], 700..704));
            let end = decompress_offsets(&batch, &[1..2, 997..998], usize::MAX, 10_000).unwrap();
            assert_eq!((all_in(&end), end.complete_offsets), (vec![1, 997, 998, 999], 997..1_000));
            assert!(decompress_offsets(&batch, &[0..5, 10..20], 0, 10_000).is_none());
            assert!(decompress_offsets(&batch[..batch.len() / 2], &[0..1, 999..1_000], 0, 10_000).is_none());
        }
    }

    #[test]
    fn a_block_or_window_of_the_codec_counts_against_the_limit() {
        for codec in [Compression::Snappy, Compression::Zstd] {
            let cut = |bytes_max| decompress_offsets(&of_1000_records(codec), &[3..4, 700..701], 0, bytes_max);
            assert_eq!(all_in(&cut(4 << 20).unwrap()), [3, 700]);
            assert!(cut(10_000).is_none(), "{codec:?}");
        }
    }
}
