//! A shard: one core, its partitions, and the tasks that work on them.
//!
//! *Which core*: its own executor; nothing here is shared with another.
//! *Invariants*: a partition is touched only in short borrows of `State` that never live across an await; offsets are
//! assigned only in [`produce`]; only the pure logic in `partition` decides when a record is acknowledged.
//! *Not here*: Kafka's wire structs (`api`), sockets (`connection`), files (`storage`).
//!
//! ```text
//! produce -> Leader::admit -> Log::append -> dirty -> flush cycle -> Leader::on_flushed -> effects -> answers
//! fetch   -> Log::read_plan -> execute -> records            watch -> waits for the high watermark -> woken once
//! ```

mod ask;
pub(crate) mod assign;
mod budgets;
pub(crate) mod checkpoint;
mod close;
mod coordinator;
mod disk_trouble;
pub(crate) mod effects;
mod failures;
pub(crate) mod fetch;
pub(crate) mod flush;
mod flush_cycles;
mod follow;
pub(crate) mod housekeeping;
mod journal;
mod lead;
pub(crate) mod offsets;
pub(crate) mod placement;
mod priority;
pub(crate) mod produce;
mod replica;
pub(crate) mod serve;
mod show;
mod tails;
#[cfg(test)]
mod tests;
mod tombstones;
pub(crate) mod watch;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;

use config::Config;
use config::topic::TopicConfig;
use futures_lite::future::or;
use futures_util::lock::Mutex;
use hashbrown::HashMap;
use metrics::ShardMetrics;
use model::{BrokerId, LeaderEpoch, Monotonic, PartitionId, ShardId, TopicId};
use net::stream::Net;
use replication::Effects;
use runtime::Rt;
use runtime::local::{Flag, Notify, Pulse};
use slab::Slab;
use storage::batch::ProducedLimits;
use storage::checkpoints::Checkpoints;
use storage::compression::Codec;
use storage::data_dir::DataDir;
use storage::disk::Disk;
use storage::epoch_journal::{EpochChanges, EpochJournal};
use storage::flush_cycle::Barrier;
use storage::log::ReadCache;

use crate::limits::{self, ShardMemory, StoredMemory};
use crate::mesh::Mesh;
use crate::message::{FetchError, MetadataHealth, SharedImage};
use flush_cycles::FlushCycles;
use follow::LeaderStream;
use lead::FollowerStream;
use replica::LocalReplica;

/// A map that iterates in the same order in every run, so that the simulator can repeat a run.
pub(crate) type Map<K, V> = HashMap<K, V, foldhash::fast::FixedState>;

pub struct Shard {
    pub(crate) id: ShardId,
    pub(crate) shards: usize,
    pub(crate) me: BrokerId,
    pub(crate) rt: Rt,
    pub(crate) disk: Disk,
    pub(crate) net: Net,
    pub(crate) mesh: Mesh,
    pub(crate) data_dir: DataDir,
    /// The shard's share of the memory, by purpose.
    pub(crate) memory: ShardMemory,
    budgets: budgets::Budgets,
    /// Data that was read from disk, for all logs of the shard.
    pub(crate) read_cache: ReadCache,
    pub(crate) config: Arc<Config>,
    pub(crate) metrics: Arc<ShardMetrics>,
    pub(crate) state: RefCell<State>,
    pub(crate) flusher: flush::Flusher,
    /// Wakes the leaders' timer: a produce has begun to wait, or a replica may lag.
    pub(crate) waiting: Notify,
    pub(crate) cycles: FlushCycles,
    pub(crate) recovery: checkpoint::Recovery,
    /// Held while the journal is emptied.
    pub(crate) emptying: Mutex<()>,
    /// Held while partitions are opened and closed.
    pub(crate) assigning: Mutex<()>,
    pub(crate) proposals: lead::Proposals,
    /// Wakes the task that reports failures: a log has failed, a follower has lost records, or the metadata has
    /// changed.
    pub(crate) failing: Notify,
    /// Notified when offsets have moved that some follower does not know yet. They are sent after a short wait,
    /// together with data if there is any.
    pub(crate) offsets_moved: Rc<Notify>,
    pub(crate) truncations: follow::Truncations,
    /// Signalled when the metadata has changed, or a replication stream from a leader is connected again.
    pub(crate) leaders_changed: Pulse,
    /// The time since which this shard has known no controller; `None`: it knows one.
    controller_lost: Cell<Option<Monotonic>>,
    metadata_health: Cell<MetadataHealth>,
    disk_health: disk_trouble::DiskHealth,
    deletions: follow::deleted::Deletions,
    /// Signalled when a follower on another broker has deleted records.
    pub(crate) log_starts_moved: Pulse,
    housekeeping: housekeeping::Housekeeping,
    readers: priority::Readers,
    /// The list of partitions in the metrics is outdated.
    pub(crate) partitions_changed: Cell<bool>,
    pub(crate) coordinators: coordinator::Coordinators,
    /// Raised when the broker is about to stop: clients that wait for records are answered.
    waiting_is_over: Flag,
    pub(crate) stopping: Cell<bool>,
}

