//! Opening a log: lists its files, recovers what a crash left, and restores the state in memory.
//!
//! *Which core*: the log's; a shard opens many logs at the same time.
//! *Invariants*: below the recovery point, only what is needed to find that point is read; an open log has only zeros
//! after its last batch, and `flushed_end_offset == log_end_offset`.
//! *Not here*: the rules of the scan (recover), which partitions there should be (data_dir).
//!
//! For a saved log, the broker reads the small files, including an index of up to 80 KiB and each segment's
//! `.txnindex`. It also reads three blocks of the last segment, or the whole segment if that is below 96 KiB. It
//! checks the allocated space after the last batch too, but the file system serves that space without the device.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

use model::LeaderEpoch;
use model::epochs::EpochCache;

use super::aborts::{ABORTS_EXTENSION, LogAborts};
use super::budgets::{Charge, LogBudgets};
use super::compact::{COMPACTED_NAME, Compacted};
use super::deleted::DeletedByReason;
use super::file::{PREPARED_NAME, parse_segment_name, segment_name};
use super::first_seen::FIRST_SEEN_NAME;
use super::flush_state::FlushState;
use super::maintenance::MaintenanceState;
use super::oldest::MARKER_EXTENSION;
use super::recover::{KEPT_BYTES_MAX, Recovery};
use super::retain::Retention;
use super::reuse::{Durable, Spares, cut_left};
use super::save::EPOCHS_NAME;
use super::scan::WINDOW_BYTES_MAX;
use super::segments::Segments;
use super::tail::Tail;
use super::{Log, LogConfig, ReadCache, replace};
use crate::data_dir::home::Home;
use crate::disk::{DirEntry, Disk, DiskError};
use crate::epoch_journal::{self, EpochChange};
use crate::index::AbortIndex;
use crate::staged_file::TEMPORARY_SUFFIX;

/// The memory that opening a log takes, beside what the open log keeps: a window of the scan, the index that it builds,
/// and earlier indexes. Loading the abort entries of a segment takes about as much.
pub const OPENING_BYTES: usize = WINDOW_BYTES_MAX + 4 * KEPT_BYTES_MAX;

/// What the last checkpoint and the epoch journal say about a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownPoints {
    /// Below this offset the log, its producers and its epochs are durable.
    pub recovery_point: i64,
    /// Below this offset everything was acknowledged.
    pub high_watermark: i64,
    /// First offset that is not deleted.
    pub log_start_offset: i64,
    /// See [`Log::has_saved_transactions`].
    pub has_transactions: bool,
    /// The partition's newest leader epoch: a batch with a later epoch is damaged. `None`: not known.
    pub newest_epoch: Option<LeaderEpoch>,
    /// Changes of the log's leader epochs since its `leader-epoch-checkpoint` was written, from the epoch journal.
    pub epoch_changes: Vec<EpochChange>,
    /// Can other replicas repair the log? If not, it begins with the segments that are left, as in Kafka.
    pub has_donors: bool,
}

impl KnownPoints {
    pub(super) fn durable(&self) -> Durable {
        Durable { end_offset: self.recovery_point.max(self.high_watermark), replayed: None }
    }

    /// The log's leader epochs, given those in its `leader-epoch-checkpoint`.
    ///
    /// The journal may have a truncation that is older than that file. A trim since then has moved the start of the first
    /// epoch up, so the truncation would remove it, although it still has records.
    pub(super) fn epochs(&self, mut epochs: EpochCache) -> EpochCache {
        let first = epochs.entries().first().copied();
        self.epoch_changes.iter().for_each(|change| change.apply(&mut epochs));
        let was_emptied = self.epoch_changes.contains(&EpochChange::Truncate { end_offset: 0 });
        let has_records = |&(epoch, start_offset): &(LeaderEpoch, i64)| match epochs.entries().first() {
            Some(&(next, end_offset)) => epoch < next && start_offset < end_offset,
            None => start_offset < self.recovery_point,
        };
        let lost = first.filter(|first| !was_emptied && has_records(first));
        EpochCache::new(lost.into_iter().chain(epochs.entries().iter().copied()))
    }
}

