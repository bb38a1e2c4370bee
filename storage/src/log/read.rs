//! Reads records. Reads from memory complete immediately; reads from disk are planned first and executed later.
//!
//! *Which core*: the log's; the log can be used while a plan runs.
//! *Invariants*: a read returns whole batches without a gap, none of which ends beyond the limit; a gap batch that
//! reaches beyond the limit is cut there, so that every read makes progress; only flushed batches are read from disk.
//! *Not here*: the high watermark (the caller's limit), checking batches from disk (read_disk).

use std::cell::Cell;
use std::path::PathBuf;

use futures_util::future::LocalBoxFuture;
use model::LeaderEpoch;
use records::batch::{BatchHeader, SharedBatches};
use smallvec::SmallVec;

use super::Log;
use super::cache::Source;
use super::read_disk::{DiskRead, ReadAhead, Start};
use super::tail::Runs;
use crate::disk::DiskError;
use crate::drive::Work;

/// Maximum number of recent reads whose end positions are remembered, so that sequential readers need no search.
const CURSORS_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The offset is below the log start or above the log end.
    #[error("the offset is out of range")]
    OutOfRange,
    /// A write failed before, so the log's contents are uncertain.
    #[error("the log is offline")]
    Offline,
    /// The bytes on disk are not those that were written.
    #[error("{path} is corrupt at byte {position}: {reason}", path = path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// A callback that yields to more urgent work.
pub type Pause<'a> = &'a dyn Fn() -> LocalBoxFuture<'a, ()>;

/// A planned read. It runs without borrowing the log.
pub struct ReadPlan {
    kind: Kind,
}

enum Kind {
    Done(ReadDone),
    Disk(DiskRead),
}

#[derive(Clone, Debug, Default)]
pub struct ReadDone {
    /// Whole batches. The first one holds the requested offset and may begin before it. Empty if there is no batch
    /// below the limit, or the first one is too large.
    pub records: SharedBatches,
    pub next_offset: i64,
    /// The size of the first batch, if [`ReadPlan::within`] has kept it out.
    pub withheld_bytes: Option<usize>,
    /// A read-ahead of the pages that a sequential reader will want next. The caller executes it while it uses the
    /// records, or drops it.
    pub ahead: Option<ReadAhead>,
    pub(super) cursor: Option<Cursor>,
    /// Key of a segment whose index files are missing or wrong.
    pub(super) wants_index: Option<u64>,
}

impl ReadDone {
    pub(super) fn withheld(next_offset: i64, bytes: usize) -> ReadDone {
        ReadDone { next_offset, withheld_bytes: Some(bytes), ..ReadDone::default() }
    }
}

/// Where a read of older records ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) key: u64,
    pub(super) offset: i64,
    pub(super) position: u64,
}

impl ReadPlan {
    /// Withholds a first batch of more than `bytes`, for a reader that must get the memory first. `from_offset` is that
    /// of the plan.
    pub fn within(self, bytes: usize, from_offset: i64) -> ReadPlan {
        let kind = match self.kind {
            Kind::Done(done) if done.records.len() > bytes => {
                Kind::Done(ReadDone::withheld(from_offset, done.records.len()))
            }
            Kind::Done(done) => Kind::Done(done),
            Kind::Disk(read) => Kind::Disk(DiskRead { batch_bytes_max: bytes, ..read }),
        };
        ReadPlan { kind }
    }
    /// Makes the read, and its read-ahead, wait for the drive's budget.
    pub fn in_background(mut self, work: Work) -> ReadPlan {
        if let Kind::Disk(DiskRead { source, .. }) = &mut self.kind {
            source.work = Some(work);
        }
        self
    }
    /// Executes the read. Batches in memory were taken when the plan was made, so such a read returns at once.
    pub async fn execute(self) -> Result<ReadDone, ReadError> {
        self.execute_gently(None).await
    }
    /// Executes the read. If `pause` is given, the read calls it regularly, and loads only the pages of one batch at a
    /// time from disk.
    pub async fn execute_gently(self, pause: Option<Pause<'_>>) -> Result<ReadDone, ReadError> {
        match self.kind {
            Kind::Done(done) => Ok(done),
            Kind::Disk(read) => read.execute(pause).await,
        }
    }
    pub fn end_offset_max(&self) -> i64 {
        match &self.kind {
            Kind::Done(done) => done.next_offset,
            Kind::Disk(read) => read.end_offset,
        }
    }
    /// Did the read find everything in memory, so that it returns at once?
    pub fn is_ready(&self) -> bool {
        matches!(self.kind, Kind::Done(_))
    }
}

