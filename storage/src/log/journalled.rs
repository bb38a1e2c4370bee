//! Small writes of a log go through the shard's journal: they are durable there first, and are written back to the
//! log's own file later, many at a time.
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
use super::{FlushPlan, Log};
use crate::disk::{BLOCK_BYTES, IoBuffer};
use crate::journal::{Entry, Lease};

/// What a log's own file lacks, for the decision when it writes back.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unwritten {
    /// In whole blocks.
    pub bytes: usize,
    /// The number of the log's newest journal entry, if the journal has records that the file lacks.
    pub newest_entry: Option<u64>,
    /// The log holds up the journal's next file.
    pub is_awaited: bool,
    /// The space for further shares runs out; or a rolled segment or the recovery point waits, and with them retention,
    /// compaction and uploads.
    pub is_pressing: bool,
    /// Whether [`Log::write_back_plan`] has a plan now.
    pub can_write: bool,
}

/// The part of a log that is durable only in the journal.
#[derive(Default)]
pub(super) struct Journalled {
    /// The journal has everything between `flushed_end_offset` and here.
    pub(super) durable: JournalShare,
    /// The newest share, which may still be in flight.
    planned: JournalShare,
    /// Number of the newest journal entry that contains data of this log; 0 if there is none.
    number: u64,
    /// Leases on the journal files with records that the log's own files lack, each with the end offset of these
    /// records. A journal has two files.
    leases: [Option<(Lease, i64)>; 2],
}

/// Where one log's data ends once the journal entry in flight is written.
#[derive(Clone, Copy, Debug, Default)]
pub struct JournalShare {
    pub(super) end_offset: i64,
    pub(super) end_position: u64,
}

impl Journalled {
    pub(super) fn planned_end_offset(&self) -> i64 {
        self.planned.end_offset
    }
    /// Drops the leases that are not needed now that the log's own files are durable up to `end_offset`.
    pub(super) fn release_below(&mut self, end_offset: i64) {
        for held in &mut self.leases {
            held.take_if(|(_, needed_to)| *needed_to <= end_offset);
        }
    }
}

impl Log {
    /// How many bytes the next flush cycle has to make durable, if the journal can take them. It can if the active
    /// segment is durable under its final name, and has space allocated for them.
    #[inline]
    pub fn journal_bytes(&self) -> Option<usize> {
        let (active, file) = (self.active(), &self.active().file);
        let has_place = file.place.get() == FileState::Named && !file.dir_dirty.get();
        let has_space = self.flushed_end_offset >= active.base_offset && active.bytes <= file.allocated_end.get();
        (self.needs_flush() && has_place && has_space).then(|| (active.bytes - self.next_share_position()) as usize)
    }
    /// Does the log write over a deleted segment? Its own file then takes a write nearly as cheaply as the journal,
    /// unless it must be opened and flushed first.
    pub fn overwrites(&self) -> bool {
        self.active().file.is_reused() && self.active().file.is_open()
    }
    fn next_share_position(&self) -> u64 {
        let planned = self.journalled.planned;
        if planned.end_offset > self.flushed_end_offset { planned.end_position } else { self.active().flushed_bytes }
    }
    /// Adds the [`Log::journal_bytes`] to the entry. `None`: the log needs a [`Log::flush_plan`] instead. The caller
    /// passes the outcomes of a log's shares to [`Log::apply_journalled`], in order.
    pub fn journal(&mut self, id: PartitionId, entry: &mut Entry, monotonic_ms: i64) -> Option<JournalShare> {
        let (bytes, position, active) = (self.journal_bytes()?, self.next_share_position(), self.active());
        if !entry.add(id, active.base_offset, position, bytes, self.tail.since(&active.file, position)) {
            return None;
        }
        self.journalled.planned = JournalShare { end_offset: self.log_end_offset, end_position: active.bytes };
        // Set even if the entry's write fails: a write that reports an error may still have reached the disk.
        self.journalled.number = entry.number();
        self.last_used = Some(Moment::at(monotonic_ms));
        Some(self.journalled.planned)
    }
    /// Records that the journal entry for `share` is durable, and keeps its file from being reused by the `lease`.
    /// Without a lease the entry has failed, and so must all later ones. Returns the new flushed end offset.
    pub fn apply_journalled(&mut self, share: JournalShare, lease: Option<&Lease>) -> i64 {
        let known = &mut self.journalled;
        match lease {
            Some(lease) => {
                known.durable = share;
                let is_same = |held: &Option<(Lease, i64)>| held.as_ref().is_some_and(|(held, _)| held.is(lease));
                let index = known.leases.iter().position(is_same).or(known.leases.iter().position(Option::is_none));
                known.leases[index.expect("a journal has two files")] = Some((lease.clone(), share.end_offset));
                let releases_all = self.config.injected.release_journal_early;
                known.release_below(if releases_all { i64::MAX } else { self.flushed_end_offset });
            }
            None => known.planned = known.durable,
        }
        self.assert_offsets();
        self.offsets().flushed_end_offset
    }

    /// `awaited` is the lease of the journal's next file.
    pub fn unwritten(&self, awaited: Option<&Lease>) -> Unwritten {
        let active = self.active();
        let (lacking, allocated_end) = (active.bytes - active.flushed_bytes, active.file.allocated_end.get());
        let may_grow = allocated_end < self.config.segment_bytes;
        let holds_up_maintenance = self.flushed_end_offset < active.base_offset || self.save_awaits_flush();
        Unwritten {
            bytes: (lacking.max(1) as usize).next_multiple_of(BLOCK_BYTES),
            newest_entry: self.is_owed(None).then_some(self.journalled.number),
            is_awaited: awaited.is_some() && self.is_owed(awaited),
            is_pressing: (may_grow && active.bytes + lacking >= allocated_end) || holds_up_maintenance,
            can_write: self.can_write() && !self.needs_flush() && self.shortage.is_none(),
        }
    }
    /// Plans the write-back of what the log has in the journal. The caller executes the plan once all flush cycles that
    /// are planned by now have ended; later cycles need not wait for it. `None`: not now, or there is nothing to write.
    pub fn write_back_plan(&mut self, monotonic_ms: i64) -> Option<FlushPlan> {
        if self.unwritten(None).can_write { self.flush_plan(monotonic_ms) } else { None }
    }

    /// Returns the part of `memory` that the journal has, and where that part ends; `None` if it has nothing, or more.
    /// `memory` belongs at position `start` of the file. The blocks for that part are allocated, so it can be written
    /// even when the disk is full.
    pub(super) fn only_journalled(&self, start: u64, memory: &[u8]) -> Option<(IoBuffer, JournalShare)> {
        let share = self.journalled.durable;
        let used = share.end_position.checked_sub(start).filter(|_| share.end_offset > self.flushed_end_offset)?;
        Some((IoBuffer::padded(memory.get(..used as usize)?), share))
    }

    /// Does the journal have records that the log's own files lack? With a `lease`, only that journal file counts.
    pub fn is_owed(&self, lease: Option<&Lease>) -> bool {
        let mut held = self.journalled.leases.iter().flatten();
        held.any(|(held, _)| lease.is_none_or(|lease| held.is(lease)))
    }
    /// Number of the newest journal entry that contains data of this log; 0 if there is none. After a truncation, this
    /// log's data in the entries up to that number must not be replayed.
    pub fn last_journalled(&self) -> u64 {
        self.journalled.number
    }
}