pub struct Opened {
    pub log: Log,
    /// Changes that the epoch journal lacks. The caller must make them durable before it uses the log.
    pub unrecorded_epochs: Vec<EpochChange>,
    pub report: RecoveryReport,
}

/// What recovery found and did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Number of batches found above the recovery point.
    pub batches: u64,
    /// Total size of the scanned batches.
    pub scanned_bytes: u64,
    /// Number of leftover bytes after the last batch that recovery has zeroed.
    pub cut_bytes: u64,
    /// The log continues in `prepared.log`: the crash happened between a roll and the file's rename.
    pub took_prepared: bool,
    /// Why the scan stopped, unless it reached zeros or the end of the file.
    pub torn: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Records that were durable are gone or damaged. Nothing was changed.
    #[error("{path} is corrupt at byte {position}: {reason}", path = path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
}

/// The files in a log's directory that are relevant to opening the log.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// (base offset, bytes), ascending.
    pub(super) segments: Vec<(i64, u64)>,
    /// Is there a `prepared.log`?
    pub(super) has_prepared: bool,
    /// Offsets of producer snapshots, ascending.
    pub(super) snapshots: Vec<i64>,
    /// Base offsets of the segments that have an offset index, ascending.
    pub(super) indexes: Vec<i64>,
    /// Base offsets of the segments that have a `.txnindex`, ascending.
    pub(super) abort_indexes: Vec<i64>,
    /// Base offsets in the names of marker files (`oldest`).
    pub(super) oldest_markers: Vec<i64>,
    /// Base offsets of the segments whose time index is empty, meaning that none of their records has a timestamp.
    pub(super) without_timestamps: Vec<i64>,
    /// Is there a `leader-epoch-checkpoint`?
    pub(super) has_epochs: bool,
    /// Is there a `segments-first-seen`?
    pub(super) has_first_seen: bool,
    /// Is there a `compacted-to`?
    pub(super) has_compacted: bool,
    /// Temporary files of replacements that a crash interrupted, and index and marker files without their segment.
    pub(super) leftovers: Vec<String>,
}

impl Found {
    pub(super) fn new(entries: &[DirEntry]) -> Found {
        let mut found = Found::default();
        for entry in entries.iter().filter(|entry| !entry.is_dir) {
            if let Some(base_offset) = parse_segment_name(&entry.name, "log") {
                found.segments.push((base_offset, entry.bytes));
            } else if let Some(offset) = parse_segment_name(&entry.name, "snapshot") {
                found.snapshots.push(offset);
            } else if let Some(base_offset) = parse_segment_name(&entry.name, "index") {
                found.indexes.push(base_offset);
            } else if let Some(base_offset) = parse_segment_name(&entry.name, "timeindex") {
                found.without_timestamps.extend((entry.bytes == 0).then_some(base_offset));
            } else if let Some(base_offset) = parse_segment_name(&entry.name, ABORTS_EXTENSION) {
                found.abort_indexes.push(base_offset);
            } else if let Some(base_offset) = parse_segment_name(&entry.name, MARKER_EXTENSION) {
                found.oldest_markers.push(base_offset);
            } else if entry.name == PREPARED_NAME {
                found.has_prepared = true;
            } else if entry.name == EPOCHS_NAME {
                found.has_epochs = true;
            } else if entry.name == FIRST_SEEN_NAME {
                found.has_first_seen = true;
            } else if entry.name == COMPACTED_NAME {
                found.has_compacted = true;
            } else if entry.name.ends_with(TEMPORARY_SUFFIX) {
                found.leftovers.push(entry.name.clone());
            }
        }
        found.segments.sort_unstable();
        // An index or marker file without its segment: the crash happened while the segment's files were removed.
        for entry in entries {
            let kinds = ["index", "timeindex", ABORTS_EXTENSION, MARKER_EXTENSION];
            let base_offset = kinds.iter().find_map(|kind| parse_segment_name(&entry.name, kind));
            if base_offset.is_some_and(|base| found.segments.binary_search_by_key(&base, |(known, _)| *known).is_err())
            {
                found.leftovers.push(entry.name.clone());
            }
        }
        found.snapshots.sort_unstable();
        found.indexes.sort_unstable();
        found.abort_indexes.retain(|base| found.segments.binary_search_by_key(base, |(known, _)| *known).is_ok());
        found.abort_indexes.sort_unstable();
        found.without_timestamps.sort_unstable();
        found
    }
}

