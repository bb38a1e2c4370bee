//! Loads the state that a log has saved beside its segments: leader epochs, producers and aborted transactions. After
//! the scan, replaces the files that have proved damaged or outdated.
//!
//! *Invariants*: whatever a file cannot supply is rebuilt from the batches, so the scan then begins earlier.

use model::epochs::EpochCache;

use super::Recovery;
use crate::disk::DiskError;
use crate::index::AbortIndex;
use crate::log::aborts::{self, AbortFiles, Loaded};
use crate::log::file::segment_name;
use crate::log::maintenance::StepError;
use crate::log::open::{Found, OpenError, RecoveryReport};
use crate::log::save::EPOCHS_NAME;
use crate::log::small;
use crate::producers::ProducerTable;

/// While it recovers, one log may keep only this fraction (1/256) of the shard's memory budget for abort entries. The
/// fraction is small because that memory is not charged to the budget until the log is open.
const ABORT_MEMORY_DIVISOR: usize = 256;

impl Recovery<'_> {
    /// Loads the leader epochs and the newest valid producer snapshot, and sets `end_offset` to where the scan must
    /// begin.
    pub(super) async fn load_saved_state(&mut self) -> Result<(), OpenError> {
        self.report = RecoveryReport::default();
        self.epochs = self.load_leader_epochs().await?;
        self.segments.clear();
        self.scanner = None;
        self.index_bytes = 0;
        self.aborts_on_disk = Vec::new();
        let first_offset = self.found.segments.first().map_or(self.known.log_start_offset, |(base, _)| *base);
        let recovery_point = self.known.recovery_point.max(first_offset);
        // If there is no snapshot at all, no producer was known at the recovery point.
        self.producers = ProducerTable::default();
        self.producers_from =
            if self.must_write_snapshot() || self.has_only_segment_files() { first_offset } else { recovery_point };
        while let Some(offset) =
            self.found.snapshots.last().copied().filter(|_| !self.config.injected.forget_producers.is_on())
        {
            let bytes = self.disk.read_small(&self.dir.join(segment_name(offset, "snapshot"))).await?;
            match ProducerTable::decode(self.disk, bytes).await {
                Ok(table) => {
                    self.producers = table;
                    self.producers_from = offset;
                    break;
                }
                Err(_) => {
                    // The snapshot is damaged: all batches since the previous one, or since the log's beginning, are
                    // read instead.
                    self.found.snapshots.pop();
                    self.useless_snapshots.push(offset);
                    self.producers_from = first_offset;
                }
            }
        }
        self.restore_transactions(first_offset).await?;
        // Without a segment the log is empty. `check_no_records_lost` fails if the log should have records.
        let is_empty = self.found.segments.is_empty();
        self.end_offset =
            if is_empty { first_offset } else { recovery_point.min(self.producers_from).max(first_offset) };
        Ok(())
    }

    /// Loads the aborted transactions below `producers_from`, the offset of the producer snapshot, from the `.txnindex`
    /// files. If those files cannot be used, discards all producer snapshots. The scan then reads the whole log, and
    /// rebuilds both the producers and the aborted transactions.
    async fn restore_transactions(&mut self, first_offset: i64) -> Result<(), OpenError> {
        self.aborts = AbortIndex::default();
        if self.producers_from < first_offset {
            self.producers.forget_open();
            self.producers.note_gap(first_offset);
        }
        if self.producers_from > first_offset && !self.config.injected.forget_producers.is_on() {
            match self.load_aborts().await? {
                Ok(loaded) => {
                    self.aborts = loaded.aborts;
                    self.aborts_on_disk = loaded.on_disk;
                }
                Err(reason) => {
                    tracing::warn!("{}: {reason}; reading the whole log to find its transactions", self.dir.display());
                    self.useless_snapshots.append(&mut self.found.snapshots);
                    self.producers = ProducerTable::default();
                    self.producers_from = first_offset;
                    self.rebuilds_aborts = true;
                }
            }
        }
        self.producers.on_high_watermark(self.known.high_watermark);
        Ok(())
    }

    async fn load_aborts(&self) -> Result<Result<Loaded, String>, DiskError> {
        let has_files = self.found.abort_indexes.first().is_some_and(|base_offset| *base_offset < self.producers_from);
        if self.found.snapshots.is_empty() && (has_files || self.known.has_transactions) {
            return Ok(Err("there is no producer snapshot".to_owned()));
        }
        // An older snapshot may list a transaction as open whose marker compaction has removed since. The scan would
        // then never see that transaction end.
        let is_old = self.producers_from < self.known.recovery_point || !self.useless_snapshots.is_empty();
        if is_old && self.found.has_compacted && self.producers.open_transactions() > 0 {
            return Ok(Err("the newest producer snapshot cannot be used".to_owned()));
        }
        let bytes_max = self.budgets.aborts.bytes_max() / ABORT_MEMORY_DIVISOR;
        aborts::load(self.disk, self.dir, &self.found, &self.producers, self.producers_from, bytes_max).await
    }

    /// Whether the directory has segments only, as when an operator has deleted all files that can be rebuilt. The lack
    /// of a snapshot then does not prove that the log had no producers.
    pub(super) fn has_only_segment_files(&self) -> bool {
        let Found { snapshots, indexes, abort_indexes, .. } = &self.found;
        self.known.recovery_point > 0 && snapshots.is_empty() && indexes.is_empty() && abort_indexes.is_empty()
    }

    /// Whether recovery must write a new producer snapshot, because it could not use the newest one.
    fn must_write_snapshot(&self) -> bool {
        self.rebuilds_aborts || !self.useless_snapshots.is_empty()
    }

    /// The leader epochs from the log's own checkpoint, with the later changes from the epoch journal. A damaged
    /// checkpoint is ignored: then the epochs come from the epoch journal and from a scan of the whole log.
    async fn load_leader_epochs(&mut self) -> Result<EpochCache, OpenError> {
        let mut epochs = EpochCache::default();
        if self.found.has_epochs {
            let text = self.disk.read_small(&self.dir.join(EPOCHS_NAME)).await?;
            match EpochCache::from_text(&text) {
                Ok(known) => epochs = known,
                Err(_) if self.rebuilds_epochs => {}
                Err(error) => {
                    tracing::warn!("{}/{EPOCHS_NAME}: {error}; reading the whole log instead", self.dir.display());
                    self.rebuilds_epochs = true;
                }
            }
            self.saved.epochs = Some(epochs.clone());
        }
        Ok(self.known.epochs(epochs))
    }

    /// Removes epochs that begin beyond the log's end from the log's checkpoint: they would become wrong entries once
    /// the log has grown beyond their start. Also replaces a lost checkpoint, or each start would read the whole log.
    pub(super) async fn correct_epoch_checkpoint(&mut self) -> Result<(), OpenError> {
        let known = self.saved.epochs.as_ref().map(EpochCache::entries).unwrap_or_default();
        if self.rebuilds_epochs || known.last().is_some_and(|(_, start_offset)| *start_offset > self.end_offset) {
            let text = (EPOCHS_NAME.to_owned(), self.epochs.to_text().into_bytes());
            small::replace(self.disk, self.dir, vec![text]).await.map_err(StepError::into_disk_error)?;
            self.saved.epochs = Some(self.epochs.clone());
        }
        Ok(())
    }

    /// Removes the useless snapshots, but writes a valid one first: without any snapshot, the next recovery would
    /// assume that there were no producers.
    pub(super) async fn replace_useless_snapshots(&mut self) -> Result<(), OpenError> {
        if !self.must_write_snapshot() {
            return Ok(());
        }
        let unsealed = || self.segments.iter().skip_while(|it| it.has_files);
        let ends = unsealed().skip(1).map(|next| next.base_offset).chain([self.end_offset]);
        let offsets = unsealed().zip(ends).filter(|(it, _)| it.aborts.is_loaded()).map(|(it, end)| it.base_offset..end);
        let files = AbortFiles::of(&self.aborts, &self.producers, offsets);
        files.write(self.disk, self.dir).await.map_err(StepError::into_disk_error)?;
        let snapshot = (segment_name(self.end_offset, "snapshot"), self.producers.freeze().encode(self.disk).await);
        small::replace(self.disk, self.dir, vec![snapshot]).await.map_err(StepError::into_disk_error)?;
        self.saved.snapshots.retain(|offset| *offset < self.end_offset);
        self.saved.snapshots.push(self.end_offset);
        for offset in self.useless_snapshots.iter().filter(|offset| **offset != self.end_offset) {
            self.remove(&segment_name(*offset, "snapshot")).await?;
        }
        // Without this flush, a power cut could bring a removed snapshot back, and recovery would trust it once the log
        // has grown beyond its offset.
        Ok(self.disk.sync_dir(self.dir).await?)
    }
}
