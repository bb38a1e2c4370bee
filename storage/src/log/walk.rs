//! Walks through a segment that may be damaged: its intact batches, and the holes between them.
//!
//! *Which core*: the log's; the log can be used during a walk.
//! *Invariants*: batches and holes cover the segment's offsets without a gap; a hole makes the file suspect. A walk
//! reads past the read cache, so it sees what the disk holds.
//! *Not here*: finding the batch after a hole (`resync`), filling holes (`repair`).

use std::ops::Range;
use std::rc::Rc;

use model::epochs::EpochCache;
use model::transaction::Marker;
use records::batch::BatchHeader;

use super::file::{FileState, SegmentFile};
use super::files::StoredSegment;
use super::scan::Scanner;
use super::sparse::{IndexEntry, SparseIndex};
use crate::disk::DiskError;
use crate::drive::Work;

/// What a walk finds next.
pub(super) enum Part {
    Batch(BatchHeader),
    /// No intact batch has these offsets.
    Hole(Range<i64>),
}

pub struct Walk {
    file: Rc<SegmentFile>,
    /// `None`: the segment has no file.
    scanner: Option<Scanner>,
    /// The batch after the hole that was returned last.
    after_hole: Option<BatchHeader>,
    offsets: Range<i64>,
}

impl Walk {
    /// Begins at the batch that holds `from_offset`, or at an earlier one.
    pub(super) async fn begin(
        segment: &StoredSegment,
        epochs: &EpochCache,
        from_offset: i64,
    ) -> Result<Walk, DiskError> {
        let scanner = match segment.file.place.get() {
            FileState::Missing => None,
            FileState::Named | FileState::Prepared => Some(scanner_near(segment, epochs, from_offset).await?),
        };
        let start = scanner.as_ref().map_or(segment.offsets.start, |scanner| scanner.expected);
        Ok(Walk { file: Rc::clone(&segment.file), scanner, after_hole: None, offsets: start..segment.offsets.end })
    }

    /// Makes the further reads count as scrubbing, which is less urgent than a repair.
    pub fn scrub(&mut self) {
        self.scanner.iter_mut().for_each(|scanner| scanner.work = Work::Scrub);
    }

    /// The offsets that are left.
    pub fn offsets(&self) -> Range<i64> {
        self.offsets.clone()
    }

    /// Has this walk, or any other reader, found damage in the segment?
    pub fn is_suspect(&self) -> bool {
        self.file.is_suspect.get()
    }

    /// Checks the next batches, about `bytes_min` of them. Returns their size.
    pub async fn check(&mut self, bytes_min: usize) -> Result<usize, DiskError> {
        let mut bytes = 0;
        while bytes < bytes_min
            && let Some(part) = self.next().await?
        {
            if let Part::Batch(header) = part {
                bytes += header.batch_bytes;
            }
        }
        Ok(bytes)
    }

    pub(super) async fn next(&mut self) -> Result<Option<Part>, DiskError> {
        if self.offsets.is_empty() {
            return Ok(None);
        }
        let intact = match (self.after_hole.take(), &mut self.scanner) {
            (None, Some(scanner)) => scanner.next_intact(Some(self.offsets.end)).await?,
            (known, _) => known,
        };
        if let Some(header) = intact.filter(|header| header.base_offset == self.offsets.start) {
            self.offsets.start = header.end_offset();
            return Ok(Some(Part::Batch(header)));
        }
        let hole = self.offsets.start..intact.map_or(self.offsets.end, |header| header.base_offset);
        (self.offsets.start, self.after_hole) = (hole.end, intact);
        self.file.is_suspect.set(true);
        Ok(Some(Part::Hole(hole)))
    }

    /// The marker in the batch that [`Walk::next`] has just returned, if it is one.
    pub(super) async fn marker(&mut self, header: &BatchHeader) -> Result<Option<Marker>, DiskError> {
        self.scanner.as_mut().expect("the batch is in a file").marker(header).await
    }

    /// Appends the batch that [`Walk::next`] has just returned.
    pub(super) async fn copy(&mut self, header: &BatchHeader, out: &mut Vec<u8>) -> Result<(), DiskError> {
        let scanner = self.scanner.as_mut().expect("the batch is in a file");
        let (mut at, end) = (scanner.position - header.batch_bytes as u64, scanner.position);
        while at < end {
            let piece = scanner.some_bytes_at(at, (end - at) as usize).await?;
            out.extend_from_slice(piece);
            at += piece.len() as u64;
        }
        Ok(())
    }
}

/// A scanner at the last indexed batch below `offset`, or at the segment's beginning.
pub(super) async fn scanner_near(
    segment: &StoredSegment,
    epochs: &EpochCache,
    offset: i64,
) -> Result<Scanner, DiskError> {
    let handle = segment.file.open_apart().await?;
    let bytes = handle.size().await?.min(segment.bytes);
    let mut scanner = Scanner::new(handle, bytes, 0, segment.offsets.start);
    (scanner.epochs, scanner.seeks_damage) = (epochs.clone(), true);
    scanner.drive = segment.file.dir.drive.clone();
    let place = match &segment.index {
        _ if offset <= segment.offsets.start => None,
        Some(index) => index.lookup(offset - 1),
        None => SparseIndex::read(&segment.file, bytes, 1).await?.and_then(|index| index.lookup(offset - 1)),
    };
    scanner.skip_towards(offset, place).await?;
    Ok(scanner)
}

impl Scanner {
    /// Moves on to the indexed batch at `place`, if it is there and begins below `offset`.
    pub(super) async fn skip_towards(&mut self, offset: i64, place: Option<IndexEntry>) -> Result<(), DiskError> {
        // The index is only a hint, and the batch that it names may be the damaged one.
        if let Some(place) = place
            && let Some(header) = self.header_at(place.position).await?
            && header.last_offset() == place.last_offset
            && (self.expected..offset).contains(&header.base_offset)
        {
            (self.position, self.expected) = (place.position, header.base_offset);
        }
        Ok(())
    }
}
