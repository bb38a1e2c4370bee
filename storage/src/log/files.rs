//! The segments of a log as of one moment, for work that must cope with damage: scrubbing, repairing, and reading for
//! the repair of another replica. The log may be open, or have failed to open.
//!
//! *Which core*: the log's; an open log can be used meanwhile.
//! *Invariants*: segments and compaction progress are of the same moment: a compaction keeps the files that it replaces
//! open for their readers. Nothing is changed here.

mod closed;

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use model::epochs::EpochCache;

use super::compact::Progress;
use super::file::SegmentFile;
use super::segments::Claim;
use super::sparse::SparseIndex;
use super::walk::{Part, Walk};
use super::{Log, LogConfig};
use crate::disk::DiskError;

pub(super) use closed::first_offset;

pub struct LogFiles {
    /// Adjacent, oldest first.
    pub(super) segments: Vec<StoredSegment>,
    pub(super) epochs: EpochCache,
    pub(super) log_start_offset: i64,
    pub(super) progress: Progress,
    pub(super) config: LogConfig,
    /// Keeps compaction, truncation and retention away from the segments during a repair.
    pub(super) claim: Rc<Claim>,
    /// For the repair of a segment with transactions, in an open log.
    pub(super) outcomes: Option<super::repair::Outcomes>,
    /// The log is closed and has had transactions, so a segment without a `.txnindex` may have some too.
    pub(super) may_lack_abort_files: bool,
}

pub(super) struct StoredSegment {
    pub(super) file: Rc<SegmentFile>,
    /// The offsets that the file must hold, within its first `bytes`.
    pub(super) offsets: Range<i64>,
    pub(super) bytes: u64,
    /// `None`: the index is only on disk.
    pub(super) index: Option<SparseIndex>,
    pub(super) seen_ms: i64,
    /// May the segment have a `.txnindex`?
    pub(super) has_transactions: bool,
}

/// What a replica has of some offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Excerpt {
    /// Intact batches without a gap. The first holds the first wanted offset that is not deleted.
    pub batches: Bytes,
    /// If there are no batches: the next offset that the replica may have.
    pub resumes_at: i64,
    pub log_start_offset: i64,
    /// Below this offset, no key has two records in the replica's log.
    pub compacted_end: i64,
    /// See [`Log::tombstones_complete_from`].
    pub tombstones_complete_from: i64,
}

impl Log {
    /// The segment that holds `offset`, as far as its own file has it; none if the file ends before that offset.
    pub fn files_at(&self, offset: i64) -> LogFiles {
        let index = self.segments.index_holding(offset);
        let is_stored = offset.max(self.segments[index].base_offset) < self.flush.files_end_offset();
        self.files(index..index + usize::from(is_stored), Rc::default())
    }

    pub(super) fn files(&self, indexes: Range<usize>, claim: Rc<Claim>) -> LogFiles {
        let stored = |index: usize| {
            let segment = &self.segments[index];
            StoredSegment {
                file: Rc::clone(&segment.file),
                offsets: segment.base_offset..self.segment_end_offset(index).min(self.flush.files_end_offset()),
                bytes: segment.flushed_bytes,
                index: segment.index.clone(),
                seen_ms: segment.seen_ms,
                has_transactions: self
                    .producers
                    .transactions_start()
                    .is_some_and(|it| it < self.segment_end_offset(index)),
            }
        };
        LogFiles {
            segments: indexes.map(stored).collect(),
            epochs: self.epochs.clone(),
            log_start_offset: self.log_start_offset,
            progress: self.compacted.current,
            config: self.config.clone(),
            claim,
            outcomes: None,
            may_lack_abort_files: false,
        }
    }
}

impl LogFiles {
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// The end offset of the last segment.
    pub fn end_offset(&self) -> i64 {
        self.segments.last().map_or(self.log_start_offset, |last| last.offsets.end)
    }

    pub(super) fn segment_of(&self, offset: i64) -> Option<&StoredSegment> {
        self.segments.iter().find(|segment| offset < segment.offsets.end)
    }

    /// A walk from about `offset` to the end of its segment; `None`: the files end before that offset.
    pub async fn walk(&self, offset: i64) -> Result<Option<Walk>, DiskError> {
        let Some(segment) = self.segment_of(offset) else { return Ok(None) };
        Walk::begin(segment, &self.epochs, offset).await.map(Some)
    }

    /// Reads the first of `offsets`, up to damage, the end of a segment, or about `bytes_max`.
    pub async fn excerpt(&self, offsets: Range<i64>, bytes_max: usize) -> Result<Excerpt, DiskError> {
        let start = offsets.start.max(self.log_start_offset);
        let mut batches = Vec::new();
        let mut resumes_at = offsets.end;
        if let Some(mut walk) = self.walk(start).await? {
            while walk.offsets().start.max(start) < offsets.end && batches.len() < bytes_max {
                match walk.next().await? {
                    Some(Part::Batch(header)) if header.end_offset() > start => {
                        walk.copy(&header, &mut batches).await?
                    }
                    Some(Part::Hole(hole)) if hole.end > start => {
                        resumes_at = hole.end;
                        break;
                    }
                    Some(_) => {}
                    None => break,
                }
            }
        }
        Ok(Excerpt {
            batches: batches.into(),
            resumes_at,
            log_start_offset: self.log_start_offset,
            compacted_end: self.progress.compacted_end,
            tombstones_complete_from: self.progress.replicated_end,
        })
    }
}
