//! Decides which flush cycles write to the shard's journal, and schedules the later write-back, in which batches that
//! are on disk only in the journal are written to their logs' own files.
//!
//! *Invariants*: an entry is begun only between flush cycles, and never while the journal is being emptied. Before a
//! log is truncated, its batches are removed from the journal. If there is no journal, or no room in it, every log
//! writes to its own file.
//! *Not here*: its files (`storage::journal`), the flush cycle (`logs::flush`).
//! *Why* each flush cycle writes back a few logs: writing back all at once would be as slow as flushing many files in
//! one cycle, which is what the journal is meant to avoid.

use std::collections::VecDeque;
use std::rc::Rc;

use futures_lite::future::or;
use model::PartitionId;
use storage::journal::{Entry, EntryPlan, Journal, Lease};
use storage::log::Log;

use super::{LogDir, NotOpened};
use crate::limits;

/// Maximum number of logs that one flush cycle writes back while the journal is being emptied: enough to finish soon,
/// few enough not to delay the produces that arrive meanwhile.
const URGENT_LOGS: usize = 64;

/// The state of the shard's journal.
#[derive(Default)]
pub(super) struct Journalling {
    stage: Stage,
    /// The logs whose batches must be written back to their own files.
    owed: VecDeque<PartitionId>,
    /// Nothing new goes into the journal: it is being emptied.
    is_closed: bool,
    /// Everything must be written back soon, even if there is no other traffic.
    is_urgent: bool,
    /// Entries with a lower number than this are never replayed.
    first_number: u64,
    /// The next entry's number when housekeeping last checked.
    seen_number: u64,
}

#[derive(Default)]
enum Stage {
    /// There is no journal yet: the first flush cycle that is large enough creates it.
    #[default]
    Missing,
    Making,
    Made(Journal),
    /// Nothing is written to the journal any more, because either the journal or a log with batches in it has failed.
    /// The next start must find the journal as it is.
    Kept,
}

impl Journalling {
    /// Begins the journal's entry for a flush cycle of this many logs, if the cycle uses the journal.
    fn begin(&self, logs: usize, logs_min: usize) -> Option<Entry> {
        match &self.stage {
            Stage::Made(journal) if logs >= logs_min && !self.is_closed => journal.begin(),
            Stage::Missing | Stage::Making | Stage::Made(_) | Stage::Kept => None,
        }
    }

    fn due<'a>(&mut self, logs: impl Iterator<Item = (PartitionId, &'a Log)>, has_entry: bool) -> Vec<PartitionId> {
        let owed_of =
            |lease| logs.filter(move |(_, log)| log.is_owed(lease) && log.is_offline().is_none()).map(|(id, _)| id);
        if self.is_urgent {
            let due: Vec<PartitionId> = owed_of(None).take(URGENT_LOGS).collect();
            self.is_urgent = !due.is_empty();
            return due;
        }
        // The journal has two files. While new entries fill the current file, logs that still have data in the other
        // file are written back, so that it can be reused. A cycle without an entry uses no journal space, so it writes
        // nothing back.
        let Stage::Made(journal) = &self.stage else { return Vec::new() };
        let Some(awaited) = journal.awaited().filter(|_| has_entry) else { return Vec::new() };
        if self.owed.is_empty() {
            self.owed.extend(owed_of(Some(awaited)));
        }
        // At this rate, the write-back finishes by the time half of the current file's remaining space is used.
        let count = self.owed.len().div_ceil((journal.entries_left() / 2).max(1));
        self.owed.drain(..count.min(self.owed.len())).collect()
    }
}

impl LogDir {
    /// Begins the journal's entry for a flush cycle of this many logs, if the cycle uses the journal. The first cycle
    /// that is large enough starts the creation of the journal.
    pub(crate) fn begin_entry(self: &Rc<Self>, logs: usize) -> Option<Entry> {
        let journalling = &mut *self.journal.borrow_mut();
        let bounds = self.cx.config.journal;
        // A stopping shard writes everything back, because there is no later flush cycle to do it.
        journalling.is_urgent |= self.cx.is_stopping();
        if logs >= bounds.logs_min && matches!(journalling.stage, Stage::Missing) && !self.cx.is_stopping() {
            journalling.stage = Stage::Making;
            self.cx.rt.spawn(self.clone().make_journal());
        }
        journalling.begin(logs, bounds.logs_min).filter(|_| !self.cx.is_stopping())
    }

    /// Finishes an entry. Returns its write plan, and a lease to be held by every log with data in the entry. Returns
    /// `None` if the entry is empty.
    pub(crate) fn end_entry(&self, entry: Option<Entry>) -> Option<(EntryPlan, Lease)> {
        let entry = entry.filter(|entry| !entry.is_empty())?;
        let Stage::Made(journal) = &mut self.journal.borrow_mut().stage else { unreachable!("it was begun just now") };
        let lease = entry.lease().clone();
        Some((journal.end(entry), lease))
    }

