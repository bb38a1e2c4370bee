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
use budget::Budget;

/// Logs without readers keep this part of the budget, for a first consumer and for a follower that becomes the leader.
const UNREAD_PART: usize = 8;

/// The memory that the tails take together, as of each log's last flush cycle.
pub(super) struct Tails {
    pub(super) budget: Budget,
    pinned_bytes: usize,
    read: Cached,
    unread: Cached,
    /// Rises whenever a log is counted, and so orders the records of all logs by age.
    stamp: u64,
}

/// The cached records of some logs.
#[derive(Default)]
struct Cached {
    bytes: usize,
    /// Each log that has any, by [`TailUsage::oldest`].
    logs: BTreeSet<(u64, PartitionId)>,
}

impl Tails {
    pub(super) fn new(base_bytes: usize) -> Tails {
        let budget = Budget::new(base_bytes);
        Tails { budget, pinned_bytes: 0, read: Cached::default(), unread: Cached::default(), stamp: 0 }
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

    fn replace(&mut self, id: PartitionId, before: TailUsage, after: TailUsage) {
        self.pinned_bytes = self.pinned_bytes - before.pinned_bytes + after.pinned_bytes;
        self.class_of(before).bytes -= before.cached_bytes;
        self.class_of(after).bytes += after.cached_bytes;
        if (before.is_read, before.oldest) != (after.is_read, after.oldest) {
            if let Some(stamp) = before.oldest {
                self.class_of(before).logs.remove(&(stamp, id));
            }
            self.class_of(after).logs.extend(after.oldest.map(|stamp| (stamp, id)));
        }
    }

    fn class_of(&mut self, tail: TailUsage) -> &mut Cached {
        if tail.is_read { &mut self.read } else { &mut self.unread }
    }

    pub(super) fn keep_within_budget(&mut self, table: &mut Table) {
        while let Some(id) = self.next_to_evict() {
            let replica = table.get_mut(id).expect("a log is forgotten when it leaves the table");
            let before = replica.log.tail_usage();
            // A log that has got a reader since it was counted only changes its class.
            if before.is_read == replica.tail.is_read {
                replica.log.evict_oldest_chunk();
            }
            self.count(replica);
            if before.is_read {
                self.budget.on_evicted(before.cached_bytes - replica.tail.cached_bytes);
            }
        }
    }

    fn next_to_evict(&self) -> Option<PartitionId> {
        if self.bytes() <= self.bytes_max() {
            return None;
        }
        let unread_bytes_min = self.budget.cached_bytes_max(self.pinned_bytes) / UNREAD_PART;
        let class = if self.unread.bytes > unread_bytes_min { &self.unread } else { &self.read };
        class.logs.first().map(|(_, id)| *id)
    }

    pub(super) fn bytes(&self) -> usize {
        self.pinned_bytes + self.read.bytes + self.unread.bytes
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.pinned_bytes + self.budget.cached_bytes_max(self.pinned_bytes)
    }
}
