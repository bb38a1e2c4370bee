//! Waits for space in a directory, and keeps the writes that could not wait.
//!
//! *Invariants*: no task waits for space while metadata, a flush cycle or a stop waits for that task, because the space
//! may come only with the next metadata. Such a task postpones its write. What relies on the write is refused until
//! the write is done: the next open of a log, or a follower's acknowledgement.
//!
//! | what lacks space | what the broker does |
//! |---|---|
//! | a follower's truncation | It waits until new metadata concerns the partition, and for at most 10 seconds if the log's own files lack space. It then closes the log, and opens it as after a crash once there is space. |
//! | a follower's new leader epoch | Flush cycles go on. The shard's followers in that directory acknowledge nothing until the epoch is durable. |
//! | the write-backs that empty the journal | It waits for two seconds. The log that needed the empty journal then stays closed until the journal is empty. |
//! | the files of a start | It removes destroyed directories, cuts the unused space off the old epoch journals, and makes smaller new ones. |
//! | the new name of a deleted topic's directory | It removes the directory under its old name. |
//! | the metadata log | It uses the space that it has reserved: 128 KiB, and 1 KiB for each partition, up to 16 MiB. After that, or if the broker needs the controller's snapshot, the operator must act. |

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use model::PartitionId;
use runtime::shortage;
use storage::disk::{DiskError, DiskErrorReason};
use storage::epoch_journal::EpochLsn;

use super::{LogDir, NotOpened};

/// Decides after each failed attempt whether a write goes on waiting for space.
pub(crate) type MayWait<'a> = &'a dyn Fn() -> bool;

/// The writes in a directory that failed for lack of space, and were postponed because their tasks could not wait.
#[derive(Default)]
pub(super) struct WritesAwaitingSpace {
    /// The logs that were closed before their truncation or removal was durable, each with the number of its newest
    /// entry in the journal.
    logs: RefCell<BTreeMap<PartitionId, u64>>,
    /// The position up to which the epoch journal has yet to become durable, for batches that followers have flushed.
    /// `None` if no such write is postponed.
    epochs: Cell<Option<EpochLsn>>,
}

impl LogDir {
    /// Writes the checkpoint or the epoch journal. Any error but a shortage fails the directory.
    pub(super) async fn write_small(
        &self,
        what: &str,
        may_wait: MayWait<'_>,
        write: impl AsyncFnMut() -> Result<(), DiskError>,
    ) -> Result<(), NotOpened> {
        self.works()?;
        let goes_on = |error: &DiskError| {
            if error.reason == DiskErrorReason::NoSpace {
                self.on_disk_full();
            }
            error.is_shortage() && (may_wait() || self.cx.config.injected.await_space_in_metadata.is_on())
        };
        match shortage::wait_out(&self.cx.rt, format_args!("{what} waits for space"), goes_on, write).await {
            Ok(()) => {}
            Err(error) if error.is_shortage() => return Err(NotOpened::NoSpace),
            Err(error) => self.fail(format_args!("{what} could not be written: {error}")),
        }
        self.works()
    }

    /// Makes the leader epochs of a flush cycle durable. If the disk is full, a separate task does so later.
    pub(crate) async fn write_or_postpone_epochs(self: &Rc<Self>, lsn: EpochLsn) {
        let Err(NotOpened::NoSpace) = self.make_epochs_durable(lsn, &|| false).await else { return };
        if self.awaiting_space.epochs.replace(Some(self.recovery.end_lsn())).is_none() {
            self.cx.rt.spawn(self.clone().write_postponed_epochs());
        }
    }

    async fn write_postponed_epochs(self: Rc<Self>) {
        while let Some(lsn) = self.awaiting_space.epochs.get()
            && self.make_epochs_durable(lsn, &|| true).await.is_ok()
        {
            self.awaiting_space.epochs.update(|awaited| awaited.filter(|awaited| *awaited > lsn));
        }
    }

    /// Whether leader epochs wait for space. Meanwhile, the directory's followers must acknowledge nothing.
    pub(crate) fn has_postponed_epochs(&self) -> bool {
        self.awaiting_space.epochs.get().is_some()
    }

    /// Notes that a log was closed before the writes for its truncation or removal were done. `journalled` is the
    /// number of the log's newest entry in the journal.
    pub(crate) fn on_given_up(&self, id: PartitionId, journalled: u64) {
        self.awaiting_space.logs.borrow_mut().insert(id, journalled);
        self.recovery.on_given_up(id);
    }

    /// Does the writes that were postponed when a log was closed for lack of space. The log can then be opened as after
    /// a crash.
    pub(crate) async fn do_postponed_writes(&self, id: PartitionId) -> Result<(), NotOpened> {
        let Some(journalled) = self.awaiting_space.logs.borrow().get(&id).copied() else { return Ok(()) };
        self.save_checkpoint(&|| false).await?;
        self.make_epochs_durable(self.recovery.end_lsn(), &|| false).await?;
        self.prevent_replay_through(journalled).await?;
        self.forget_postponed_writes(id);
        Ok(())
    }

    pub(crate) fn forget_postponed_writes(&self, id: PartitionId) {
        self.awaiting_space.logs.borrow_mut().remove(&id);
    }
}
