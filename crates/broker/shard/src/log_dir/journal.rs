//! The shard's journal: when it is created and emptied.
//!
//! *Invariants*: no entry is begun while the journal is being emptied. Before a log is truncated, its batches are
//! removed from the journal. If there is no journal, or no room in it, every log writes to its own file.
//! *Not here*: its files (`storage::journal`), the flush cycle (`logs::flush`), which writes use it (`planner`).
//!
//! A shard creates its journal after 64 small writes. It divides its journal memory among its directories, with at
//! least 4 MiB for each journal. If that is not enough for all, the first directories that receive small writes get
//! the journals. Small writes are slower without a journal, or without `fallocate`.

use std::cell::Cell;
use std::rc::Rc;

use futures_lite::future::or;
use storage::journal::{Entry, EntryPlan, Journal, Lease};
use storage::log::Log;

use super::{LogDir, NotOpened};

/// The journals of all shards take at most one of this many parts of the free space.
const FREE_SPACE_PARTS: u64 = 16;

/// Divides the memory for a shard's journals between its data directories. If it is too little for all, the first
/// directories with small writes get a journal.
pub(crate) struct JournalBudget {
    file_bytes: u64,
    journals_left: Cell<u64>,
}

impl JournalBudget {
    /// `memory_bytes` is the budget for one file of each journal.
    pub(crate) fn new(memory_bytes: u64, file_bytes_max: u64, dirs: usize) -> JournalBudget {
        let file_bytes = file_bytes_max.min(((memory_bytes / dirs as u64) >> 20).max(2) << 20);
        JournalBudget { file_bytes, journals_left: Cell::new((memory_bytes / file_bytes).max(1)) }
    }

    fn take(&self) -> bool {
        self.journals_left.replace(self.journals_left.get().saturating_sub(1)) > 0
    }
}

#[derive(Default)]
pub(super) struct Journalling {
    stage: Stage,
    /// Number of writes that could have used the journal while there was none.
    missed: usize,
    /// Nothing new goes into the journal: it is being emptied.
    is_closed: bool,
    /// Entries with a lower number than this are never replayed.
    first_number: u64,
}

#[derive(Default)]
enum Stage {
    /// There is no journal yet.
    #[default]
    Missing,
    Making,
    Made(Journal),
    /// Nothing is written to the journal any more, because either the journal or a log with batches in it has failed.
    /// The next start must find the journal as it is.
    Kept,
}

impl Journalling {
    /// The journal, while it takes entries or will again.
    pub(super) fn made(&self) -> Option<&Journal> {
        if let Stage::Made(journal) = &self.stage { Some(journal) } else { None }
    }
}

impl LogDir {
    /// Begins the journal's entry for a flush cycle with this many `small` writes.
    pub(crate) fn begin_entry(self: &Rc<Self>, small: usize) -> Option<Entry> {
        let journalling = &mut *self.journal.borrow_mut();
        if small == 0 || journalling.is_closed || self.cx.is_stopping() {
            return None;
        }
        if let Stage::Missing = journalling.stage {
            journalling.missed += small;
            if journalling.missed >= self.cx.config.journal.writes_min && self.journal_budget.take() {
                journalling.stage = Stage::Making;
                self.cx.rt.spawn(self.clone().make_journal());
            }
        }
        journalling.made()?.begin()
    }

    /// Must the next entry wait until no flush cycle is in flight?
    pub(crate) fn is_journal_changing_file(&self) -> bool {
        self.journal.borrow().made().is_some_and(Journal::changes_file)
    }

    /// Do entries count once they are durable? Not after an earlier one has failed.
    pub(crate) fn is_journal_sound(&self) -> bool {
        self.journal.borrow().made().is_some()
    }

    /// Finishes an entry. Returns its write plan, and a lease to be held by every log with data in the entry. Returns
    /// `None` if the entry is empty.
    pub(crate) fn end_entry(&self, entry: Option<Entry>) -> Option<(EntryPlan, Lease)> {
        let entry = entry.filter(|entry| !entry.is_empty())?;
        let Stage::Made(journal) = &mut self.journal.borrow_mut().stage else { unreachable!("it was begun just now") };
        let lease = entry.lease().clone();
        let plan = journal.end(entry);
        self.planner.borrow_mut().write_backs.on_entry(plan.bytes());
        Some((plan, lease))
    }

    /// The lease of the journal's next file, if logs still need that file. It must not be kept.
    pub(crate) fn awaited_lease(&self) -> Option<Lease> {
        self.journal.borrow().made()?.awaited().cloned()
    }

    /// Asks the logs to write back that have added nothing to the journal since the last call.
    pub(crate) fn write_back_idle(&self) {
        if let Some(journal) = self.journal.borrow().made().filter(|journal| !journal.is_free()) {
            self.planner.borrow_mut().write_backs.ask_idle(journal.next_number());
            self.cycles.wake();
        }
    }

