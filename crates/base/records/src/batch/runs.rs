//! Finds the offsets at which a compacted batch still has records, without holding them decompressed.

use std::ops::Range;

use super::{BatchHeader, DECOMPRESSED_BYTES_MAX, HEADER_BYTES};
use crate::Skim;
use crate::compression::{Decoder, Stream};

/// Collects the first `runs_max` runs of adjacent records from `from_offset` on, one piece of the batch at a time.
pub struct RecordRuns<'a> {
    /// `None` once the batch has turned out to be malformed, or too large for a compaction.
    stream: Option<Stream<'a>>,
    skim: Skim,
    base_offset: i64,
    /// The offsets that the next record may have.
    possible: Range<i64>,
    from_offset: i64,
    runs_max: usize,
    runs: Vec<Range<i64>>,
}

impl<'a> RecordRuns<'a> {
    pub fn new(batch: &'a [u8], from_offset: i64, runs_max: usize, decoder: &'a mut Decoder) -> Option<Self> {
        let header = BatchHeader::parse(batch).ok()?;
        let records = batch.get(HEADER_BYTES..header.batch_bytes)?;
        Some(RecordRuns {
            stream: Stream::new(decoder, header.compression().ok()?, records, DECOMPRESSED_BYTES_MAX).ok(),
            skim: Skim::of_compacted(header.record_count),
            base_offset: header.base_offset,
            possible: header.base_offset..header.end_offset(),
            from_offset,
            runs_max,
            runs: Vec::new(),
        })
    }

    /// Returns the decompressed size of the next piece; `None`: it is time to [finish](Self::finish).
    pub fn read_piece(&mut self) -> Option<usize> {
        if self.runs.len() > self.runs_max {
            return None;
        }
        let mut stream = self.stream.take()?;
        let (piece, mut is_sound) = (stream.next_piece().ok()?, true);
        let bytes = piece.map(<[u8]>::len);
        let fed = self.skim.feed(piece.unwrap_or_default(), |record| {
            let offset = self.base_offset.saturating_add(record.offset_delta.into());
            is_sound &= self.possible.contains(&offset);
            self.possible.start = offset.saturating_add(1);
            match self.runs.last_mut() {
                Some(run) if run.end == offset => run.end = self.possible.start,
                _ => self.runs.extend((offset >= self.from_offset).then_some(offset..self.possible.start)),
            }
        });
        self.stream = (fed.is_ok() && is_sound).then_some(stream);
        bytes
    }

    /// `None` if the batch could not be read.
    pub fn finish(mut self) -> Option<Vec<Range<i64>>> {
        let is_read = self.stream.is_some() && (self.runs.len() > self.runs_max || self.skim.finish().is_ok());
        self.runs.truncate(self.runs_max);
        is_read.then_some(self.runs)
    }
}