/// The shard's mutable state. Borrowed briefly, by one task at a time.
pub(crate) struct State {
    pub(crate) image: SharedImage,
    pub(crate) partitions: Map<PartitionId, LocalReplica>,
    pub(crate) dirty: flush::Dirty,
    pub(crate) journalling: journal::Journalling,
    pub(crate) produces: produce::Produces,
    pub(crate) watches: Slab<Rc<Notify>>,
    /// Settings of all topics, also of those without partitions here: batches are checked on the connection's shard.
    pub(crate) topic_configs: Map<TopicId, Rc<TopicConfig>>,
    pub(crate) failures: failures::Failures,
    /// Replication streams from leaders on this shard to followers on other brokers.
    pub(crate) follower_streams: Vec<Rc<FollowerStream>>,
    /// Replication streams from leaders on other brokers to followers on this shard.
    pub(crate) leader_streams: Vec<Rc<LeaderStream>>,
    /// The memory for the tails of all logs.
    pub(crate) tails: tails::Tails,
    /// Logs whose last operation failed for lack of space or because the disk could not be read. The operation will be
    /// retried.
    pub(crate) postponed: Vec<PartitionId>,
    /// Reused for every change, so that a produce need not allocate a list of effects.
    pub(crate) effects: Effects,
}

/// Everything that a shard needs to start.
pub struct Parts {
    pub id: ShardId,
    /// The number of shards.
    pub shards: usize,
    pub me: BrokerId,
    pub rt: Rt,
    pub disk: Disk,
    /// The network, for connections to leaders on other brokers.
    pub net: Net,
    /// Sends messages to the other cores.
    pub mesh: Mesh,
    pub data_dir: DataDir,
    /// How a flush cycle is made durable.
    pub barrier: Barrier,
    pub config: Arc<Config>,
    pub metrics: Arc<ShardMetrics>,
    /// The metadata at the start. No partition is open yet.
    pub image: SharedImage,
    /// The recovery points, high watermarks and log starts of the shard's partitions, on disk.
    pub checkpoints: Checkpoints,
    /// Makes leader epochs durable before they are used.
    pub epoch_journal: EpochJournal,
    /// Leader epoch changes read from the epoch journals of earlier runs.
    pub epochs: EpochChanges,
}

impl Shard {
    /// Makes a shard without partitions and starts its loops.
    pub fn start(parts: Parts) -> Rc<Shard> {
        let memory = ShardMemory::new(parts.rt.memory_bytes(), parts.shards);
        let budgets = budgets::Budgets::new(StoredMemory::new(parts.rt.memory_bytes(), parts.shards));
        let flusher = flush::Flusher::new(parts.barrier);
        let state = State {
            image: parts.image,
            partitions: Map::default(),
            dirty: flusher.dirty(),
            journalling: Default::default(),
            produces: Default::default(),
            watches: Slab::new(),
            topic_configs: Map::default(),
            failures: Default::default(),
            follower_streams: Vec::new(),
            leader_streams: Vec::new(),
            tails: tails::Tails::new(memory.tails),
            postponed: Vec::new(),
            effects: Effects::new(),
        };
        let shard = Rc::new(Shard {
            id: parts.id,
            shards: parts.shards,
            me: parts.me,
            rt: parts.rt,
            disk: parts.disk,
            net: parts.net,
            mesh: parts.mesh,
            data_dir: parts.data_dir,
            memory,
            budgets,
            read_cache: ReadCache::new(memory.read_cache),
            config: parts.config,
            metrics: parts.metrics,
            state: RefCell::new(state),
            flusher,
            waiting: Notify::default(),
            cycles: FlushCycles::default(),
            recovery: checkpoint::Recovery::new(parts.checkpoints, parts.epoch_journal, parts.epochs),
            emptying: Mutex::default(),
            assigning: Mutex::default(),
            proposals: Default::default(),
            failing: Notify::default(),
            offsets_moved: Rc::default(),
            truncations: Default::default(),
            leaders_changed: Pulse::default(),
            controller_lost: Cell::new(None),
            metadata_health: Cell::default(),
            disk_health: Default::default(),
            deletions: Default::default(),
            log_starts_moved: Pulse::default(),
            housekeeping: Default::default(),
            readers: priority::Readers::new(),
            partitions_changed: Cell::new(false),
            coordinators: Default::default(),
            waiting_is_over: Flag::default(),
            stopping: Cell::new(false),
        });
        shard.rt.spawn(flush::run(shard.clone()));
        shard.rt.spawn(lead::keep_time(shard.clone()));
        shard.rt.spawn(housekeeping::run(shard.clone()));
        shard.rt.spawn(housekeeping::compaction::run(shard.clone()));
        shard.rt.spawn(lead::propose(shard.clone()));
        shard.rt.spawn(failures::report(shard.clone()));
        shard.rt.spawn(lead::tell_offsets(shard.clone()));
        shard.rt.spawn(follow::deleted::tell(shard.clone()));
        shard.rt.spawn(disk_trouble::watch(shard.clone()));
        shard.rt.spawn(coordinator::follow_leaders(shard.clone()));
        shard.rt.spawn(coordinator::keep_time(shard.clone()));
        shard
    }

