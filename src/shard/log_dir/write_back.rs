//! Decides when logs write back: when they write to their own files what is durable only in the shard's journal.
//!
//! *Invariants*: one group of logs writes back at a time, and no flush cycle waits for it.
//! *Not here*: the writing (`logs::flush`).
//! *Why* a credit: logs that grow alike are due at the same time. With the credit they write back one after the other,
//! between flush cycles, and still faster than the journal fills.

use std::collections::{BTreeSet, VecDeque};

use model::{Monotonic, PartitionId};
use storage::log::{FlushPlan, Log};

use super::LogDir;
use crate::shard::replicas::{LocalReplica, Table};

/// Each byte of the journal lets logs write back this many.
const CREDIT_PER_BYTE: isize = 4;
/// The credit of a group that was asked for, which must not depend on further entries.
const ASKED_CREDIT_BYTES: isize = 256 << 10;
/// The flush of each log of a group takes a thread of the kernel.
const GROUP_LOGS_MAX: usize = 32;

#[derive(Default)]
pub(super) struct WriteBacks {
    /// When the group in flight was planned.
    begun: Option<Monotonic>,
    credit_bytes: isize,
    /// The logs whose own files lack records of the journal, or have lacked some since the last search.
    owed: BTreeSet<PartitionId>,
    /// Logs that are due, as of the last search.
    found: VecDeque<PartitionId>,
    /// Logs whose newest entry has a lower number than this are due.
    asked_below: u64,
    /// The next entry's number when housekeeping last checked.
    seen_number: u64,
}

impl WriteBacks {
    pub(super) fn on_entry(&mut self, bytes: usize) {
        self.credit_bytes += CREDIT_PER_BYTE * bytes as isize;
    }
}

impl LogDir {
    pub(crate) fn holds(&self, replica: &LocalReplica) -> bool {
        std::ptr::eq(self, &*replica.dir)
    }

    /// Plans the next group, unless one is in flight. Logs are due if they have enough to write, which is checked for
    /// those that have `grown` in this cycle; if they hold up the journal's next file; or if they were asked. The caller
    /// passes a group to [`LogDir::on_written_back`] in the end.
    pub(crate) fn plan_write_backs(
        &self,
        table: &mut Table,
        grown: impl Iterator<Item = PartitionId>,
    ) -> Vec<(PartitionId, FlushPlan)> {
        let (state, journal) = (&mut *self.write_backs.borrow_mut(), self.journal.borrow());
        let asked_below = if self.cx.is_stopping() { u64::MAX } else { state.asked_below };
        if asked_below > 0 {
            state.credit_bytes = state.credit_bytes.max(ASKED_CREDIT_BYTES);
        }
        let mut group = Vec::new();
        if state.begun.is_some() || state.credit_bytes <= 0 {
            return group;
        }
        let awaited = journal.made().and_then(|journal| journal.awaited());
        let is_due = |log: &Log| {
            let is_wanted = log.last_journalled() < asked_below && log.is_owed(None);
            is_wanted || awaited.is_some_and(|lease| log.is_owed(Some(lease)))
        };
        let log_of =
            |id: &PartitionId| table.get(*id).filter(|replica| self.holds(replica)).map(|replica| &replica.log);
        // Otherwise a list of logs that are not due any more would hide those that are.
        while state.found.front().is_some_and(|id| !log_of(id).is_some_and(is_due)) {
            state.found.pop_front();
        }
        if state.found.is_empty() && (asked_below > 0 || awaited.is_some()) {
            state.owed.retain(|id| log_of(id).is_some_and(|log| log.is_owed(None)));
            state.found.extend(state.owed.iter().filter(|id| log_of(id).is_some_and(is_due)));
            state.asked_below = if state.found.is_empty() { 0 } else { state.asked_below };
        }
        let mut grown = grown.fuse();
        while state.credit_bytes > 0 && group.len() < GROUP_LOGS_MAX {
            let large = grown.find(|id| table.get(*id).is_some_and(|replica| replica.log.is_write_back_due()));
            let Some(id) = large.or_else(|| state.found.pop_front()) else { break };
            let replica = table.get_mut(id).filter(|replica| self.holds(replica));
            if let Some(plan) = replica.and_then(|replica| replica.log.write_back_plan(self.cx.monotonic_ms())) {
                state.credit_bytes -= plan.bytes() as isize;
                group.push((id, plan));
            }
        }
        state.credit_bytes = state.credit_bytes.min(0);
        state.begun = (!group.is_empty()).then(|| self.cx.rt.now());
        group
    }

    /// The journal has records that the log's own files lack.
    pub(crate) fn on_owed(&self, id: PartitionId) {
        self.write_backs.borrow_mut().owed.insert(id);
    }

    pub(crate) fn on_written_back(&self) {
        self.write_backs.borrow_mut().begun = None;
        self.written_back.beat();
        self.cycles.wake();
    }

    /// When the group in flight was planned.
    pub(super) fn writes_back_since(&self) -> Option<Monotonic> {
        self.write_backs.borrow().begun
    }

    /// Asks the logs to write back that have added nothing to the journal since the last call.
    pub(crate) fn write_back_idle(&self) {
        let journalling = self.journal.borrow();
        let Some(journal) = journalling.made().filter(|journal| !journal.is_free()) else { return };
        let seen = std::mem::replace(&mut self.write_backs.borrow_mut().seen_number, journal.next_number());
        self.write_back_below(seen);
    }

    /// Asks a log to write back, because a task waits for that.
    pub(crate) fn write_back_soon(&self, log: &Log) {
        self.write_back_below(log.last_journalled() + 1);
    }

    pub(super) fn write_back_all(&self) {
        self.write_back_below(u64::MAX);
    }

    fn write_back_below(&self, number: u64) {
        let asked_below = &mut self.write_backs.borrow_mut().asked_below;
        *asked_below = number.max(*asked_below);
        self.cycles.wake();
    }
}
