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

use super::files::read_entries;
use super::{LogAborts, Traces};
use crate::disk::{DiskError, DiskErrorReason};
use crate::index::{AbortEntry, AbortIndex};
use crate::log::Log;
use crate::log::file::SegmentFile;
use crate::log::files::LogFiles;
use crate::log::maintenance::MaintenanceState;
use crate::log::segment::Segment;
use crate::log::segments::Segments;
use crate::producers::ProducerTable;

/// A segment is rolled once its abort entries take this much memory. That limits the size of one load, because all
/// entries of a segment are read from disk together.
const SEGMENT_BYTES_MAX: usize = 512 << 10;
/// A segment is rolled because of its abort entries only if it has at least this many.
const ROLL_ENTRIES_MIN: usize = 64;
/// A segment is rolled because of its abort entries only if it has this many for each open transaction. A roll makes
/// every open transaction span two segments, and the abort entry of such a transaction must stay in memory.
const ROLL_ENTRIES_PER_OPEN_MIN: usize = 8;

/// Where the abort entries of a segment are.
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

/// Loads the abort entries of one segment. It runs without borrowing the log.
pub struct AbortsPlan {
    files: LogFiles,
    key: u64,
}

pub struct AbortsDone {
    key: u64,
    offsets: Range<i64>,
    /// The segment's abort entries, and whether they had to be rebuilt from its batches.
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
    /// Adds the loaded entries to `aborts`. Returns whether the segment's `.txnindex` file must be written again.
    pub(in crate::log) fn add_to(self, aborts: &mut AbortIndex) -> Result<bool, DiskError> {
        let (entries, is_rebuilt) = self.entries?;
        aborts.restore_within(self.offsets, &entries);
        Ok(is_rebuilt)
    }
}

impl Segments {
    /// The end of the range of offsets, beginning at `offset`, whose abort entries are all in memory. The range may be
    /// empty.
    pub(super) fn loaded_aborts_end_offset(&self, offset: i64) -> i64 {
        let mut ahead = self.range(self.index_holding(offset)..);
        ahead.find(|segment| !segment.aborts.is_loaded()).map_or(i64::MAX, |it| it.base_offset.max(offset))
    }

    /// Returns whether the abort entries of the segments with these indexes are in memory. If not, maintenance loads
    /// them, and the caller asks again.
    pub(in crate::log) fn check_or_request_aborts(
        &mut self,
        indexes: Range<usize>,
        maintenance: &mut MaintenanceState,
    ) -> bool {
        let has_all = self.range(indexes.clone()).all(|segment| segment.aborts.is_loaded());
        for segment in self.iter_mut().skip(indexes.start).take(indexes.len()) {
            segment.aborts = match (has_all, segment.aborts.is_loaded()) {
                (true, _) => Paging::InMemory,
                (false, true) => Paging::Pinned,
                (false, false) if segment.has_lost_aborts() => Paging::Lost,
                (false, false) => Paging::Wanted,
            };
        }
        maintenance.note_chores_if(!has_all);
        has_all
    }

    /// As [`Segments::check_or_request_aborts`] for one segment, but also returns true if damage has destroyed the
    /// segment's abort entries. A repair need not wait for those, because it rebuilds them.
    pub(in crate::log) fn check_or_request_repair_aborts(
        &mut self,
        index: usize,
        maintenance: &mut MaintenanceState,
    ) -> bool {
        self[index].has_lost_aborts() || self.check_or_request_aborts(index..index + 1, maintenance)
    }
}

impl LogAborts {
    /// Adds the loaded entries of a segment. Does nothing if the segment has been loaded, changed or removed meanwhile.
    fn apply_loaded(
        &mut self,
        done: AbortsDone,
        segments: &mut Segments,
        maintenance: &mut MaintenanceState,
    ) -> Result<(), DiskError> {
        let mut waiting = segments.iter_mut().filter(|segment| !segment.aborts.is_loaded());
        let Some(segment) = waiting.find(|segment| segment.file.key.get() == done.key) else { return Ok(()) };
        if done.add_to(&mut self.entries)? {
            // Maintenance seals the segment again, which replaces the damaged file.
            segment.has_files = false;
            maintenance.note_chores();
        }
        segment.aborts = if segment.aborts == Paging::Wanted { Paging::Pinned } else { Paging::InMemory };
        self.memory_charge.set(self.entries.memory_bytes());
        Ok(())
    }

    /// As [`LogAborts::apply_loaded`], but if the load has failed on a damaged segment, marks its entries as lost and
    /// returns no error. The log then stays online, so that the segment can be repaired.
    pub(in crate::log) fn apply_or_mark_lost(
        &mut self,
        done: AbortsDone,
        segments: &mut Segments,
        maintenance: &mut MaintenanceState,
    ) -> Result<(), DiskError> {
        let key = done.key;
        self.apply_loaded(done, segments, maintenance).or_else(|error| {
            let damaged = segments.iter_mut().find(|it| it.file.key.get() == key && it.file.is_suspect.get());
            damaged.map(|segment| segment.aborts = Paging::Lost).ok_or(error)
        })
    }

