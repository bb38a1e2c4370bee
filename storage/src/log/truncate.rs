//! Truncation: a follower removes the records that its new leader does not have.
//!
//! *Which core*: the log's.
//! *Invariants*: the steps have this order, and each is durable before the next begins: the caller's checkpoint lowers
//! the recovery point; the segments after the new end are removed, last first; the rest of the last segment is zeroed;
//! aborted transactions, producers and epochs are written. Nothing is appended before all of that is done.
//! *Not here*: which offset to truncate to (the partition's epochs), the checkpoint, the epoch journal.

mod aside;
mod producers;

use std::rc::Rc;

use model::epochs::EpochCache;

use super::aborts::{AbortFiles, AbortsPlan, Paging, index_extensions};
use super::compact::Progress;
use super::file::{FileState, SegmentFile, segment_name};
use super::first_seen::FIRST_SEEN_NAME;
use super::index_files::skip_to;
use super::maintenance::{MaintenanceError, StepError};
use super::recover::read_block;
use super::reuse::cut::CutReusedFile;
use super::save::{EPOCHS_NAME, Saved};
use super::scan::Scanner;
use super::segment::Segment;
use super::sparse::SparseIndex;
use super::tail::{Chunk, FLUSH_BYTES_MAX, Tail};
use super::{Log, LogConfig, next_key, small};
use crate::data_dir::aside::{Cause, warn_of};
use crate::data_dir::home::Home;
use crate::destroy::{self, DeleteReason};
use crate::disk::{BLOCK_BYTES, Disk, DiskError};
use crate::index::AbortIndex;
use crate::producers::ProducerTable;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TruncateError {
    /// Some batches are not flushed, or a flush, a step of maintenance, a compaction or a truncation is in flight: the
    /// caller must try again after that. A compaction is told to end.
    #[error("the log is busy")]
    Busy,
    /// A write failed before.
    #[error("the log is offline")]
    Offline,
}

/// What the records are that a truncation removes.
pub enum CutTail {
    Uncommitted,
    /// They may have been acknowledged, and are set aside in this directory.
    SetAside(Home, Cause),
}

/// A planned truncation. It runs without borrowing the log. Execute it **only when a checkpoint with
/// [`Log::recovery_point`] is durable**.
pub struct TruncatePlan {
    disk: Disk,
    dir: Rc<Home>,
    config: LogConfig,
    to_offset: i64,
    tail: CutTail,
    now_ms: i64,
    /// The segments that remain and their sizes, oldest first. The last of them is truncated.
    kept: Vec<(Rc<SegmentFile>, u64)>,
    /// The index of the truncated segment, if it is in memory.
    index: Option<SparseIndex>,
    /// The segments that are removed entirely, oldest first.
    removed: Vec<Rc<SegmentFile>>,
    left: Left,
    /// Whether the producer table in `left` must be rebuilt, because it lacks producers whose batches stay in the log.
    rebuilds_producers: bool,
    /// Markers below this offset may be deleted or compacted away.
    markers_complete_from: i64,
    /// How many of `kept`, from the oldest on, have their index files.
    sealed_count: usize,
    /// The abort entries that `left` still lacks for the files that are written.
    loads: Vec<AbortsPlan>,
}

/// What remains after the truncation, apart from the segments.
#[derive(Default)]
struct Left {
    producers: ProducerTable,
    aborts: AbortIndex,
    /// Which of the sealed segments `aborts` covers. Readers may load others into the log meanwhile.
    paging: Vec<Paging>,
    epochs: EpochCache,
    snapshots: Vec<i64>,
    progress: Progress,
}

pub struct TruncateDone {
    outcome: Result<(Ended, Left), StepError>,
}

/// The truncated segment.
struct Ended {
    segment: Segment,
    end_offset: i64,
    last_block: Option<Chunk>,
}

impl TruncatePlan {
    pub fn sets_aside(&self) -> bool {
        matches!(self.tail, CutTail::SetAside(..))
    }

    /// Executes the truncation.
    ///
    /// # Errors
    /// Space, descriptors or memory are short, or the disk cannot be read: the truncation is incomplete, and must be
    /// executed again.
    pub async fn execute(&mut self) -> Result<TruncateDone, DiskError> {
        match self.cut().await {
            Err(StepError::Disk(error)) if error.can_be_retried() => Err(error),
            outcome => Ok(TruncateDone { outcome }),
        }
    }

    /// Each step may already have been done by an earlier attempt.
    async fn cut(&mut self) -> Result<(Ended, Left), StepError> {
        while let Some(load) = self.loads.last() {
            load.execute().await.add_to(&mut self.left.aborts)?;
            self.loads.pop();
        }
        for file in self.kept.iter().map(|(file, _)| file).chain(&self.removed) {
            CutReusedFile(Rc::clone(file)).execute().await?;
        }
        let mut ended = self.find_end().await?;
        self.remove_segments().await?;
        let reason = match &self.tail {
            CutTail::Uncommitted => DeleteReason::Uncommitted,
            CutTail::SetAside(aside, _) => self.copy_rest(&ended, aside).await.map(|()| DeleteReason::SetAside)?,
        };
        self.zero_rest(&mut ended, reason).await?;
        self.truncate_producers(&ended).await?;
        self.left.epochs.truncate_from_end(ended.end_offset);
        self.write_small(&ended).await?;
        if let CutTail::SetAside(aside, cause) = &self.tail {
            warn_of(aside, *cause);
        }
        Ok((ended, std::mem::take(&mut self.left)))
    }

