//! Decides when logs write back: when they write to their own files what is durable only in the shard's journal.
//!
//! *Invariants*: one group of logs writes back at a time, and no flush cycle waits for it.
//! *Not here*: the writing (`logs::flush`).
//! *Why* a credit: logs that grow alike are due at the same time. With the credit they write back one after the other,
//! between flush cycles, and still faster than the journal fills.
//!
//! A log writes back when its file lacks up to 1 MiB, when it is quiet and its turn has come (`quiet`), or when the journal
//! or maintenance waits for it. Busy logs write back at one and a half times the rate at which the journal fills, so
//! they free one of its files while two thirds of the other fill. A group is bounded in time, as a cycle is.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::{Monotonic, PartitionId};
use storage::drive::{PIECE_BYTES, Room, Shortage};
use storage::log::Unwritten;

use super::quiet::{PostponementAllowance, QuietLog, QuietLogs};

/// A write-back is due when the log's own file lacks this much, or less on a narrow drive. Each one costs a commit of the
/// file system's journal, and delays the next flush by the time that its bytes take.
const DUE_BYTES: usize = 1 << 20;
/// The same on a drive that is short of bytes. When it is crowded, busy logs leave the journal, and their producers wait
/// for all that the files lack.
pub(super) const SHORT_DUE_BYTES: usize = 64 << 10;
/// Each byte of the journal lets logs write back this many while the journal is about to run out of room. Many small
/// logs need that, because each writes whole blocks.
const LATE_CREDIT_PER_BYTE: usize = 12;
/// The credit of a group that was asked for, which must not depend on further entries.
const REQUESTED_CREDIT_BYTES: isize = 256 << 10;
/// The flush of each log of a group takes a thread of the kernel.
const GROUP_LOGS_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct WriteBacks {
    /// When the group in flight was planned.
    pub(crate) in_flight_since: Option<Monotonic>,
    credit_bytes: isize,
    /// The logs whose own files may lack records of the journal, each with the round of housekeeping in which that
    /// began.
    unwritten_since_round: BTreeMap<PartitionId, usize>,
    /// The logs that must write back before the journal can reuse or clear its files, as of the last search.
    holding_up_journal: VecDeque<PartitionId>,
    /// The logs whose write-back a task waits for.
    requested_logs: BTreeSet<PartitionId>,
    are_all_requested: bool,
    quiet_logs: QuietLogs,
    housekeeping_round: usize,
    /// The number that the journal's next entry had in the previous round of housekeeping.
    next_entry_at_last_round: u64,
}

impl WriteBacks {
    pub(crate) fn on_entry(&mut self, bytes: usize, is_late: bool) {
        self.credit_bytes += if is_late { LATE_CREDIT_PER_BYTE * bytes } else { bytes + bytes / 2 } as isize;
    }

    /// Notes that the journal has records that the log's own files lack.
    pub(crate) fn on_owed(&mut self, id: PartitionId) {
        self.unwritten_since_round.insert(id, self.housekeeping_round);
    }

    pub(crate) fn request(&mut self, id: PartitionId) {
        self.requested_logs.insert(id);
    }

    /// Makes all logs due for a write-back, until every log has all its records in its own files.
    pub(crate) fn request_all(&mut self) {
        self.are_all_requested = true;
    }

    /// Cancels [`WriteBacks::request_all`]. That request might never end by itself once the journal takes new entries,
    /// because some log would always have records only in the journal.
    pub(crate) fn stop_requesting_all(&mut self) {
        self.are_all_requested = false;
    }

    /// Makes all quiet logs (those without recent writes) due for a write-back. Returns whether any of them has yet to
    /// begin its write-back.
    pub(crate) fn request_quiet_logs(&mut self) -> bool {
        self.quiet_logs.due.append(&mut self.quiet_logs.postponed);
        !self.quiet_logs.due.is_empty()
    }