impl Log {
    /// Plans a read that starts at the batch containing `from_offset` and stops at `limit_end_offset` (the high
    /// watermark for a consumer, the log end for a follower). It returns at most `bytes_max` bytes; with
    /// `at_least_one`, the first batch is returned whatever its size. A read from disk also stops at the end of a
    /// segment, and where the batches in memory begin: the next read continues there.
    pub fn read_plan(
        &mut self,
        from_offset: i64,
        limit_end_offset: i64,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<ReadPlan, ReadError> {
        if self.offline.is_some() {
            return Err(ReadError::Offline);
        }
        if from_offset < self.log_start_offset || from_offset > self.log_end_offset {
            return Err(ReadError::OutOfRange);
        }
        self.tail.on_read();
        let end_offset = self.segments.truncating_to().unwrap_or(self.log_end_offset);
        let limit_end = limit_end_offset.min(end_offset);
        let kind = if from_offset >= limit_end {
            Kind::Done(ReadDone { next_offset: from_offset, ..ReadDone::default() })
        } else if from_offset >= self.tail.start_offset(self.log_end_offset) {
            let (records, next_offset) = self.tail.share(from_offset..limit_end, bytes_max, at_least_one);
            Kind::Done(ReadDone { records, next_offset, ..ReadDone::default() })
        } else {
            self.on_tail_missed(from_offset, bytes_max);
            Kind::Disk(self.disk_read(from_offset, limit_end, bytes_max, at_least_one))
        };
        Ok(ReadPlan { kind })
    }

    /// Base offset of the batch that holds `offset`, if it can be found without the disk.
    pub fn batch_start(&self, offset: i64) -> Option<i64> {
        if self.segments.iter().any(|segment| segment.base_offset == offset) {
            return Some(offset);
        }
        let (runs, _) = self.holds_in_memory(offset).then(|| self.read_memory(offset, self.log_end_offset, 1))?;
        BatchHeader::parse(runs.first()?).ok().map(|header| header.base_offset)
    }
    pub fn holds_in_memory(&self, offset: i64) -> bool {
        let is_whole = self.offline.is_none() && self.segments.truncating_to().is_none();
        is_whole && offset >= self.tail.start_offset(self.log_end_offset) && offset <= self.log_end_offset
    }
    /// Reads from memory, from the batch that holds `from_offset` (see [`Log::holds_in_memory`]) to `end_offset`.
    /// Lends at most `bytes_max` bytes, but at least one batch. Also returns the offset at which the next read begins.
    pub fn read_memory(&self, from_offset: i64, end_offset: i64, bytes_max: usize) -> (Runs<'_>, i64) {
        assert!(self.holds_in_memory(from_offset), "{}: {from_offset} is not in memory", self.dir.display());
        self.tail.on_read();
        self.tail.read(from_offset, end_offset.min(self.log_end_offset), bytes_max, true)
    }

    /// Remembers where an executed read ended, so that the next one can begin there without a search.
    pub fn apply_read(&mut self, done: &ReadDone) {
        if let Some(key) = done.wants_index
            && let Some(segment) = self.segments.iter_mut().find(|segment| segment.file.key.get() == key)
        {
            // Maintenance seals the segment again, which writes new index files.
            segment.has_files = false;
            self.maintenance.note_chores();
        }
        let Some(cursor) = done.cursor else { return };
        self.cursors.retain(|known| (known.key, known.offset) != (cursor.key, cursor.offset));
        if self.cursors.len() == CURSORS_MAX {
            self.cursors.pop_front();
        }
        self.cursors.push_back(cursor);
    }

    /// Number of bytes from the batch containing `from_offset` up to `limit_end_offset`. The result is exact if the
    /// batches are in memory, and an estimate otherwise.
    pub fn readable_bytes(&self, from_offset: i64, limit_end_offset: i64) -> usize {
        let limit_end = limit_end_offset.min(self.log_end_offset);
        if from_offset >= limit_end {
            return 0;
        }
        if from_offset >= self.tail.start_offset(self.log_end_offset) {
            return self.tail.bytes_between(from_offset, limit_end);
        }
        let first = self.segments.index_holding(from_offset);
        let last = self.segments.index_holding(limit_end - 1);
        let whole: u64 = self.segments.range(first..last).map(|segment| segment.bytes).sum();
        let within = |index: usize, offset: i64| {
            let segment = &self.segments[index];
            segment.index.as_ref().and_then(|index| index.lookup(offset)).map_or(0, |place| place.position)
        };
        let end = if limit_end == self.segment_end_offset(last) {
            self.segments[last].bytes
        } else {
            within(last, limit_end)
        };
        // The index may give the same position for both offsets, but there is at least one batch.
        ((whole + end).saturating_sub(within(first, from_offset)) as usize).max(1)
    }

    /// The size of the segment that holds `offset`, and of all later ones.
    pub fn stored_bytes_from(&self, offset: i64) -> usize {
        self.segments.range(self.segments.index_holding(offset)..).map(|segment| segment.bytes as usize).sum()
    }

    fn disk_read(&self, from_offset: i64, limit_end: i64, bytes_max: usize, at_least_one: bool) -> DiskRead {
        let in_memory = self.tail.start_offset(self.log_end_offset);
        DiskRead { bytes_max, at_least_one, ..self.flushed_read(from_offset, limit_end.min(in_memory)) }
    }
    /// A read from disk within the segment that holds `from_offset`, up to `limit_end` or the segment's end. Everything
    /// below `limit_end` must be flushed.
    pub(super) fn flushed_read(&self, from_offset: i64, limit_end: i64) -> DiskRead {
        let index = self.segments.index_holding(from_offset);
        let segment = &self.segments[index];
        let cursor =
            self.cursors.iter().find(|cursor| cursor.key == segment.file.key.get() && cursor.offset == from_offset);
        let start = match (cursor, &segment.index) {
            (Some(cursor), _) => Start::At { base_offset: cursor.offset, position: cursor.position },
            (None, Some(index)) => index.lookup(from_offset).map_or(Start::Beginning, Start::Indexed),
            (None, None) => Start::IndexFile,
        };
        let end_offset = self.segment_end_offset(index);
        DiskRead {
            cache: self.cache.clone(),
            source: Source::new(&segment.file, segment.flushed_bytes),
            start,
            from_offset,
            end_offset: limit_end.min(end_offset),
            bytes_max: usize::MAX,
            at_least_one: false,
            batch_bytes_max: usize::MAX,
            epochs: self.epochs_between(segment.base_offset, end_offset),
            wants_index: Cell::new(false),
            stops_at_memory: self.config.injected.stop_reads_at_memory,
        }
    }

    /// The known leader epochs that cover a range of offsets, each with its start offset.
    pub(super) fn epochs_between(&self, start_offset: i64, end_offset: i64) -> SmallVec<(LeaderEpoch, i64), 2> {
        let epochs = self.epochs.entries();
        let first = epochs.partition_point(|(_, start)| *start <= start_offset).saturating_sub(1);
        epochs[first..].iter().copied().take_while(|(_, start)| *start < end_offset).collect()
    }
}
