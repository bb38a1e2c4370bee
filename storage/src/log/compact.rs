//! Compaction: removes all but the newest record of each key from a log's sealed segments.
//!
//! *Which core*: the log's; batches are decoded and encoded on another thread.
//! *Invariants*: only segments below the last stable offset and the recovery point are compacted, never the active one.
//! Records keep their offsets: an empty batch (`records::batch::empty`) covers a range whose records are removed. A new
//! segment replaces old ones only once it is complete and durable, and then in one step (`replace`).
//! *Not here*: when a log is compacted, and how fast (`plan`, and the shard); which records stay (`filter`).
//!
//! ```text
//! compacted | to be compacted                    | too new, or active
//!           ^ compacted_end                      ^ known_end        1. read the keys of the middle part
//! `------------- segments, some at a time -----------' -> one       2. copy what no newer record supersedes
//! ```

mod filter;
mod latest;
mod output;
mod pieces;
mod plan;
mod progress;

pub(super) use output::Output;
pub use plan::Replicated;
pub(super) use progress::{COMPACTED_NAME, Compacted, Progress, ProgressChange, StoreProgress};

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use model::epochs::EpochCache;

use super::LogConfig;
use super::aborts::AbortFiles;
use super::deleted::Deleted;
use super::file::{FileState, SegmentFile, segment_name};
use super::maintenance::StepError;
use super::replace::{Author, Replacement};
use super::segment::Segment;
use super::segments::Claim;
use crate::data_dir::home::Home;
use crate::disk::{Disk, DiskError};
use crate::staged_file::TEMPORARY_SUFFIX;
use filter::{Carried, Filter};
use pieces::Pieces;

/// A new segment replaces at most this many old ones: all of them are open during the replacement.
const REPLACED_MAX: usize = 64;

/// Why a compaction has ended early. Segments that it has already replaced stay replaced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompactError {
    /// A flush failed: **the process must end**, as after [`crate::flush_cycle::CycleOutcome::flush_error`].
    #[error("a flush failed, so later flushes cannot be trusted: {0}")]
    Flush(DiskError),
    /// The disk failed, or has no space.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The bytes on disk are not those that were written.
    #[error("{path} is corrupt at byte {position}: {reason}", path = path.display())]
    Corrupt {
        path: PathBuf,
        /// The damage is at this position or after it.
        position: u64,
        reason: String,
    },
    /// The caller has stopped the compaction, or the log has, because it must be truncated.
    #[error("the compaction was stopped")]
    Stopped,
}

impl From<StepError> for CompactError {
    fn from(error: StepError) -> CompactError {
        match error {
            StepError::Flush(error) => CompactError::Flush(error),
            StepError::Disk(error) => CompactError::Disk(error),
        }
    }
}

/// A segment to be compacted.
struct Source {
    file: Rc<SegmentFile>,
    bytes: u64,
    end_offset: i64,
    seen_ms: i64,
    /// The leader epochs of its batches, which their CRCs do not cover.
    epochs: EpochCache,
}

/// A compaction that has not read its keys yet. It runs without borrowing the log.
///
/// Its steps call `pace` with a number of bytes before they read or write them. `pace` may wait in order to limit the
/// rate, and returns false to stop the compaction.
pub struct CompactionPlan {
    compaction: Compaction,
    /// Keys are read from this offset on; everything before it is compacted already.
    from_offset: i64,
    high_watermark_min: i64,
}

impl CompactionPlan {
    /// A reader needs this high watermark to see the records that may replace older ones.
    pub fn high_watermark_min(&self) -> i64 {
        self.high_watermark_min
    }

    /// Memory that the table of keys and their newest offsets takes.
    pub fn memory_bytes(&self) -> usize {
        self.compaction.filter.latest.bytes()
    }

    /// Finds the newest offset of each key, for as many keys as the table has room for.
    pub async fn read_keys(self, pace: &impl AsyncFn(usize) -> bool) -> Result<Compaction, CompactError> {
        let CompactionPlan { mut compaction, from_offset, .. } = self;
        'sources: for source in compaction.sources.iter().filter(|source| source.end_offset > from_offset) {
            let mut pieces = Pieces::of(source).await?;
            while let Some(piece) = pieces.next(pace).await? {
                let mut filter =
                    Arc::into_inner(compaction.filter).expect("it is shared only while segments are written");
                let (has_room, filter) =
                    compaction.disk.unblock(move || (filter.learn(&piece, from_offset), filter)).await;
                compaction.filter = Arc::new(filter);
                if !has_room.map_err(|error| pieces.corrupt(error))? {
                    break 'sources;
                }
            }
        }
        let known_end = compaction.known_end();
        compaction.sources.retain(|source| source.file.base_offset.get() < known_end);
        Ok(compaction)
    }
}

