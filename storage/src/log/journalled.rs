//! Small writes of a log go through the shard's journal: they are durable there first, and in the log's own files some
//! flush cycles later.
//!
//! *Which core*: the log's.
//! *Invariants*: batches that only the journal has are also in the tail, from which a later flush writes them to the
//! log's own file; until then a lease keeps the journal file. They belong to the active segment, whose name and blocks
//! are durable, so that a replay can put them in their place.
//! *Not here*: the journal's files (`journal`), when the log's own files are written (the shard).

use model::PartitionId;

use super::Log;
use super::file::FileState;
use crate::disk::{BLOCK_BYTES, IoBuffer};
use crate::journal::{Entry, Lease};

/// Larger writes go to the log's own file at once: writing them twice would cost more than it saves.
const SHARE_BYTES_MAX: usize = 16 << 10;
/// Maximum number of bytes by which the log's own files may lag behind. Beyond this, the next flush writes to those
/// files: otherwise a busy log could build up a backlog large enough to delay a flush cycle.
const LACKING_BYTES_MAX: u64 = 128 << 10;

/// The part of a log that is durable only in the journal.
#[derive(Default)]
pub(super) struct Journalled {
    /// The journal has everything between `flushed_end_offset` and here.
    pub(super) end_offset: i64,
    /// Position of `end_offset` in its segment.
    end_position: u64,
    /// Number of the newest journal entry that contains data of this log; 0 if there is none.
    number: u64,
    /// Leases on the journal files with records that the log's own files lack. A journal has two files.
    leases: [Option<Lease>; 2],
}

/// Where one log's data ends once the journal entry in flight is written.
#[derive(Clone, Copy, Debug)]
pub struct JournalShare {
    pub(super) end_offset: i64,
    pub(super) end_position: u64,
}

impl Journalled {
    /// Drops all leases, because the log's own files have everything that the journal has.
    pub(super) fn release(&mut self) {
        self.leases = [None, None];
    }
}

impl Log {
    /// Adds the batches that are not durable yet to the journal entry. This requires that the batches are small, the
    /// log's own files are not far behind, and the active segment is durable under its final name and has prewritten
    /// blocks for the batches. `None`: the log needs a [`Log::flush_plan`] instead.
    pub fn journal(&mut self, id: PartitionId, entry: &mut Entry) -> Option<JournalShare> {
        let active = self.active();
        let file = &active.file;
        let has_place = file.place.get() == FileState::Named && !file.dir_dirty.get();
        let has_blocks = active.bytes.next_multiple_of(BLOCK_BYTES as u64) <= file.ready_end.get();
        let is_alone = self.flushed_end_offset >= active.base_offset && self.in_flight.is_empty();
        let lacks_little = active.bytes - active.flushed_bytes <= LACKING_BYTES_MAX;
        if !self.needs_flush() || !has_place || !has_blocks || !is_alone || !lacks_little {
            return None;
        }
        let is_ahead = self.journalled.end_offset > self.flushed_end_offset;
        let from = if is_ahead { self.journalled.end_position } else { active.flushed_bytes };
        let bytes = self.tail.last_since(file, from).filter(|bytes| bytes.len() <= SHARE_BYTES_MAX)?;
        let share = JournalShare { end_offset: self.log_end_offset, end_position: active.bytes };
        if !entry.add(id, active.base_offset, from, bytes) {
            return None;
        }
        // Set even if the entry's write fails: a write that reports an error may still have reached the disk.
        self.journalled.number = entry.number();
        Some(share)
    }
    /// Records that the journal entry for `share` is durable. `lease` keeps the entry's journal file from being reused.
    /// Returns the new flushed end offset.
    pub fn apply_journalled(&mut self, share: JournalShare, lease: &Lease) -> i64 {
        let JournalShare { end_offset, end_position } = share;
        let known = &mut self.journalled;
        (known.end_offset, known.end_position) = (end_offset, end_position);
        if !known.leases.iter().flatten().any(|held| held.is(lease)) {
            let free = known.leases.iter_mut().find(|held| held.is_none());
            *free.expect("a journal has two files") = Some(lease.clone());
        }
        self.assert_offsets();
        self.offsets().flushed_end_offset
    }

    /// Returns the part of `memory` that the journal has, and where that part ends. `memory` belongs at position
    /// `start` of the file. The blocks for that part are allocated, so it can be written even when the disk is full.
    pub(super) fn only_journalled(&self, start: u64, memory: &[u8]) -> Option<(IoBuffer, JournalShare)> {
        let Journalled { end_offset, end_position, .. } = self.journalled;
        let used = end_position.checked_sub(start).filter(|_| end_offset > self.flushed_end_offset)? as usize;
        let blocks = IoBuffer::padded(memory.get(..used)?);
        Some((blocks, JournalShare { end_offset, end_position }))
    }

    /// Does the journal have records that the log's own files lack? With a `lease`, only that journal file counts.
    pub fn is_owed(&self, lease: Option<&Lease>) -> bool {
        let mut held = self.journalled.leases.iter().flatten();
        held.any(|held| lease.is_none_or(|lease| held.is(lease)))
    }
    /// Number of the newest journal entry that contains data of this log; 0 if there is none. After a truncation, this
    /// log's data in the entries up to that number must not be replayed.
    pub fn last_journalled(&self) -> u64 {
        self.journalled.number
    }
}
