//! Saves producers, aborted transactions and leader epochs as of one offset, so that recovery need not read the records below it.
//!
//! *Which core*: the log's, in the background.
//! *Invariants*: a snapshot is written only once the log is flushed up to its offset, so that recovery can trust every
//! snapshot below the log's end; if there is none at all, no producer was known at the recovery point; the recovery
//! point moves last.
//! *Not here*: storing the recovery point (checkpoints), making each new epoch durable (epoch journal).

use std::rc::Rc;

use model::epochs::EpochCache;

use super::Log;
use super::aborts::AbortFiles;
use super::clock::Moment;
use super::file::{FileState, segment_name};
use super::maintenance::StepError;
use super::small::{self, Replacement};
use crate::data_dir::home::Home;
use crate::disk::Disk;
use crate::producers::FrozenProducers;

/// Producers and epochs are saved after a roll or after `SAVE_BYTES`, but at most once per `SAVE_INTERVAL_MS`.
const SAVE_BYTES: u64 = 32 << 20;
const SAVE_INTERVAL_MS: i64 = 5_000;
/// The active segment's index is saved only if the segment is at least this large: recovery can scan a smaller segment
/// as fast as it could read the index.
const INDEX_WORTH_BYTES: u64 = 96 << 10;
/// An idle log with less than `INDEX_WORTH_BYTES` of unsaved records is saved only after it has been idle this long.
/// Such a save takes about eight writes and hardly speeds up the next start. It is done at all so that a shutdown need
/// not save every log that was ever used.
const SMALL_LOG_SAVE_IDLE_MS: i64 = 3_600_000;
/// Limits how often a busy log saves a large producer table: the log may write one byte of snapshot for this many bytes
/// of appended records.
const RECORD_BYTES_PER_SNAPSHOT_BYTE: u64 = 32;
/// Lets a log with few appends save a large producer table now and then: for each millisecond since its last save, the
/// log may write this many bytes of snapshot.
const SNAPSHOT_BYTES_PER_MS: u64 = 50;
const SNAPSHOTS_KEPT: usize = 2;
pub(super) const EPOCHS_NAME: &str = "leader-epoch-checkpoint";

/// The log's state, captured when `offset` was the log end offset. It is written once the log is flushed up to
/// `offset`.
pub(super) struct Taken {
    offset: i64,
    position: u64,
    at: Moment,
    files: Vec<Replacement>,
    has_snapshot: bool,
    /// The producers for the snapshot, until they are encoded.
    producers: Option<Box<FrozenProducers>>,
    /// The epochs that `files` contains, if they have changed.
    epochs: Option<EpochCache>,
}

/// What the log has saved, and when.
#[derive(Default)]
pub(super) struct Saved {
    pub(super) bytes_since: u64,
    at: Option<Moment>,
    /// Offsets of the snapshots on disk, ascending.
    pub(super) snapshots: Vec<i64>,
    /// The epochs in `leader-epoch-checkpoint`.
    pub(super) epochs: Option<EpochCache>,
    taken: Option<Taken>,
    is_closing: bool,
    /// A repair waits for the recovery point to move, or the producer table has inherited batches.
    pub(super) is_awaited: bool,
}

/// Writes a [`Taken`] state.
pub(super) struct Save {
    disk: Disk,
    dir: Rc<Home>,
    taken: Taken,
    abort_files: AbortFiles,
    outdated: Vec<String>,
}

impl Saved {
    pub(super) fn at(is_closing: bool, snapshots: Vec<i64>, epochs: EpochCache) -> Saved {
        Saved { snapshots, epochs: Some(epochs), is_closing, ..Saved::default() }
    }
    pub(super) fn is_closing(&self) -> bool {
        self.is_closing
    }
    /// Whether a captured snapshot of the log's producers and epochs must wait to be written, because the segment files
    /// are not yet durable up to the snapshot's offset.
    pub(super) fn awaits_flush(&self, files_end_offset: i64) -> bool {
        self.taken.as_ref().is_some_and(|taken| taken.offset > files_end_offset)
    }
}

impl Save {
    pub(super) async fn execute(&mut self) -> Result<(), StepError> {
        if let Some(producers) = self.taken.producers.take() {
            let snapshot = producers.encode(&self.disk).await;
            self.taken.files.insert(0, (segment_name(self.taken.offset, "snapshot"), snapshot));
        }
        self.abort_files.write(&self.disk, &self.dir).await?;
        small::replace(&self.disk, &self.dir, std::mem::take(&mut self.taken.files)).await?;
        for name in &self.outdated {
            self.disk.remove_if_there(&self.dir.join(name)).await?;
        }
        Ok(())
    }
}

impl Log {
    /// Prepares the log for closing: maintenance saves its state even if that is not due. When [`Log::needs_flush`] is
    /// false and [`Log::maintenance_plan`] gives nothing more, [`Log::recovery_point`] is the log's end.
    pub fn start_closing(&mut self) {
        self.saved.is_closing = true;
    }

