//! Rolls a log to its next segment, whose file is created before it is needed.
//!
//! *Which core*: the log's.
//! *Invariants*: a roll does not wait for I/O. The next segment's file is called `prepared.log`, because its base
//! offset is not known in advance; if there is no such file, the segment's first flush creates one under its own name.
//! *Not here*: when a segment is full (append), the rename (name), sealing the previous segment (seal).

use std::rc::Rc;

use super::Log;
use super::file::{FileState, SegmentFile};
use super::maintenance::StepError;
use super::reuse::Spare;
use super::segment::Segment;
use crate::disk::OpenMode;

/// The base offset of a file that belongs to no segment yet.
const NO_OFFSET: i64 = -1;
/// A log with this many unsealed segments is no longer rolled by time: each of them costs memory, files and a longer
/// recovery.
const UNSEALED_MAX: usize = 4;

/// Creates `prepared.log`, from a spare file if possible.
pub(super) struct Prepare {
    file: Rc<SegmentFile>,
    spare: Option<Spare>,
}

impl Prepare {
    pub(super) async fn execute(&self) -> Result<(), StepError> {
        let (disk, path) = (&self.file.disk, self.file.path());
        disk.remove_if_there(&path).await?;
        match &self.spare {
            Some(spare) if spare.prepare(&self.file).await? => {}
            Some(_) | None => disk.open(&path, OpenMode::CreateNew).await?.close().await?,
        }
        disk.sync_dir(&self.file.dir).await.map_err(StepError::Flush)
    }
}

impl Log {
    /// Begins a new segment at the log's end. It may stay empty, so it gets no reused file.
    pub(super) fn roll(&mut self, now_ms: i64) {
        let prepared = self.prepared.take_if(|file| !file.is_reused());
        self.roll_to(prepared, now_ms);
    }
    /// Begins a new segment for the batch that is being appended.
    pub(super) fn roll_for_batch(&mut self, now_ms: i64) {
        self.spares.on_filled(self.last_used);
        let prepared = self.prepared.take();
        self.roll_to(prepared, now_ms);
    }
    fn roll_to(&mut self, prepared: Option<Rc<SegmentFile>>, now_ms: i64) {
        let file = match prepared {
            Some(file) => {
                file.base_offset.set(self.log_end_offset);
                file
            }
            None => self.active().file.sibling(self.log_end_offset, FileState::Missing),
        };
        self.segments.push(Segment::empty(file, self.config.index_interval_bytes, now_ms));
        if self.config.injected.evict_open_transactions {
            self.producers.forget_open();
        }
        self.has_chores = true;
        self.close_rolled();
    }

    /// Closes the files of segments that are rolled and flushed; the next use opens them again. They would
    /// otherwise push the files of active segments out of the cache.
    pub(super) fn close_rolled(&mut self) {
        let mut end_offset = self.active().base_offset;
        for segment in self.segments.iter().rev().skip(1) {
            if segment.file.is_sealed.get() {
                return;
            }
            if end_offset <= self.flushed_end_offset {
                segment.file.is_sealed.set(true);
                segment.file.close();
            }
            end_offset = segment.base_offset;
        }
    }

    pub(super) fn may_roll_by_time(&self) -> bool {
        let is_durable = self.offsets().flushed_end_offset == self.log_end_offset;
        self.active().bytes > 0 && is_durable && self.segments.truncating_to().is_none()
    }
    /// Are there so many unsealed segments that the log must not be rolled by time?
    pub(super) fn is_sealing_late(&self) -> bool {
        let closed = self.segments.iter().rev().skip(1);
        closed.take_while(|segment| !segment.has_files).take(UNSEALED_MAX).count() == UNSEALED_MAX
    }

    /// Returns a step that prepares the next segment's file once the active segment is half full. A log without new
    /// batches needs no such file.
    pub(super) fn prepare_due(&self) -> Option<Prepare> {
        let active = self.active();
        let is_near = active.in_use && active.bytes >= self.config.segment_bytes / 2;
        // The log's first flush creates the directory.
        if !is_near || self.prepared.is_some() || !self.dir.is_made() {
            return None;
        }
        if self.segments.iter().any(|segment| segment.file.place.get() == FileState::Prepared) {
            return None;
        }
        let file = self.active().file.sibling(NO_OFFSET, FileState::Prepared);
        Some(Prepare { file, spare: self.spares.newest() })
    }
    pub(super) fn on_prepared(&mut self, prepared: &Prepare) {
        if prepared.spare.is_some() {
            self.spares.on_tried(prepared.file.is_reused());
        }
        self.prepared = Some(Rc::clone(&prepared.file));
    }
}
