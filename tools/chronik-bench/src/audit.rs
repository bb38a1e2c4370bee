//! Audits a run: is every acknowledged record at its offset, once, undamaged and in order?
//!
//! Owns: the ledger of acknowledgements, and its comparison with the records that were read back. Pure.
//! Invariants: each partition's records are observed in offset order, from its start offset; partitions may interleave.
//! Not here: the reading (`read_back`).
//! Why: otherwise a broker that acknowledges records without writing them would win every benchmark.

mod compare;
mod ledger;
pub(crate) mod read_back;

use serde::Serialize;

pub(crate) use compare::{Auditor, Observed};
pub(crate) use ledger::Ledger;

/// Result of an audit. The fields count records unless their description says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Audit {
    /// Records that were acknowledged with an offset.
    pub acknowledged: u64,
    /// Records read back, from this run and others.
    pub read: u64,
    /// Lost records: there is no record at the acknowledged offset.
    pub missing: u64,
    /// Lost records: another record is at the acknowledged offset.
    pub replaced: u64,
    /// Records of this run with changed bytes in their value.
    pub corrupted: u64,
    /// Further copies of records that were already read.
    pub duplicated: u64,
    /// Offsets that were acknowledged for more than one record.
    pub offsets_given_twice: u64,
    /// Records out of order: the same lane sent them before a record that precedes them in the partition.
    pub reordered: u64,
    /// Records that were read from another partition than the one they were sent to.
    pub misplaced: u64,
    /// Offsets without a record.
    pub gaps: u64,
    /// Records of this run that were never acknowledged. That is no fault: their response was lost, or reported an
    /// error.
    pub unacknowledged: u64,
    /// Records that are not of this run.
    pub foreign: u64,
    /// Partitions that could not be read to their end.
    pub unread_partitions: u64,
}

impl Audit {
    pub(crate) fn is_clean(&self) -> bool {
        self.faults().is_empty()
    }

    /// The faults by name, with their counts; empty if the audit is clean.
    pub(crate) fn faults(&self) -> Vec<(&'static str, u64)> {
        let all = [
            ("missing", self.missing),
            ("replaced", self.replaced),
            ("corrupted", self.corrupted),
            ("duplicated", self.duplicated),
            ("offsets given twice", self.offsets_given_twice),
            ("reordered", self.reordered),
            ("misplaced", self.misplaced),
            ("gaps", self.gaps),
            ("partitions not read to their end", self.unread_partitions),
        ];
        all.into_iter().filter(|(_, count)| *count > 0).collect()
    }
}
