//! Leaves the abort entries of sealed segments to their files while memory is short, and loads them when they are needed.
//!
//! *Invariants*: only transactions that begin and end in the same segment leave the memory. So whatever works on one
//! segment needs only that segment's file, and the segment alone can rebuild what a damaged file had. A segment's entries
//! are in memory whenever it is read for `read_committed`, compacted, repaired or truncated, or its file is written.
//! Only a repair goes on without entries that are lost.
//! *Why* not refuse all transactions: one application could stop all others until retention has removed its markers.
//!
//! A log rolls its segment after about 16,000 aborted transactions. An aborted transaction that spans two segments
//! stays in memory until retention or compaction removes its marker. Such transactions may take about half of
//! `aborts`. Beyond that, the leader of a partition with more than its share allows only 64 open transactions, so
//! that each further segment adds at most 2 KiB. Followers and imports take what they are sent. All aborted
//! transactions of a log stay in memory while a starting broker rebuilds its lost `.txnindex` files.

use std::ops::Range;
use std::rc::Rc;

use super::Traces;
use super::files::read_entries;
use crate::disk::{DiskError, DiskErrorReason};
use crate::index::{AbortEntry, AbortIndex};
use crate::log::Log;
use crate::log::file::SegmentFile;
use crate::log::files::LogFiles;
use crate::log::segment::Segment;

/// A segment is rolled when its entries take this much, because they are loaded together.
const SEGMENT_BYTES_MAX: usize = 512 << 10;
/// No segment is rolled for fewer entries, nor for fewer than this many for each open transaction: the entries of
/// those would stay in memory.
const ROLLED_MIN: usize = 64;
const ROLLED_PER_OPEN_MIN: usize = 8;

/// Where the entries of a segment are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) enum Paging {
    InMemory,
    OnDisk,
    /// On disk, and maintenance must load them.
    Wanted,
    /// In memory until the work that wanted them has begun.
    Pinned,
    /// Nowhere: the file and the segment are both damaged. The segment's repair finds them again.
    Lost,
}

impl Paging {
    pub(in crate::log) fn is_loaded(self) -> bool {
        matches!(self, Paging::InMemory | Paging::Pinned)
    }
}

impl Segment {
    pub(in crate::log) fn has_lost_aborts(&self) -> bool {
        self.aborts == Paging::Lost && self.file.is_suspect.get()
    }
}

/// Loads the entries of one segment. It runs without borrowing the log.
pub struct AbortsPlan {
    files: LogFiles,
    key: u64,
}

pub struct AbortsDone {
    key: u64,
    offsets: Range<i64>,
    /// With whether they had to be rebuilt.
    entries: Result<(AbortIndex, bool), DiskError>,
}

impl AbortsPlan {
    pub async fn execute(&self) -> AbortsDone {
        AbortsDone { key: self.key, offsets: self.files.segments[0].offsets.clone(), entries: self.read().await }
    }

    async fn read(&self) -> Result<(AbortIndex, bool), DiskError> {
        let segment = &self.files.segments[0];
        let SegmentFile { disk, dir, .. } = &*segment.file;
        let reason = match read_entries(disk, dir, segment.offsets.clone()).await? {
            Ok(entries) => return Ok((entries, false)),
            Err(reason) => DiskErrorReason::Io(format!("{reason}, and the segment is damaged too")),
        };
        match Traces::aborts_within(segment, &self.files.epochs).await? {
            Some(entries) => Ok((entries, true)),
            None => Err(DiskError { operation: "find the aborted transactions of", path: segment.file.path(), reason }),
        }
    }
}

impl AbortsDone {
    /// Returns whether the segment's file must be written again.
    pub(in crate::log) fn add_to(self, aborts: &mut AbortIndex) -> Result<bool, DiskError> {
        let (entries, is_rebuilt) = self.entries?;
        aborts.restore_within(self.offsets, &entries);
        Ok(is_rebuilt)
    }
}

impl Log {
    /// What must be loaded before committed records can be read from `offset` on. The caller plans that read right after
    /// [`Log::apply_aborts`].
    pub fn aborts_plan(&self, offset: i64) -> Option<AbortsPlan> {
        self.plan_aborts_of(self.segment_of(offset))
    }

    pub(in crate::log) fn plan_aborts_of(&self, index: usize) -> Option<AbortsPlan> {
        let segment = Some(&self.segments[index]).filter(|segment| !segment.aborts.is_loaded())?;
        Some(AbortsPlan { files: self.files(index..index + 1, Rc::default()), key: segment.file.key.get() })
    }

