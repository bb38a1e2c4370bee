//! Chooses the quiet logs that write back in a round of housekeeping. A log is quiet if it has added nothing to the
//! journal since the previous round.
//!
//! *Why* quiet logs wait for up to a minute: each write-back then takes several records.
//! *Why* some write back in every round: logs that got their records together would otherwise be due together.
//! *Why* only so many wait: their records stay in memory, and a stop or a truncation must write them all.
//! *Why* those that have waited longest keep their places: if logs get records in turn and newcomers pushed the others
//! out, no log would wait long enough for its next record.

use std::collections::VecDeque;

use model::PartitionId;
use storage::log::Unwritten;

/// A minute, in rounds.
const ROUNDS_MAX: usize = 30;
/// The most logs that wait in a directory, over all shards. A slow drive writes them back in under two seconds.
const WAITING_LOGS_MAX: usize = 4096;
/// The waiting records take at most one of this many parts of a journal file. Their chunks, which may be half empty,
/// then stay within the journal's memory.
const FILE_PARTS: u64 = 4;

/// How much may wait in one journal.
#[derive(Clone, Copy)]
pub(crate) struct Allowance {
    logs: usize,
    bytes: usize,
}

impl Allowance {
    pub(crate) fn new(file_bytes: u64, shards: usize) -> Allowance {
        Allowance { logs: WAITING_LOGS_MAX / shards, bytes: (file_bytes / FILE_PARTS) as usize }
    }

    fn take(&mut self, bytes: usize) -> bool {
        let has_room = self.logs > 0 && self.bytes >= bytes;
        if has_room {
            self.logs -= 1;
            self.bytes -= bytes;
        }
        has_room
    }
}

pub(super) struct QuietLog {
    pub(super) id: PartitionId,
    /// For how many rounds its own file has lacked records.
    pub(super) rounds: usize,
    pub(super) unwritten: Unwritten,
}

#[derive(Default)]
pub(super) struct Quiet {
    pub(super) due: VecDeque<PartitionId>,
    pub(super) waiting: VecDeque<PartitionId>,
}

impl Quiet {
    pub(super) fn divide(mut logs: Vec<QuietLog>, mut allowance: Allowance) -> Quiet {
        logs.sort_by_key(|log| std::cmp::Reverse(log.rounds));
        let due_min = logs.len().div_ceil(ROUNDS_MAX);
        let mut quiet = Quiet::default();
        for (rank, QuietLog { id, rounds, unwritten }) in logs.into_iter().enumerate() {
            if unwritten.is_awaited || unwritten.is_pressing {
                quiet.due.push_front(id);
            } else if rank >= due_min && rounds < ROUNDS_MAX && allowance.take(unwritten.bytes) {
                quiet.waiting.push_back(id);
            } else {
                quiet.due.push_back(id);
            }
        }
        quiet
    }
}
