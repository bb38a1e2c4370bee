//! Compaction: removes all but the newest record of each key from a log's sealed segments.
//!
//! *Which core*: the log's; batches are decoded and encoded on another thread.
//! *Invariants*: only segments below the high watermark and the recovery point are compacted, never the active one.
//! Records keep their offsets: an empty batch (`batch::empty`) covers a range whose records are removed. A new segment
//! replaces old ones only once it is complete and durable, and then in one step (`replace`).
//! *Not here*: when a log is compacted, and how fast (the shard); which records stay (`filter`).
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
mod state;

pub(super) use state::{CHECKPOINT_NAME, Compacted};

use std::collections::VecDeque;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use super::deleted::Deleted;
use super::file::{Place, SegmentFile};
use super::maintenance::StepError;
use super::next_key;
use super::replace::{self, Replacement};
use super::segment::Segment;
use crate::data_dir::home::Home;
use crate::disk::{Disk, DiskError};
use filter::{Filter, Gap};
use output::Output;
use pieces::Pieces;

/// A new segment replaces at most this many old ones: all of them are open during the replacement.
const REPLACED_MAX: usize = 64;

/// When a log is compacted, and how long tombstones stay.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionConfig {
    /// Records younger than this are not compacted (`min.compaction.lag.ms`).
    pub lag_min_ms: i64,
    /// New records wait for compaction at most about this long (`max.compaction.lag.ms`).
    pub lag_max_ms: i64,
    /// How long tombstones stay after the first compaction that finds them (`delete.retention.ms`).
    pub delete_retention_ms: i64,
    /// Fraction of the log that must be uncompacted before compaction runs again (`min.cleanable.dirty.ratio`).
    pub dirty_ratio_min: f64,
}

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
    /// The caller has stopped the compaction.
    #[error("it was given up")]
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
}

/// A compaction in progress. It runs without borrowing the log.
pub struct Compaction {
    disk: Disk,
    dir: Rc<Home>,
    /// Segments that are not rewritten yet, oldest first.
    sources: VecDeque<Source>,
    /// Keys are read from this offset on; everything before it is compacted already.
    from_offset: i64,
    segment_bytes: u64,
    index_interval_bytes: u64,
    has_keys: bool,
    filter: Arc<Filter>,
}

impl Compaction {
    /// Memory that the table of keys and their newest offsets takes.
    pub fn memory_bytes(&self) -> usize {
        self.filter.latest.bytes()
    }

    /// Writes the next new segment; `None`: the compaction is done. `pace` is called with a number of bytes before they
    /// are read or written: it may wait in order to limit the rate, and returns false to stop the compaction.
    pub async fn next(&mut self, pace: &impl AsyncFn(usize) -> bool) -> Result<Option<Replacement>, CompactError> {
        if !std::mem::replace(&mut self.has_keys, true) {
            self.read_keys(pace).await?;
        }
        let Some(first) = self.sources.front() else { return Ok(None) };
        let temporary = replace::temporary_path(&self.dir, first.file.base_offset.get());
        let written = self.write_segment(pace).await;
        if !matches!(written, Ok(_) | Err(CompactError::Flush(_))) {
            // Frees the space of the unfinished file, because the disk may be full.
            self.disk.remove_if_there(&temporary).await?;
        }
        written.map(Some)
    }

    async fn read_keys(&mut self, pace: &impl AsyncFn(usize) -> bool) -> Result<(), CompactError> {
        let from_offset = self.from_offset;
        for source in self.sources.iter().filter(|source| source.end_offset > from_offset) {
            let mut pieces = Pieces::of(source).await?;
            while let Some(piece) = pieces.next(pace).await? {
                let hasher = self.filter.hasher.clone();
                let keys = self.disk.unblock(move || filter::keys(&piece, from_offset, &hasher)).await;
                let filter = Arc::get_mut(&mut self.filter).expect("it is shared only while segments are written");
                for (key, offset) in keys.map_err(|error| pieces.corrupt(error))? {
                    if !filter.latest.put(key, offset) {
                        filter.known_end = offset;
                        self.sources.retain(|source| source.file.base_offset.get() < offset);
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Writes one new segment that replaces as many old ones as it has room for.
    async fn write_segment(&mut self, pace: &impl AsyncFn(usize) -> bool) -> Result<Replacement, CompactError> {
        let base_offset = self.sources[0].file.base_offset.get();
        let file = SegmentFile::new(&self.disk, &self.dir, next_key(), base_offset, Place::Named);
        let segment = Segment::empty(file, self.index_interval_bytes, self.sources[0].seen_ms);
        let mut output = Output::create(&self.disk, &self.dir, segment).await?;
        let (mut gap, mut deleted, mut old_bytes) = (Gap::default(), Deleted::default(), 0);
        let (mut old, mut end_offset) = (Vec::new(), base_offset);
        while let Some(source) = self.sources.front()
            && (old.is_empty() || self.has_room(&output.segment, source, old.len()))
        {
            let mut pieces = Pieces::of(source).await?;
            while let Some(piece) = pieces.next(pace).await? {
                let (filter, before) = (Arc::clone(&self.filter), std::mem::take(&mut gap));
                let kept = self.disk.unblock(move || filter.apply(&piece, before)).await;
                let kept = kept.map_err(|error| pieces.corrupt(error))?;
                if !pace(kept.batches.len()).await {
                    return Err(CompactError::Stopped);
                }
                output.add(&kept.batches).await?;
                (gap, deleted.records) = (kept.gap, deleted.records + kept.deleted);
            }
            output.segment.seen_ms = output.segment.seen_ms.max(source.seen_ms);
            (old_bytes, end_offset) = (old_bytes + source.bytes, source.end_offset);
            old.push((Rc::clone(&source.file), source.file.key.get()));
            self.sources.pop_front();
        }
        let mut rest = Vec::new();
        gap.end(&mut rest);
        output.add(&rest).await?;
        let segment = output.end().await?;
        deleted.bytes = old_bytes.saturating_sub(segment.bytes);
        let is_last = self.sources.is_empty();
        let compacted = is_last.then_some(Compacted { end_offset: self.filter.known_end });
        Ok(Replacement { segment, old, end_offset, deleted, compacted })
    }

    /// Is there room for the next old segment in the new one, even if all its records stay?
    fn has_room(&self, segment: &Segment, source: &Source, count: usize) -> bool {
        segment.bytes < self.segment_bytes / 2
            && segment.bytes + source.bytes <= i32::MAX as u64
            && source.end_offset - segment.base_offset <= i64::from(i32::MAX)
            && count < REPLACED_MAX
    }
}
