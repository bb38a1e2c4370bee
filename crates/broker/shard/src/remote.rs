//! A shard's access to the remote store of tiered topics, with the memory budget, caches and rate limits for it.
//!
//! *Not here*: reads for clients (`reads::tiered`), uploads and removals (`tiering`).

mod blocks;
mod epoch_ends;
mod store_state;
mod throttle;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use metrics::PartitionMetrics;
use model::{PartitionId, TopicId};
use remote_store::Store;
use runtime::LogLimit;
use runtime::local::{Budget, Notify};
use tier::{Folder, ListCache, TierError};

use super::context::Context;
use blocks::Blocks;
pub(super) use blocks::{Claim, Need};
pub(super) use epoch_ends::EpochEndSearch;
use epoch_ends::EpochEndSearches;
use store_state::StoreConfirmation;
use throttle::Throttle;

/// The size of a block. Starting a request to the store takes about as long as sending this many bytes.
const BLOCK_BYTES_MAX: usize = 1 << 20;
const PAGE_ENTRIES_MAX: usize = 128;
/// For how many private caches of list objects the memory budget has room: one for each tiering step and scrubber that
/// can run at once.
const STEP_CACHES: usize = 16;
const BLOCKS_PER_PART: usize = 8;
/// Maximum number of entries in `Remote::wanted`. Beyond it, fetches of further offsets return nothing.
pub(super) const WANTED_MAX: usize = 1024;
/// Minimum time between two warnings, because a store that is down fails for all partitions at once.
const LOGGED_EVERY: Duration = Duration::from_secs(10);

pub(crate) struct Remote {
    cx: Rc<Context>,
    lists: ListCache,
    pub(super) blocks: Blocks,
    /// The offsets that fetches have asked for, and not got.
    pub(super) wanted: RefCell<BTreeMap<(PartitionId, i64), Wanted>>,
    pub(super) epoch_end_searches: EpochEndSearches,
    /// Limits the searches through lists, each of which holds a list that the cache may not have room for.
    pub(super) searches: Budget,
    /// The memory for the parts that are being uploaded, or downloaded for a check.
    pub(super) upload_memory: Budget,
    /// Held by an upload while it reads or pauses, so that all uploads together keep to their share of the processor.
    pub(super) upload_turn: Budget,
    pub(super) upload_rate: Throttle,
    pub(super) download_rate: Throttle,
    /// Notified when a replica's partition may be about to have its first upload.
    pub(super) has_empty_tier: Notify,
    /// Notified when a disk needs the space of uploaded records.
    pub(super) needs_space: Notify,
    store_state: Cell<StoreConfirmation>,
    bytes_max: usize,
    warnings: LogLimit,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Loading,
    Failed,
}

impl Remote {
    pub(super) fn new(cx: Rc<Context>, bytes_max: usize) -> Remote {
        Remote {
            lists: ListCache::new(bytes_max / 8 - STEP_CACHES * step_cache_bytes(bytes_max)),
            blocks: Blocks::new(cx.rt.clone(), bytes_max / 8 * 5),
            upload_memory: Budget::new(bytes_max / 4),
            upload_turn: Budget::new(1),
            wanted: RefCell::default(),
            epoch_end_searches: EpochEndSearches::default(),
            searches: Budget::new((bytes_max >> 22).clamp(2, 32)),
            upload_rate: Throttle::new(|config| config.remote_log_manager_copy_max_bytes_per_second),
            download_rate: Throttle::new(|config| config.remote_log_manager_fetch_max_bytes_per_second),
            has_empty_tier: Notify::default(),
            needs_space: Notify::default(),
            store_state: Cell::default(),
            warnings: LogLimit::new(1, LOGGED_EVERY),
            bytes_max,
            cx,
        }
    }

    /// A shard with little memory writes smaller blocks and pages, so that many fit into its caches.
    pub(super) fn block_bytes(&self) -> usize {
        (self.bytes_max / 32).min(BLOCK_BYTES_MAX)
    }

    pub(super) fn part_bytes(&self) -> usize {
        (BLOCKS_PER_PART * self.block_bytes()).min(self.upload_memory.total() / 2)
    }

    /// How many blocks may be downloaded ahead for one consumer. All consumers get the same share.
    pub(super) fn blocks_per_reader(&self) -> usize {
        self.blocks.share().max(self.block_bytes()).min(self.download_rate.spare_bytes(&self.cx)) / self.block_bytes()
    }

    pub(super) fn page_entries(&self) -> usize {
        (self.bytes_max >> 14).clamp(3, PAGE_ENTRIES_MAX)
    }

    /// Whether another fetch of the offset would neither return anything nor start a download.
    pub(super) fn is_pending(&self, id: PartitionId, offset: i64) -> bool {
        let wanted = self.wanted.borrow();
        wanted.get(&(id, offset)).map_or(wanted.len() >= WANTED_MAX, |state| *state == Wanted::Loading)
            && !matches!(self.blocks.find(id, offset), Some((_, Some(_))))
    }

    /// The memory in use, and its limit.
    pub(super) fn memory(&self) -> (usize, usize) {
        (self.lists.bytes() + self.blocks.bytes() + self.upload_memory.used(), self.bytes_max)
    }

    pub(super) fn store(&self) -> Result<&Store, TierError> {
        self.cx.store.as_ref().ok_or(TierError::NoStore)
    }

    pub(super) fn folder(&self, id: PartitionId) -> Result<Folder, TierError> {
        self.partition_folder(self.topic_folder(id), id.partition)
    }

    pub(super) fn partition_folder(&self, topic_folder: TopicId, partition: i32) -> Result<Folder, TierError> {
        Ok(Folder::new(self.store()?.clone(), self.lists.clone(), topic_folder, partition))
    }

    /// As [`Remote::folder`], with a small cache of its own, for a check or a sweep. The shared cache would hide that a
    /// list is lost, and would fill with the lists of a long history.
    pub(super) fn fresh_folder(&self, id: PartitionId) -> Result<Folder, TierError> {
        Ok(Folder::new(
            self.store()?.clone(),
            ListCache::new(step_cache_bytes(self.bytes_max)),
            self.topic_folder(id),
            id.partition,
        ))
    }

    pub(super) fn topic_folder(&self, id: PartitionId) -> TopicId {
        self.cx.view.borrow_image().topic(id.topic_id).map_or(id.topic_id, |topic| topic.tier_folder())
    }

    /// Counts and logs a failure.
    pub(super) fn report(&self, partition: &PartitionMetrics, text: impl Display) {
        partition.tier.errors.add(1);
        self.warn(format_args!("{}-{}: {text}", partition.topic, partition.partition));
    }

    pub(super) fn warn(&self, line: impl Display) {
        if self.warnings.admit(self.cx.rt.now()).is_some() {
            tracing::warn!("tiered storage: {line}");
        }
    }
}

/// The size of the private cache of list objects that one tiering step or scrubber gets. It is 0 on a shard with very
/// little memory, where the cache would be too small for a single list.
fn step_cache_bytes(bytes_max: usize) -> usize {
    if bytes_max < 1 << 20 { 0 } else { (bytes_max / 16 / STEP_CACHES).min(1 << 20) }
}
