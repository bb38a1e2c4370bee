//! Removes a log's batches from the journal, before other batches can take their positions in its segments.
//!
//! *Invariants*: no entry is begun while the journal is being emptied. An entry counts as forgotten only once that is
//! durable.
//! *Why* a replica that leaves does not empty the journal: all other logs would have to write back. A replay skips a
//! partition without a directory, so its batches matter only if it returns before the journal has overwritten them.

use futures_lite::future::or;
use model::{Monotonic, PartitionId};
use storage::journal::Journal;

use super::{Journalling, Stage};
use crate::log_dir::{LogDir, NotOpened};

impl Journalling {
    /// The number of the first journal entry that a restart might still replay.
    fn first_replayable_entry(&self) -> u64 {
        self.cleared_below_entry.max(self.made().map_or(0, Journal::entries_overwritten_below)).max(1)
    }

    /// Forgets the departed replicas whose journal entries can no longer be replayed.
    pub(super) fn prune_departed_replicas(&mut self) {
        let first_replayable_entry = self.first_replayable_entry();
        self.last_entry_by_departed_replica.retain(|_, last_entry| *last_entry >= first_replayable_entry);
    }
}

impl LogDir {
    /// Notes that a replica leaves this directory. `last_entry` is the number of the newest journal entry with its
    /// records.
    pub(crate) fn on_replica_departed(&self, id: PartitionId, last_entry: u64) {
        self.journal.borrow_mut().last_entry_by_departed_replica.insert(id, last_entry);
    }

    /// Makes sure that no batch of the partition's earlier replica in this directory is ever replayed. Called before
    /// the partition's log is opened again.
    pub(crate) async fn prevent_replay_of_departed(&self, id: PartitionId) -> Result<(), NotOpened> {
        let Some(last_entry) = self.journal.borrow().last_entry_by_departed_replica.get(&id).copied() else {
            return Ok(());
        };
        self.prevent_replay_through(last_entry).await
    }

    /// Makes sure that no journal entry up to the number `last_entry` is ever replayed. Called before a log with
    /// records in those entries is truncated or replaced. Gives up if the disk is so full that logs cannot write their
    /// records to their own files, which happens on file systems where overwriting needs space.
    pub(crate) async fn prevent_replay_through(&self, last_entry: u64) -> Result<(), NotOpened> {
        let until = self.cx.rt.now().after(limits::DISK_TROUBLE_MAX);
        let one_at_a_time = self.emptying.lock().await;
        self.works()?;
        let is_forgotten = last_entry < self.journal.borrow().first_replayable_entry();
        if is_forgotten || self.cx.config.injected.log.replay_what_was_cut.is_on() {
            return Ok(());
        }
        if !self.empty_journal(until).await? {
            // This never returns, so that the caller truncates nothing.
            drop(one_at_a_time);
            std::future::pending().await
        }
        Ok(())
    }

    /// Lets all logs write back, and clears the journal. Returns false if the broker stops first. The caller must hold
    /// `emptying`.
    pub(super) async fn empty_journal(&self, until: Monotonic) -> Result<bool, NotOpened> {
        // First let the logs without recent writes write back. They may be thousands, so the journal stays open for the
        // busy logs meanwhile.
        while self.planner.borrow_mut().write_backs.request_quiet_logs()
            && self.cx.rt.now() < until
            && !self.cx.is_stopping()
        {
            self.cycles.wake();
            self.await_write_back().await;
        }
        self.journal.borrow_mut().is_closed = true;
        loop {
            if self.cx.is_stopping() {
                return Ok(false);
            }
            self.works()?;
            match self.journal.borrow().made() {
                Some(journal) if journal.is_free() => break,
                Some(_) => self.write_back_all(),
                None => return Err(NotOpened::Failed("its shard's journal must be kept until the next start".into())),
            }
            if self.cx.rt.now() >= until && self.stays_full() {
                self.resume_journal_writes();
                return Err(NotOpened::NoSpace);
            }
            self.await_write_back().await;
        }
        self.clear_journal().await;
        self.resume_journal_writes();
        self.works().map(|()| true)
    }

    fn resume_journal_writes(&self) {
        self.journal.borrow_mut().is_closed = false;
        self.planner.borrow_mut().write_backs.stop_requesting_all();
    }

    /// Waits until a group of logs has written back, or for a short time at most. The limit is needed because the last
    /// log that needs the journal may be closed without writing back.
    async fn await_write_back(&self) {
        or(self.written_back.next(), self.cx.rt.sleep(limits::TRUNCATE_BACKOFF.longest())).await;
    }

    /// Clears the journal, if no log needs it, so that nothing in it is ever replayed. Returns whether it did.
    pub(super) async fn clear_journal(&self) -> bool {
        let (clearing, next_number) = match &mut self.journal.borrow_mut().stage {
            // A failed directory keeps its journal, because its logs were closed before they had written the journal's
            // records to their own files.
            Stage::Made(journal) if journal.is_free() && self.failure().is_none() => {
                (journal.clear(), journal.next_number())
            }
            _ => return false,
        };
        if let Err(error) = clearing.await {
            self.fail(format_args!("the journal could not be cleared: {error}"));
            return false;
        }
        self.journal.borrow_mut().cleared_below_entry = next_number;
        true
    }
}
