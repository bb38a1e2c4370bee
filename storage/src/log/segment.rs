//! A segment in memory: its file, how much of it is data, and what is known about its records.
//!
//! *Which core*: the log's.
//! *Invariants*: segments are contiguous: each begins at the offset at which the one before it ends.
//! *Not here*: the list of segments, and rolling (roll).

use std::rc::Rc;

use records::batch::BatchHeader;

use super::aborts::Paging;
use super::file::SegmentFile;
use super::sparse::SparseIndex;

pub(super) struct Segment {
    pub(super) file: Rc<SegmentFile>,
    pub(super) base_offset: i64,
    /// Total size of the segment's batches. The rest of the file is zeros, unless it is reused.
    pub(super) bytes: u64,
    /// How many of `bytes` are flushed.
    pub(super) flushed_bytes: u64,
    /// The in-memory index; `None` if the index is only on disk.
    pub(super) index: Option<SparseIndex>,
    pub(super) aborts: Paging,
    /// Is the segment sealed: do its index files exist, and does its file end with the last batch?
    pub(super) has_files: bool,
    /// Largest timestamp of its records; -1: they have none; `None`: not known.
    pub(super) max_timestamp: Option<i64>,
    /// Wall-clock time of the last append, or of the broker start that first found the segment. The age of records
    /// without timestamps is measured from this time.
    pub(super) seen_ms: i64,
    /// When the first batch was appended; `None` if the segment is empty or the time is unknown.
    pub(super) begun: Option<Begun>,
    /// Has this process appended to the segment?
    pub(super) in_use: bool,
}

/// The append time and max timestamp of a segment's first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Begun {
    /// When it was appended, on the wall clock.
    at_ms: i64,
    max_timestamp: i64,
}

impl Begun {
    /// Creates the value for a batch that is being appended now.
    pub(super) fn now(max_timestamp: i64, now_ms: i64) -> Begun {
        Begun { at_ms: now_ms, max_timestamp }
    }
    /// Creates the value for a batch that an earlier process appended. Its max timestamp serves as the append time, as
    /// in Kafka. Returns `None` if the timestamp is missing or in the future.
    pub(super) fn found(max_timestamp: i64, now_ms: i64) -> Option<Begun> {
        (0..=now_ms).contains(&max_timestamp).then_some(Begun { at_ms: max_timestamp, max_timestamp })
    }
    pub(super) fn age_ms(self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.at_ms)
    }
    /// The first timestamp counts, because a segment may begin with a gap batch, which has none.
    pub(super) fn on_later_batch(&mut self, max_timestamp: i64) {
        if self.max_timestamp < 0 {
            self.max_timestamp = max_timestamp;
        }
    }
    /// The time that the segment would span with one more batch: by timestamps, as in Kafka, or by the clock if a
    /// timestamp is missing.
    pub(super) fn span_ms(self, max_timestamp: i64, now_ms: i64) -> i64 {
        let has_timestamps = self.max_timestamp >= 0 && max_timestamp >= 0;
        if has_timestamps { max_timestamp.saturating_sub(self.max_timestamp) } else { self.age_ms(now_ms) }
    }
}

impl Segment {
    /// A segment without a batch, first seen at `now_ms`.
    pub(super) fn empty(file: Rc<SegmentFile>, index_interval_bytes: u64, now_ms: i64) -> Segment {
        Segment {
            base_offset: file.base_offset.get(),
            file,
            bytes: 0,
            flushed_bytes: 0,
            index: Some(SparseIndex::new(index_interval_bytes)),
            aborts: Paging::InMemory,
            has_files: false,
            max_timestamp: Some(-1),
            seen_ms: now_ms,
            begun: None,
            in_use: false,
        }
    }
    pub(super) fn index_bytes(&self) -> usize {
        self.index.as_ref().map_or(0, SparseIndex::bytes)
    }
    /// Accounts for a batch that was added at the end.
    pub(super) fn grow(&mut self, header: &BatchHeader) {
        if let Some(index) = &mut self.index {
            index.add(header.last_offset(), self.bytes, header.max_timestamp);
        }
        self.max_timestamp = self.max_timestamp.map(|max| max.max(header.max_timestamp));
        self.bytes += header.batch_bytes as u64;
    }

    /// The time since its first batch, or if that is not known, since the segment was first seen.
    pub(super) fn age_ms(&self, now_ms: i64) -> i64 {
        self.begun.map_or(now_ms.saturating_sub(self.seen_ms), |begun| begun.age_ms(now_ms))
    }
}
