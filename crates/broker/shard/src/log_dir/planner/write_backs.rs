//! Decides when logs write back: when they write to their own files what is durable only in the shard's journal.
//!
//! *Invariants*: one group of logs writes back at a time, and no flush cycle waits for it.
//! *Not here*: the writing (`logs::flush`).
//! *Why* a credit: logs that grow alike are due at the same time. With the credit they write back one after the other,
//! between flush cycles, and still faster than the journal fills.
//!
//! A log writes back when its file lacks 1 MiB, when it is quiet and its turn has come (`quiet`), or when the journal
//! or maintenance waits for it. Busy logs write back at up to four times the rate at which the journal fills.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::{Monotonic, PartitionId};
use storage::log::Unwritten;

use super::quiet::{Allowance, Quiet, QuietLog};

/// A write-back is due when the log's own file lacks this much. Each one costs a commit of the file system's journal,
/// and delays the next flush by the time that its bytes take.
const DUE_BYTES: usize = 1 << 20;
/// Each byte of the journal lets logs write back this many.
const CREDIT_PER_BYTE: isize = 4;
/// The credit of a group that was asked for, which must not depend on further entries.
const ASKED_CREDIT_BYTES: isize = 256 << 10;
/// The flush of each log of a group takes a thread of the kernel.
const GROUP_LOGS_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct WriteBacks {
    /// When the group in flight was planned.
    pub(crate) begun: Option<Monotonic>,
    credit_bytes: isize,
    /// The logs whose own files lack records of the journal, or have lacked some since the last search; each with the
    /// round of housekeeping in which that began.
    owed: BTreeMap<PartitionId, usize>,
    /// Logs that the journal waits for, as of the last search.
    found: VecDeque<PartitionId>,
    /// Logs that a task waits for.
    asked: BTreeSet<PartitionId>,
    are_all_asked: bool,
    quiet: Quiet,
    round: usize,
    /// The next entry's number when housekeeping last checked.
    seen_number: u64,
}

impl WriteBacks {
    pub(crate) fn on_entry(&mut self, bytes: usize) {
        self.credit_bytes += CREDIT_PER_BYTE * bytes as isize;
    }

    /// The journal has records that the log's own files lack.
    pub(crate) fn on_owed(&mut self, id: PartitionId) {
        self.owed.insert(id, self.round);
    }

    pub(crate) fn ask(&mut self, id: PartitionId) {
        self.asked.insert(id);
    }

    /// Makes all logs due, until none lacks records.
    pub(crate) fn ask_all(&mut self) {
        self.are_all_asked = true;
    }

    /// Ends [`WriteBacks::ask_all`]. Once the journal takes entries again, some log may always lack records.
    pub(crate) fn stop_asking_all(&mut self) {
        self.are_all_asked = false;
    }

    /// Makes all quiet logs due. Returns whether any has yet to join a group.
    pub(crate) fn ask_quiet(&mut self) -> bool {
        self.quiet.due.append(&mut self.quiet.waiting);
        !self.quiet.due.is_empty()
    }

    /// Makes some of the logs due that have added nothing to the journal since the last call.
    pub(crate) fn on_round(
        &mut self,
        next_number: u64,
        allowance: Allowance,
        unwritten: impl Fn(PartitionId) -> Unwritten,
    ) {
        let seen_number = std::mem::replace(&mut self.seen_number, next_number);
        self.round += 1;
        let mut logs = Vec::new();
        self.owed.retain(|&id, since| {
            let unwritten = unwritten(id);
            if unwritten.newest_entry.is_some_and(|number| number < seen_number) {
                logs.push(QuietLog { id, rounds: self.round - *since, unwritten });
            }
            unwritten.newest_entry.is_some()
        });
        self.quiet = Quiet::divide(logs, allowance);
    }

    /// The logs of the next group; none while one is in flight. Logs are due if they have enough to write, which is checked
    /// for those that have `grown` in this cycle; if they hold up the journal's next file, as some do with `is_awaited`;
    /// or if they were asked. The caller ends the group with [`WriteBacks::on_written`].
    pub(crate) fn group(
        &mut self,
        now: Monotonic,
        grown: impl Iterator<Item = PartitionId>,
        is_awaited: bool,
        unwritten: impl Fn(PartitionId) -> Unwritten,
    ) -> Vec<PartitionId> {
        if self.are_all_asked || !self.asked.is_empty() || !self.quiet.due.is_empty() {
            self.credit_bytes = self.credit_bytes.max(ASKED_CREDIT_BYTES);
        }
        let mut group = Vec::new();
        if self.begun.is_some() || self.credit_bytes <= 0 {
            return group;
        }
        self.search(is_awaited, &unwritten);
        let is_large = |log: Unwritten| log.bytes >= DUE_BYTES || log.is_pressing;
        let mut large = grown.filter(|id| is_large(unwritten(*id))).fuse();
        while self.credit_bytes > 0 && group.len() < GROUP_LOGS_MAX {
            let urgent = large.next().or_else(|| self.asked.pop_first()).or_else(|| self.found.pop_front());
            let Some(id) = urgent.or_else(|| self.quiet.due.pop_front()) else { break };
            let log = unwritten(id);
            if log.can_write && !group.contains(&id) {
                self.credit_bytes -= log.bytes as isize;
                group.push(id);
            }
        }
        self.credit_bytes = self.credit_bytes.min(0);
        self.begun = group.first().map(|_| now);
        group
    }

    fn search(&mut self, is_awaited: bool, unwritten: impl Fn(PartitionId) -> Unwritten) {
        let are_all_asked = self.are_all_asked;
        let is_due = |id: &PartitionId| {
            let log = unwritten(*id);
            log.is_awaited || (are_all_asked && log.newest_entry.is_some())
        };
        // Otherwise a list of logs that are not due any more would hide those that are.
        while self.found.front().is_some_and(|id| !is_due(id)) {
            self.found.pop_front();
        }
        if self.found.is_empty() && (are_all_asked || is_awaited) {
            self.owed.retain(|id, _| unwritten(*id).newest_entry.is_some());
            self.found.extend(self.owed.keys().copied().filter(is_due));
            self.are_all_asked &= !self.found.is_empty();
        }
    }

    pub(crate) fn on_written(&mut self) {
        self.begun = None;
    }
}
