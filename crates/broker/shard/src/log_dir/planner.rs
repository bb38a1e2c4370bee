//! Decides how each log's new batches reach the disk. Pure: facts about logs and the drive go in, and the ids of the logs
//! to write come out.
//!
//! ```text
//!              ┌─ small ──────────────► the cycle's journal entry ──later──► its own file, in a group (`write_backs`)
//!              ├─ large ──────────────► its own file, in the cycle
//! a dirty log ─┼─ large, no room ─────► its own file, in a group that waits for the drive (`turns` of the flood)
//!              ├─ large, committed ───► its own file, in a group that waits for the drive (`turns` of the copies)
//!              └─ new ────────────────► its own file, in a group (`deferred`)
//! ```
//!
//! *Invariants*: a cycle exceeds its [`Room`] by one small write at most. A crowded drive's cycles have only quiet logs.
//! *Not here*: when a cycle begins (`cycles`), the writing (`logs::flush`).
//! *Why* only small writes use the journal: they are written twice. The busier the disk, the longer a log waits and the
//! larger its write, so a busy disk gets each byte once.
//!
//! A write of up to 32 KiB is small. Unless the drive is crowded, each cycle also allows a total of 128 KiB for the bytes
//! by which its writes exceed 32 KiB. For a reused segment, a third of 32 KiB applies instead. Unless the drive is short of
//! operations, two rules spare its bytes:
//!
//! * Where commits are cheap (`commits`), no write is small whose last batch has 12 KiB or more. The journal takes less of
//!   the processor, so a shard with many writes (`write_rate`) follows this rule only if the drive is short of bytes.
//! * While the drive is crowded, no write of 12 KiB or more is small, nor any write of a log that floods (`flooding`).
//!
//! The rate of `chronik_flush_journalled_logs_total`, divided by that of `chronik_flush_turn_logs_sum`, is
//! the share of small writes.

mod commits;
mod deferred;
mod flooding;
mod quiet;
#[cfg(test)]
mod tests;
mod turns;
mod write_backs;
mod write_rate;

use config::JournalBounds;
use model::{Monotonic, PartitionId};
use storage::drive::{OPERATION_BYTES, Room, Shortage};
use storage::journal::{ENTRY_ROOM_BYTES, SHARE_HEADER_BYTES};

use commits::CommitTimes;
use deferred::{CREATIONS_MAX, Deferred};
use flooding::FloodingLogs;
pub(super) use quiet::PostponementAllowance;
use turns::Turns;
use write_backs::{SHORT_DUE_BYTES, WriteBacks};
use write_rate::WriteRate;

/// The most logs that write to their own files in one cycle, or in one group of a flood. Each takes a descriptor and a
/// thread of the kernel.
const FILES_MAX: usize = 128;
/// A write to a reused segment allocates nothing and needs no flush of its own. This many cost as much as one other.
const OVERWRITES_PER_FILE: usize = 3;

pub(crate) struct Planner {
    bounds: JournalBounds,
    /// The operator's size from which writes never use the journal.
    write_once_bytes: Option<usize>,
    files_max: usize,
    pub(crate) commits: CommitTimes,
    write_rate: WriteRate,
    flood: Turns,
    flooding: FloodingLogs,
    copies: Turns,
    pub(crate) deferred: Deferred,
    pub(crate) write_backs: WriteBacks,
}

/// A log with batches that no cycle has taken yet.
#[derive(Clone, Copy)]
pub(crate) struct Dirty {
    pub(crate) id: PartitionId,
    pub(crate) bytes: usize,
    /// What a write to its own file has beyond `bytes`.
    pub(crate) journal_only_bytes: usize,
    pub(crate) can_use_journal: bool,
    pub(crate) last_batch_bytes: usize,
    /// Whether its segment is a reused one.
    pub(crate) overwrites: bool,
    pub(crate) has_directory: bool,
    /// Only a follower that catches up has batches that are all committed.
    pub(crate) is_committed: bool,
}

/// The two kinds of logs that take turns on the drive. One group of each is in flight at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Producers wait for these logs.
    Flood,
    /// A log that waits here is planned anew when it gets more batches, because a producer may wait for those.
    Copies,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Journal,
    File,
    /// The cycle is full. The log comes first in the next one.
    NextCycle,
    /// The planner keeps the log for a group of first writes.
    Deferred,
    /// The planner keeps the log until its turn.
    Turn(Lane),
}

