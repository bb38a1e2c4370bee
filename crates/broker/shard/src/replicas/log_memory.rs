//! The shard's limits for the open files, indexes and abort entries of its logs, and for opening logs.
//!
//! *Invariants*: the three memory budgets and the base size of the read cache together take at most an eighth of the
//! shard's share: the cache gives way to what the others use.
//! *Not here*: how a log keeps within them (`storage::log::LogBudgets`).

use limits::ShardMemory;
use mesh::message::FetchError;
use model::PartitionId;
use model::log::LogLimits;
use runtime::local::Budget;
use storage::log::{LogBudgets, OPENING_BYTES, ReadError};

use super::{Replicas, Table};
use crate::context::Context;

/// The kernel's memory for an open file, with its inode and name. It counts in a container.
const OPEN_FILE_BYTES: usize = 2 << 10;
/// Enough for all uploads of a shard, and for some dozen consumers that read ahead.
const TIER_BYTES_MAX: usize = 512 << 20;

pub(crate) struct LogMemory {
    pub(crate) budgets: LogBudgets,
    pub(crate) open_files: usize,
    /// For logs that are being opened, or that load abort entries.
    pub(crate) recovery: Budget,
    pub(super) tier_bytes: usize,
    pub(super) tail_bytes: usize,
    /// For all of these, and the read cache.
    bytes_max: usize,
}

impl LogMemory {
    pub(super) fn new(cx: &Context) -> LogMemory {
        let share = usize::try_from(cx.rt.memory_bytes()).unwrap_or(usize::MAX) / cx.shards;
        let limits = cx.config.log_limits.unwrap_or_else(|| log_limits(share, cx.rt.open_files_max(), cx.shards));
        LogMemory {
            open_files: limits.open_files,
            tier_bytes: limits.tier_bytes,
            tail_bytes: limits.tail_bytes,
            budgets: LogBudgets::new(limits),
            recovery: Budget::new((share / 16).min(limits::PARTITIONS_OPENING_MAX * OPENING_BYTES)),
            bytes_max: share / 8,
        }
    }
}

fn log_limits(share: usize, open_files_max: u64, shards: usize) -> LogLimits {
    let needed = limits::descriptors_needed(shards, 1, std::iter::empty());
    let reserve = open_files_max as usize - limits::connections_max(open_files_max, needed);
    // The other half is for rings, journals, small files, and segments that are in use beyond the cache.
    let open_files = (reserve / 2 / shards).min(share / 64 / OPEN_FILE_BYTES);
    LogLimits {
        open_files,
        index_bytes: share / 32,
        abort_bytes: share / 32,
        tier_bytes: (share / 16).min(TIER_BYTES_MAX),
        tail_bytes: ShardMemory::new(share as u64, 1).tails,
    }
}

impl Replicas {
    /// The size of the read cache without its growth.
    pub(super) fn read_cache_bytes(&self) -> usize {
        let LogMemory { budgets, recovery, bytes_max, .. } = &self.log_memory;
        let left = bytes_max.saturating_sub(budgets.indexes.bytes() + budgets.aborts.bytes() + recovery.used());
        left.saturating_sub(self.remote.memory().0).min(self.cx.memory.read_cache)
    }

    pub(super) fn limit_indexes(&self, table: &mut Table) {
        if self.log_memory.budgets.indexes.is_exceeded() {
            table.iter_mut().for_each(|replica| replica.log.fit_indexes());
        }
    }

    /// Unlike indexes, abort entries may stay above their budget until segments are sealed. So flush cycles do not call
    /// this.
    pub(crate) fn limit_aborts(&self) {
        if self.log_memory.budgets.aborts.is_exceeded() {
            self.table_mut().iter_mut().for_each(|replica| replica.log.fit_aborts());
        }
    }

    /// Returns when the log has the abort entries for a read from `offset` in memory. They may go at the next await.
    pub(crate) async fn load_aborts(&self, id: PartitionId, offset: i64) -> Result<(), FetchError> {
        let plan = || self.table().get(id)?.log.aborts_plan(offset);
        while plan().is_some() {
            let _memory = self.log_memory.recovery.acquire(OPENING_BYTES).await;
            // Another reader may have loaded them meanwhile.
            let Some(plan) = plan() else { break };
            let done = Box::pin(plan.execute()).await;
            self.limit_aborts();
            let applied = self.table_mut().get_mut(id).map(|replica| replica.log.apply_aborts(done));
            if let Some(error) = applied.and_then(Result::err).map(ReadError::Disk) {
                if self.on_read_failed(id, &error) {
                    tracing::error!("{}: consumers of committed records get an error: {error}", self.cx.name_of(id));
                }
                self.look_for_damage(id);
                return Err(FetchError::Storage);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_of_open_files_follows_the_descriptors_and_the_memory() {
        let files = |share_mib: usize, limit, shards| log_limits(share_mib << 20, limit, shards).open_files;
        assert_eq!([files(4096, 1024, 1), files(4096, 1024, 4), files(4096, 524_288, 16)], [256, 64, 2128]);
        assert_eq!(files(128, 524_288, 1), 1024);
    }
}
