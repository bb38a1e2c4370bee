//! Chooses the quiet logs that write back in a round of housekeeping, that is, copy their records from the journal to
//! their own files. A log is quiet if it has added nothing to the journal since the previous round.
//!
//! *Why* quiet logs wait for up to a minute: each write-back then takes several records.
//! *Why* some logs write back in every round: logs that got their records together would otherwise be due together.
//! *Why* the number of waiting logs is limited: their records stay in memory, and a stop or a truncation must write
//! them all.
//! *Why* the logs that have waited longest may go on waiting: if logs get records in turn and newly quiet logs pushed
//! the others out, no log would wait long enough for its next record.

use std::collections::VecDeque;

use model::PartitionId;
use storage::log::Unwritten;

/// The most rounds of housekeeping that a quiet log waits before it writes back. They take a minute.
const POSTPONED_ROUNDS_MAX: usize = 30;
/// The most quiet logs in a directory, over all shards, that may postpone their write-back. A slow drive writes that
/// many back in under two seconds.
const POSTPONED_LOGS_MAX: usize = 4096;
/// The records whose write-back is postponed may take at most the size of a journal file divided by this number. That
/// keeps them within the journal's memory budget, even if their buffers are half empty.
const FILE_BYTES_PER_POSTPONED_BYTE: u64 = 4;

/// How many logs without recent writes may still postpone writing their records from the journal to their own files,
/// and how many bytes those records may take in all.
#[derive(Clone, Copy)]
pub(crate) struct PostponementAllowance {
    logs_left: usize,
    bytes_left: usize,
}

impl PostponementAllowance {
    pub(crate) fn new(file_bytes: u64, shards: usize) -> PostponementAllowance {
        PostponementAllowance {
            logs_left: POSTPONED_LOGS_MAX / shards,
            bytes_left: (file_bytes / FILE_BYTES_PER_POSTPONED_BYTE) as usize,
        }
    }

    /// Subtracts one log with this many bytes, if there is room for it. Returns whether there was.
    fn try_postpone_log(&mut self, bytes: usize) -> bool {
        let has_room = self.logs_left > 0 && self.bytes_left >= bytes;
        if has_room {
            self.logs_left -= 1;
            self.bytes_left -= bytes;
        }
        has_room
    }
}

/// A log that has records only in the journal, and has added none since the previous round of housekeeping.
pub(super) struct QuietLog {
    pub(super) id: PartitionId,
    /// For how many rounds of housekeeping the log's own file has lacked records.
    pub(super) rounds_unwritten: usize,
    pub(super) unwritten: Unwritten,
}

/// The quiet logs of a journal, divided into those that write back now and those that wait for a later round.
#[derive(Default)]
pub(super) struct QuietLogs {
    /// The logs that write their records to their own files in this round of housekeeping.
    pub(super) due: VecDeque<PartitionId>,
    /// The logs whose records stay only in the journal until a later round.
    pub(super) postponed: VecDeque<PartitionId>,
}

impl QuietLogs {
    /// Decides which logs write back in this round. Logs that hold up other work come first.
    pub(super) fn choose_write_backs(mut logs: Vec<QuietLog>, mut allowance: PostponementAllowance) -> QuietLogs {
        logs.sort_by_key(|log| std::cmp::Reverse(log.rounds_unwritten));
        let due_min = logs.len().div_ceil(POSTPONED_ROUNDS_MAX);
        let mut quiet = QuietLogs::default();
        for (rank, QuietLog { id, rounds_unwritten, unwritten }) in logs.into_iter().enumerate() {
            if unwritten.is_awaited || unwritten.is_pressing {
                quiet.due.push_front(id);
            } else if rank >= due_min
                && rounds_unwritten < POSTPONED_ROUNDS_MAX
                && allowance.try_postpone_log(unwritten.bytes)
            {
                quiet.postponed.push_back(id);
            } else {
                quiet.due.push_back(id);
            }
        }
        quiet
    }
}