    /// Charges the entries to the budgets anew. If they take more than the log's share of a budget that is nearly used
    /// up, drops those of sealed segments from memory.
    pub(in crate::log) fn charge_and_page_out(&mut self, segments: &mut Segments, log_end_offset: i64) {
        self.memory_charge.set(self.entries.memory_bytes());
        self.charge_cross_segment_entries(segments, log_end_offset);
        // During a compaction or a truncation, and after a repair, the files differ from the memory.
        if self.memory_charge.exceeded_share().is_none() || segments.is_changing() || self.stale_txnindex_end_offset > 0
        {
            return;
        }
        let mut segments = segments.iter_mut().peekable();
        while let (Some(segment), Some(next)) = (segments.next(), segments.peek()) {
            let is_stored = segment.aborts == Paging::InMemory && segment.has_files && !segment.file.is_suspect.get();
            if is_stored && self.entries.remove_within(segment.base_offset..next.base_offset) {
                segment.aborts = Paging::OnDisk;
            }
        }
        self.memory_charge.set(self.entries.memory_bytes());
    }

    /// Charges the abort entries of transactions that span segments to their own budget. Counting them visits every
    /// segment. To save that work, the charge is zero while the log is within its share of the budget for all abort
    /// entries.
    fn charge_cross_segment_entries(&mut self, segments: &Segments, log_end_offset: i64) {
        let spanning_into = |index: usize| {
            let start = segments[index].base_offset;
            let end = segments.end_offset_of(index, log_end_offset);
            match segments[index].aborts.is_loaded() {
                true => self.entries.marked_in(start..end).filter(|entry| entry.first_offset < start).count(),
                false => self.entries.count_from(start) - self.entries.count_from(end),
            }
        };
        let count = self.memory_charge.exceeded_share().map_or(0, |_| (0..segments.len()).map(spanning_into).sum());
        self.cross_segment_charge.set(count * size_of::<AbortEntry>());
    }

    fn exceeds_cross_segment_share(&self) -> bool {
        self.cross_segment_charge.exceeded_share().is_some()
    }

    /// Whether the `active` segment has so many abort entries that it should be rolled. Only the entries of a sealed
    /// segment can be dropped from memory.
    pub(in crate::log) fn wants_roll(&self, active: &Segment, producers: &ProducerTable) -> bool {
        let count = self.entries.count_from(active.base_offset);
        let bytes_max = self.memory_charge.exceeded_share().unwrap_or(usize::MAX).min(SEGMENT_BYTES_MAX);
        count * size_of::<AbortEntry>() >= bytes_max
            && count >= ROLL_ENTRIES_MIN.max(ROLL_ENTRIES_PER_OPEN_MIN * producers.open_transactions())
    }
}

impl Log {
    /// Plans to load from disk the abort entries that a `read_committed` fetch at `offset` needs; `None` if they are in
    /// memory. The caller must plan the fetch's read right after [`Log::apply_loaded_aborts`], before they are dropped
    /// again.
    pub fn plan_aborts_load(&self, offset: i64) -> Option<AbortsPlan> {
        self.plan_segment_aborts_load(self.segments.index_holding(offset))
    }

    pub(in crate::log) fn plan_segment_aborts_load(&self, index: usize) -> Option<AbortsPlan> {
        let segment = Some(&self.segments[index]).filter(|segment| !segment.aborts.is_loaded())?;
        Some(AbortsPlan { files: self.files(index..index + 1, Rc::default()), key: segment.file.key.get() })
    }

    pub(in crate::log) fn plan_requested_aborts_load(&self) -> Option<Box<AbortsPlan>> {
        self.plan_segment_aborts_load(self.segments.iter().position(|segment| segment.aborts == Paging::Wanted)?)
            .map(Box::new)
    }

    /// Adds the abort entries that an [`AbortsPlan`] has loaded. Does nothing if their segment has been loaded, changed
    /// or removed meanwhile.
    pub fn apply_loaded_aborts(&mut self, done: AbortsDone) -> Result<(), DiskError> {
        self.aborts.apply_loaded(done, &mut self.segments, &mut self.maintenance)
    }

    /// Drops the abort entries of sealed segments from memory if they take more than the log's share of a budget that
    /// is nearly used up.
    pub fn fit_aborts_to_budget(&mut self) {
        self.aborts.charge_and_page_out(&mut self.segments, self.log_end_offset);
    }

    /// Whether the leader must limit the number of open transactions, because the abort entries of transactions that
    /// span segments exceed this log's share of their memory budget. Such entries must stay in memory, and each roll
    /// may add one for every open transaction.
    pub fn is_full_of_spanning_aborts(&self) -> bool {
        self.aborts.exceeds_cross_segment_share()
    }
}
