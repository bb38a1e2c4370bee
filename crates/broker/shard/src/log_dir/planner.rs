//! Decides how each log's new batches reach the disk. Pure: facts about logs and the time go in, and the ids of the logs
//! to write come out.
//!
//! ```text
//!              ┌─ small ──────────────► the cycle's journal entry ──later──► its own file, in a group (`write_backs`)
//! a dirty log ─┼─ large ──────────────► its own file, in the cycle
//!              ├─ new, or too many ───► its own file, in a group (`deferred`)
//!              └─ large, committed ───► its own file, in a group that waits for the drive (`copies`)
//! ```
//!
//! *Not here*: when a cycle begins (`cycles`), the writing (`logs::flush`).
//! *Why* only small writes use the journal: they are written twice. The busier the disk, the larger the writes of a cycle,
//! so a busy disk gets each byte once.
//!
//! A write of up to 32 KiB is small. Each cycle also allows a total of 128 KiB for the bytes by which its writes exceed
//! 32 KiB. For a reused segment, a third of 32 KiB applies instead. Where commits are cheap (`commits`), no write is small
//! whose last batch has 24 KiB or more. That rule leaves out writes that join smaller batches: they show that the shard is
//! busy, and the journal takes less of its processor.
//! The rate of `chronik_flush_journalled_logs_total`, divided by that of `chronik_flush_turn_logs_sum`, is
//! the share of small writes.

mod commits;
mod copies;
mod deferred;
mod quiet;
#[cfg(test)]
mod tests;
mod write_backs;

use config::JournalBounds;
use model::{Monotonic, PartitionId};
use storage::journal::{ENTRY_ROOM_BYTES, SHARE_HEADER_BYTES};

use commits::CommitTimes;
use copies::Copies;
use deferred::{CREATIONS_MAX, Deferred};
pub(super) use quiet::PostponementAllowance;
use write_backs::WriteBacks;

/// The most logs that write to their own files in one cycle, or in one group of deferred writes. Each takes a descriptor
/// and a thread of the kernel.
const FILES_MAX: usize = 128;
/// A write to a reused segment allocates nothing and needs no flush of its own. This many cost as much as one other.
const OVERWRITES_PER_FILE: usize = 3;

pub(crate) struct Planner {
    bounds: JournalBounds,
    /// The operator's size from which writes never use the journal.
    write_once_bytes: Option<usize>,
    files_max: usize,
    pub(crate) commits: CommitTimes,
    pub(crate) copies: Copies,
    pub(crate) deferred: Deferred,
    pub(crate) write_backs: WriteBacks,
}

/// A log with batches that no cycle has taken yet.
#[derive(Clone, Copy)]
pub(crate) struct Dirty {
    pub(crate) id: PartitionId,
    /// Their size, if the journal could take them.
    pub(crate) journal_bytes: Option<usize>,
    pub(crate) last_batch_bytes: usize,
    /// Whether its segment is a reused one.
    pub(crate) overwrites: bool,
    pub(crate) has_directory: bool,
    /// Their size, if they are all committed. Only a follower that catches up has such batches.
    pub(crate) committed_bytes: Option<usize>,
}

impl Dirty {
    /// Whether the write is background work. Smaller ones cost less in a cycle, which they share with other logs.
    fn is_copy(&self, small_bytes_max: usize) -> bool {
        self.committed_bytes.is_some_and(|bytes| bytes > small_bytes_max)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Journal,
    File,
    /// The entry is full. The log comes first in the next cycle.
    NextCycle,
    /// The planner keeps the log for a group.
    Deferred,
    /// The planner keeps the log for a group, but plans it anew if it gets more batches.
    Copy,
}

impl Planner {
    pub(super) fn new(bounds: JournalBounds, write_once_bytes: Option<usize>) -> Planner {
        let (commits, copies, deferred, write_backs) = Default::default();
        Planner { bounds, write_once_bytes, files_max: FILES_MAX, commits, copies, deferred, write_backs }
    }

    /// A cycle and a group may be in flight, and together they must not keep more files open than this.
    pub(crate) fn limit_files(&mut self, open_files: usize) {
        self.files_max = (open_files / 2).clamp(CREATIONS_MAX, FILES_MAX);
    }

    /// The size of a log's write, if that counts as small. All do, unless writing them twice costs more than their files
    /// and a commit.
    fn small_among(&self, dirty: &[Dirty]) -> impl Fn(&Dirty) -> Option<usize> + use<> {
        let JournalBounds { file_cost_bytes, commit_cost_bytes, write_once_bytes, .. } = self.bounds;
        let goes_by_drive = self.write_once_bytes.is_none() && self.commits.are_cheap();
        let large_batch_bytes = if goes_by_drive { write_once_bytes } else { usize::MAX };
        let large_bytes = self.write_once_bytes.unwrap_or(usize::MAX).min(ENTRY_ROOM_BYTES - SHARE_HEADER_BYTES + 1);
        let is_large = move |log: &Dirty, bytes| bytes >= large_bytes || log.last_batch_bytes >= large_batch_bytes;
        let size = move |log: &Dirty| log.journal_bytes.filter(|_| !log.is_copy(file_cost_bytes));
        let cost =
            move |log: &Dirty| if log.overwrites { file_cost_bytes / OVERWRITES_PER_FILE } else { file_cost_bytes };
        let beyond_files = dirty.iter().filter_map(|log| size(log)?.checked_sub(cost(log)));
        let are_all = beyond_files.sum::<usize>() <= commit_cost_bytes;
        move |log| size(log).filter(|bytes| !is_large(log, *bytes) && (are_all || *bytes <= cost(log)))
    }

    /// How many of these logs would use a journal.
    pub(crate) fn small_writes(&self, dirty: &[Dirty]) -> usize {
        dirty.iter().filter_map(self.small_among(dirty)).count()
    }

    /// Plans a cycle: one route for each log.
    pub(crate) fn cycle(&mut self, now: Monotonic, dirty: &[Dirty], has_entry: bool) -> Vec<Route> {
        let (small, mut room, mut files) = (self.small_among(dirty), ENTRY_ROOM_BYTES, 0);
        let route = |log: &Dirty| match small(log).filter(|_| has_entry).map(|bytes| bytes + SHARE_HEADER_BYTES) {
            Some(bytes) if bytes <= room => {
                room -= bytes;
                Route::Journal
            }
            Some(_) => Route::NextCycle,
            None if log.is_copy(self.bounds.file_cost_bytes) => {
                self.copies.push(log.id);
                Route::Copy
            }
            None if files < self.files_max && log.has_directory => {
                files += 1;
                Route::File
            }
            None => {
                self.deferred.push(log.id, now);
                Route::Deferred
            }
        };
        dirty.iter().map(route).collect()
    }

    /// Plans a group of deferred writes; see [`Deferred::group`].
    pub(crate) fn deferred_group(&mut self, now: Monotonic, is_new: impl Fn(PartitionId) -> bool) -> Vec<PartitionId> {
        self.deferred.group(now, self.files_max, is_new)
    }

    /// When the oldest group in flight was planned.
    pub(super) fn groups_since(&self) -> Option<Monotonic> {
        [self.deferred.begun, self.write_backs.in_flight_since, self.copies.in_flight_since].into_iter().flatten().min()
    }
}
