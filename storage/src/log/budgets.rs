//! What the logs of a shard share: open files, and memory for indexes and for abort entries.
//!
//! *Which core*: a shard's.
//! *Invariants*: nothing is refused here. Indexes are thinned (`sparse`), and abort entries are left to their files
//! (`aborts::paging`). Leaders limit the entries that cannot leave: see [`Log::is_full_of_spanning_aborts`].
//! *Why* no fixed part for each log: a few busy logs may take all that the others leave. From three quarters of a budget
//! on, a log that grows falls back to an equal share of half the budget. Only beyond the whole budget must the shard
//! visit all logs, which is therefore rare.

use std::cell::Cell;
use std::rc::Rc;

use model::log::LogLimits;

use super::Log;
use super::open_files::OpenFiles;
use super::segments::Segments;
use super::sparse::SparseIndex;

pub struct LogBudgets {
    pub(super) files: Rc<OpenFiles>,
    /// For the indexes of segments that are not sealed. The read cache pays for the others.
    pub indexes: Rc<Tally>,
    pub aborts: Rc<Tally>,
    /// The part of `aborts` that the transactions which span segments may take.
    pub(super) spanning_aborts: Rc<Tally>,
}

impl LogBudgets {
    pub fn new(limits: LogLimits) -> LogBudgets {
        let tally = |bytes_max| Rc::new(Tally { bytes_max, ..Tally::default() });
        let files = OpenFiles::new(limits.open_files);
        LogBudgets {
            files,
            indexes: tally(limits.index_bytes),
            aborts: tally(limits.abort_bytes),
            spanning_aborts: tally(limits.abort_bytes / 2),
        }
    }
}

/// The memory of one kind that all logs hold.
#[derive(Default)]
pub struct Tally {
    bytes_max: usize,
    bytes: Cell<usize>,
    /// The number of logs that hold any.
    holders: Cell<usize>,
}

impl Tally {
    pub fn bytes(&self) -> usize {
        self.bytes.get()
    }
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }
    /// Must the shard call [`Log::fit_indexes`] or [`Log::fit_aborts_to_budget`] on all logs?
    pub fn is_exceeded(&self) -> bool {
        self.bytes() > self.bytes_max
    }
}

/// One log's part of a [`Tally`].
pub(super) struct Charge {
    tally: Rc<Tally>,
    bytes: usize,
}

impl Charge {
    pub(super) fn new(tally: &Rc<Tally>) -> Charge {
        Charge { tally: Rc::clone(tally), bytes: 0 }
    }
    pub(super) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.tally.bytes.update(|all| all + bytes - before);
        self.tally.holders.update(|all| all + usize::from(bytes > 0) - usize::from(before > 0));
    }
    /// The size to which the log must fall back, if it must.
    pub(super) fn exceeded_share(&self) -> Option<usize> {
        let Tally { bytes_max, bytes, holders } = &*self.tally;
        let share = bytes_max / 2 / holders.get().max(1);
        (bytes.get() > bytes_max / 4 * 3 && self.bytes > share).then_some(share)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Log {
    /// Thins the indexes if they take more than the log's share of a budget that is nearly used up.
    pub fn fit_indexes(&mut self) {
        let Some(share) = self.index_memory_charge.exceeded_share() else { return };
        let each = share / self.segments.indexes().count().max(1);
        self.segments.iter_mut().flat_map(|segment| &mut segment.index).for_each(|index| index.shrink(each));
        self.index_memory_charge.set(self.segments.freeable_index_bytes());
    }

    /// Charges the log's indexes and abort entries to their budgets anew, and shrinks them if they take too much. Call
    /// this after either has changed in size.
    pub(super) fn settle_budgets(&mut self) {
        self.index_memory_charge.set(self.segments.freeable_index_bytes());
        self.fit_indexes();
        self.fit_aborts_to_budget();
    }
}

impl Segments {
    /// The memory that thinning the segments' indexes could free.
    fn freeable_index_bytes(&self) -> usize {
        self.indexes().map(SparseIndex::spare_bytes).sum()
    }

    fn indexes(&self) -> impl Iterator<Item = &SparseIndex> {
        self.iter().flat_map(|segment| &segment.index)
    }
}
