//! Small writes of a log go through the shard's journal: they are durable there first, and are written back to the
//! log's own file later, many at a time.
//!
//! A log's *share* of a journal entry is the part of that entry which holds the log's data.
//!
//! *Which core*: the log's.
//! *Invariants*: batches that only the journal has are also in the tail, from which they are written back; until then a
//! lease keeps the journal file. Their segment's name and space are durable, and no later segment has its file yet, so
//! that a replay can put them in their place. The journal has everything after the durable end of the log's own file: a
//! share never relies on a write to that file that is still in flight.
//! *Not here*: the journal's files (`journal`), which logs use it and when they are written back (the shard).

use model::PartitionId;

use super::clock::Moment;
use super::file::FileState;
use super::{FlushPlan, JournalledEnd, Log};
use crate::disk::BLOCK_BYTES;
use crate::journal::{Entry, Lease};

/// What a log's own file lacks. The shard decides from this when the log writes its journalled batches to that file.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unwritten {
    /// The size of the batches that the active segment's file lacks, rounded up to whole blocks.
    pub bytes: usize,
    /// The number of the log's newest journal entry, if the journal has records that the file lacks.
    pub newest_entry: Option<u64>,
    /// Whether the journal is waiting for this log: it cannot reuse its next file until the log has written the batches
    /// in that file to its segment file.
    pub is_awaited: bool,
    /// Whether the journalled batches should be written to the segment file soon, for one of two reasons. The file's
    /// allocated space is running out, and the log can use the journal only within that space. Or a rolled segment or a
    /// producer snapshot waits for this write, which holds up retention, compaction and uploads.
    pub is_pressing: bool,
    /// Whether [`Log::write_back_plan`] has a plan now.
    pub can_write: bool,
}

impl Log {
    /// How many bytes the next flush cycle has to make durable, if the journal can take them. It can if the active
    /// segment is durable under its final name, and has space allocated for them.
    #[inline]
    pub fn journal_bytes(&self) -> Option<usize> {
        let active = self.segments.active();
        let file = &active.file;
        let has_place = file.place.get() == FileState::Named && !file.dir_dirty.get();
        let has_space = self.flush.files_end_offset() >= active.base_offset && active.bytes <= file.allocated_end.get();
        (self.needs_flush() && has_place && has_space).then(|| (active.bytes - self.next_share_position()) as usize)
    }
    /// The bytes of the active segment that the journal has, and its file lacks. A write to that file includes them.
    #[inline]
    pub fn journal_only_bytes(&self) -> usize {
        self.next_share_position().saturating_sub(self.segments.active().flushed_bytes) as usize
    }
    /// The size of the batch that was appended last, or 0 if the log has got none since it was opened.
    pub fn last_batch_bytes(&self) -> usize {
        self.tail.last_batch_bytes
    }
    /// Does the log write over a deleted segment? Its own file then takes a write nearly as cheaply as the journal,
    /// unless it must be opened and flushed first.
    pub fn overwrites(&self) -> bool {
        self.segments.active().file.is_reused() && self.segments.active().file.is_open()
    }
    /// The position in the active segment of the first byte that neither the log's file nor the journal has.
    fn next_share_position(&self) -> u64 {
        self.flush.journalled_end_position().unwrap_or_else(|| self.segments.active().flushed_bytes)
    }
    /// Adds the [`Log::journal_bytes`] to the entry. `None`: the log needs a [`Log::flush_plan`] instead. The caller
    /// passes the outcomes of a log's shares to [`Log::apply_journalled`], in order.
    pub fn journal(&mut self, id: PartitionId, entry: &mut Entry, monotonic_ms: i64) -> Option<JournalledEnd> {
        let bytes = self.journal_bytes()?;
        let position = self.next_share_position();
        let active = self.segments.active();
        if !entry.add(id, active.base_offset, position, bytes, self.tail.since(&active.file, position)) {
            return None;
        }
        let share = JournalledEnd { end_offset: self.log_end_offset, end_position: active.bytes };
        self.flush.begin_journal_write(share, entry.number());
        self.last_used = Some(Moment::at(monotonic_ms));
        Some(share)
    }
    /// Records that the journal entry for `share` is durable, and keeps its file from being reused by the `lease`.
    /// Without a lease the entry has failed, and so must all later ones. Returns the new flushed end offset.
    pub fn apply_journalled(&mut self, share: JournalledEnd, lease: Option<&Lease>) -> i64 {
        match lease {
            Some(lease) => {
                self.flush.on_journal_written(share, lease);
                if self.config.injected.release_journal_early.is_on() {
                    self.flush.release_leases_below(i64::MAX);
                }
            }
            None => self.flush.on_journal_failed(),
        }
        self.assert_offsets();
        self.flush.durable_end_offset()
    }

    /// Describes what the log's own file lacks. `awaited` is the lease of the journal file that the shard wants to
    /// reuse next.
    pub fn unwritten(&self, awaited: Option<&Lease>) -> Unwritten {
        let active = self.segments.active();
        let lacking = active.bytes - active.flushed_bytes;
        let allocated_end = active.file.allocated_end.get();
        let may_grow = allocated_end < self.config.segment_bytes;
        let holds_up_maintenance = self.flush.files_end_offset() < active.base_offset
            || self.saved.awaits_flush(self.flush.files_end_offset());
        Unwritten {
            bytes: (lacking.max(1) as usize).next_multiple_of(BLOCK_BYTES),
            newest_entry: self.is_owed(None).then_some(self.flush.newest_journal_entry()),
            is_awaited: awaited.is_some() && self.is_owed(awaited),
            is_pressing: (may_grow && active.bytes + lacking >= allocated_end) || holds_up_maintenance,
            can_write: self.can_write() && !self.needs_flush() && self.flush.resource_shortage().is_none(),
        }
    }
    /// Plans the write-back of what the log has in the journal. The caller executes the plan once all flush cycles that
    /// are planned by now have ended; later cycles need not wait for it. `None`: not now, or there is nothing to write.
    pub fn write_back_plan(&mut self, monotonic_ms: i64) -> Option<FlushPlan> {
        if self.unwritten(None).can_write { self.flush_plan(monotonic_ms) } else { None }
    }

    /// Does the journal have records that the log's own files lack? With a `lease`, only that journal file counts.
    pub fn is_owed(&self, lease: Option<&Lease>) -> bool {
        self.flush.holds_journal_lease(lease)
    }
    /// Number of the newest journal entry that contains data of this log; 0 if there is none. After a truncation, this
    /// log's data in the entries up to that number must not be replayed.
    pub fn last_journalled(&self) -> u64 {
        self.flush.newest_journal_entry()
    }
}