impl Log {
    /// Opens the log in `home` and recovers what a crash left. If the directory is empty or missing, the log is empty
    /// and begins at `known.log_start_offset`. All names in the directory must be durable already: otherwise a power
    /// cut could remove a file that a killed process created, with batches that were flushed and acknowledged since
    /// then. `DataDir::open` makes the names of all logs durable with one call.
    pub async fn open(
        disk: &Disk,
        cache: &ReadCache,
        budgets: &LogBudgets,
        home: Home,
        config: LogConfig,
        known: KnownPoints,
        now_ms: i64,
    ) -> Result<Opened, OpenError> {
        let dir = Rc::new(home);
        let mut entries = if dir.is_made() { cut_left(disk, &dir, &known.durable()).await? } else { Vec::new() };
        if replace::finish_left(disk, &dir, &entries).await? {
            entries = disk.list(&dir).await?;
        }
        let found = Found::new(&entries);
        if let Some(Range { start, end }) = found.missing_start(&known) {
            let reason = format!("the oldest segments, with the offsets {start}-{}, are missing", end - 1);
            if known.has_donors {
                return Err(OpenError::Corrupt { path: dir.join(segment_name(start, "log")), position: 0, reason });
            }
            tracing::warn!("{}: {reason}: they count as deleted", dir.display());
        }
        let has_compacted = found.has_compacted;
        let mut recovery = Recovery::new(disk, budgets, &dir, &config, &known, found, now_ms);
        recovery.run().await?;
        let Recovery {
            segments, first_seen, saved, producers, aborts, mut epochs, end_offset, last_block, report, ..
        } = recovery;
        let first_offset = segments.front().map_or(end_offset, |segment| segment.base_offset);
        let written = saved.epochs.clone().unwrap_or_default();
        let unrecorded_epochs = epoch_journal::unrecorded(&written, &known.epoch_changes, &epochs);
        // A crash during a truncation to below the log start can leave a checkpoint with a log start beyond the log's
        // end.
        let log_start_offset = known.log_start_offset.min(end_offset).max(first_offset);
        // Removes epochs before the log start, as [`Log::trim`] does: if a log without records had epochs, a follower
        // would never find the offset at which its epochs and the leader's diverge.
        epochs.truncate_from_start(log_start_offset);
        let compacted =
            if has_compacted { Compacted::open(disk, &dir, end_offset).await? } else { Compacted::default() };
        let aborts = if config.injected.lose_abort_entries.is_on() { AbortIndex::default() } else { aborts };
        let mut log = Log {
            disk: disk.clone(),
            cache: cache.clone(),
            dir,
            segments: Segments::new(segments),
            prepared: None,
            spares: Spares::default(),
            saved,
            retention: Retention::default(),
            deleted: DeletedByReason::default(),
            compacted,
            first_seen,
            cursors: VecDeque::new(),
            tail: Tail::new(last_block),
            log_start_offset,
            log_end_offset: end_offset,
            recovery_point: known.recovery_point.max(first_offset),
            flush: FlushState::new(end_offset),
            maintenance: MaintenanceState::new(),
            producers,
            aborts: LogAborts::new(aborts, budgets),
            epochs,
            index_memory_charge: Charge::new(&budgets.indexes),
            offline: None,
            last_used: None,
            config,
        };
        log.producers.end_deleted_imports(log_start_offset);
        log.settle_budgets();
        log.assert_offsets();
        Ok(Opened { log, unrecorded_epochs, report })
    }
}
