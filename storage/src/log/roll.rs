//! Rolls a log to its next segment, whose file is created before it is needed.
//!
//! *Which core*: the log's.
//! *Invariants*: a roll does not wait for I/O. The next segment's file is called `prepared.log`, because its base
//! offset is not known in advance; if there is no such file, the segment's first flush creates one under its own name.
//! *Not here*: when a segment is full (append), the rename (name), sealing the previous segment (seal).

use std::hash::{Hash, Hasher};
use std::rc::Rc;

use siphasher::sip::SipHasher13;

use super::file::{FileState, SegmentFile};
use super::maintenance::StepError;
use super::reuse::{Spare, Spares};
use super::segment::Segment;
use super::segments::Segments;
use super::{Log, LogConfig};
use crate::disk::OpenMode;

/// The base offset of a file that belongs to no segment yet.
const NO_OFFSET: i64 = -1;
/// A log with this many unsealed segments is no longer rolled by time: each of them costs memory, files and a longer
/// recovery.
const UNSEALED_MAX: usize = 4;

/// Creates `prepared.log`, from a spare file if possible.
pub(super) struct PrepareFile {
    file: Rc<SegmentFile>,
    spare: Option<Spare>,
}

impl PrepareFile {
    /// Returns a step that prepares the next segment's file once the active segment is half full, or has more than half
    /// of its age. A log without new batches needs no such file.
    pub(super) fn plan_if_due(
        segments: &Segments,
        is_prepared: bool,
        spares: &Spares,
        config: &LogConfig,
    ) -> Option<PrepareFile> {
        let active = segments.active();
        let is_near = || active.bytes >= config.segment_bytes / 2 || active.is_aging(config);
        // The log's first flush creates the directory.
        if is_prepared || !active.in_use || !is_near() || !active.file.dir.is_made() {
            return None;
        }
        if segments.iter().any(|segment| segment.file.place.get() == FileState::Prepared) {
            return None;
        }
        Some(PrepareFile { file: active.file.sibling(NO_OFFSET, FileState::Prepared), spare: spares.newest() })
    }

    /// Returns the file that this step has prepared for the next segment. If the step has tried to reuse the file of a
    /// deleted segment, tells `spares` whether that worked.
    pub(super) fn apply(self, spares: &mut Spares) -> Rc<SegmentFile> {
        if self.spare.is_some() {
            spares.on_tried(self.file.is_reused());
        }
        self.file
    }

    pub(super) async fn execute(&self) -> Result<(), StepError> {
        let disk = &self.file.disk;
        let path = self.file.path();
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
            None => self.segments.active().file.sibling(self.log_end_offset, FileState::Missing),
        };
        self.segments.push(Segment::empty(file, self.config.index_interval_bytes, now_ms));
        if self.config.injected.evict_open_transactions.is_on() {
            self.producers.forget_open();
        }
        self.maintenance.note_chores();
        self.segments.close_rolled_files(self.flush.files_end_offset());
    }

    pub(super) fn may_roll_by_time(&self) -> bool {
        let is_durable = self.flush.durable_end_offset() == self.log_end_offset;
        self.segments.active().bytes > 0 && is_durable && self.segments.truncating_to().is_none()
    }
}

impl Segment {
    /// The age beyond which the segment is rolled: `segment.ms` less the segment's own jitter, as in Kafka.
    #[inline]
    pub(super) fn age_max_ms(&self, config: &LogConfig) -> i64 {
        config.segment_ms - self.draw_below(config.segment_jitter_ms.min(config.segment_ms))
    }

    /// Whether the last batch came late enough in the segment's life to prepare the next file. That point lies between
    /// a half and five sixths of the life, so that logs which roll together do not also prepare together.
    fn is_aging(&self, config: &LogConfig) -> bool {
        let Some(begun) = self.begun else { return false };
        let age_ms = begun.age_ms(self.seen_ms).max(begun.span_ms(self.max_timestamp.unwrap_or(-1), self.seen_ms));
        let age_max_ms = self.age_max_ms(config);
        age_ms > age_max_ms / 2 && age_ms > age_max_ms / 2 + self.draw_below(age_max_ms / 3)
    }

    /// A number that differs between segments, and is the same for one segment in every run. It is 0 if `bound` is.
    #[inline]
    fn draw_below(&self, bound: i64) -> i64 {
        if bound <= 0 {
            return 0;
        }
        let mut hasher = SipHasher13::new();
        (self.file.dir.as_os_str(), self.base_offset).hash(&mut hasher);
        hasher.finish().cast_signed().rem_euclid(bound)
    }
}

impl Segments {
    /// Closes the files of segments that are rolled and flushed; the next use opens them again. They would
    /// otherwise push the files of active segments out of the cache.
    pub(super) fn close_rolled_files(&self, files_end_offset: i64) {
        let mut end_offset = self.active().base_offset;
        for segment in self.iter().rev().skip(1) {
            if segment.file.is_sealed.get() {
                return;
            }
            if end_offset <= files_end_offset {
                segment.file.is_sealed.set(true);
                segment.file.close();
            }
            end_offset = segment.base_offset;
        }
    }

    /// Are there so many unsealed segments that the log must not be rolled by time?
    pub(super) fn is_sealing_late(&self) -> bool {
        let closed = self.iter().rev().skip(1);
        closed.take_while(|segment| !segment.has_files).take(UNSEALED_MAX).count() == UNSEALED_MAX
    }
}
