//! Deletes records at the beginning of the log, and removes their files.
//!
//! *Which core*: the log's.
//! *Invariants*: retention never lowers the log start, and never moves it above the high watermark. The last segment
//! stays. A segment is removed only when the next segment's file is durable under its final name: otherwise, a restart
//! might not find the log's next offset. No step here needs space, so that records can be deleted when the disk is
//! full.
//! *Not here*: storing the new log start (checkpoints); waiting for a compaction (`segments`).

use std::rc::Rc;

use super::aborts::index_extensions;
use super::clock::{Moment, Now};
use super::file::{FileState, SegmentFile, segment_name};
use super::maintenance::StepError;
use super::reuse::{self, Spare};
use super::segment::Segment;
use super::segments::Segments;
use super::{Log, LogConfig, oldest};
use crate::destroy::{self, DeleteReason};

/// Removes a segment's files.
pub(super) struct Remove {
    file: Rc<SegmentFile>,
    end_offset: i64,
    has_transactions: bool,
    reason: DeleteReason,
    spare: Option<Spare>,
}

impl Remove {
    /// Returns the spare file that the segment has become.
    pub(super) async fn execute(self) -> Result<Option<Spare>, StepError> {
        let SegmentFile { disk, dir, .. } = &*self.file;
        let base_offset = self.file.base_offset.get();
        oldest::create_marker(disk, dir, base_offset, self.end_offset).await?;
        // Without a handle, the removal frees all blocks at once.
        let handle = self.file.open().await;
        let path = self.file.path();
        let mut spare = self.spare;
        if let Some(kept) = &spare
            && destroy::for_reuse(disk, &path, &kept.path, self.reason).await.is_err()
        {
            spare = None;
        }
        if spare.is_none() {
            destroy::segment(disk, &path, self.reason).await?;
        }
        for extension in [index_extensions(self.has_transactions), &[oldest::MARKER_EXTENSION]].concat() {
            disk.remove_if_there(&dir.join(segment_name(base_offset, extension))).await?;
        }
        // A removed file takes space while it is open.
        self.file.close();
        disk.sync_dir(dir).await.map_err(StepError::Flush)?;
        reuse::free(handle).await?;
        Ok(spare)
    }
}

/// Creates the file of a segment that has no batch yet.
pub(super) struct CreateFile {
    file: Rc<SegmentFile>,
}

impl CreateFile {
    /// Returns a step if the active segment needs a file, and all earlier segments are durable in their own files.
    pub(super) fn plan_if_due(segments: &Segments, retention: &Retention, files_end_offset: i64) -> Option<CreateFile> {
        let active = segments.active();
        let is_due = retention.wants_active_file && active.file.place.get() == FileState::Missing;
        // The file must wait for the earlier segments: replay assumes that a segment with a successor on disk is
        // complete, and would not restore its missing records from the journal.
        (is_due && files_end_offset >= active.base_offset).then(|| CreateFile { file: Rc::clone(&active.file) })
    }

    pub(super) async fn execute(&self) -> Result<(), StepError> {
        let handle = self.file.open().await?;
        handle.flush().await.map_err(StepError::Flush)?;
        self.file.flush_name().await.map_err(StepError::Flush)
    }
}

/// What retention must remember between two calls of [`Log::look_over`].
#[derive(Default)]
pub(super) struct Retention {
    /// Segments that end at or below this may be deleted.
    limit_offset: i64,
    /// Wall-clock time of the last [`Log::look_over`].
    now_ms: i64,
    /// Must the last segment's file be created, although it has no batch?
    pub(super) wants_active_file: bool,
    /// [`Log::oldest_segments`] needs the ages of the segments that begin below this offset.
    wants_ages_below: i64,
}

impl Retention {
    /// Whether records with the timestamp `newest_ms` had exceeded the retention time when retention was last checked
    /// ([`Log::look_over`]).
    fn is_expired(&self, newest_ms: i64, config: &LogConfig) -> bool {
        let age_ms = self.now_ms.saturating_sub(newest_ms);
        config.retention_ms.is_some_and(|max| age_ms > max)
    }

