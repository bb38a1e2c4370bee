//! Tracks a log's aborted transactions and its last stable offset, for `read_committed` consumers.
//!
//! *Which core*: the log's.
//! *Invariants*: every aborted record in the log has an abort entry. No entry outlives its marker: a consumer would
//! drop the producer's later commits.
//! *Not here*: open transactions (`producers`), the format of the files (`index`), writing and reading them (`files`).
//! *Why* entries are in memory while their budget lasts (`paging`): a fetch takes them in the same step as its read plan,
//! and aborts are rare.

mod files;
mod paging;
mod traces;

pub(super) use files::{ABORTS_EXTENSION, AbortFiles, Loaded, index_extensions, load, of_segment};
pub(super) use paging::Paging;
pub use paging::{AbortsDone, AbortsPlan};
pub(super) use traces::Traces;

use std::ops::Range;

use model::ProducerId;

use super::budgets::Charge;
use super::segments::Segments;
use super::{Log, LogBudgets};
use crate::index::{AbortEntry, AbortIndex};

/// An aborted transaction, as a fetch response lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    pub producer_id: ProducerId,
    pub first_offset: i64,
}

/// The aborted transactions of one log, each as an *abort entry*, and their charges to the shard's memory budgets. Each
/// segment records whether its entries are in memory ([`Paging`]).
pub(super) struct LogAborts {
    /// The entries that are in memory.
    entries: AbortIndex,
    /// What all `entries` are charged to the shard's memory budget.
    memory_charge: Charge,
    /// The memory of the entries whose transactions span segments. These entries can never leave the memory.
    cross_segment_charge: Charge,
    /// The `.txnindex` files below this offset are outdated, because a repair has changed their entries in memory. 0 if
    /// no file is outdated.
    stale_txnindex_end_offset: i64,
}

impl LogAborts {
    /// Charges nothing to the budgets before the first [`LogAborts::charge_and_page_out`].
    pub(super) fn new(entries: AbortIndex, budgets: &LogBudgets) -> LogAborts {
        LogAborts {
            entries,
            memory_charge: Charge::new(&budgets.aborts),
            cross_segment_charge: Charge::new(&budgets.spanning_aborts),
            stale_txnindex_end_offset: 0,
        }
    }

    /// The entries that are in memory.
    #[inline]
    pub(super) fn entries(&self) -> &AbortIndex {
        &self.entries
    }

    /// Adds the entry of an appended abort marker. Returns whether the entries now take more memory.
    #[inline]
    pub(super) fn add(&mut self, entry: AbortEntry) -> bool {
        let bytes_before = self.entries.memory_bytes();
        self.entries.insert(entry);
        self.entries.memory_bytes() != bytes_before
    }

    /// Removes the entries whose markers lie below `offset`.
    pub(super) fn remove_below(&mut self, offset: i64) {
        self.entries.remove(i64::MIN..offset);
    }

    /// Removes the entries below `compacted_end`, because compaction has removed the records of their transactions.
    /// The first `compacted_segment_count` segments lie below that offset, and so have no entries left to load.
    pub(super) fn remove_compacted(
        &mut self,
        compacted_end: i64,
        compacted_segment_count: usize,
        segments: &mut Segments,
    ) {
        self.remove_below(compacted_end);
        segments.iter_mut().take(compacted_segment_count).for_each(|segment| segment.aborts = Paging::InMemory);
    }

    /// Replaces the abort entries with those that remain after a truncation. `paging` says for each of the oldest
    /// segments whether its entries are in memory or on disk. The entries of all later segments are in memory, among
    /// `entries`.
    pub(super) fn on_truncated(&mut self, entries: AbortIndex, paging: Vec<Paging>, segments: &mut Segments) {
        self.entries = entries;
        let paging = paging.into_iter().chain(std::iter::repeat(Paging::InMemory));
        segments.iter_mut().zip(paging).for_each(|(segment, paging)| segment.aborts = paging);
    }

    /// The indexes of the segments whose `.txnindex` files must be written when the segment at `index` is sealed: that
    /// segment, and the later ones whose entries a repair has changed.
    pub(super) fn txnindexes_to_write(&self, index: usize, segments: &Segments) -> Range<usize> {
        index..index.max(segments.index_holding(self.stale_txnindex_end_offset - 1)) + 1
    }
    /// Records that the files named by [`LogAborts::txnindexes_to_write`] are written.
    pub(super) fn on_txnindexes_written(&mut self) {
        self.stale_txnindex_end_offset = 0;
    }
}

impl Log {
    /// The end of the records whose transactions have a marker below `high_watermark`, but at least the log start.
    pub fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        self.producers.stable_offset(high_watermark).max(self.log_start_offset.min(high_watermark))
    }

    /// The aborted transactions that may have records among `offsets`, which [`Log::end_within_aborts`] has limited. Call
    /// this when the read is planned: compaction may remove entries while the read still has the old segment.
    pub fn aborted(&self, offsets: Range<i64>) -> Vec<Aborted> {
        let entries = self.aborts.entries().overlapping(offsets);
        entries.map(|entry| Aborted { producer_id: entry.producer_id, first_offset: entry.first_offset }).collect()
    }

    /// Where a read of `offsets` must end to have at most `count` abort markers, which is at least 1, and only records
    /// whose entries are in memory: see [`Log::plan_aborts_load`].
    pub fn end_within_aborts(&self, offsets: Range<i64>, count: usize) -> i64 {
        let end_offset = offsets.end.min(self.segments.loaded_aborts_end_offset(offsets.start));
        let mut markers = self.aborts.entries().marked_in(offsets.start..end_offset);
        markers.nth(count - 1).map_or(end_offset, |entry| entry.marker_offset + 1)
    }

    /// Whether the log had a transaction below its recovery point. The checkpoint keeps this: otherwise a log whose
    /// snapshots and `.txnindex` files were all deleted would look like one that never had a transaction.
    pub fn has_saved_transactions(&self) -> bool {
        self.producers.transactions_start().is_some_and(|start_offset| start_offset < self.recovery_point)
    }

    /// Frees what the log remembers of markers below `high_watermark`. They count as replicated from then on, whatever
    /// [`Log::last_stable_offset`] is told.
    pub fn on_high_watermark(&mut self, high_watermark: i64) {
        self.producers.on_high_watermark(high_watermark.min(self.log_end_offset));
    }
}