    pub fn id(&self) -> ShardId {
        self.id
    }

    /// The metadata that the shard acts on.
    pub fn image(&self) -> SharedImage {
        self.state.borrow().image.clone()
    }

    pub(crate) fn me(&self) -> BrokerId {
        self.me
    }

    /// Waits while the flush cycles in flight keep another from beginning.
    pub(crate) async fn until_cycle_may_begin(&self) {
        self.cycles.until_open().await;
    }

    /// From now on, clients that wait for records are answered at once.
    pub(crate) fn stop_waiting(&self) {
        self.waiting_is_over.raise();
    }

    /// Waits for `wait` on behalf of a client. Returns `None` if the broker begins to stop first.
    pub(crate) async fn wait_until_stop<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        or(async { Some(wait.await) }, async {
            self.waiting_is_over.raised().await;
            None
        })
        .await
    }

    /// Shrinks the caches while the process is short of memory, and lets them grow again afterwards. `left_bytes` is
    /// how much of `total_bytes` the process can still allocate.
    pub(crate) fn on_memory_left(&self, left_bytes: u64, total_bytes: u64) {
        let is_short = left_bytes < total_bytes / limits::SHORT_OF_MEMORY_PART;
        // Requests and responses may need half of the total memory at any moment, so that half is subtracted from the
        // free memory before the cache may grow.
        let spare_bytes = left_bytes.checked_signed_diff(total_bytes / 2).unwrap_or(i64::MAX) / self.shards as i64;
        let bytes_max = if is_short { self.memory.read_cache / 4 } else { self.memory.read_cache };
        self.read_cache.resize(bytes_max, spare_bytes as isize);
        let state = &mut *self.state.borrow_mut();
        state.tails.shrink_if(is_short, &mut state.partitions);
    }

    /// Returns the limits for a batch that a producer sends at `wall_ms`, and the codec with which the broker stores
    /// it. Without a codec, the broker keeps the producer's. Returns `None` if the topic was deleted.
    pub(crate) fn batch_limits(&self, topic: TopicId, wall_ms: i64) -> Option<(ProducedLimits, Option<Codec>)> {
        let state = self.state.borrow();
        let config = state.topic_configs.get(&topic)?;
        let limits = ProducedLimits {
            batch_bytes_max: config.max_message_bytes,
            timestamp_min: wall_ms.saturating_sub(config.message_timestamp_before_max_ms),
            timestamp_max: wall_ms.saturating_add(config.message_timestamp_after_max_ms),
            needs_keys: config.compaction.is_some(),
            is_log_append_time: config.is_log_append_time,
        };
        Some((limits, config.compression_type))
    }
}

impl State {
    /// Returns the partition if this shard leads it. `believed` is the leader epoch that the client sent, if any; it
    /// must be the current one (KIP-320).
    pub(crate) fn led(
        &mut self,
        partition: PartitionId,
        believed: Option<LeaderEpoch>,
    ) -> Result<&mut LocalReplica, FetchError> {
        let is_down = self.is_down(&partition);
        let Some(replica) = self.partitions.get_mut(&partition) else {
            let known = self.image.partition(partition).is_some();
            return Err(match known {
                true if is_down => FetchError::Storage,
                true => FetchError::NotLeader,
                false => FetchError::UnknownPartition,
            });
        };
        match believed {
            Some(epoch) if epoch < replica.role.leader_epoch() => Err(FetchError::FencedLeaderEpoch),
            Some(epoch) if epoch > replica.role.leader_epoch() => Err(FetchError::UnknownLeaderEpoch),
            Some(_) | None if replica.role.serves() => Ok(replica),
            Some(_) | None if is_down => Err(FetchError::Storage),
            Some(_) | None => Err(FetchError::NotLeader),
        }
    }
}