/// A compaction that has at least one more segment to write. Dropping it ends the compaction.
pub struct Compaction {
    disk: Disk,
    dir: Rc<Home>,
    pub(super) config: LogConfig,
    pub(super) claim: Rc<Claim>,
    /// Segments that are not rewritten yet, oldest first.
    sources: VecDeque<Source>,
    filter: Arc<Filter>,
    /// See [`Carried::keeps_tombstones`].
    keeps_tombstones: bool,
}

impl Compaction {
    /// Writes one new segment that replaces as many old ones as it has room for. The caller passes it to
    /// [`super::Log::replace`], which gives the compaction back. `now_ms` is wall-clock time: tombstones that are found
    /// for the first time stay for `delete_retention_ms` from then on.
    pub async fn write_next(
        self,
        now_ms: i64,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<Replacement, CompactError> {
        let (disk, base_offset) = (self.disk.clone(), self.sources[0].file.base_offset.get());
        let file = self.sources[0].file.sibling(base_offset, FileState::Named);
        let number = if self.config.injected.install_unfinished_segment.is_on() { 0 } else { file.key.get() };
        let temporary = self.dir.join(format!("{}.{number}{TEMPORARY_SUFFIX}", segment_name(base_offset, "log")));
        let written = self.write_segment(file, &temporary, now_ms, pace).await;
        if !matches!(written, Ok(_) | Err(CompactError::Flush(_))) {
            // Frees the space of the unfinished file, because the disk may be full.
            disk.remove_if_there(&temporary).await?;
        }
        written
    }

    async fn write_segment(
        mut self,
        file: Rc<SegmentFile>,
        temporary: &Path,
        now_ms: i64,
        pace: &impl AsyncFn(usize) -> bool,
    ) -> Result<Replacement, CompactError> {
        let segment = Segment::empty(file, self.config.index_interval_bytes, self.sources[0].seen_ms);
        let (mut old, mut old_bytes, mut end_offset) = (Vec::new(), 0, segment.base_offset);
        let mut output = Output::create(&self.disk, temporary, segment).await?;
        let mut carried = Carried { keeps_tombstones: self.keeps_tombstones, ..Carried::default() };
        while let Some(source) = self.sources.front()
            && (old.is_empty() || self.has_room(&output.segment, source, old.len()))
        {
            let mut pieces = Pieces::of(source).await?;
            while let Some(piece) = pieces.next(pace).await? {
                let filter = Arc::clone(&self.filter);
                let kept = self.disk.unblock(move || filter.apply(&piece, now_ms, carried)).await;
                let batches;
                (batches, carried) = kept.map_err(|error| pieces.corrupt(error))?;
                if !pace(batches.len()).await {
                    return Err(CompactError::Stopped);
                }
                output.add(&batches).await?;
            }
            output.segment.seen_ms = output.segment.seen_ms.max(source.seen_ms);
            (old_bytes, end_offset) = (old_bytes + source.bytes, source.end_offset);
            old.push(Rc::clone(&source.file));
            self.sources.pop_front();
        }
        let mut last_gap = Vec::new();
        carried.gap.end(&mut last_gap);
        output.add(&last_gap).await?;
        let segment = output.end().await?;
        let deleted = Deleted { records: carried.deleted, bytes: old_bytes.saturating_sub(segment.bytes) };
        self.keeps_tombstones = carried.keeps_tombstones;
        Ok(Replacement {
            segment,
            temporary: temporary.to_owned(),
            old,
            end_offset,
            deleted,
            author: Author::Compaction(self),
            abort_files: AbortFiles::default(),
        })
    }

    /// The compaction knows the newest record of each key below this offset.
    pub(super) fn known_end(&self) -> i64 {
        self.filter.known_end
    }
    pub(super) fn unless_complete(self) -> Option<Compaction> {
        (!self.sources.is_empty()).then_some(self)
    }

    /// Is there room for the next old segment in the new one, even if all its records stay?
    fn has_room(&self, segment: &Segment, source: &Source, count: usize) -> bool {
        segment.bytes < self.config.segment_bytes / 2
            && segment.bytes + source.bytes <= i32::MAX as u64
            && source.end_offset - segment.base_offset <= i64::from(i32::MAX)
            && count < REPLACED_MAX
    }
}
