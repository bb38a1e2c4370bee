//! Saves recovery points, high watermarks and log starts, so that the next start need not read all logs.
//!
//! *Invariants*: a checkpoint never claims more than is durable: it is made from offsets that were flushed before.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use model::{LeaderEpoch, Monotonic, PartitionId};
use runtime::shortage;
use storage::checkpoints::{Checkpoint, Checkpoints};
use storage::disk::DiskError;
use storage::epoch_journal::{EpochChange, EpochChanges, EpochJournal, Mark};
use storage::log::KnownPoints;

use crate::limits;
use crate::shard::Shard;

/// How long a stopping shard may spend on saving the state of its logs. The next start must read the logs that were not
/// saved. The time is limited because a process that stops too slowly is killed, and the checkpoint is written last:
/// without it, the next start would have to read even more.
const WRITE_DOWN_TIME_MAX: Duration = Duration::from_secs(3);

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
    pub(super) fn known_of(&self, id: PartitionId, newest_epoch: LeaderEpoch) -> KnownPoints {
        let Checkpoint { recovery_point, high_watermark, log_start_offset } =
            self.checkpoints.get(id).unwrap_or_default();
        let epoch_changes = self.earlier_epochs.borrow().get(&id).cloned().unwrap_or_default();
        let newest_epoch = Some(newest_epoch);
        KnownPoints { recovery_point, high_watermark, log_start_offset, newest_epoch, epoch_changes }
    }

    /// Tells the epoch journal that a log is open. When this returns, the changes in `unrecorded`, which were found in
    /// the log but not in the journal, are durable in the journal.
    pub(super) async fn record(
        &self,
        id: PartitionId,
        unrecorded: &[EpochChange],
        recovery_point: i64,
    ) -> Result<(), DiskError> {
        match self.epoch_journal.opened(id, unrecorded, recovery_point) {
            Some(mark) => self.durable(mark).await,
            None => Ok(()),
        }
    }

    /// Forgets the changes that earlier epoch journals hold for a log: the log is open, and has applied them.
    pub(super) fn on_opened(&self, id: PartitionId) {
        self.earlier_epochs.borrow_mut().remove(&id);
    }

    /// Queues a change of a partition's leader epochs for the journal.
    pub(super) fn note_epoch(&self, id: PartitionId, change: EpochChange) -> Mark {
        self.epoch_journal.queue([(id, change)])
    }

    /// Makes the epoch journal durable up to `mark`.
    pub(super) async fn durable(&self, mark: Mark) -> Result<(), DiskError> {
        self.epoch_journal.durable(mark).await
    }

    /// Sets a partition's entry in the next checkpoint.
    pub(super) fn note(&self, id: PartitionId, checkpoint: Checkpoint) {
        self.checkpoints.set(id, checkpoint);
    }

    /// Writes the checkpoint, and makes it durable.
    pub(super) async fn save(&self) -> Result<(), DiskError> {
        self.checkpoints.save().await
    }

    /// Forgets a partition that this shard does not hold any more.
    pub(super) fn forget(&self, id: PartitionId) {
        self.checkpoints.forget(id);
        self.epoch_journal.forget(id);
        self.earlier_epochs.borrow_mut().remove(&id);
    }

    /// Offsets have moved: the next checkpoint is due.
    pub(super) fn on_moved(&self) {
        self.has_moved.set(true);
    }
}

impl Shard {
    /// Creates the checkpoint and epoch journal files for this run, carrying over earlier entries for partitions that
    /// are still on this broker. If the disk is full, waits for space; meanwhile the shard serves the partitions that
    /// are open.
    pub(crate) async fn take_over(&self) {
        self.forget_gone();
        let notice = "the files of the last start stay in use until new ones can be made";
        let made = shortage::wait_out(&self.rt, notice, DiskError::is_shortage, async || self.make_files().await).await;
        made.unwrap_or_else(|error| self.rt.die(&error.to_string()));
    }