/// What is left of a cycle.
struct Left {
    bytes: usize,
    entry_bytes: usize,
    files: usize,
}

impl Left {
    fn take_share(&mut self, log: &Dirty) -> Route {
        let bytes = log.bytes + SHARE_HEADER_BYTES;
        if self.bytes == 0 || bytes > self.entry_bytes {
            return Route::NextCycle;
        }
        (self.bytes, self.entry_bytes) = (self.bytes.saturating_sub(bytes), self.entry_bytes - bytes);
        Route::Journal
    }

    fn take_file(&mut self, log: &Dirty) -> Route {
        let bytes = (log.bytes + log.journal_only_bytes).max(OPERATION_BYTES);
        if self.files == 0 || bytes > self.bytes {
            return Route::Turn(Lane::Flood);
        }
        (self.bytes, self.files) = (self.bytes - bytes, self.files - 1);
        Route::File
    }
}

impl Planner {
    pub(crate) fn new(bounds: JournalBounds, write_once_bytes: Option<usize>) -> Planner {
        let (commits, write_rate, flood, flooding, copies, deferred, write_backs) = Default::default();
        Planner {
            bounds,
            write_once_bytes,
            files_max: FILES_MAX,
            commits,
            write_rate,
            flood,
            flooding,
            copies,
            deferred,
            write_backs,
        }
    }

    /// A cycle and a group may be in flight, and together they must not keep more files open than this.
    pub(crate) fn limit_files(&mut self, open_files: usize) {
        self.files_max = (open_files / 2).clamp(CREATIONS_MAX, FILES_MAX);
    }

    /// The most logs of a group. A copy may also have to create its directory.
    pub(crate) fn group_logs_max(&self, lane: Lane) -> usize {
        if lane == Lane::Flood { self.files_max } else { CREATIONS_MAX }
    }

    pub(crate) fn turns(&mut self, lane: Lane) -> &mut Turns {
        if lane == Lane::Flood { &mut self.flood } else { &mut self.copies }
    }

    /// The log whose turn it is writes this many bytes.
    pub(crate) fn on_turn(&mut self, lane: Lane, id: PartitionId, bytes: usize) {
        self.turns(lane).charge(id, bytes);
        if lane == Lane::Flood && bytes > self.bounds.write_once_bytes {
            self.flooding.insert(id);
        }
    }

    /// A log has written back this many bytes.
    pub(crate) fn on_written_back(&mut self, id: PartitionId, bytes: usize) {
        if bytes >= SHORT_DUE_BYTES {
            self.flooding.insert(id);
        }
    }

    /// Whether any log waits for its turn.
    pub(crate) fn has_turns(&self) -> bool {
        !self.flood.is_empty() || !self.copies.is_empty()
    }

    /// Whether the write is background work. Smaller ones cost less in a cycle, which they share with other logs.
    fn is_copy(&self, log: &Dirty) -> bool {
        log.is_committed && log.bytes > self.bounds.file_cost_bytes
    }

    fn is_quiet(&self, log: &Dirty) -> bool {
        log.bytes < self.bounds.write_once_bytes && !self.flooding.contains(log.id)
    }

    fn is_behind(&self, room: Room) -> bool {
        let is_lasting = room.shortage == Some(Shortage::Bytes) && self.flood.in_flight_since.is_some();
        room.is_crowded || !self.flood.is_empty() || is_lasting
    }

    fn is_crowded(&self, dirty: &[Dirty], room: Room) -> bool {
        self.is_behind(room) || dirty.iter().map(|log| log.bytes).sum::<usize>() > room.cycle_bytes
    }

    /// Whether a large batch costs less in its own file than if it is written twice.
    fn is_a_file_cheaper(&self, room: Room) -> bool {
        let spares_bytes = room.shortage.map_or(!self.write_rate.is_high(), |shortage| shortage == Shortage::Bytes);
        spares_bytes && self.commits.are_cheap()
    }