    /// Those of `logs` that this flush cycle writes back.
    pub(crate) fn due_for_write_back<'a>(
        &self,
        logs: impl Iterator<Item = (PartitionId, &'a Log)>,
        has_entry: bool,
    ) -> Vec<PartitionId> {
        self.journal.borrow_mut().due(logs, has_entry)
    }

    /// Stops writing to the journal, and leaves it as it is for the next start.
    pub(crate) fn keep_journal(&self) {
        let journalling = &mut *self.journal.borrow_mut();
        if let Stage::Made(_) = journalling.stage {
            tracing::warn!(
                "the shard writes no more to its journal, which the next start must replay; flushing many logs is slower until then"
            );
            journalling.stage = Stage::Kept;
            journalling.is_urgent = true;
        }
    }

    async fn make_journal(self: Rc<Self>) {
        let (dir, bytes, secret) = (self.data_dir.path(), self.cx.config.journal.file_bytes, self.cx.rt.random_u64());
        let stage = match Journal::create(&self.disk, dir, self.cx.id.0 as u32, bytes, secret).await {
            Ok(journal) => Stage::Made(journal),
            Err(error) => {
                tracing::warn!("cannot create the shard's journal, so flushing many logs stays slow: {error}");
                if error.is_shortage() {
                    self.cx.rt.sleep(limits::JOURNAL_RETRY).await;
                    Stage::Missing
                } else {
                    Stage::Kept
                }
            }
        };
        self.journal.borrow_mut().stage = stage;
    }

    /// If no entry was written since the last call, requests that everything in the journal is written back to the
    /// logs' own files.
    pub(crate) fn write_back_if_idle(&self) {
        let journalling = &mut *self.journal.borrow_mut();
        let Stage::Made(journal) = &journalling.stage else { return };
        let seen = std::mem::replace(&mut journalling.seen_number, journal.next_number());
        if seen == journalling.seen_number && !journal.is_free() {
            journalling.is_urgent = true;
            self.cycles.wake();
        }
    }

    /// Requests that a log's batches are written back soon, because a task waits for that.
    pub(crate) fn write_back_soon(&self, log: &Log) {
        if log.is_owed(None) {
            self.journal.borrow_mut().is_urgent = true;
            self.cycles.wake();
        }
    }

    /// Makes sure that no entry up to `number` is ever replayed. Called before a log whose newest entry has this number
    /// is truncated or removed.
    pub(crate) async fn forget_journalled(&self, number: u64) -> Result<(), NotOpened> {
        let one_at_a_time = self.emptying.lock().await;
        let is_forgotten = number < self.journal.borrow().first_number.max(1);
        if is_forgotten || self.cx.config.injected.log.replay_what_was_cut {
            return Ok(());
        }
        self.journal.borrow_mut().is_closed = true;
        loop {
            {
                let journalling = &mut *self.journal.borrow_mut();
                match &journalling.stage {
                    Stage::Made(journal) if journal.is_free() => break,
                    Stage::Made(_) => {}
                    Stage::Missing | Stage::Making | Stage::Kept => {
                        let why = "its shard's journal must be kept until the next start";
                        return Err(NotOpened::Failed(why.into()));
                    }
                }
                journalling.is_urgent = true;
            }
            self.cycles.wake();
            // The last log that needed the journal may be closed meanwhile, and then no flush cycle follows: check
            // again after a while.
            or(self.cycles.next_end(), self.cx.rt.sleep(limits::TRUNCATE_RETRY_MAX)).await;
            if self.cx.is_stopping() {
                // The broker is stopping. This never returns, so that the caller truncates nothing.
                drop(one_at_a_time);
                return std::future::pending().await;
            }
        }
        self.clear_journal().await;
        self.journal.borrow_mut().is_closed = false;
        drop(one_at_a_time);
        Ok(())
    }

    /// Called when the shard has flushed everything, and stops.
    pub(crate) async fn close_journal(&self) {
        let _one_at_a_time = self.emptying.lock().await;
        self.clear_journal().await;
    }

    /// Clears the journal, if no log needs it, so that nothing in it is ever replayed.
    async fn clear_journal(&self) {
        let clearing = {
            let journalling = &mut *self.journal.borrow_mut();
            let Stage::Made(journal) = &mut journalling.stage else { return };
            if !journal.is_free() {
                return;
            }
            let clearing = journal.clear();
            journalling.first_number = journal.next_number();
            clearing
        };
        if let Err(error) = clearing.await {
            self.fail(format_args!("the journal could not be cleared: {error}"));
        }
    }
}
