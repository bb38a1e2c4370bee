//! Finds out how old a segment is that an earlier process or a compaction has written.
//!
//! *Which core*: the log's, in the background.
//! *Why* not when the log is opened: a start would read the files of every segment, and few of the ages are needed.

use std::rc::Rc;

use records::batch::BatchHeader;

use super::file::SegmentFile;
use super::maintenance::StepError;
use super::segment::{Begun, Segment};
use super::segments::Segments;
use super::sparse::SparseIndex;
use crate::disk::{BLOCK_BYTES, OpenMode};

/// The step of maintenance that reads the timestamps of a sealed segment.
pub(super) struct ReadTimestamps {
    file: Rc<SegmentFile>,
    bytes: u64,
}

/// Timestamps of a segment; -1: there is none.
pub(super) struct Timestamps {
    /// The max timestamp of the first batch.
    first: i64,
    /// The largest of all. `None`: the index files are missing or not valid, and must be written again.
    max: Option<i64>,
}

impl ReadTimestamps {
    pub(super) fn of(segment: &Segment) -> ReadTimestamps {
        ReadTimestamps { file: Rc::clone(&segment.file), bytes: segment.bytes }
    }

    pub(super) async fn execute(&self) -> Result<Timestamps, StepError> {
        let index = SparseIndex::read(&self.file, self.bytes, 1).await?;
        let max = index.map(|index| index.newest().map_or(-1, |(timestamp, _)| timestamp));
        let file = self.file.disk.open(&self.file.path(), OpenMode::Read).await?;
        let block = file.read_at(0, BLOCK_BYTES).await?;
        Ok(Timestamps { first: BatchHeader::parse(&block).map_or(-1, |header| header.max_timestamp), max })
    }

    /// Stores the timestamps in the segment, unless the segment has left the log meanwhile.
    pub(super) fn apply(&self, Timestamps { first, max }: Timestamps, segments: &mut Segments) {
        if let Some(segment) = segments.iter_mut().find(|segment| Rc::ptr_eq(&segment.file, &self.file)) {
            segment.max_timestamp = max;
            segment.has_files &= max.is_some();
            let seen_ms = segment.seen_ms;
            segment.begun.get_or_insert(Begun::found(first, seen_ms).unwrap_or(Begun::now(first, seen_ms)));
        }
    }
}