    /// Does nothing if the segment has been loaded, changed or removed meanwhile.
    pub fn apply_aborts(&mut self, done: AbortsDone) -> Result<(), DiskError> {
        let mut waiting = self.segments.iter_mut().filter(|segment| !segment.aborts.is_loaded());
        let Some(segment) = waiting.find(|segment| segment.file.key.get() == done.key) else { return Ok(()) };
        if done.add_to(&mut self.aborts)? {
            (segment.has_files, self.has_chores) = (false, true);
        }
        segment.aborts = if segment.aborts == Paging::Wanted { Paging::Pinned } else { Paging::InMemory };
        self.abort_charge.set(self.aborts.memory_bytes());
        Ok(())
    }

    /// As [`Log::apply_aborts`], but damage is no reason to take the log offline.
    pub(in crate::log) fn on_aborts_loaded(&mut self, done: AbortsDone) -> Result<(), DiskError> {
        let key = done.key;
        self.apply_aborts(done).or_else(|error| {
            let damaged = self.segments.iter_mut().find(|it| it.file.key.get() == key && it.file.is_suspect.get());
            damaged.map(|segment| segment.aborts = Paging::Lost).ok_or(error)
        })
    }

    /// Whether the entries of the segments with these indexes are in memory. If not, maintenance loads them, and the
    /// caller asks again.
    pub(in crate::log) fn demand_aborts(&mut self, indexes: Range<usize>) -> bool {
        let has_all = self.segments.range(indexes.clone()).all(|segment| segment.aborts.is_loaded());
        for segment in self.segments.iter_mut().skip(indexes.start).take(indexes.len()) {
            segment.aborts = match (has_all, segment.aborts.is_loaded()) {
                (true, _) => Paging::InMemory,
                (false, true) => Paging::Pinned,
                (false, false) if segment.has_lost_aborts() => Paging::Lost,
                (false, false) => Paging::Wanted,
            };
        }
        self.has_chores |= !has_all;
        has_all
    }

    pub(in crate::log) fn demand_aborts_for_repair(&mut self, index: usize) -> bool {
        self.segments[index].has_lost_aborts() || self.demand_aborts(index..index + 1)
    }

    pub(in crate::log) fn load_aborts_due(&self) -> Option<Box<AbortsPlan>> {
        self.plan_aborts_of(self.segments.iter().position(|segment| segment.aborts == Paging::Wanted)?).map(Box::new)
    }

    /// Leaves entries to their files if they take more than the log's share of a budget that is nearly used up.
    pub fn fit_aborts(&mut self) {
        self.abort_charge.set(self.aborts.memory_bytes());
        self.charge_spanning_aborts();
        // During a compaction or a truncation, and after a repair, the files differ from the memory.
        if self.abort_charge.exceeded_share().is_none() || self.segments.is_changing() || self.stale_aborts_end > 0 {
            return;
        }
        let mut segments = self.segments.iter_mut().peekable();
        while let (Some(segment), Some(next)) = (segments.next(), segments.peek()) {
            let is_stored = segment.aborts == Paging::InMemory && segment.has_files && !segment.file.is_suspect.get();
            if is_stored && self.aborts.remove_within(segment.base_offset..next.base_offset) {
                segment.aborts = Paging::OnDisk;
            }
        }
        self.abort_charge.set(self.aborts.memory_bytes());
    }

    /// Whether the entries that cannot leave the memory exceed this log's share of their budget. Each roll may add one
    /// for every open transaction, so a leader must then keep those few.
    pub fn is_full_of_spanning_aborts(&self) -> bool {
        self.spanning_abort_charge.exceeded_share().is_some()
    }

    /// Counting visits every segment, so a log within its share of all entries is charged nothing.
    fn charge_spanning_aborts(&mut self) {
        let spanning_into = |index: usize| {
            let (start, end) = (self.segments[index].base_offset, self.segment_end_offset(index));
            match self.segments[index].aborts.is_loaded() {
                true => self.aborts.marked_in(start..end).filter(|entry| entry.first_offset < start).count(),
                false => self.aborts.count_from(start) - self.aborts.count_from(end),
            }
        };
        let count = self.abort_charge.exceeded_share().map_or(0, |_| (0..self.segments.len()).map(spanning_into).sum());
        self.spanning_abort_charge.set(count * size_of::<AbortEntry>());
    }

    /// Should the active segment be rolled, so that its entries can leave the memory?
    pub(in crate::log) fn is_full_of_aborts(&self) -> bool {
        let count = self.aborts.count_from(self.active().base_offset);
        let bytes_max = self.abort_charge.exceeded_share().unwrap_or(usize::MAX).min(SEGMENT_BYTES_MAX);
        count * size_of::<AbortEntry>() >= bytes_max
            && count >= ROLLED_MIN.max(ROLLED_PER_OPEN_MIN * self.producers.open_transactions())
    }
}
