//! Tracks how much of a log is durable, in its own segment files and in the shard's journal, and which writes are in
//! flight.
//!
//! *Which core*: the log's.
//! *Invariants*: a durable end moves forward only when a write is durable. At most one write to the log's own files is
//! in flight. The log holds a lease on each journal file that has records which its own files lack.
//! *Not here*: what a write contains (`flush`, `journalled`).
//!
//! ```text
//! |--- durable in the log's files ---|--- durable in the journal only ---|--- not durable ---|
//!                           files_end_offset                   durable_end_offset      log end offset
//! ```

use crate::disk::DiskError;
use crate::journal::Lease;

/// Where a log's data in one journal entry ends: as an offset, and as a position in the active segment.
#[derive(Clone, Copy, Debug, Default)]
pub struct JournalShare {
    pub(super) end_offset: i64,
    pub(super) end_position: u64,
}

pub(super) struct FlushState {
    /// The log's own segment files are durable up to this offset.
    files_end_offset: i64,
    /// The end offset of the write to the log's own file that is in flight.
    writing_to: Option<i64>,
    /// The lack of space, descriptors or memory that stopped the last write. Appends are refused until a write
    /// succeeds.
    shortage: Option<DiskError>,
    journal: InJournal,
}

/// What the shard's journal has of one log.
#[derive(Default)]
struct InJournal {
    /// The end of the log's data in the newest durable entry.
    durable: JournalShare,
    /// The end of the log's data in the newest entry, which may still be in flight.
    planned: JournalShare,
    /// Number of the newest entry that contains data of this log; 0 if there is none.
    newest_entry: u64,
    /// Leases on the journal files with records that the log's own files lack, each with the end offset of these
    /// records. A journal has two files.
    leases: [Option<(Lease, i64)>; 2],
}

impl FlushState {
    /// The state of a log that ends at `end_offset`, and is durable in its own files.
    pub(super) fn new(end_offset: i64) -> FlushState {
        FlushState { files_end_offset: end_offset, writing_to: None, shortage: None, journal: InJournal::default() }
    }
    /// Records that a truncation has left the log's own files durable up to `end_offset`, the new end of the log.
    pub(super) fn on_truncated(&mut self, end_offset: i64) {
        self.files_end_offset = end_offset;
        self.journal = InJournal::default();
    }

    /// The offset up to which the log's own segment files are durable.
    #[inline]
    pub(super) fn files_end_offset(&self) -> i64 {
        self.files_end_offset
    }
    /// The offset up to which the log is durable, in its own files or in the journal.
    #[inline]
    pub(super) fn durable_end_offset(&self) -> i64 {
        self.files_end_offset.max(self.journal.durable.end_offset)
    }
    /// The offset up to which the log is durable once all writes in flight have succeeded.
    #[inline]
    pub(super) fn planned_end_offset(&self) -> i64 {
        self.writing_to.unwrap_or(self.files_end_offset).max(self.journal.planned.end_offset)
    }
    /// The lack of space, descriptors or memory that stopped the last write to the log's own file.
    #[inline]
    pub(super) fn shortage(&self) -> Option<&DiskError> {
        self.shortage.as_ref()
    }

    /// Whether a write to the log's own file is in flight.
    #[inline]
    pub(super) fn is_writing(&self) -> bool {
        self.writing_to.is_some()
    }
    /// Records that a write to the log's own file is planned, which ends at `end_offset`.
    #[inline]
    pub(super) fn begin_write(&mut self, end_offset: i64) {
        self.writing_to = Some(end_offset);
    }
    /// Records the result of the write that [`Self::begin_write`] has announced.
    #[inline]
    pub(super) fn end_write(&mut self, end_offset: i64, result: &Result<(), DiskError>) {
        assert_eq!(self.writing_to.take(), Some(end_offset), "a flush ended that had not begun");
        match result {
            Ok(()) => {
                self.shortage = None;
                self.files_end_offset = end_offset;
                self.release_leases_below(end_offset);
            }
            Err(error) if error.is_shortage() => self.shortage = Some(error.clone()),
            Err(_) => {}
        }
    }

    /// The position in the active segment at which the log's data in the journal ends, including entries in flight.
    /// `None`: the log's own file has all of that data.
    #[inline]
    pub(super) fn journalled_end_position(&self) -> Option<u64> {
        let planned = self.journal.planned;
        (planned.end_offset > self.files_end_offset).then_some(planned.end_position)
    }
    /// The end of the data that is durable only in the journal, if there is any.
    pub(super) fn durable_only_in_journal(&self) -> Option<JournalShare> {
        Some(self.journal.durable).filter(|share| share.end_offset > self.files_end_offset)
    }
    /// Number of the newest journal entry that contains data of this log; 0 if there is none.
    #[inline]
    pub(super) fn newest_journal_entry(&self) -> u64 {
        self.journal.newest_entry
    }
    /// Records that the journal entry `entry_number` will contain the log's data up to `share`.
    #[inline]
    pub(super) fn begin_journal_write(&mut self, share: JournalShare, entry_number: u64) {
        self.journal.planned = share;
        // Stays set if the entry's write fails: a write that reports an error may still have reached the disk.
        self.journal.newest_entry = entry_number;
    }
    /// Records that the journal entry with `share` is durable. Keeps the `lease` on the entry's file until the log's
    /// own files have that data.
    #[inline]
    pub(super) fn on_journal_written(&mut self, share: JournalShare, lease: &Lease) {
        self.journal.durable = share;
        let leases = &mut self.journal.leases;
        let is_same = |held: &Option<(Lease, i64)>| held.as_ref().is_some_and(|(held, _)| held.is(lease));
        let index = leases.iter().position(is_same).or(leases.iter().position(Option::is_none));
        leases[index.expect("a journal has two files")] = Some((lease.clone(), share.end_offset));
        self.release_leases_below(self.files_end_offset);
    }
    /// Records that a journal entry has failed, and with it all later ones: their data must be written again.
    pub(super) fn on_journal_failed(&mut self) {
        self.journal.planned = self.journal.durable;
    }

    /// Whether the log holds this `lease` on a journal file, or with `None`, any lease.
    #[inline]
    pub(super) fn holds_lease(&self, lease: Option<&Lease>) -> bool {
        let mut held = self.journal.leases.iter().flatten();
        held.any(|(held, _)| lease.is_none_or(|lease| held.is(lease)))
    }
    /// Drops the leases on the journal files whose data of this log ends at or below `end_offset`.
    #[inline]
    pub(super) fn release_leases_below(&mut self, end_offset: i64) {
        for held in &mut self.journal.leases {
            held.take_if(|(_, needed_to)| *needed_to <= end_offset);
        }
    }
}
