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

use super::Log;

/// An aborted transaction, as a fetch response lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    pub producer_id: ProducerId,
    pub first_offset: i64,
}

impl Log {
    /// The end of the records whose transactions have a marker below `high_watermark`, but at least the log start.
    pub fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        self.producers.stable_offset(high_watermark).max(self.log_start_offset.min(high_watermark))
    }

    /// The aborted transactions that may have records among `offsets`, which [`Log::end_within_aborts`] has limited. Call
    /// this when the read is planned: compaction may remove entries while the read still has the old segment.
    pub fn aborted(&self, offsets: Range<i64>) -> Vec<Aborted> {
        let entries = self.aborts.overlapping(offsets);
        entries.map(|entry| Aborted { producer_id: entry.producer_id, first_offset: entry.first_offset }).collect()
    }

    /// Where a read of `offsets` must end to have at most `count` abort markers, which is at least 1, and only records
    /// whose entries are in memory: see [`Log::aborts_plan`].
    pub fn end_within_aborts(&self, offsets: Range<i64>, count: usize) -> i64 {
        let mut ahead = self.segments.range(self.segment_of(offsets.start)..);
        let unloaded = ahead.find(|segment| !segment.aborts.is_loaded()).map_or(i64::MAX, |it| it.base_offset);
        let end_offset = offsets.end.min(unloaded.max(offsets.start));
        self.aborts
            .marked_in(offsets.start..end_offset)
            .nth(count - 1)
            .map_or(end_offset, |entry| entry.marker_offset + 1)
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
