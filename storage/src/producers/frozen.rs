//! Moves the work on a whole producer table to another thread, so that a large table does not stall its shard.
//!
//! *Invariants*: a frozen table never changes. It shares its memory with the live table, which copies each chunk that it
//! changes meanwhile (`map`). No budget pays for those copies, which end with the log's save or compaction.

use std::collections::HashSet;

use super::snapshot::ENCODED_PRODUCER_BYTES_MIN;
use super::{Known, Producer, ProducerTable, SnapshotError, budget};
use crate::disk::Disk;

/// The shard itself encodes or decodes a snapshot up to this size, because that is quick. A larger snapshot goes to
/// another thread.
const ON_SHARD_SNAPSHOT_BYTES_MAX: usize = 64 << 10;

/// An unchanging copy of a log's producer table, which is cheap to take and can be sent to another thread.
pub(crate) struct FrozenProducers(Known);

impl ProducerTable {
    pub(crate) fn freeze(&self) -> FrozenProducers {
        FrozenProducers(self.known.borrow().clone())
    }

    pub(crate) fn snapshot_bytes_min(&self) -> usize {
        self.len() * ENCODED_PRODUCER_BYTES_MIN
    }

    /// Decodes a snapshot like [`ProducerTable::from_bytes`], but a large one on another thread.
    pub(crate) async fn decode(disk: &Disk, snapshot: Vec<u8>) -> Result<ProducerTable, SnapshotError> {
        let known = offload_if_large(disk, snapshot.len(), move || Known::decode(&snapshot)).await?;
        Ok(ProducerTable::within(budget::of_this_thread(), known))
    }
}

impl FrozenProducers {
    /// Encodes a snapshot like [`ProducerTable::to_bytes`], but a large one on another thread.
    pub(crate) async fn encode(self, disk: &Disk) -> Vec<u8> {
        offload_if_large(disk, self.0.producers.len() * ENCODED_PRODUCER_BYTES_MIN, move || self.0.encode()).await
    }

    /// The last offsets of each producer's remembered batches and of its last marker. Compaction keeps the headers of
    /// these batches, because the producer's state can be rebuilt from them.
    pub(crate) fn last_offsets(&self) -> HashSet<i64> {
        let producers = &self.0.producers;
        let batches = producers.values().flat_map(|it| &it.batches).map(|batch| batch.last_offset);
        batches.chain(producers.values().filter_map(Producer::last_marker_offset)).collect()
    }
}

async fn offload_if_large<T: Send + 'static>(
    disk: &Disk,
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes > ON_SHARD_SNAPSHOT_BYTES_MAX { disk.unblock(work).await } else { work() }
}
