//! The memory of a shard's logs: their tails, the read cache, and the limits for open files, indexes, abort entries and
//! for opening logs.
//!
//! *Invariants*: the three memory budgets and the base size of the read cache together take at most an eighth of the
//! shard's share: the cache gives way to what the others use.
//! *Not here*: how a log keeps within them (`storage::log::LogBudgets`).

use std::cell::RefCell;
use std::rc::Rc;

use limits::{MemoryLeft, ShardMemory};
use mesh::message::FetchError;
use model::PartitionId;
use model::log::LogLimits;
use runtime::local::{Budget, Permit};
use storage::log::{LogBudgets, OPENING_BYTES, ReadCache, ReadError};

use super::tails::Tails;
use super::{LocalReplica, Replicas, Table};
use crate::context::Context;

/// The kernel's memory for an open file, with its inode and name. This memory counts towards a container's limit.
const OPEN_FILE_BYTES: usize = 2 << 10;
/// The upper limit of a shard's memory for the remote store. It is enough for all uploads of the shard, and for some
/// dozen consumers that read ahead.
const TIER_BYTES_MAX: usize = 512 << 20;

/// The memory that all logs of a shard share, and its limits.
pub(crate) struct LogMemory {
    cx: Rc<Context>,
    /// The budgets for the open files, indexes and abort entries of the logs.
    budgets: LogBudgets,
    /// The newest records of the logs.
    tails: RefCell<Tails>,
    /// Data that was read from disk, for all logs.
    read_cache: ReadCache,
    open_files_max: usize,
    /// The budget for logs that are being opened, or that load abort entries.
    recovery_budget: Budget,
    /// The budget for uploads to the remote store and for blocks that were read from it.
    remote_store_bytes_max: usize,
    /// The limit for indexes, abort entries, recovery, the remote store and the read cache's base size together.
    bytes_max: usize,
}

impl LogMemory {
    pub(super) fn new(cx: Rc<Context>) -> LogMemory {
        let shard_bytes = usize::try_from(cx.rt.memory_bytes()).unwrap_or(usize::MAX) / cx.shards;
        let limits = cx.config.log_limits.unwrap_or_else(|| log_limits(shard_bytes, cx.rt.open_files_max(), cx.shards));
        LogMemory {
            open_files_max: limits.open_files,
            remote_store_bytes_max: limits.tier_bytes,
            tails: RefCell::new(Tails::new(limits.tail_bytes)),
            budgets: LogBudgets::new(limits),
            recovery_budget: Budget::new((shard_bytes / 16).min(limits::PARTITIONS_OPENING_MAX * OPENING_BYTES)),
            read_cache: ReadCache::new(cx.memory.read_cache),
            bytes_max: shard_bytes / 8,
            cx,
        }
    }

    pub(crate) fn budgets(&self) -> &LogBudgets {
        &self.budgets
    }

    pub(crate) fn read_cache(&self) -> &ReadCache {
        &self.read_cache
    }

    pub(crate) fn open_files_max(&self) -> usize {
        self.open_files_max
    }

    pub(super) fn remote_store_bytes_max(&self) -> usize {
        self.remote_store_bytes_max
    }

    /// Waits for the memory that one log needs while it is opened, or while it loads abort entries.
    pub(crate) async fn reserve_for_recovery(&self) -> Permit {
        self.recovery_budget.acquire(OPENING_BYTES).await
    }

    /// The memory that the tails of all logs take.
    pub(crate) fn tail_bytes(&self) -> usize {
        self.tails.borrow().bytes()
    }

    /// Updates the count of the tails' memory after the tail of the replica's log may have grown or shrunk.
    pub(crate) fn recount_tail_memory(&self, replica: &mut LocalReplica) {
        self.tails.borrow_mut().count(replica);
    }

    /// Stops counting the tail of a log that is being closed.
    pub(super) fn subtract_tail_memory(&self, replica: &mut LocalReplica) {
        self.tails.borrow_mut().subtract_closed_log(replica);
    }

    /// Evicts cached records and indexes that exceed their budgets. Called after each flush cycle.
    pub(crate) fn limit_tails_and_indexes(&self, table: &mut Table) {
        self.tails.borrow_mut().keep_within_budget(table);
        self.limit_indexes(table);
    }

    pub(super) fn limit_indexes(&self, table: &mut Table) {
        if self.budgets.indexes.is_exceeded() {
            table.iter_mut().for_each(|replica| replica.log.fit_indexes());
        }
    }

