//! Decides when logs write back: when they write to their own files what is durable only in the shard's journal.
//!
//! *Invariants*: one group of logs writes back at a time, and no flush cycle waits for it.
//! *Not here*: the writing (`logs::flush`).
//! *Why* a credit: logs that grow alike are due at the same time. With the credit they write back one after the other,
//! between flush cycles, and still faster than the journal fills.
//!
//! A log writes back when its file lacks 1 MiB, when it has been idle for 2 to 4 s, or when the journal or retention
//! waits for it. Logs write back at up to four times the rate at which the journal fills.

use std::collections::{BTreeSet, VecDeque};

use model::{Monotonic, PartitionId};
use storage::log::Unwritten;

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
    pub(super) begun: Option<Monotonic>,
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
    pub(crate) fn on_entry(&mut self, bytes: usize) {
        self.credit_bytes += CREDIT_PER_BYTE * bytes as isize;
    }

    /// The journal has records that the log's own files lack.
    pub(crate) fn on_owed(&mut self, id: PartitionId) {
        self.owed.insert(id);
    }

    /// Makes the logs due whose newest entry has a lower number.
    pub(crate) fn ask_below(&mut self, number: u64) {
        self.asked_below = number.max(self.asked_below);
    }

    /// Makes the logs due that have added nothing to the journal since the last call.
    pub(crate) fn ask_idle(&mut self, next_number: u64) {
        let seen = std::mem::replace(&mut self.seen_number, next_number);
        self.ask_below(seen);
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
        if self.asked_below > 0 {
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
            let Some(id) = large.next().or_else(|| self.found.pop_front()) else { break };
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
        let asked_below = self.asked_below;
        let is_due = |id: &PartitionId| {
            let log = unwritten(*id);
            log.is_awaited || log.newest_entry.is_some_and(|number| number < asked_below)
        };
        // Otherwise a list of logs that are not due any more would hide those that are.
        while self.found.front().is_some_and(|id| !is_due(id)) {
            self.found.pop_front();
        }
        if self.found.is_empty() && (asked_below > 0 || is_awaited) {
            self.owed.retain(|id| unwritten(*id).newest_entry.is_some());
            self.found.extend(self.owed.iter().copied().filter(is_due));
            self.asked_below = if self.found.is_empty() { 0 } else { asked_below };
        }
    }

    pub(crate) fn on_written(&mut self) {
        self.begun = None;
    }
}