    /// Finds the new end of the log. A batch that reaches beyond `to_offset` is removed as a whole.
    async fn find_end(&mut self) -> Result<Ended, StepError> {
        let (file, bytes) = self.kept.last().expect("a log has a segment");
        let base_offset = file.base_offset.get();
        let mut segment = Segment::empty(Rc::clone(file), self.config.index_interval_bytes, self.now_ms);
        let mut end_offset = base_offset;
        if *bytes > 0 {
            let handle = file.open().await?;
            let bytes = handle.size().await?.min(*bytes);
            let mut scanner = Scanner::new(handle, bytes, 0, base_offset);
            scanner.epochs = self.left.epochs.clone();
            let index = match self.index.take() {
                Some(index) => Some(index),
                None => SparseIndex::read(file, bytes, self.config.index_interval_bytes).await?,
            };
            if let Some(mut index) = index
                && let Some(place) = index.lookup(self.to_offset - 1)
            {
                index.truncate(place);
                skip_to(&mut segment, &mut scanner, index, place).await?;
                end_offset = scanner.expected;
            }
            // Damage stays for a repair: the intact batches after it may be the only copies.
            while end_offset < self.to_offset
                && let Some(header) = scanner.next_intact(None).await?
                && header.end_offset() <= self.to_offset
            {
                segment.bytes = scanner.position - header.batch_bytes as u64;
                segment.grow(&header);
                end_offset = header.end_offset();
            }
        }
        segment.flushed_bytes = segment.bytes;
        Ok(Ended { segment, end_offset, last_block: None })
    }

    /// Removes the segments one by one, last first, so that a crash leaves no gap between the others.
    async fn remove_segments(&self) -> Result<(), StepError> {
        for file in self.removed.iter().rev() {
            file.close();
            if file.place.get() == FileState::Missing {
                continue;
            }
            match &self.tail {
                CutTail::Uncommitted => destroy::segment(&self.disk, &file.path(), DeleteReason::Uncommitted).await?,
                CutTail::SetAside(aside, _) => self.move_segment(file, aside).await?,
            }
            for extension in index_extensions(self.left.producers.transactions_start().is_some()) {
                self.disk.remove_if_there(&self.dir.join(segment_name(file.base_offset.get(), extension))).await?;
            }
            self.disk.sync_dir(&self.dir).await.map_err(StepError::Flush)?;
        }
        Ok(())
    }

    /// Overwrites everything after the new log end with zeros, so that recovery cannot mistake a stale batch for the
    /// next one.
    async fn zero_rest(&self, ended: &mut Ended, reason: DeleteReason) -> Result<(), StepError> {
        let file = &ended.segment.file;
        let end = ended.segment.bytes;
        if file.place.get() == FileState::Missing {
            return Ok(());
        }
        let handle = file.open().await?;
        let block = read_block(file, end).await?;
        let mut file_bytes = handle.size().await?;
        if !self.config.injected.keep_tail_on_truncation.is_on() {
            if file_bytes > end + FLUSH_BYTES_MAX as u64 {
                // Shortening the file is faster than writing zeros, and the file reads as zeros where it grows again.
                file_bytes = end.next_multiple_of(BLOCK_BYTES as u64);
                destroy::beyond(&handle, file_bytes, reason).await?;
            }
            destroy::range(&handle, block.as_deref().unwrap_or_default(), end..file_bytes, reason).await?;
            handle.flush().await.map_err(StepError::Flush)?;
            file_bytes = handle.size().await?;
        }
        file.restart(next_key(), file_bytes);
        ended.last_block = block.map(|block| Chunk::partial(file, block, end, ended.end_offset));
        Ok(())
    }

