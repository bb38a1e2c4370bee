//! One partition's log on this broker: append, flush, read, truncate, recover.
//!
//! *Which core*: that of the shard that owns the partition; nothing here is shared with other cores.
//! *Invariants*: `log_start_offset <= flushed_end_offset <= log_end_offset`, asserted after every change; offsets have
//! no gaps; at most one write is in flight on the device; on disk, only zeros follow the last batch (but see `reuse`);
//! after a failed write nothing is appended or read any more.
//! *Not here*: changes of the list of segments (`segments`); the high watermark, acknowledgements, leadership
//! (`replication`); when to flush (the shard).
//! *Why* plan, execute, apply: making a plan borrows the log briefly, and executing it needs no borrow. So no borrow
//! lives across an await, and reads, flushes and maintenance of one log can run at the same time.
//!
//! ```text
//! append -> tail chunk --flush_plan--> its own file, and a flush --apply_flush--> flushed_end_offset
//!                       or --journal--> the shard's journal --apply_journalled--> flushed_end_offset
//!                          and later --write_back_plan--> its own file, and a flush --apply_flush
//! read_plan -> tail chunks, or segment files through the read cache, each batch checked -> records
//! ```
//!
//! **The parts of a log.** `Log` connects parts that each own one kind of state. The main ones:
//!
//! | part | owns |
//! |---|---|
//! | `Segments` | the list of segments, and the compaction or truncation that is changing it |
//! | `Tail` | the newest batches, in memory |
//! | `FlushState` | how much of the log is durable, and which writes are in flight |
//! | `LogAborts` | the aborted transactions, and the memory that they take |
//! | `MaintenanceState` | whether a background step may be planned |
//!
//! **Driving a log.** After each [`Log::apply_flush`] and [`Log::apply_maintenance`], the caller checks
//! [`Log::needs_flush`]: if it is true, the log must be part of the next flush cycle. Once a plan has started
//! executing, it must run to completion.

mod aborts;
mod allocate;
mod append;
mod block;
mod budgets;
mod cache;
mod clock;
mod compact;
mod config;
mod date;
mod deleted;
pub mod detached;
mod file;
mod files;
mod first_seen;
mod flush;
mod flush_state;
mod index_files;
mod journalled;
mod maintenance;
mod name;
mod oldest;
mod open;
mod open_files;
mod outline;
mod read;
mod read_disk;
mod recover;
mod remains;
mod repair;
mod replace;
mod rest;
mod resync;
mod retain;
pub mod reuse;
mod roll;
mod save;
mod scan;
mod seal;
mod segment;
mod segments;
mod small;
mod sparse;
mod tail;
#[cfg(test)]
pub(crate) mod tests;
mod times;
mod truncate;
mod walk;

pub use aborts::{Aborted, AbortsDone, AbortsPlan};
pub use append::{AppendError, Appended, FollowError};
pub use block::{Block, NewBlock};
pub use budgets::{LogBudgets, Tally};
pub use cache::{PAGE_BYTES, ReadCache};
pub use clock::Now;
pub use compact::{CompactError, Compaction, CompactionPlan, Replicated};
pub use config::LogConfig;
pub use deleted::Deleted;
pub(crate) use file::parse_segment_name;
pub use files::{Excerpt, LogFiles};
pub(crate) use flush::FlushWritten;
pub use flush::{FlushPlan, LogOutcome};
pub use flush_state::JournalledEnd;
pub use journalled::Unwritten;
pub use maintenance::{MaintenanceDone, MaintenanceError, MaintenancePlan};
pub use oldest::mark_first_segments;
pub use open::{KnownPoints, OPENING_BYTES, OpenError, Opened, RecoveryReport};
pub use outline::{ClosedSegment, Outline};
pub use read::{Pause, ReadDone, ReadError, ReadPlan};
pub use read_disk::ReadAhead;
pub use repair::{Donor, Obstacle, Repair, RepairError, Sources, Standing};
pub use replace::Replacement;
pub use retain::OldSegment;
pub use tail::TailUsage;
pub use times::{FoundOffset, TimePlan};
pub use truncate::{CutTail, TruncateDone, TruncateError, TruncatePlan};
pub use walk::Walk;

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::Path;
use std::rc::Rc;

use model::LeaderEpoch;
use model::epochs::EpochCache;

