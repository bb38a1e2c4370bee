//! Finds the offsets at which a compacted batch still has records, without holding them decompressed.

use std::ops::Range;

use super::{BatchHeader, DECOMPRESSED_BYTES_MAX, HEADER_BYTES};
use crate::Skim;
use crate::compression::{Decoder, Stream};

/// The first `runs_max` runs of adjacent records from `from_offset` on; `None` if the batch is malformed, or too large
/// for a compaction. Awaits `pause` with the size of each decompressed piece.
pub async fn record_runs(
    batch: &[u8],
    (from_offset, runs_max): (i64, usize),
    decoder: &mut Decoder,
    mut pause: impl AsyncFnMut(usize),
) -> Option<Vec<Range<i64>>> {
    let header = BatchHeader::parse(batch).ok()?;
    let records = batch.get(HEADER_BYTES..header.batch_bytes)?;
    let mut stream = Stream::new(decoder, header.compression().ok()?, records, DECOMPRESSED_BYTES_MAX).ok()?;
    let (mut skim, mut runs) = (Skim::of_compacted(header.record_count), Vec::<Range<i64>>::new());
    let (mut possible, mut is_sound) = (header.base_offset..header.end_offset(), true);
    while let Some(piece) = stream.next_piece().ok()? {
        let fed = skim.feed(piece, |record| {
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            is_sound &= possible.contains(&offset);
            possible.start = offset.saturating_add(1);
            match runs.last_mut() {
                Some(run) if run.end == offset => run.end = possible.start,
                _ => runs.extend((offset >= from_offset).then_some(offset..possible.start)),
            }
        });
        fed.ok().filter(|()| is_sound)?;
        pause(piece.len()).await;
        if runs.len() > runs_max {
            runs.truncate(runs_max);
            return Some(runs);
        }
    }
    skim.finish().ok().map(|()| runs)
}