    pub(super) fn save_due(&mut self, now: Moment) -> Option<Save> {
        if self.saved.taken.is_none() && self.is_worth_saving(now) {
            self.saved.taken = Some(self.take_state(now));
        }
        if self.saved.awaits_flush(self.flush.files_end_offset()) {
            return None;
        }
        let taken = self.saved.taken.take()?;
        let kept = SNAPSHOTS_KEPT - usize::from(taken.has_snapshot);
        let outdated_count = self.saved.snapshots.len().saturating_sub(kept);
        let outdated = self.saved.snapshots.iter().take(outdated_count).filter(|offset| **offset != taken.offset);
        Some(Save {
            disk: self.disk.clone(),
            dir: Rc::clone(&self.dir),
            abort_files: self.abort_files([self.segments.index_holding(taken.offset - 1)]),
            outdated: outdated.map(|offset| segment_name(*offset, "snapshot")).collect(),
            taken,
        })
    }

    fn is_worth_saving(&mut self, now: Moment) -> bool {
        if self.recovery_point >= self.log_end_offset {
            if self.saved.is_awaited && self.dir.is_made() {
                return true;
            }
            // After a truncation, or a start that had to scan much, only the index is missing.
            return self.saved.is_closing
                && self.saved.bytes_since.min(self.segments.active().bytes) >= INDEX_WORTH_BYTES;
        }
        let has_rolled = self.recovery_point < self.segments.active().base_offset;
        let is_due = (has_rolled || self.saved.bytes_since >= SAVE_BYTES)
            && self.saved.at.is_none_or(|at| self.is_snapshot_worth_saving(now.ms_since(at)));
        let is_dormant = self.last_used.is_some_and(|at| now.ms_since(at) >= SMALL_LOG_SAVE_IDLE_MS);
        let is_idle = self.is_idle(now) && (has_rolled || is_dormant || self.saved.bytes_since >= INDEX_WORTH_BYTES);
        (is_due || is_idle || self.saved.is_closing || self.saved.is_awaited)
            && self.segments.active().file.place.get() != FileState::Prepared
            && self.segments.closed().all(|segment| segment.has_files)
    }

    /// Whether enough records were appended, or enough time has passed, since the last save to justify writing the
    /// producer snapshot again. If the deletion of a segment waits for the save, `SAVE_INTERVAL_MS` is enough.
    fn is_snapshot_worth_saving(&self, since_save_ms: i64) -> bool {
        if since_save_ms < SAVE_INTERVAL_MS {
            return false;
        }
        let earned = self.saved.bytes_since / RECORD_BYTES_PER_SNAPSHOT_BYTE
            + since_save_ms.unsigned_abs() * SNAPSHOT_BYTES_PER_MS;
        earned >= self.producers.snapshot_bytes_min() as u64 || self.awaits_deletion()
    }

    fn take_state(&self, now: Moment) -> Taken {
        let offset = self.log_end_offset;
        let active = self.segments.active();
        let mut files = Vec::new();
        // If older snapshots exist, write a new snapshot even if it is empty: otherwise recovery would load stale
        // producers.
        let has_snapshot = self.producers.needs_snapshot() || !self.saved.snapshots.is_empty();
        let producers = has_snapshot.then(|| Box::new(self.producers.freeze()));
        let epochs = (self.saved.epochs.as_ref() != Some(&self.epochs)).then(|| self.epochs.clone());
        if let Some(epochs) = &epochs {
            files.push((EPOCHS_NAME.to_owned(), epochs.to_text().into_bytes()));
        }
        if let Some(index) = active.index.as_ref().filter(|_| active.bytes >= INDEX_WORTH_BYTES) {
            let (offsets, times) = index.to_files(active.base_offset);
            files.push((segment_name(active.base_offset, "index"), offsets.to_bytes()));
            files.push((segment_name(active.base_offset, "timeindex"), times.to_bytes()));
        }
        Taken { offset, position: active.bytes, at: now, files, has_snapshot, producers, epochs }
    }

    pub(super) fn on_saved(&mut self, save: Save) {
        let taken = save.taken;
        self.recovery_point = self.recovery_point.max(taken.offset);
        self.saved.at = Some(taken.at);
        self.saved.is_awaited = false;
        self.saved.bytes_since = self.segments.active().bytes.saturating_sub(taken.position);
        self.saved.snapshots.retain(|offset| !save.outdated.contains(&segment_name(*offset, "snapshot")));
        if taken.has_snapshot && self.saved.snapshots.last() != Some(&taken.offset) {
            self.saved.snapshots.push(taken.offset);
        }
        if taken.epochs.is_some() {
            self.saved.epochs = taken.epochs;
        }
    }
}
