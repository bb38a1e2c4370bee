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
pub struct JournalledEnd {
    pub(super) end_offset: i64,
    pub(super) end_position: u64,
}

pub(super) struct FlushState {
    /// The log's own segment files are durable up to this offset.
    files_end_offset: i64,
    /// The end offset of the write to the log's own file that is in flight.
    in_flight_end_offset: Option<i64>,
    /// The lack of space, descriptors or memory that stopped the last write. Appends are refused until a write
    /// succeeds.
    resource_shortage: Option<DiskError>,
    journal: JournalProgress,
}

/// How much of one log's data the shard's journal holds.
#[derive(Default)]
struct JournalProgress {
    /// The end of the log's data in the newest durable entry.
    durable_end: JournalledEnd,
    /// The end of the log's data in the newest entry, which may still be in flight.
    planned_end: JournalledEnd,
    /// Number of the newest entry that contains data of this log; 0 if there is none.
    newest_entry_number: u64,
    /// A lease keeps a journal file from being overwritten. The log holds one for each of the two journal files that
    /// has records which its segment files lack, together with the end offset of those records.
    leases: [Option<(Lease, i64)>; 2],
}

impl FlushState {
    /// The state of a log that ends at `end_offset`, and is durable in its own files.
    pub(super) fn new(end_offset: i64) -> FlushState {
        FlushState {
            files_end_offset: end_offset,
            in_flight_end_offset: None,
            resource_shortage: None,
            journal: JournalProgress::default(),
        }
    }
    /// Records that a truncation has left the log's own files durable up to `end_offset`, the new end of the log.
    pub(super) fn on_truncated(&mut self, end_offset: i64) {
        self.files_end_offset = end_offset;
        self.journal = JournalProgress::default();
    }

    /// The offset up to which the log's own segment files are durable.
    #[inline]
    pub(super) fn files_end_offset(&self) -> i64 {
        self.files_end_offset
    }
    /// The offset up to which the log is durable, in its own files or in the journal.
    #[inline]
    pub(super) fn durable_end_offset(&self) -> i64 {
        self.files_end_offset.max(self.journal.durable_end.end_offset)
    }
    /// The offset up to which the log is durable once all writes in flight have succeeded.
    #[inline]
    pub(super) fn planned_end_offset(&self) -> i64 {
        self.in_flight_end_offset.unwrap_or(self.files_end_offset).max(self.journal.planned_end.end_offset)
    }
    /// The lack of space, descriptors or memory that stopped the last write to the log's own file.
    #[inline]
    pub(super) fn resource_shortage(&self) -> Option<&DiskError> {
        self.resource_shortage.as_ref()
    }

    /// Whether a write to the log's own file is in flight.
    #[inline]
    pub(super) fn is_writing(&self) -> bool {
        self.in_flight_end_offset.is_some()
    }
    /// Records that a write to the log's own file is planned, which ends at `end_offset`.
    #[inline]
    pub(super) fn begin_segment_write(&mut self, end_offset: i64) {
        self.in_flight_end_offset = Some(end_offset);
    }
    /// Records the result of the write that [`Self::begin_segment_write`] has announced.
    #[inline]
    pub(super) fn end_segment_write(&mut self, end_offset: i64, result: &Result<(), DiskError>) {
        assert_eq!(self.in_flight_end_offset.take(), Some(end_offset), "a flush ended that had not begun");
        match result {
            Ok(()) => {
                self.resource_shortage = None;
                self.files_end_offset = end_offset;
                self.release_leases_below(end_offset);
            }
            Err(error) if error.is_shortage() => self.resource_shortage = Some(error.clone()),
            Err(_) => {}
        }
    }

    /// The byte position in the active segment up to which the log's data has been added to the journal, including
    /// journal writes that are still in flight. `None` if the segment file itself durably holds all of that data.
    #[inline]
    pub(super) fn journalled_end_position(&self) -> Option<u64> {
        let planned = self.journal.planned_end;
        (planned.end_offset > self.files_end_offset).then_some(planned.end_position)
    }
    /// Where the log's durable data in the journal ends. `None` if the log's segment files durably hold all of that
    /// data too.
    pub(super) fn journal_only_end(&self) -> Option<JournalledEnd> {
        Some(self.journal.durable_end).filter(|end| end.end_offset > self.files_end_offset)
    }
    /// Number of the newest journal entry that contains data of this log; 0 if there is none.
    #[inline]
    pub(super) fn newest_journal_entry(&self) -> u64 {
        self.journal.newest_entry_number
    }
    /// Records that the journal entry `entry_number` will contain the log's data up to `end`.
    #[inline]
    pub(super) fn begin_journal_write(&mut self, end: JournalledEnd, entry_number: u64) {
        self.journal.planned_end = end;
        // Stays set if the entry's write fails: a write that reports an error may still have reached the disk.
        self.journal.newest_entry_number = entry_number;
    }
    /// Records that the journal entry with the log's data up to `end` is durable. Keeps the `lease`, which prevents the
    /// reuse of the entry's file, until the log's segment files have that data.
    #[inline]
    pub(super) fn on_journal_written(&mut self, end: JournalledEnd, lease: &Lease) {
        self.journal.durable_end = end;
        let leases = &mut self.journal.leases;
        let is_same = |held: &Option<(Lease, i64)>| held.as_ref().is_some_and(|(held, _)| held.is(lease));
        let index = leases.iter().position(is_same).or(leases.iter().position(Option::is_none));
        leases[index.expect("a journal has two files")] = Some((lease.clone(), end.end_offset));
        self.release_leases_below(self.files_end_offset);
    }
    /// Records that a journal entry has failed, and with it all later ones: their data must be written again.
    pub(super) fn on_journal_failed(&mut self) {
        self.journal.planned_end = self.journal.durable_end;
    }

    /// Whether the log holds this `lease` on a journal file, or with `None`, any lease.
    #[inline]
    pub(super) fn holds_journal_lease(&self, lease: Option<&Lease>) -> bool {
        let mut held = self.journal.leases.iter().flatten();
        held.any(|(held, _)| lease.is_none_or(|lease| held.is(lease)))
    }
    /// Lets the journal reuse each file in which this log has no records beyond `end_offset`, by dropping the lease on
    /// it.
    #[inline]
    pub(super) fn release_leases_below(&mut self, end_offset: i64) {
        for held in &mut self.journal.leases {
            held.take_if(|(_, needed_to)| *needed_to <= end_offset);
        }
    }
}