    /// Forgets partitions that were deleted or moved while this broker was down.
    fn forget_gone(&self) {
        let image = self.image();
        let is_here = |id| image.partition(id).is_some_and(|partition| partition.replicas.contains(&self.me));
        self.recovery.checkpoints.retain(is_here);
        self.recovery.epoch_journal.retain(is_here);
        self.recovery.earlier_epochs.borrow_mut().retain(|id, _| is_here(*id));
    }

    async fn make_files(&self) -> Result<(), DiskError> {
        self.recovery.epoch_journal.make_file().await?;
        self.recovery.save().await
    }

    /// Have offsets moved since the last checkpoint?
    pub(crate) fn checkpoint_is_due(&self) -> bool {
        self.recovery.has_moved.get()
    }

    /// Writes a checkpoint of all partitions of this shard. An error is logged, and the checkpoint is written later:
    /// only callers that need it durable now must handle the error.
    pub(crate) async fn write_checkpoint(&self) -> Result<(), DiskError> {
        self.recovery.has_moved.set(false);
        self.note_checkpoints();
        let saved = self.recovery.save().await;
        if let Err(error) = &saved {
            tracing::warn!("the checkpoint was not written: {error}");
            self.recovery.on_moved();
        }
        if let Err(error) = self.recovery.epoch_journal.shrink().await {
            tracing::warn!("the journal of leader epochs could not be replaced, and stays in use: {error}");
        }
        saved
    }

    fn note_checkpoints(&self) {
        let state = self.state.borrow();
        // Skip logs that are being truncated, so that the entry set by the truncation is not overwritten.
        for (id, replica) in state.partitions.iter().filter(|(id, _)| !self.truncations.is_under_way(**id)) {
            let offsets = replica.role.offsets();
            let checkpoint = Checkpoint {
                recovery_point: replica.log.recovery_point(),
                high_watermark: offsets.high_watermark().0,
                log_start_offset: offsets.log_start().0,
            };
            let before = self.recovery.checkpoints.set(*id, checkpoint);
            if before.is_none_or(|before| before.recovery_point != checkpoint.recovery_point) {
                self.recovery.epoch_journal.on_recovery_point(*id, checkpoint.recovery_point);
            }
        }
    }

    /// Stops the shard: flushes and answers everything that was appended, then writes the checkpoint.
    pub(crate) async fn stop(self: &Rc<Self>) {
        self.stopping.set(true);
        self.flusher.ended().await;
        let emptying = self.emptying.lock().await;
        self.clear_journal().await;
        drop(emptying);
        let ids: Vec<PartitionId> = self.state.borrow().partitions.keys().copied().collect();
        let until = self.rt.now().after(WRITE_DOWN_TIME_MAX);
        let closing = ids.into_iter().map(|id| self.write_down(id, until));
        stream::iter(closing).buffer_unordered(limits::PARTITIONS_OPENING_MAX).collect::<Vec<()>>().await;
        // If this fails, the next start just has to scan more of the logs.
        let _saved = self.write_checkpoint().await;
    }

    /// Saves the state of a log, so that the next start need not read the log. Begins no step after `until`.
    async fn write_down(&self, id: PartitionId, until: Monotonic) {
        let next = |closing: bool| {
            if self.rt.now() >= until {
                return None;
            }
            let state = &mut *self.state.borrow_mut();
            let log = &mut state.partitions.get_mut(&id)?.log;
            if closing {
                log.start_closing();
            }
            log.maintenance_plan(self.monotonic_ms())
        };
        let mut plan = next(true);
        while let Some(step) = plan {
            let done = step.execute().await;
            let applied =
                self.state.borrow_mut().partitions.get_mut(&id).map(|replica| replica.log.apply_maintenance(done));
            if let Some(Err(error)) = applied {
                let name = self.state.borrow().name_of(id);
                tracing::warn!("{name}: the next start will scan the end of this log: {error}");
                return;
            }
            plan = next(false);
        }
    }
}
