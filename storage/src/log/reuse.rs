//! Reuses the files of a busy log's deleted segments for new ones. Such a write allocates nothing, so its flush needs
//! no commit of the file system's journal, and all logs of a cycle can share one flush of the device.
//!
//! *Which core*: the log's.
//! *Invariants*: old bytes follow the last batch only in a file whose name says so. Recovery, truncation and sealing first
//! cut such a file (`cut`), so they may all rely on zeros. Deleted records stay in their own partition's directory, and
//! only while the log is busy, the disk has room, and they are younger than [`Reuse::keep_ms`].
//! *Not here*: the proof of where the new batches end (`ends`), recovery (`left`).
//!
//! ```text
//!          Remove             PrepareFile                    roll, RenamePrepared        roll, CutReusedFile
//! 10.log ─────────► 10.spare ──────────► prepared.log.<id>.reused ──────────► 90.log.<id>.reused ──────────► 90.log
//!                       └──────── Discard ────────┘
//! ```
//!
//! A log keeps no more files than it fills within `log.segment.reuse.ms`, and at most 64. A shard overwrites at most
//! 128 files in a data directory at once. A file must have at least 256 KiB, and at least half of `segment.bytes`.
//! The broker never overwrites a file that has a second name, shares blocks with a copy, or is open in another
//! program. `chronik-log` can read a reused file only inside its data directory.

pub(super) mod cut;
mod ends;
mod left;

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::Log;
use super::clock::Moment;
use super::file::{SegmentFile, segment_name};
use super::maintenance::StepError;
use crate::disk::{BLOCK_BYTES, Disk, DiskError, File, IoBuffer, OpenMode};
use ends::{EndMark, EndTables};

pub use cut::split_name;
pub(crate) use ends::EndTable;
pub(crate) use left::{Durable, cut_all, cut_left};
pub use left::{Unproven, proven_part, tables_of};

pub(super) const SPARE_EXTENSION: &str = "spare";
/// The most spare files of one log.
const SPARES_MAX: usize = 64;

/// What the logs of one shard in one data directory share.
pub struct Reuse {
    /// How long after its deletion a segment's bytes may stay on the disk.
    keep_ms: i64,
    /// For a smaller file, the further renames cost more than the overwriting saves.
    file_bytes_min: u64,
    tables: EndTables,
    /// The shard sets this while the disk has room.
    pub is_allowed: Cell<bool>,
    /// A busy log sets this when it has filled a segment, or kept a deleted one.
    pub is_wanted: Cell<bool>,
}

impl Reuse {
    /// `secret` must be random, so that producers cannot predict the ids of files.
    pub fn new(disk: &Disk, data_dir: &Path, keep_ms: i64, file_bytes_min: u64, secret: u64) -> Rc<Reuse> {
        let tables = EndTables::new(disk, data_dir, secret);
        let is_allowed = false.into();
        let is_wanted = false.into();
        Rc::new(Reuse { keep_ms, file_bytes_min, tables, is_allowed, is_wanted })
    }
}

/// What a segment's file has while old bytes may follow its batches.
pub(super) struct Reused {
    pub(super) mark: EndMark,
    /// The blocks below this position were written and flushed before.
    pub(super) written_end: u64,
    /// Was the file flushed since it was last opened? While it is closed, a defragmenter may move its blocks.
    pub(super) is_in_place: Cell<bool>,
    expires: Moment,
}

/// The file of a deleted segment.
#[derive(Clone)]
pub(super) struct Spare {
    pub(super) path: PathBuf,
    bytes: u64,
    expires: Moment,
    shared: Rc<Reuse>,
    /// Set if the file was prepared, and then not needed.
    reused: Option<Rc<Reused>>,
}

impl Spare {
    /// Makes this the file of `prepared`, durably with the next flush of their directory. Returns false if it cannot be
    /// reused, and is still a spare.
    pub(super) async fn prepare(&self, prepared: &SegmentFile) -> Result<bool, StepError> {
        let written_end = self.bytes - self.bytes % BLOCK_BYTES as u64;
        let Ok(file) = prepared.disk.open(&self.path, OpenMode::Write).await else { return Ok(false) };
        if !file.can_overwrite(written_end).await {
            return Ok(false);
        }
        // Recovery can then tell a file with new batches from one without, even if its mark is outdated.
        file.write_at(IoBuffer::zeroed(BLOCK_BYTES).into(), 0).await?;
        file.flush().await.map_err(StepError::Flush)?;
        let Some(mark) = self.shared.tables.new_mark().await? else { return Ok(false) };
        // The journal's replay takes a file with a partial block for a sealed one.
        file.set_size(written_end).await?;
        prepared.reused.replace(Some(Rc::new(Reused {
            mark,
            written_end,
            is_in_place: false.into(),
            expires: self.expires,
        })));
        prepared.allocated_end.set(written_end);
        prepared.disk.rename(&self.path, &prepared.path()).await?;
        Ok(true)
    }
}

/// Removes a spare file.
pub(super) struct Discard {
    disk: Disk,
    spare: Spare,
}