    /// Writes the producer snapshot at the new end before it removes the outdated ones: without any snapshot, recovery
    /// would assume that there were no producers.
    async fn write_small(&mut self, ended: &Ended) -> Result<(), StepError> {
        let left = &mut self.left;
        let end_offset = ended.end_offset;
        let bases = || self.kept[self.sealed_count..].iter().map(|(file, _)| file.base_offset.get());
        let offsets = bases().zip(bases().skip(1).chain([end_offset])).map(|(start, end)| start..end);
        AbortFiles::of(&left.aborts, &left.producers, offsets).write(&self.disk, &self.dir).await?;
        let mut files = vec![(EPOCHS_NAME.to_owned(), left.epochs.to_text().into_bytes())];
        if left.producers.needs_snapshot() || !left.snapshots.is_empty() {
            files.push((segment_name(end_offset, "snapshot"), left.producers.freeze().encode(&self.disk).await));
        }
        let has_snapshot = files.len() > 1;
        small::replace(&self.disk, &self.dir, files).await?;
        if left.progress.truncated(end_offset) != left.progress {
            left.progress.truncated(end_offset).store(&self.disk, &self.dir).await?;
        }
        let above = left.snapshots.iter().filter(|offset| **offset > end_offset);
        let mut outdated: Vec<String> = above.map(|offset| segment_name(*offset, "snapshot")).collect();
        let base_offset = ended.segment.base_offset;
        outdated.push(FIRST_SEEN_NAME.to_owned());
        outdated.extend(["index", "timeindex"].map(|extension| segment_name(base_offset, extension)));
        for name in outdated {
            self.disk.remove_if_there(&self.dir.join(name)).await?;
        }
        self.disk.sync_dir(&self.dir).await.map_err(StepError::Flush)?;
        left.snapshots.retain(|offset| *offset < end_offset);
        left.snapshots.extend(has_snapshot.then_some(end_offset));
        Ok(())
    }
}

impl Log {
    /// Plans a truncation to `to_offset`, or to the start of the batch that holds it. `None`: the log has no records
    /// from there on, so that only leader epochs without records are removed (the caller has made that durable in the
    /// epoch journal). From the plan until [`Log::apply_truncate`], nothing may be appended or flushed, and nothing
    /// above `to_offset` is read. Planning also lowers [`Log::recovery_point`]: a checkpoint with the new recovery
    /// point must be durable before the plan is executed.
    pub fn truncate_plan(
        &mut self,
        to_offset: i64,
        tail: CutTail,
        now_ms: i64,
    ) -> Result<Option<TruncatePlan>, TruncateError> {
        if self.offline.is_some() {
            return Err(TruncateError::Offline);
        }
        let is_compacting = to_offset < self.log_end_offset && self.segments.revoke_claim();
        let is_truncating = self.segments.truncating_to().is_some();
        if !self.is_flushed() || self.maintenance.is_step_in_flight() || is_compacting || is_truncating {
            return Err(TruncateError::Busy);
        }
        if to_offset >= self.log_end_offset {
            self.epochs.truncate_from_end(to_offset);
            return Ok(None);
        }
        let last = self.segments.index_holding(to_offset);
        let index = self.segments[last].index.clone();
        let known = index.as_ref().and_then(|index| index.lookup(to_offset - 1));
        let safe = known.map_or(self.segments[last].base_offset, |place| place.last_offset + 1);
        self.recovery_point = self.recovery_point.min(safe);
        self.segments.begin_truncation(to_offset);
        let sealed_count = self.segments.range(..last).take_while(|segment| segment.has_files).count();
        let left = Left {
            producers: self.producers.clone(),
            aborts: self.aborts.entries().clone(),
            paging: self.segments.range(..sealed_count).map(|segment| segment.aborts).collect(),
            epochs: self.epochs.clone(),
            snapshots: self.saved.snapshots.clone(),
            progress: self.compacted.stored,
        };
        Ok(Some(TruncatePlan {
            disk: self.disk.clone(),
            dir: Rc::clone(&self.dir),
            config: self.config.clone(),
            to_offset,
            tail,
            now_ms,
            kept: self.segments.range(..=last).map(|segment| (Rc::clone(&segment.file), segment.bytes)).collect(),
            index,
            removed: self.segments.range(last + 1..).map(|segment| Rc::clone(&segment.file)).collect(),
            left,
            rebuilds_producers: false,
            markers_complete_from: self.segments[0].base_offset.max(self.compacted.current.compacted_end),
            sealed_count,
            loads: (sealed_count..=last).filter_map(|index| self.plan_segment_aborts_load(index)).collect(),
        }))
    }

    /// Applies an executed truncation. Returns the new end of the log. After an error the log is offline, and after a
    /// failed flush the process must end.
    pub fn apply_truncate(&mut self, done: TruncateDone) -> Result<i64, MaintenanceError> {
        let (ended, left) = match done.outcome {
            Ok(cut) => cut,
            Err(error) => {
                // The truncation is incomplete, so the log cannot be used.
                return Err(self.on_step_failed(error));
            }
        };
        self.segments.end_truncation(ended.segment);
        self.tail = Tail::new(ended.last_block);
        self.cursors.clear();
        self.first_seen.clear();
        self.log_start_offset = self.log_start_offset.min(ended.end_offset);
        self.log_end_offset = ended.end_offset;
        self.flush.on_truncated(ended.end_offset);
        self.recovery_point = ended.end_offset;
        self.saved = Saved::at(self.saved.is_closing(), left.snapshots, left.epochs.clone());
        self.saved.bytes_since = self.segments.active().bytes;
        self.producers = left.producers;
        self.epochs = left.epochs;
        self.producers.end_deleted_imports(self.log_start_offset);
        self.compacted.on_truncated(ended.end_offset);
        self.aborts.on_truncated(left.aborts, left.paging, &mut self.segments);
        self.settle_budgets();
        self.assert_offsets();
        Ok(self.log_end_offset)
    }
}