use crate::data_dir::home::Home;
use crate::disk::{Disk, DiskError};
use crate::producers::ProducerTable;
use aborts::LogAborts;
use budgets::Charge;
use clock::Moment;
use compact::Compacted;
use deleted::DeletedByReason;
use file::SegmentFile;
use first_seen::FirstSeen;
use flush_state::FlushState;
use maintenance::MaintenanceState;
use read::Cursor;
use retain::Retention;
use reuse::Spares;
use save::Saved;
use segments::Segments;
use tail::Tail;

pub struct Log {
    disk: Disk,
    cache: ReadCache,
    dir: Rc<Home>,
    config: LogConfig,
    segments: Segments,
    /// The file of the next segment, created in advance.
    prepared: Option<Rc<SegmentFile>>,
    spares: Spares,
    tail: Tail,
    saved: Saved,
    retention: Retention,
    deleted: DeletedByReason,
    compacted: Compacted,
    /// When segments without timestamps were first seen, as stored in `segments-first-seen`.
    first_seen: FirstSeen,
    /// Where recent reads of older records ended, so that the next read can begin there without a search.
    cursors: VecDeque<Cursor>,
    log_start_offset: i64,
    log_end_offset: i64,
    /// Recovery need not read the log below this offset.
    recovery_point: i64,
    flush: FlushState,
    maintenance: MaintenanceState,
    producers: ProducerTable,
    aborts: LogAborts,
    epochs: EpochCache,
    /// The memory of the segments' indexes, as charged to the shard's budget.
    index_memory_charge: Charge,
    /// The error that took the log offline, until the process restarts. A shortage of space, descriptors or memory
    /// does not take a log offline.
    offline: Option<DiskError>,
    /// When the log last had something to flush.
    last_used: Option<Moment>,
}

thread_local!(static NEXT_KEY: Cell<u64> = const { Cell::new(1) });

/// Returns a key that no other segment file on this thread has had, so that the read cache can tell files apart.
fn next_key() -> u64 {
    NEXT_KEY.replace(NEXT_KEY.get() + 1)
}

/// The offsets of a log: `log_start_offset <= flushed_end_offset <= log_end_offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offsets {
    /// First offset that is not deleted from this log. A tiered partition has earlier records in the store.
    pub log_start_offset: i64,
    /// First offset that is not known to be durable.
    pub flushed_end_offset: i64,
    /// The offset that the next record will get.
    pub log_end_offset: i64,
}

/// Closes the segment files, because planned reads may still refer to them, and a removed file takes disk space as
/// long as it is open.
impl Drop for Log {
    fn drop(&mut self) {
        self.segments.iter().for_each(|segment| segment.file.close());
    }
}

impl Log {
    pub fn offsets(&self) -> Offsets {
        Offsets {
            log_start_offset: self.log_start_offset,
            flushed_end_offset: self.flush.durable_end_offset(),
            log_end_offset: self.log_end_offset,
        }
    }
    pub fn producers(&self) -> &ProducerTable {
        &self.producers
    }
    pub fn epochs(&self) -> &EpochCache {
        &self.epochs
    }
    /// Records that leader epoch `epoch` begins at `start_offset`. The caller must make this durable in the epoch
    /// journal before it appends anything.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch, start_offset: i64) {
        self.epochs.assign(epoch, start_offset);
        self.compacted.on_leading(start_offset);
        self.maintenance.note_chores_if(!self.compacted.is_stored());
    }
    /// The offset below which the log, its producers and its epochs are durable. A checkpoint stores this offset.
    pub fn recovery_point(&self) -> i64 {
        self.recovery_point
    }
    /// The error that took the log offline, if it is offline.
    pub fn is_offline(&self) -> Option<&DiskError> {
        self.offline.as_ref()
    }
    /// Whether a segment may be due for maintenance.
    pub fn has_chores(&self) -> bool {
        self.maintenance.may_have_chores()
    }
    pub fn dir(&self) -> &Path {
        &self.dir
    }
    pub fn config(&self) -> &LogConfig {
        &self.config
    }
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    fn segment_end_offset(&self, index: usize) -> i64 {
        self.segments.end_offset_of(index, self.log_end_offset)
    }
    fn assert_offsets(&self) {
        let Offsets { log_start_offset, flushed_end_offset, log_end_offset } = self.offsets();
        assert!(
            log_start_offset <= flushed_end_offset && flushed_end_offset <= log_end_offset,
            "{}: log start {log_start_offset}, flushed end {flushed_end_offset}, log end {log_end_offset}",
            self.dir.display(),
        );
    }
}
