//! Audits a run: is every acknowledged record at its offset, once, undamaged and in order?
//!
//! Owns: the ledger of acknowledgements, and its comparison with the records that were read back. Pure.
//! Invariants: each partition's records are observed in offset order, from its start offset; partitions may interleave.
//! Why: without an audit, a broker that acknowledges records without writing them would win every benchmark.

mod compare;
mod ledger;
pub(crate) mod read_back;

use serde::{Deserialize, Serialize};

pub(crate) use compare::{Auditor, Observed};
pub(crate) use ledger::Ledger;

/// Result of an audit. The fields count records unless their description says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Audit {
    /// Number of records that were acknowledged with an offset.
    pub acknowledged: u64,
    /// Number of records read back, including those of other runs.
    pub read: u64,
    /// Lost records: there is no record at the acknowledged offset.
    pub missing: u64,
    /// Lost records: another record is at the acknowledged offset.
    pub replaced: u64,
    /// Number of this run's records whose value differs from what was sent.
    pub corrupted: u64,
    /// Number of extra copies of records that had already been read.
    pub duplicated: u64,
    /// Number of offsets that were acknowledged for more than one record.
    pub offsets_given_twice: u64,
    /// Number of records that appear in the partition after a record that their lane sent later.
    pub reordered: u64,
    /// Number of records found in a partition that they were not sent to.
    pub misplaced: u64,
    /// Number of offsets that hold no record.
    pub gaps: u64,
    /// Number of this run's records that were read back but never acknowledged. This is not a fault: the response may
    /// have been lost, or may have reported an error.
    pub unacknowledged: u64,
    /// Number of records that this run did not write.
    pub foreign: u64,
    /// Number of partitions that could not be read up to their end offset.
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
