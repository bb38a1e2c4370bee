//! Counts what a log has deleted, by reason, for reporting to operators.
//!
//! *Which core*: the log's.
//! *Invariants*: each record counts once, under the first reason that applied to it.
//! *Not here*: deleting (retain), and the lines in the broker's log (the shard).

use std::collections::BTreeMap;

use super::Log;
use crate::destroy::DeleteReason;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// Number of offsets that are no longer served.
    pub records: u64,
    /// Number of bytes by which the log's segments have shrunk.
    pub bytes: u64,
}

#[derive(Default)]
pub(super) struct DeletedByReason(BTreeMap<DeleteReason, Deleted>);

impl DeletedByReason {
    /// A negative `records` counts as 0.
    pub(super) fn add(&mut self, reason: DeleteReason, records: i64, bytes: u64) {
        let records = u64::try_from(records).unwrap_or(0);
        if records > 0 || bytes > 0 {
            let deleted = self.0.entry(reason).or_default();
            deleted.records += records;
            deleted.bytes += bytes;
        }
    }
}

impl Log {
    /// Counts records that retention has deleted from the tier in front of this log.
    pub fn count_expired(&mut self, records: i64) {
        self.deleted.add(DeleteReason::Expired, records, 0);
    }
    /// What was deleted since the last call.
    pub fn take_deleted(&mut self) -> BTreeMap<DeleteReason, Deleted> {
        std::mem::take(&mut self.deleted).0
    }
}