    /// The size of the read cache without its growth. `remote_store_bytes` is the memory in use for the remote store.
    fn read_cache_base_bytes(&self, remote_store_bytes: usize) -> usize {
        let used_bytes = self.budgets.indexes.bytes() + self.budgets.aborts.bytes() + self.recovery_budget.used();
        self.bytes_max.saturating_sub(used_bytes).saturating_sub(remote_store_bytes).min(self.cx.memory.read_cache)
    }

    /// Adapts the sizes of the tails and the read cache to the memory that the process has left, and returns their
    /// growth in bytes. `remote_store_bytes` is the memory in use for the remote store.
    fn resize_caches(&self, memory: MemoryLeft, remote_store_bytes: usize, table: &mut Table) -> usize {
        let is_short = memory.is_short();
        let spare = |grown_bytes| memory.spare_bytes(grown_bytes, self.cx.shards);
        let tails = &mut *self.tails.borrow_mut();
        let taken = tails.budget.resize(spare(tails.budget.grown_bytes()), is_short);
        tails.keep_within_budget(table);
        let bytes_max = self.read_cache_base_bytes(remote_store_bytes) / if is_short { 4 } else { 1 };
        self.read_cache.resize(bytes_max, spare(self.read_cache.grown_bytes()).saturating_sub_unsigned(taken));
        tails.budget.grown_bytes() + self.read_cache.grown_bytes()
    }

    /// Updates the metrics of the logs' memory. `remote_store_bytes` is the memory in use for the remote store.
    pub(super) fn update_metrics(&self, remote_store_bytes: usize) {
        let LogMemory { budgets, read_cache, recovery_budget, .. } = self;
        let metrics = &self.cx.metrics;
        metrics.set_cache_memory(
            read_cache.bytes() + read_cache.upload_bytes(),
            self.read_cache_base_bytes(remote_store_bytes) + read_cache.grown_bytes() + read_cache.upload_bytes(),
        );
        metrics.set_tail_memory(self.tail_bytes(), self.tails.borrow().bytes_max());
        metrics.set_index_memory(budgets.indexes.bytes(), budgets.indexes.bytes_max());
        metrics.set_abort_memory(budgets.aborts.bytes(), budgets.aborts.bytes_max());
        metrics.set_recovery_memory(recovery_budget.used(), recovery_budget.total());
    }
}

/// Derives the limits for a shard's logs from the shard's memory and the process's limit of open files.
fn log_limits(shard_bytes: usize, open_files_max: u64, shards: usize) -> LogLimits {
    let needed = limits::descriptors_needed(shards, 1, std::iter::empty());
    let reserve = open_files_max as usize - limits::connections_max(open_files_max, needed);
    // The caches of open files get half of the descriptors that connections leave. The other half is for io_uring,
    // journals, small files, and segments that are in use beyond the cache.
    let open_files = (reserve / 2 / shards).min(shard_bytes / 64 / OPEN_FILE_BYTES);
    LogLimits {
        open_files,
        index_bytes: shard_bytes / 32,
        abort_bytes: shard_bytes / 32,
        tier_bytes: (shard_bytes / 16).min(TIER_BYTES_MAX),
        tail_bytes: ShardMemory::new(shard_bytes as u64, 1).tails,
    }
}

impl Replicas {
    /// Shrinks the caches while the process is short of memory, and lets them grow again afterwards. Returns by how many
    /// bytes the limits of the tails and the read cache now exceed their ordinary size.
    pub(crate) fn on_memory_left(&self, memory: MemoryLeft) -> usize {
        let (remote_store_bytes, _) = self.remote.memory();
        self.log_memory.resize_caches(memory, remote_store_bytes, &mut self.table_mut())
    }

    /// Evicts entries about aborted transactions if they exceed their budget. Flush cycles do not call this, because
    /// the entries may stay above the budget until segments are sealed, and each cycle would visit all logs in vain.
    pub(crate) fn limit_aborts(&self) {
        if self.log_memory.budgets.aborts.is_exceeded() {
            self.table_mut().iter_mut().for_each(|replica| replica.log.fit_aborts_to_budget());
        }
    }

    /// Loads the entries about aborted transactions that a `read_committed` read from `offset` needs. The caller must
    /// use the entries before its next await, when they may be evicted again.
    pub(crate) async fn load_aborts(&self, id: PartitionId, offset: i64) -> Result<(), FetchError> {
        let plan = || self.table().get(id)?.log.plan_aborts_load(offset);
        while plan().is_some() {
            let _memory = self.log_memory.reserve_for_recovery().await;
            // Another reader may have loaded the entries during the wait for memory.
            let Some(plan) = plan() else { break };
            let done = Box::pin(plan.execute()).await;
            self.limit_aborts();
            let applied = self.table_mut().get_mut(id).map(|replica| replica.log.apply_loaded_aborts(done));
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