impl Discard {
    pub(super) async fn execute(&self) -> Result<(), StepError> {
        let disk = &self.disk;
        let path = &self.spare.path;
        // Without a handle, the removal frees all blocks at once.
        let handle = disk.open(path, OpenMode::Write).await;
        disk.remove_if_there(path).await?;
        disk.sync_dir(path.parent().expect("it is in a log's directory")).await.map_err(StepError::Flush)?;
        self.spare.reused.iter().for_each(|reused| reused.mark.release());
        Ok(free(handle).await?)
    }
}

/// Frees the space of a removed file.
pub(super) async fn free(handle: Result<File, DiskError>) -> Result<(), DiskError> {
    let Ok(handle) = handle else { return Ok(()) };
    handle.free_removed().await;
    handle.close().await
}

/// A log's spare files.
#[derive(Default)]
pub(super) struct Spares {
    shared: Option<Rc<Reuse>>,
    /// In the order in which they expire. The newest is used first, because it has the most time to be filled.
    files: VecDeque<Spare>,
    /// When the last segments became full.
    filled: VecDeque<Moment>,
}

impl Spares {
    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|spare| spare.bytes).sum()
    }
    pub(super) fn newest(&self) -> Option<Spare> {
        self.files.back().filter(|spare| spare.reused.is_none()).cloned()
    }
    pub(super) fn on_kept(&mut self, spare: Option<Spare>) {
        self.files.extend(spare.inspect(|spare| spare.shared.is_wanted.set(true)));
    }
    /// [`Spares::newest`] was prepared, or has proved unfit.
    pub(super) fn on_tried(&mut self, is_reused: bool) {
        if let Some(unfit) = self.files.pop_back().filter(|_| !is_reused) {
            self.files.push_front(Spare { expires: Moment::at(i64::MIN), ..unfit });
        }
    }
    pub(super) fn on_discarded(&mut self) {
        self.files.pop_front();
    }
    pub(super) fn on_filled(&mut self, now: Option<Moment>) {
        let Some((shared, now)) = self.shared.as_ref().zip(now) else { return };
        self.filled.truncate(SPARES_MAX);
        self.filled.push_front(now);
        shared.is_wanted.set(true);
    }
}

impl Log {
    /// Lets the log reuse its deleted segments. Its directory must be in `partitions/` of the same data directory.
    pub fn reuse_segments(&mut self, shared: &Rc<Reuse>) {
        self.spares.shared = Some(Rc::clone(shared));
    }

    /// Does a file still have bytes of a deleted segment? Then the caller asks for [`Log::maintenance_plan`] every few
    /// seconds.
    #[inline]
    pub fn has_deleted_bytes(&self) -> bool {
        let files = self.segments.iter().rev().take_while(|it| !it.has_files).map(|it| &it.file);
        !self.spares.files.is_empty() || files.chain(&self.prepared).any(|file| file.is_reused())
    }

    fn may_keep_deleted(&mut self, now: Moment) -> bool {
        let is_allowed = self.spares.shared.as_ref().is_some_and(|shared| shared.is_allowed.get());
        is_allowed && self.flush.resource_shortage().is_none() && !self.saved.is_closing() && !self.is_idle(now)
    }

    /// The spare file that a deleted segment becomes. A log keeps as many as it fills before they expire.
    pub(super) fn spare_for(&mut self, base_offset: i64, bytes: u64, now: Moment) -> Option<Spare> {
        let shared = self.spares.shared.clone()?;
        let rolls = self.spares.filled.iter().filter(|at| now.ms_since(**at) < shared.keep_ms).count();
        let is_useful =
            self.spares.files.len() + 1 < rolls && bytes >= shared.file_bytes_min.max(self.config.segment_bytes / 2);
        (is_useful && self.may_keep_deleted(now)).then(|| {
            let path = self.dir.join(segment_name(base_offset, SPARE_EXTENSION));
            Spare { path, bytes, expires: now.after_ms(shared.keep_ms), shared, reused: None }
        })
    }

    /// Gives up the deleted bytes that may not stay: rolls a reused segment, which is then cut, and returns a step that
    /// removes a file without batches.
    pub(super) fn discard_due(&mut self, now: Moment) -> Option<Discard> {
        if !self.has_deleted_bytes() {
            return None;
        }
        let may_keep = self.may_keep_deleted(now);
        let is_over = |expires| !may_keep || expires <= now;
        let has_expired = |file: &SegmentFile| file.reused().is_some_and(|reused| is_over(reused.expires));
        if has_expired(&self.segments.active().file) && self.may_roll_by_time() {
            self.roll(self.segments.active().seen_ms);
        }
        if let Some(file) = self.prepared.take_if(|file| has_expired(file)) {
            let path = file.path();
            let bytes = file.allocated_end.get();
            let shared = self.spares.shared.clone()?;
            self.spares.files.push_front(Spare { path, bytes, expires: now, shared, reused: file.reused() });
        }
        let spare = self.spares.files.front().filter(|spare| is_over(spare.expires))?;
        Some(Discard { disk: self.disk.clone(), spare: spare.clone() })
    }
}
