//! The memory for the tails of all logs, that is, for their newest records: one budget for the shard.
//!
//! *Invariants*: after every flush cycle, the flushed records in memory take at most the budget, plus one block for
//! each log.
//! *Why* one budget, and not a fixed share for each log: a few busy logs can keep long tails, while the total stays
//! bounded even with thousands of logs. When the budget is used up, all tails are shrunk to equal shares of half the
//! budget, so that shrinking is rarely needed, however many logs there are.
//! *Why* some tails are shrunk earlier: shrinking those of a thousand logs takes milliseconds, during which the shard
//! does nothing else. So once three quarters of the budget are used, each log's tail is shrunk after its own flush
//! cycle, and steady traffic never uses up the budget.
//! *Why* a smaller budget at times: while the machine is short of memory, data that can be read from the disk again is
//! dropped first.
//!
//! A tail has up to 4 MiB. It shrinks to 256 KiB once its log has grown by 8 MiB without a read by a consumer or a
//! follower.

use super::{LocalReplica, Table};

/// The memory that the tails take together, as of each log's last flush cycle.
pub(super) struct Tails {
    bytes_max: usize,
    /// Memory is short: only a quarter of `bytes_max` is used.
    is_short: bool,
    bytes: usize,
    /// The number of logs whose tails take memory.
    holding: usize,
}

impl Tails {
    pub(super) fn new(bytes_max: usize) -> Tails {
        Tails { bytes_max, is_short: false, bytes: 0, holding: 0 }
    }
    fn budget(&self) -> usize {
        if self.is_short { self.bytes_max / 4 } else { self.bytes_max }
    }
    /// Memory has become short, or is not short any more.
    pub(super) fn shrink_if(&mut self, is_short: bool, table: &mut Table) {
        if std::mem::replace(&mut self.is_short, is_short) != is_short {
            self.keep_within_budget(table);
        }
    }
    /// Updates the totals after a log's tail may have grown or shrunk.
    pub(super) fn count(&mut self, replica: &mut LocalReplica) {
        self.forget(replica);
        replica.tail_bytes = replica.log.tail_bytes();
        self.bytes += replica.tail_bytes;
        self.holding += usize::from(replica.tail_bytes > 0);
    }
    /// Subtracts a log's tail from the totals, for example before the log is closed.
    pub(super) fn forget(&mut self, replica: &LocalReplica) {
        self.bytes -= replica.tail_bytes;
        self.holding -= usize::from(replica.tail_bytes > 0);
    }
    /// Counts a log's tail after its flush cycle, and shrinks it if the budget is nearly used up.
    pub(super) fn on_cycle(&mut self, replica: &mut LocalReplica) {
        self.count(replica);
        if self.bytes > self.budget() / 4 * 3 {
            self.shrink(replica);
        }
    }
    fn shrink(&mut self, replica: &mut LocalReplica) {
        let share = self.budget() / 2 / self.holding.max(1);
        if replica.tail_bytes > share {
            replica.log.shrink_tail(share);
            self.count(replica);
        }
    }
    /// Shrinks all tails to equal shares if together they exceed the budget.
    pub(super) fn keep_within_budget(&mut self, table: &mut Table) {
        if self.bytes <= self.budget() {
            return;
        }
        for replica in table.filter_mut(|replica| replica.tail_bytes > 0) {
            self.shrink(replica);
        }
    }
    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
