//! Frees nearly all memory of idle logs, so that a shard can have thousands of them.
//!
//! *Which core*: the log's.
//! *Invariants*: whatever is freed is loaded again when it is next needed; an idle log keeps the partial last block of
//! its tail and little else, and no open file.
//! *Not here*: when a log is checked, and how much memory all logs together may take (the shard).

use super::Log;
use super::clock::Moment;

/// A log that has had nothing to flush for this long is idle.
const IDLE_MS: i64 = 10_000;
/// The most memory that an idle log keeps for the index of a segment.
const INDEX_BYTES_IDLE_MAX: usize = 8 << 10;

impl Log {
    /// Has the log had nothing to flush for a while? A log that was just opened counts as used.
    pub(super) fn is_idle(&mut self, now: Moment) -> bool {
        now.ms_since(*self.last_used.get_or_insert(now)) >= IDLE_MS
    }
    pub(super) fn rest_if_idle(&mut self, now: Moment) {
        if !self.is_flushed()
            || !self.is_idle(now)
            || self.maintenance.is_step_in_flight()
            || self.segments.truncating_to().is_some()
        {
            return;
        }
        self.tail.shrink_to_last_block();
        self.cursors = Default::default();
        for segment in self.segments.iter_mut() {
            segment.file.close();
            if let Some(index) = &mut segment.index {
                index.shrink(INDEX_BYTES_IDLE_MAX);
            }
        }
    }
    pub fn open_files(&self) -> usize {
        self.segments.iter().filter(|segment| segment.file.is_open()).count()
    }
    /// Approximate memory of the log, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let indexes: usize = self.segments.iter().map(|segment| segment.index_bytes()).sum();
        size_of::<Log>()
            + self.tail.bytes()
            + indexes
            + self.aborts.entries().memory_bytes()
            + self.segments.len() * size_of::<super::segment::Segment>()
    }
}
