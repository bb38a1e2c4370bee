//! Writes a directory's checkpoint and epoch journal, so that the next start need not read all logs.

use std::cell::{Cell, RefCell};

use model::{LeaderEpoch, PartitionId};
use storage::checkpoints::{Checkpoint, Checkpoints};
use storage::disk::DiskError;
use storage::epoch_journal::{EpochChange, EpochChanges, EpochJournal, EpochLsn};
use storage::log::KnownPoints;

use super::no_space::MayWait;
use super::{LogDir, NotOpened};

/// What the next start needs to know about the shard's partitions, apart from their logs.
pub(crate) struct Recovery {
    checkpoints: Checkpoints,
    /// Makes leader epochs durable before they are used.
    epoch_journal: EpochJournal,
    /// Leader epoch changes read from the epoch journals of earlier runs, for partitions that are not open yet.
    earlier_epochs: RefCell<EpochChanges>,
    /// Some offsets have moved since the last checkpoint.
    has_moved: Cell<bool>,
}

impl Recovery {
    pub(super) fn new(checkpoints: Checkpoints, epoch_journal: EpochJournal, earlier_epochs: EpochChanges) -> Recovery {
        let earlier_epochs = RefCell::new(earlier_epochs);
        Recovery { checkpoints, epoch_journal, earlier_epochs, has_moved: Cell::new(false) }
    }

    /// What the last checkpoint and the epoch journals say about a log that is about to be opened.
    pub(crate) fn known_of(&self, id: PartitionId, newest_epoch: LeaderEpoch) -> KnownPoints {
        let Checkpoint { recovery_point, high_watermark, log_start_offset, has_transactions } =
            self.checkpoints.get(id).unwrap_or_default();
        let epoch_changes = self.earlier_epochs.borrow().get(&id).cloned().unwrap_or_default();
        let newest_epoch = Some(newest_epoch);
        KnownPoints {
            recovery_point,
            high_watermark,
            log_start_offset,
            has_transactions,
            newest_epoch,
            epoch_changes,
            has_donors: false,
        }
    }

    /// The high watermark with which a log would open after a crash.
    pub(crate) fn high_watermark_of(&self, id: PartitionId) -> i64 {
        self.checkpoints.get(id).unwrap_or_default().high_watermark
    }

    /// Tells the epoch journal that a log is open. When this returns, the changes in `unrecorded`, which were found in
    /// the log but not in the journal, are durable in the journal.
    pub(crate) async fn record(
        &self,
        id: PartitionId,
        unrecorded: &[EpochChange],
        recovery_point: i64,
    ) -> Result<(), DiskError> {
        match self.epoch_journal.opened(id, unrecorded, recovery_point) {
            Some(lsn) => self.durable(lsn).await,
            None => Ok(()),
        }
    }

    /// Forgets the changes that earlier epoch journals hold for a log: the log is open, and has applied them.
    pub(crate) fn on_opened(&self, id: PartitionId) {
        self.earlier_epochs.borrow_mut().remove(&id);
    }

    /// Has the next open of a log apply the changes that a start would find in the epoch journal.
    pub(super) fn on_given_up(&self, id: PartitionId) {
        self.earlier_epochs.borrow_mut().insert(id, self.epoch_journal.changes_of(id));
    }

    /// The position after the last queued change of leader epochs.
    pub(super) fn end_lsn(&self) -> EpochLsn {
        self.epoch_journal.end_lsn()
    }

    /// Queues a change of a partition's leader epochs for the journal.
    pub(crate) fn note_epoch(&self, id: PartitionId, change: EpochChange) -> EpochLsn {
        self.epoch_journal.queue([(id, change)])
    }

    /// Makes the epoch journal durable up to `lsn`.
    pub(crate) async fn durable(&self, lsn: EpochLsn) -> Result<(), DiskError> {
        self.epoch_journal.durable(lsn).await
    }

    /// Sets a partition's entry in the next checkpoint.
    pub(crate) fn note(&self, id: PartitionId, checkpoint: Checkpoint) {
        self.checkpoints.set(id, checkpoint);
    }

    /// Writes the checkpoint, and makes it durable.
    pub(crate) async fn save(&self) -> Result<(), DiskError> {
        self.checkpoints.save().await
    }

    /// Forgets a partition that this shard does not hold any more.
    pub(crate) fn forget(&self, id: PartitionId) {
        self.checkpoints.forget(id);
        self.epoch_journal.forget(id);
        self.earlier_epochs.borrow_mut().remove(&id);
    }

    /// Offsets have moved: the next checkpoint is due.
    pub(crate) fn on_moved(&self) {
        self.has_moved.set(true);
    }

    pub(crate) fn is_checkpoint_due(&self) -> bool {
        self.has_moved.get()
    }

    /// Writes a checkpoint with these entries. An error is logged, and the checkpoint is due again.
    pub(crate) async fn write_checkpoint(&self, entries: Vec<(PartitionId, Checkpoint)>) -> Result<(), DiskError> {
        self.has_moved.set(false);
        for (id, checkpoint) in entries {
            let before = self.checkpoints.set(id, checkpoint);
            if before.is_none_or(|before| before.recovery_point != checkpoint.recovery_point) {
                self.epoch_journal.on_recovery_point(id, checkpoint.recovery_point);
            }
        }
        let saved = self.save().await;
        if let Err(error) = &saved {
            tracing::warn!("the checkpoint was not written, and is tried again: {error}");
            self.on_moved();
        }
        if let Err(error) = self.epoch_journal.shrink().await {
            tracing::warn!("the journal of leader epochs could not be replaced, and stays in use: {error}");
        }
        saved
    }
}

impl LogDir {
    /// Creates the checkpoint and epoch journal files for this run, carrying over earlier entries for partitions that
    /// are still on this broker. If the disk is full, waits for space; meanwhile the shard serves the partitions that
    /// are open.
    pub(crate) async fn take_over(&self) -> Result<(), NotOpened> {
        self.works()?;
        self.forget_gone();
        self.write_small("the first checkpoint", &|| true, async || self.make_files().await).await
    }

    /// Forgets partitions that were deleted or moved while this broker was down.
    fn forget_gone(&self) {
        let image = self.cx.image();
        let is_here = |id| image.partition(id).is_some_and(|partition| partition.replicas.contains(&self.cx.me));
        self.recovery.checkpoints.retain(is_here);
        self.recovery.epoch_journal.retain(is_here);
        self.recovery.earlier_epochs.borrow_mut().retain(|id, _| is_here(*id));
    }

    async fn make_files(&self) -> Result<(), DiskError> {
        self.recovery.epoch_journal.make_file().await?;
        self.recovery.save().await
    }

    /// Writes the checkpoint, and makes it durable.
    pub(crate) async fn save_checkpoint(&self, may_wait: MayWait<'_>) -> Result<(), NotOpened> {
        self.write_small("the checkpoint", may_wait, async || self.recovery.save().await).await
    }

    /// Makes the epoch journal durable up to `lsn`.
    pub(crate) async fn make_epochs_durable(&self, lsn: EpochLsn, may_wait: MayWait<'_>) -> Result<(), NotOpened> {
        self.write_small("the epoch journal", may_wait, async || self.recovery.durable(lsn).await).await
    }
}