    /// Whether a log's write counts as small. All do, unless writing them twice costs more than their files and a commit.
    fn small_among(&self, dirty: &[Dirty], room: Room) -> impl Fn(&Dirty) -> bool {
        let JournalBounds { file_cost_bytes, commit_cost_bytes, write_once_bytes, .. } = self.bounds;
        let is_crowded = self.is_crowded(dirty, room);
        let takes_only_quiet = is_crowded && room.shortage != Some(Shortage::Operations);
        let goes_by_batch = self.write_once_bytes.is_none() && self.is_a_file_cheaper(room);
        let large_batch_bytes = if goes_by_batch { write_once_bytes } else { usize::MAX };
        let large_bytes = self.write_once_bytes.unwrap_or(usize::MAX).min(ENTRY_ROOM_BYTES - SHARE_HEADER_BYTES + 1);
        let is_large =
            move |log: &Dirty| log.last_batch_bytes >= large_batch_bytes || takes_only_quiet && !self.is_quiet(log);
        let may_use_journal = move |log: &Dirty| log.can_use_journal && !self.is_copy(log);
        let cost =
            move |log: &Dirty| if log.overwrites { file_cost_bytes / OVERWRITES_PER_FILE } else { file_cost_bytes };
        let beyond_files =
            dirty.iter().filter(|log| may_use_journal(log)).map(|log| log.bytes.saturating_sub(cost(log)));
        let are_all = !is_crowded && beyond_files.sum::<usize>() <= commit_cost_bytes;
        // A short crowding must not make producers wait for all that only the journal has.
        let spares_debtors = is_crowded && room.shortage != Some(Shortage::Bytes);
        move |log| {
            let is_spared = spares_debtors && log.journal_only_bytes > SHORT_DUE_BYTES.max(4 * log.bytes);
            let is_cheaper = || !is_large(log) && (are_all || log.bytes <= cost(log));
            may_use_journal(log) && log.bytes < large_bytes && (is_spared || is_cheaper())
        }
    }

    /// How many of these logs would use a journal.
    pub(crate) fn small_writes(&self, dirty: &[Dirty], room: Room) -> usize {
        let is_small = self.small_among(dirty, room);
        dirty.iter().filter(|log| is_small(log)).count()
    }

    /// Plans a cycle: one route for each log. `dirty` is in the order in which the logs began to wait.
    pub(crate) fn cycle(&mut self, now: Monotonic, dirty: &[Dirty], room: Room, has_entry: bool) -> Vec<Route> {
        self.flooding.advance(now);
        if !self.is_behind(room) {
            self.flood.forgive();
        }
        let routes = self.routes(dirty, room, has_entry);
        self.write_rate.on_cycle(now, dirty.len());
        for (log, route) in dirty.iter().zip(&routes) {
            match route {
                Route::Turn(lane) => self.turns(*lane).push(log.id),
                Route::Deferred => self.deferred.push(log.id, now),
                Route::Journal | Route::File | Route::NextCycle => {}
            }
        }
        routes
    }

    fn routes(&self, dirty: &[Dirty], room: Room, has_entry: bool) -> Vec<Route> {
        let is_behind = self.is_behind(room);
        let is_small = self.small_among(dirty, room);
        let route = |log: &Dirty, left: &mut Left| match log {
            _ if has_entry && is_small(log) => left.take_share(log),
            _ if self.is_copy(log) => Route::Turn(Lane::Copies),
            Dirty { has_directory: false, .. } => Route::Deferred,
            _ if is_behind && !self.is_quiet(log) => Route::Turn(Lane::Flood),
            _ => left.take_file(log),
        };
        let left = &mut Left { bytes: room.cycle_bytes, entry_bytes: ENTRY_ROOM_BYTES, files: self.files_max };
        if !self.is_crowded(dirty, room) {
            return dirty.iter().map(|log| route(log, left)).collect();
        }
        // The smallest writes get half of the cycle, and those that have waited longest get the rest.
        let (mut routes, mut by_size) = (vec![None; dirty.len()], Vec::from_iter(0..dirty.len()));
        by_size.sort_by_key(|index| dirty[*index].bytes);
        for index in by_size {
            if left.bytes <= room.cycle_bytes / 2 || left.entry_bytes <= ENTRY_ROOM_BYTES / 2 {
                break;
            }
            routes[index] = Some(route(&dirty[index], left));
        }
        routes.into_iter().zip(dirty).map(|(known, log)| known.unwrap_or_else(|| route(log, left))).collect()
    }

    /// When the oldest group in flight was planned.
    pub(super) fn groups_since(&self) -> Option<Monotonic> {
        let of_turns = [&self.flood, &self.copies].map(|turns| turns.in_flight_since);
        [self.deferred.begun, self.write_backs.in_flight_since].into_iter().chain(of_turns).flatten().min()
    }
}
