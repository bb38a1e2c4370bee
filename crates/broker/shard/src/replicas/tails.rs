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

/// Logs without readers are evicted from first, until their cached records take only the budget divided by this number.
/// They keep that much for a consumer that begins to read, or for a follower that becomes the leader.
const READERLESS_BUDGET_DIVISOR: usize = 8;

/// The memory that the tails take together, as of each log's last flush cycle.
pub(super) struct Tails {
    pub(super) budget: TailBudget,
    /// The size of the records that cannot be evicted, because their logs' own files do not have them yet.
    pinned_bytes: usize,
    with_readers: CachedRecords,
    without_readers: CachedRecords,
    /// A counter that rises whenever the memory of a log's tail is recounted. New records are stamped with its value,
    /// so that the records of all logs can be evicted in the order of their age.
    logical_clock: u64,
}

/// The cached records of one class of logs: those with readers, or those without.
#[derive(Default)]
struct CachedRecords {
    bytes: usize,
    /// The logs that have cached records, ordered by the age of their oldest one
    /// ([`TailUsage::oldest_evictable_stamp`]).
    logs_by_oldest_record: BTreeSet<(u64, PartitionId)>,
}

impl Tails {
    pub(super) fn new(base_bytes: usize) -> Tails {
        let budget = TailBudget::new(base_bytes);
        Tails {
            budget,
            pinned_bytes: 0,
            with_readers: CachedRecords::default(),
            without_readers: CachedRecords::default(),
            logical_clock: 0,
        }
    }

    /// Updates the totals after a log's tail may have grown or shrunk.
    pub(super) fn count(&mut self, replica: &mut LocalReplica) {
        self.logical_clock += 1;
        replica.log.stamp_tail(self.logical_clock, replica.role.offsets().high_watermark().0);
        self.budget.on_missed(replica.log.take_missed_bytes());
        let before = std::mem::replace(&mut replica.tail_memory, replica.log.tail_usage());
        self.replace_usage(replica.id, before, replica.tail_memory);
    }

    /// Subtracts the tail of a log that is closed.
    pub(super) fn subtract_closed_log(&mut self, replica: &mut LocalReplica) {
        self.replace_usage(replica.id, std::mem::take(&mut replica.tail_memory), TailUsage::default());
    }

    /// Replaces a log's earlier usage with its current one in the totals.
    fn replace_usage(&mut self, id: PartitionId, before: TailUsage, after: TailUsage) {
        self.pinned_bytes = self.pinned_bytes - before.pinned_bytes + after.pinned_bytes;
        self.cached_records_for(before).bytes -= before.cached_bytes;
        self.cached_records_for(after).bytes += after.cached_bytes;
        if (before.has_recent_readers, before.oldest_evictable_stamp)
            != (after.has_recent_readers, after.oldest_evictable_stamp)
        {
            if let Some(stamp) = before.oldest_evictable_stamp {
                self.cached_records_for(before).logs_by_oldest_record.remove(&(stamp, id));
            }
            self.cached_records_for(after)
                .logs_by_oldest_record
                .extend(after.oldest_evictable_stamp.map(|stamp| (stamp, id)));
        }
    }

    fn cached_records_for(&mut self, tail: TailUsage) -> &mut CachedRecords {
        if tail.has_recent_readers { &mut self.with_readers } else { &mut self.without_readers }
    }

    pub(super) fn keep_within_budget(&mut self, table: &mut Table) {
        while let Some(id) = self.next_to_evict() {
            let replica = table.get_mut(id).expect("a log is forgotten when it leaves the table");
            let before = replica.log.tail_usage();
            // Evict nothing if the log has gained or lost its readers since it was last counted, because it was then
            // chosen from the wrong class. The recount below moves it to the right class.
            if before.has_recent_readers == replica.tail_memory.has_recent_readers {
                replica.log.evict_oldest_chunk();
            }
            self.count(replica);
            if before.has_recent_readers {
                self.budget.on_evicted(before.cached_bytes - replica.tail_memory.cached_bytes);
            }
        }
    }

    fn next_to_evict(&self) -> Option<PartitionId> {
        if self.bytes() <= self.bytes_max() {
            return None;
        }
        let unread_bytes_min = self.budget.cached_bytes_max(self.pinned_bytes) / READERLESS_BUDGET_DIVISOR;
        let class =
            if self.without_readers.bytes > unread_bytes_min { &self.without_readers } else { &self.with_readers };
        class.logs_by_oldest_record.first().map(|(_, id)| *id)
    }

    pub(super) fn bytes(&self) -> usize {
        self.pinned_bytes + self.with_readers.bytes + self.without_readers.bytes
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.pinned_bytes + self.budget.cached_bytes_max(self.pinned_bytes)
    }
}