    /// Returns a segment whose timestamps must be read, because retention by time or the freeing of disk space needs
    /// its age.
    pub(super) fn segment_of_unknown_age<'a>(&self, segments: &'a Segments, config: &LogConfig) -> Option<&'a Segment> {
        let is_undated = |segment: &Segment| segment.has_files && segment.max_timestamp.is_none();
        let mut wanted = segments.iter().take_while(|it| it.base_offset < self.wants_ages_below);
        if let Some(segment) = wanted.find(|segment| is_undated(segment)) {
            return Some(segment);
        }
        let oldest = &segments[0];
        let end_offset = segments.get(1)?.base_offset;
        let matters = config.retention_ms.is_some() && end_offset <= self.limit_offset;
        (matters && is_undated(oldest)).then_some(oldest)
    }
}

/// A segment that could be deleted to free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OldSegment {
    /// The newest timestamp in it and in the segments before it. `None`: its removal costs no records.
    pub newest_ms: Option<i64>,
    pub end_offset: i64,
    pub bytes: u64,
}

impl Log {
    /// Does the work that depends only on time: rolls an old segment, finds expired records, forgets idle producers,
    /// frees the memory of an idle log. The caller calls this every few minutes, and asks for [`Log::maintenance_plan`]
    /// afterwards. Nothing above `high_watermark` is deleted.
    pub fn look_over(&mut self, now: Now, high_watermark: i64) {
        let Now { monotonic_ms, wall_ms } = now;
        self.producers.expire(wall_ms, self.config.producer_expiration_ms);
        self.on_high_watermark(high_watermark);
        self.retention.limit_offset = high_watermark.min(self.flush.durable_end_offset());
        self.retention.now_ms = wall_ms;
        self.maintenance.note_chores();
        self.roll_if_due(wall_ms);
        self.rest_if_idle(Moment::at(monotonic_ms));
        self.settle_budgets();
    }

    /// Rolls an active segment that is too old, or whose records have all expired. If nothing was appended since the
    /// process started, the next append checks the segment's age instead: otherwise each start would roll and seal
    /// thousands of idle logs. A tiered log cannot wait for that, because only closed segments are uploaded.
    fn roll_if_due(&mut self, now_ms: i64) {
        let active = self.segments.active();
        let age_ms = if active.in_use || self.config.is_tiered { active.age_ms(now_ms) } else { 0 };
        let is_due = age_ms > active.age_max_ms(&self.config) || self.aborts.wants_roll(active, &self.producers);
        let is_over = active.newest_ms().is_some_and(|newest| self.retention.is_expired(newest, &self.config));
        let may_go = is_over && self.retention.limit_offset >= self.log_end_offset;
        if self.may_roll_by_time() && ((is_due && !self.segments.is_sealing_late()) || may_go) {
            self.roll(now_ms);
        }
    }

    /// Deletes the records below `to_offset`, which is at most the high watermark. They are not served any more;
    /// maintenance removes their files. The deletion is durable once the caller's checkpoint has the new log start.
    pub fn trim(&mut self, to_offset: i64) {
        self.deleted.add(self.why_trimmed(), to_offset - self.log_start_offset, 0);
        self.move_log_start(to_offset);
    }
    /// As [`Log::trim`], because a disk is at its limit.
    pub fn trim_for_space(&mut self, to_offset: i64) {
        self.deleted.add(DeleteReason::Space, to_offset - self.log_start_offset, 0);
        self.move_log_start(to_offset);
    }
    /// The oldest segments that end at or below `high_watermark`, as many as it takes to have `bytes`, and never the
    /// last. Returns `None` if maintenance must first find out their ages.
    pub fn oldest_segments(&mut self, high_watermark: i64, bytes: u64) -> Option<Vec<OldSegment>> {
        let mut found = Vec::new();
        let mut sum = self.segments.outdated_bytes() + self.spares.bytes();
        let mut newest_ms = None;
        let mut is_dated = true;
        // Deleted segments and spare files come first: their space can be freed without losing any further records.
        found.extend((sum > 0).then(|| OldSegment { newest_ms, end_offset: self.segments[0].base_offset, bytes: sum }));
        for (segment, next) in self.segments.iter().zip(self.segments.iter().skip(1)) {
            if sum >= bytes || next.base_offset > high_watermark.min(self.flush.files_end_offset()) {
                break;
            }
            if next.base_offset > self.log_start_offset {
                is_dated &= segment.max_timestamp.is_some() || !segment.has_files;
                newest_ms = newest_ms.max(Some(segment.newest_ms().unwrap_or(segment.seen_ms)));
            }
            sum += segment.bytes;
            found.push(OldSegment { newest_ms, end_offset: next.base_offset, bytes: segment.bytes });
        }
        if !is_dated {
            self.retention.wants_ages_below = found.last()?.end_offset;
            self.maintenance.note_chores();
        }
        is_dated.then_some(found)
    }
    /// Asks maintenance to read the timestamps of all closed segments whose age is not known.
    pub fn date_segments(&mut self) {
        self.retention.wants_ages_below = self.segments.active().base_offset;
        self.maintenance.note_chores();
    }
    /// Whether an open transaction began below the log start. Such a log needs [`Log::on_start_saved`].
    pub fn has_trimmed_open_transaction(&self) -> bool {
        self.producers.oldest_open().is_some_and(|first_offset| first_offset < self.log_start_offset)
    }
    /// A checkpoint with this log start is durable. The last stable offset may rise.
    pub fn on_start_saved(&mut self, log_start_offset: i64) {
        self.producers.end_deleted_imports(log_start_offset.min(self.log_start_offset));
    }
    fn why_trimmed(&self) -> DeleteReason {
        if self.config.is_tiered { DeleteReason::LocalStart } else { DeleteReason::LogStart }
    }
    fn move_log_start(&mut self, to_offset: i64) {
        assert!(to_offset <= self.flush.durable_end_offset(), "only what is durable can be deleted");
        self.log_start_offset = self.log_start_offset.max(to_offset);
        self.epochs.truncate_from_start(self.log_start_offset);
        self.retention.limit_offset = self.retention.limit_offset.max(self.log_start_offset);
        self.maintenance.note_chores();
        self.assert_offsets();
    }

