//! The memory for the tails of all logs, that is, for their newest records: one budget for the shard.
//!
//! Records are *pinned* until the log's own file has them, and *cached* afterwards. The shard evicts the oldest cached
//! records, whichever log has them. It begins with the logs that have no readers.
//!
//! *Invariants*: after every flush cycle, the cached records are within the budget. Eviction visits only the logs that
//! lose records, however many there are.
//! *Not here*: the size of the budget (`budget`); the limit of a single log, which is about 4 MiB (`storage`).
//! *Why* by age, and not equal shares: consumers are behind by some time, in which a busy log grows more than a slow one.

mod budget;

use std::collections::BTreeSet;

use model::PartitionId;
use storage::log::TailUsage;

use super::{LocalReplica, Table};
use budget::TailBudget;

/// Logs without readers may keep the budget for cached records divided by this number. Their records serve a first
/// consumer, and a follower that becomes the leader.
const UNREAD_DIVISOR: usize = 8;

/// The memory that the tails take together, as of each log's last flush cycle.
pub(super) struct Tails {
    pub(super) budget: TailBudget,
    /// The size of the records that cannot be evicted, because their logs' own files do not have them yet.
    pinned_bytes: usize,
    with_readers: CachedRecords,
    without_readers: CachedRecords,
    /// A logical clock that rises whenever a log is counted. Records get its value, which orders the records of all
    /// logs by age.
    stamp: u64,
}

/// The cached records of one class of logs: those with readers, or those without.
#[derive(Default)]
struct CachedRecords {
    bytes: usize,
    /// The logs that have cached records, ordered by the age of their oldest one
    /// ([`TailUsage::oldest_evictable_stamp`]).
    logs: BTreeSet<(u64, PartitionId)>,
}

impl Tails {
    pub(super) fn new(base_bytes: usize) -> Tails {
        let budget = TailBudget::new(base_bytes);
        Tails {
            budget,
            pinned_bytes: 0,
            with_readers: CachedRecords::default(),
            without_readers: CachedRecords::default(),
            stamp: 0,
        }
    }

    /// Updates the totals after a log's tail may have grown or shrunk.
    pub(super) fn count(&mut self, replica: &mut LocalReplica) {
        self.stamp += 1;
        replica.log.stamp_tail(self.stamp, replica.role.offsets().high_watermark().0);
        self.budget.on_missed(replica.log.take_missed_bytes());
        let before = std::mem::replace(&mut replica.tail, replica.log.tail_usage());
        self.replace(replica.id, before, replica.tail);
    }

    /// Subtracts the tail of a log that is closed.
    pub(super) fn forget(&mut self, replica: &mut LocalReplica) {
        self.replace(replica.id, std::mem::take(&mut replica.tail), TailUsage::default());
    }

    /// Replaces a log's earlier usage with its current one in the totals.
    fn replace(&mut self, id: PartitionId, before: TailUsage, after: TailUsage) {
        self.pinned_bytes = self.pinned_bytes - before.pinned_bytes + after.pinned_bytes;
        self.class_of(before).bytes -= before.cached_bytes;
        self.class_of(after).bytes += after.cached_bytes;
        if (before.has_recent_readers, before.oldest_evictable_stamp)
            != (after.has_recent_readers, after.oldest_evictable_stamp)
        {
            if let Some(stamp) = before.oldest_evictable_stamp {
                self.class_of(before).logs.remove(&(stamp, id));
            }
            self.class_of(after).logs.extend(after.oldest_evictable_stamp.map(|stamp| (stamp, id)));
        }
    }

    fn class_of(&mut self, tail: TailUsage) -> &mut CachedRecords {
        if tail.has_recent_readers { &mut self.with_readers } else { &mut self.without_readers }
    }

    pub(super) fn keep_within_budget(&mut self, table: &mut Table) {
        while let Some(id) = self.next_to_evict() {
            let replica = table.get_mut(id).expect("a log is forgotten when it leaves the table");
            let before = replica.log.tail_usage();
            // A log whose class (with or without readers) has changed since it was counted loses nothing now. Counting
            // it again moves it to its new class.
            if before.has_recent_readers == replica.tail.has_recent_readers {
                replica.log.evict_oldest_chunk();
            }
            self.count(replica);
            if before.has_recent_readers {
                self.budget.on_evicted(before.cached_bytes - replica.tail.cached_bytes);
            }
        }
    }

    fn next_to_evict(&self) -> Option<PartitionId> {
        if self.bytes() <= self.bytes_max() {
            return None;
        }
        let unread_bytes_min = self.budget.cached_bytes_max(self.pinned_bytes) / UNREAD_DIVISOR;
        let class =
            if self.without_readers.bytes > unread_bytes_min { &self.without_readers } else { &self.with_readers };
        class.logs.first().map(|(_, id)| *id)
    }

    pub(super) fn bytes(&self) -> usize {
        self.pinned_bytes + self.with_readers.bytes + self.without_readers.bytes
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.pinned_bytes + self.budget.cached_bytes_max(self.pinned_bytes)
    }
}