    /// Chooses which of the logs that have added nothing to the journal since the last call write back now.
    /// `next_number` is that of the journal's next entry.
    pub(crate) fn on_housekeeping_round(
        &mut self,
        next_number: u64,
        allowance: PostponementAllowance,
        unwritten: impl Fn(PartitionId) -> Unwritten,
    ) {
        let next_entry_at_last_round = std::mem::replace(&mut self.next_entry_at_last_round, next_number);
        self.housekeeping_round += 1;
        let mut logs = Vec::new();
        self.unwritten_since_round.retain(|&id, since| {
            let unwritten = unwritten(id);
            if unwritten.newest_entry.is_some_and(|number| number < next_entry_at_last_round) {
                logs.push(QuietLog { id, rounds_unwritten: self.housekeeping_round - *since, unwritten });
            }
            unwritten.newest_entry.is_some()
        });
        self.quiet_logs = QuietLogs::choose_write_backs(logs, allowance);
    }

    /// The logs of the next group; none while one is in flight. Logs are due if they have enough to write, which is checked
    /// for those that have `grown` in this cycle; if they hold up the journal's next file, as some do with `is_awaited`;
    /// or if they were asked. The group ends at the log that exceeds a quarter of a cycle's `room`.
    pub(crate) fn group(
        &mut self,
        room: Room,
        grown: impl Iterator<Item = PartitionId>,
        is_awaited: bool,
        unwritten: impl Fn(PartitionId) -> Unwritten,
    ) -> Vec<PartitionId> {
        if self.are_all_requested || !self.requested_logs.is_empty() || !self.quiet_logs.due.is_empty() {
            self.credit_bytes = self.credit_bytes.max(REQUESTED_CREDIT_BYTES);
        }
        let mut group = Vec::new();
        if self.in_flight_since.is_some() || self.credit_bytes <= 0 {
            return group;
        }
        self.search(is_awaited, &unwritten);
        let bytes_max = room.cycle_bytes / 4;
        let due_bytes = match room.shortage {
            Some(Shortage::Operations) => DUE_BYTES,
            Some(Shortage::Bytes) => SHORT_DUE_BYTES,
            None => bytes_max.clamp(PIECE_BYTES, DUE_BYTES),
        };
        let is_large = |log: Unwritten| log.bytes >= due_bytes || log.is_pressing;
        let mut large = grown.filter(|id| is_large(unwritten(*id))).fuse();
        let mut group_bytes = 0;
        while self.credit_bytes > 0 && group.len() < GROUP_LOGS_MAX && group_bytes < bytes_max {
            let urgent = large
                .next()
                .or_else(|| self.requested_logs.pop_first())
                .or_else(|| self.holding_up_journal.pop_front());
            let Some(id) = urgent.or_else(|| self.quiet_logs.due.pop_front()) else { break };
            let log = unwritten(id);
            if log.can_write && !group.contains(&id) {
                self.credit_bytes -= log.bytes as isize;
                group_bytes += log.bytes;
                group.push(id);
            }
        }
        if group_bytes < bytes_max {
            self.credit_bytes = self.credit_bytes.min(0);
        }
        group
    }

    fn search(&mut self, is_awaited: bool, unwritten: impl Fn(PartitionId) -> Unwritten) {
        let are_all_requested = self.are_all_requested;
        let is_due = |id: &PartitionId| {
            let log = unwritten(*id);
            log.is_awaited || (are_all_requested && log.newest_entry.is_some())
        };
        // Remove the logs that are no longer due from the front of the list. The list is refilled below only when it is
        // empty, so outdated entries would keep logs that are due from being found.
        while self.holding_up_journal.front().is_some_and(|id| !is_due(id)) {
            self.holding_up_journal.pop_front();
        }
        if self.holding_up_journal.is_empty() && (are_all_requested || is_awaited) {
            self.unwritten_since_round.retain(|id, _| unwritten(*id).newest_entry.is_some());
            self.holding_up_journal.extend(self.unwritten_since_round.keys().copied().filter(is_due));
            self.are_all_requested &= !self.holding_up_journal.is_empty();
        }
    }

    pub(crate) fn on_written(&mut self) {
        self.in_flight_since = None;
    }
}
