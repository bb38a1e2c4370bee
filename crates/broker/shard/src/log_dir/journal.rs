//! The shard's journal: when it is created, and how it passes from one run to the next.
//!
//! *Invariants*: if there is no journal, or no room in it, every log writes to its own file.
//! *Not here*: its files (`storage::journal`), the flush cycle (`logs::flush`), which writes use it (`planner`),
//! emptying it (`forget`), erasing it (`erase`).
//!
//! A shard takes over the journal files of the previous run at its start, or else creates them after 64 small writes.
//! It divides its journal memory among its directories, with at least 4 MiB for each journal. If that is not enough
//! for all, the first directories that receive small writes get the journals. Small writes are slower without a
//! journal, or without `fallocate`.

mod erase;
mod forget;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use model::PartitionId;
use storage::journal::{Entry, EntryPlan, FREE_SPACE_DIVISOR, Journal, Lease};
use storage::log::Unwritten;

use super::LogDir;
use super::planner::PostponementAllowance;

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
    erasure: erase::Schedule,
    /// The journal entries below this number were removed when the journal was last cleared.
    cleared_below_entry: u64,
    /// The replicas that have left this directory, each with the number of its newest journal entry, for as long as a
    /// restart could replay that entry.
    last_entry_by_departed_replica: BTreeMap<PartitionId, u64>,
}

#[derive(Default)]
enum Stage {
    /// There is no journal yet.
    #[default]
    Missing,
    Making,
    Made(Journal),
    /// Nothing is written to the journal any more, because the shard has stopped, or the journal or a log with batches
    /// in it has failed. The next start must find the journal as it is.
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
        if small == 0 || journalling.is_closed || journalling.erasure.is_zeroing || self.cx.is_stopping() {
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
        self.planner
            .borrow_mut()
            .write_backs
            .on_entry(plan.bytes(), journal.is_nearly_full() && journal.awaited().is_some());
        Some((plan, lease))
    }

    /// The lease of the journal's next file, if logs still need that file. It must not be kept.
    pub(crate) fn awaited_lease(&self) -> Option<Lease> {
        self.journal.borrow().made()?.awaited().cloned()
    }

    /// Asks some of the logs that have had no recent writes to write their records from the journal to their own files.
    /// Housekeeping calls this in each round. `unwritten` returns which records a log has only in the journal. It is
    /// passed the lease of the journal file that must be reused next ([`LogDir::awaited_lease`]).
    pub(crate) fn schedule_quiet_write_backs(&self, unwritten: impl Fn(PartitionId, Option<&Lease>) -> Unwritten) {
        let journalling = &mut *self.journal.borrow_mut();
        journalling.prune_departed_replicas();
        let Some(journal) = journalling.made() else { return };
        let allowance = PostponementAllowance::new(self.journal_budget.file_bytes, self.cx.shards);
        let write_backs = &mut self.planner.borrow_mut().write_backs;
        write_backs.on_housekeeping_round(journal.next_number(), allowance, |id| unwritten(id, journal.awaited()));
        if !journal.is_free() {
            self.cycles.wake();
        }
    }

    /// Asks a log to write its records from the journal to its own files, because a task waits for that. The task must
    /// repeat the request while it waits.
    pub(crate) fn write_back_soon(&self, id: PartitionId) {
        self.planner.borrow_mut().write_backs.request(id);
        self.cycles.wake();
    }

    fn write_back_all(&self) {
        self.planner.borrow_mut().write_backs.request_all();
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
            self.write_back_all();
        }
    }

    async fn make_journal(self: Rc<Self>) {
        let dir = self.data_dir.path();
        let secret = self.cx.rt.random_u64();
        let bytes = loop {
            match self.new_journal_file_bytes().await {
                Some(bytes) => break bytes,
                None => self.cx.rt.sleep(limits::JOURNAL_RETRY).await,
            }
        };
        let stage = match Journal::create(&self.disk, &self.drive, dir, self.cx.id.0 as u32, bytes, secret).await {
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

    /// The size of each file of a new journal; `None` if the disk is too full.
    async fn new_journal_file_bytes(&self) -> Option<u64> {
        let free_bytes = self.space().await.map_or(u64::MAX, |space| space.free_bytes);
        let mebibytes = (free_bytes / FREE_SPACE_DIVISOR / (2 * self.cx.config.process.shards as u64)) >> 20;
        // An entry may take 1 MiB, so a file needs more than that.
        (mebibytes >= 2).then(|| self.journal_budget.file_bytes.min(mebibytes << 20))
    }

    /// Reuses the journal files that the previous run has left, when the shard starts. The files are removed instead if
    /// they are too large for the journal's memory budget, or at most half as large as new ones would be. They are
    /// also removed if the budget has no room for another journal.
    pub(super) async fn reuse_journal_files(&self) {
        let sizes = self.new_journal_file_bytes().await.unwrap_or(0) / 2 + 1..=self.journal_budget.file_bytes;
        let secret = self.cx.rt.random_u64();
        let injected = self.cx.config.injected.log;
        match Journal::from_spares(&self.disk, self.path(), self.cx.id.0 as u32, sizes, secret, injected).await {
            Ok(Some(journal)) if self.journal_budget.take() => self.journal.borrow_mut().stage = Stage::Made(journal),
            Ok(Some(journal)) => self.give_up(journal, false).await,
            Ok(None) => {}
            Err(error) => tracing::warn!("cannot reuse the shard's journal, so it will create a new one: {error}"),
        }
    }

    /// Empties the journal when the shard stops, and leaves its files for the next run. If a log still needs the
    /// journal, it stays as it is, and the next start replays it.
    pub(crate) async fn close_journal(&self) {
        let _one_at_a_time = self.emptying.lock().await;
        if self.clear_journal().await {
            let stage = std::mem::replace(&mut self.journal.borrow_mut().stage, Stage::Kept);
            if let Stage::Made(journal) = stage {
                let keeps_files = !self.journal.borrow().erasure.follows_purge();
                self.give_up(journal, keeps_files).await;
            }
        }
    }

    /// Removes the files of an empty journal, or keeps them as spares, which the next start reuses without reading them.
    async fn give_up(&self, journal: Journal, keeps_files: bool) {
        let done = match keeps_files {
            true => journal.into_spares(&self.disk, self.path()).await,
            false => journal.remove(&self.disk, self.path(), self.cx.id.0 as u32).await,
        };
        if let Err(error) = done {
            tracing::warn!("the next start will read the shard's journal, although it is empty: {error}");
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