    /// Asks a log to write back, because a task waits for that.
    pub(crate) fn write_back_soon(&self, log: &Log) {
        self.write_back_below(log.last_journalled() + 1);
    }

    fn write_back_below(&self, number: u64) {
        self.planner.borrow_mut().write_backs.ask_below(number);
        self.cycles.wake();
    }

    pub(crate) fn on_written_back(&self) {
        self.planner.borrow_mut().write_backs.on_written();
        self.written_back.beat();
        self.cycles.wake();
    }

    /// Stops writing to the journal, and leaves it as it is for the next start.
    pub(crate) fn keep_journal(&self) {
        let journalling = &mut *self.journal.borrow_mut();
        if let Stage::Made(_) = journalling.stage
            && self.failure().is_none()
        {
            tracing::warn!(
                "the shard writes no more to its journal, which the next start must replay; small writes are slower until then"
            );
            journalling.stage = Stage::Kept;
            self.write_back_below(u64::MAX);
        }
    }

    async fn make_journal(self: Rc<Self>) {
        let (dir, secret) = (self.data_dir.path(), self.cx.rt.random_u64());
        let bytes = loop {
            let free_bytes = self.space().await.map_or(u64::MAX, |space| space.free_bytes);
            let share = free_bytes / FREE_SPACE_PARTS / (2 * self.cx.config.process.shards as u64);
            // An entry may take 1 MiB, so a file needs more than that.
            match share >> 20 {
                ..2 => self.cx.rt.sleep(limits::JOURNAL_RETRY).await,
                mebibytes => break self.journal_budget.file_bytes.min(mebibytes << 20),
            }
        };
        let stage = match Journal::create(&self.disk, dir, self.cx.id.0 as u32, bytes, secret).await {
            Ok(journal) => Stage::Made(journal),
            Err(error) => {
                tracing::warn!("cannot create the shard's journal, so small writes stay slow: {error}");
                if error.is_shortage() {
                    self.cx.rt.sleep(limits::JOURNAL_RETRY).await;
                    self.journal_budget.journals_left.update(|left| left + 1);
                    Stage::Missing
                } else {
                    Stage::Kept
                }
            }
        };
        self.journal.borrow_mut().stage = stage;
    }

    /// Makes sure that no entry up to `number` is ever replayed. Called before a log whose newest entry has this number
    /// is truncated or removed. Gives up if a full disk takes no write-backs, which happens where overwrites need space.
    pub(crate) async fn forget_journalled(&self, number: u64) -> Result<(), NotOpened> {
        let until = self.cx.rt.now().after(limits::DISK_TROUBLE_MAX);
        let one_at_a_time = self.emptying.lock().await;
        self.works()?;
        let is_forgotten = number < self.journal.borrow().first_number.max(1);
        if is_forgotten || self.cx.config.injected.log.replay_what_was_cut {
            return Ok(());
        }
        self.journal.borrow_mut().is_closed = true;
        loop {
            self.works()?;
            match self.journal.borrow().made() {
                Some(journal) if journal.is_free() => break,
                Some(_) => self.write_back_below(u64::MAX),
                None => return Err(NotOpened::Failed("its shard's journal must be kept until the next start".into())),
            }
            if self.cx.rt.now() >= until && self.stays_full() {
                self.journal.borrow_mut().is_closed = false;
                return Err(NotOpened::NoSpace);
            }
            // The last log that needed the journal may be closed meanwhile, and then nothing is written back: check
            // again after a while.
            or(self.written_back.next(), self.cx.rt.sleep(limits::TRUNCATE_BACKOFF.longest())).await;
            if self.cx.is_stopping() {
                // The broker is stopping. This never returns, so that the caller truncates nothing.
                drop(one_at_a_time);
                return std::future::pending().await;
            }
        }
        self.clear_journal().await;
        self.journal.borrow_mut().is_closed = false;
        drop(one_at_a_time);
        self.works()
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
            // The logs of a failed directory were closed without writing back.
            if !journal.is_free() || self.failure().is_some() {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journals_of_a_shard_stay_within_its_memory() {
        let divided = |memory_mib: u64, file_mib_max: u64, dirs| {
            let budget = JournalBudget::new(memory_mib << 20, file_mib_max << 20, dirs);
            (budget.file_bytes >> 20, (0..dirs).filter(|_| budget.take()).count())
        };
        assert_eq!([divided(32, 32, 1), divided(32, 4, 1), divided(2, 2, 1)], [(32, 1), (4, 1), (2, 1)]);
        assert_eq!([divided(32, 32, 3), divided(32, 4, 8), divided(4, 4, 8)], [(10, 3), (4, 8), (2, 2)]);
    }
}