    /// Takes the oldest segments out of the log while there is a reason to delete them.
    fn delete_segments(&mut self) {
        while let Some(reason) = self.why_delete_oldest() {
            if self.segments.is_oldest_claimed() && !self.config.injected.compact_past_discarded.is_on() {
                return;
            }
            let next = &self.segments[1];
            if next.base_offset > self.recovery_point {
                // The state of the producers in the oldest segment is not saved yet.
                return;
            }
            if next.file.place.get() != FileState::Named || next.file.dir_dirty.get() {
                // Without this file, a restart could not tell the log's next offset.
                self.retention.wants_active_file =
                    self.segments.len() == 2 && next.file.place.get() == FileState::Missing;
                return;
            }
            let next_base_offset = next.base_offset;
            let oldest = self.segments.pop_oldest(reason);
            self.aborts.remove_below(next_base_offset);
            self.deleted.add(reason, next_base_offset - self.log_start_offset, oldest.bytes);
            self.move_log_start(next_base_offset);
        }
    }
    /// Whether the oldest segment is due for deletion. Such a segment stays until the recovery point has reached its
    /// end.
    pub fn awaits_deletion(&self) -> bool {
        self.why_delete_oldest().is_some()
    }
    /// Why the oldest segment must be deleted; `None`: it stays.
    pub(super) fn why_delete_oldest(&self) -> Option<DeleteReason> {
        let oldest = &self.segments[0];
        let end_offset = self.segments.get(1)?.base_offset;
        if end_offset <= self.log_start_offset {
            return Some(self.why_trimmed());
        }
        if end_offset > self.retention.limit_offset || self.config.is_tiered {
            return None;
        }
        let bytes = || self.segments.iter().map(|segment| segment.bytes).sum::<u64>();
        let is_too_much = self.config.retention_bytes.is_some_and(|max| bytes() - oldest.bytes >= max);
        let is_too_old = || oldest.newest_ms().is_some_and(|newest| self.retention.is_expired(newest, &self.config));
        if is_too_much { Some(DeleteReason::Size) } else { is_too_old().then_some(DeleteReason::Time) }
    }

    pub(super) fn remove_due(&mut self, now: Moment) -> Option<Remove> {
        if self.segments.next_outdated().is_none() {
            self.delete_segments();
        }
        let ((file, bytes, reason), end_offset) = self.segments.next_outdated()?;
        let spare = self.spare_for(file.base_offset.get(), bytes, now);
        Some(Remove { file, end_offset, has_transactions: self.has_transactions(), reason, spare })
    }
    pub(super) fn on_removed(&mut self, spare: Option<Spare>) {
        self.spares.on_kept(spare);
        self.segments.on_outdated_removed();
        self.maintenance.on_space_available();
    }
}
