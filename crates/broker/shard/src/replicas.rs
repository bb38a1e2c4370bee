//! The replicas of a shard, and the requests that wait for them.
//!
//! *Invariants*: the table is borrowed briefly, and never across an await. Offsets are assigned only in `produce`. Only
//! the crate `replication` decides when a record is acknowledged: every input to a leader goes through
//! [`Replicas::update`], which executes the effects.
//! *Not here*: waiting for a disk or a socket. What needs that is queued for the parts above: dirty logs in their
//! `LogDir`, frames in `streams`, and the outboxes below.

mod damage;
mod effects;
mod failures;
mod flaws;
mod log_memory;
mod metrics;
mod produce;
mod readers;
mod replica;
mod space;
mod state;
mod steps;
mod subscriptions;
mod table;
mod tails;
mod tiers;
mod tombstones;
mod transactions;
mod watch;

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::rc::Rc;

use limits::MemoryLeft;
use mesh::message::FetchError;
use metadata::controller::{LogEnd, ReplicaLog, TierCommit};
use model::{IsrProposal, LeaderEpoch, PartitionId};
use replication::Effects;
use runtime::LogLimit;
use runtime::local::{Notify, OneshotSender};
use slab::Slab;
use storage::log::ReadCache;

use super::context::Context;
use super::outbox::Outbox;
use super::remote::Remote;

pub(super) use damage::Missing;
pub(super) use produce::{Awaited, Newcomer};
pub(super) use readers::Readers;
pub(super) use replica::{BeginOffset, Following, Leading, LocalReplica, Read, Refused, Role};
pub(super) use state::{Progress, ReplicaState};
pub(super) use steps::{LeaderTiering, TierStep};
pub(super) use table::Table;
pub(super) use tiers::continues;
pub(super) use transactions::Guard;
pub(super) use watch::Waiter;

pub(crate) struct Replicas {
    cx: Rc<Context>,
    table: RefCell<Table>,
    pub(super) states: state::States,
    failures: RefCell<failures::Failures>,
    /// Wakes the task that reports failures: a log has failed, a follower has lost records, or the metadata has
    /// changed.
    failing: Notify,
    pub(super) damage: damage::Damage,
    produces: RefCell<produce::Produces>,
    /// By the tickets that leaders know them by.
    watches: RefCell<Slab<Waiter>>,
    pub(super) subscriptions: subscriptions::Subscriptions,
    /// The memory for the tails of all logs.
    tails: RefCell<tails::Tails>,
    /// Data that was read from disk, for all logs.
    pub(super) read_cache: ReadCache,
    pub(super) log_memory: log_memory::LogMemory,
    pub(super) remote: Remote,
    /// Changes of tiers for the controller, each with the task that waits for its answer.
    tier_commits: Outbox<(TierCommit, OneshotSender<bool>)>,
    /// Reused for every update, so that a produce need not allocate a list of effects.
    effects: Cell<Effects>,
    /// When a follower's full disk was last logged.
    full_follower_lines: LogLimit,
    is_list_outdated: Cell<bool>,
    timer: Notify,
    /// ISR changes for the controller.
    pub(super) proposals: Outbox<IsrProposal>,
    /// Partitions for the coordinators of transactions to confirm.
    pub(super) newcomers: Outbox<Newcomer>,
    /// Batches to compare with stored ones.
    comparisons: Outbox<produce::Comparison>,
    /// Notified when this shard may have begun or stopped leading partitions.
    pub(super) leaderships_changed: Notify,
}

impl Replicas {
    pub(super) fn new(cx: Rc<Context>) -> Replicas {
        let log_memory = log_memory::LogMemory::new(&cx);
        Replicas {
            table: RefCell::default(),
            states: Default::default(),
            failures: RefCell::default(),
            failing: Notify::default(),
            damage: Default::default(),
            produces: RefCell::default(),
            watches: RefCell::default(),
            subscriptions: Default::default(),
            tails: RefCell::new(tails::Tails::new(log_memory.tail_bytes)),
            read_cache: ReadCache::new(cx.memory.read_cache),
            remote: Remote::new(cx.clone(), log_memory.tier_bytes),
            tier_commits: Outbox::default(),
            log_memory,
            effects: Cell::default(),
            full_follower_lines: LogLimit::new(1, space::LOGGED_EVERY),
            is_list_outdated: Cell::new(false),
            timer: Notify::default(),
            proposals: Outbox::default(),
            newcomers: Outbox::default(),
            comparisons: Outbox::default(),
            leaderships_changed: Notify::default(),
            cx,
        }
    }

    pub(super) fn table(&self) -> Ref<'_, Table> {
        self.table.borrow()
    }

    /// For changes without effects; see [`Replicas::update`].
    pub(super) fn table_mut(&self) -> RefMut<'_, Table> {
        self.table.borrow_mut()
    }

    pub(super) fn insert(&self, mut replica: LocalReplica) {
        replica.tier = self.cx.view.borrow_image().tier(replica.id).cloned();
        self.table_mut().insert(replica);
        self.limit_indexes(&mut self.table_mut());
        self.on_list_changed();
    }

    /// Takes a replica out of the table. The caller ends its role.
    pub(super) fn remove(&self, id: PartitionId) -> Option<LocalReplica> {
        let mut replica = self.table_mut().remove(id)?;
        self.tails.borrow_mut().forget(&mut replica);
        self.on_list_changed();
        Some(replica)
    }

    /// Returns the partition if this shard leads it. `client_epoch` is the leader epoch that the client sent, if any;
    /// it must be the current one (KIP-320).
    pub(super) fn led(
        &self,
        id: PartitionId,
        client_epoch: Option<LeaderEpoch>,
    ) -> Result<RefMut<'_, LocalReplica>, FetchError> {
        self.readable(id, client_epoch, false)
    }

    /// As [`Replicas::led`], but with `may_follow` it also returns a follower.
    pub(super) fn readable(
        &self,
        id: PartitionId,
        client_epoch: Option<LeaderEpoch>,
        may_follow: bool,
    ) -> Result<RefMut<'_, LocalReplica>, FetchError> {
        let not_led = || if self.is_down(id) { FetchError::Storage } else { FetchError::NotLeader };
        let Ok(replica) = RefMut::filter_map(self.table_mut(), |table| table.get_mut(id)) else {
            return Err(self.cx.image().partition(id).map_or(FetchError::UnknownPartition, |_| not_led()));
        };
        match client_epoch {
            Some(epoch) if epoch < replica.role.leader_epoch() => Err(FetchError::FencedLeaderEpoch),
            Some(epoch) if epoch > replica.role.leader_epoch() => Err(FetchError::UnknownLeaderEpoch),
            Some(_) | None if replica.role.serves() || may_follow && replica.role.leader().is_none() => Ok(replica),
            Some(_) | None => Err(not_led()),
        }
    }

    /// What a replica holds of a partition that has no leader in `leader_epoch`. Until the replica has reached that
    /// epoch, an earlier leader may still change its log.
    pub(super) fn log_in(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> ReplicaLog {
        match self.table().get(id) {
            _ if self.has_failed(id) => ReplicaLog::Failed,
            Some(replica) if replica.role.leader_epoch() == leader_epoch => {
                let (start, end_offset) = (replica.role.offsets().log_start().0, replica.role.offsets().log_end().0);
                let last_epoch = replica.log.epochs().epoch_at(end_offset - 1).filter(|_| start < end_offset);
                ReplicaLog::Open(LogEnd { last_epoch, end_offset })
            }
            Some(_) | None => ReplicaLog::Unknown,
        }
    }

    /// Wakes the leaders' timer: a produce has begun to wait, or a replica may lag.
    pub(super) fn wake_timer(&self) {
        self.timer.notify();
    }

    pub(super) async fn until_timer_is_wanted(&self) {
        self.timer.notified().await;
    }

    /// A log's tail may have grown or shrunk.
    pub(super) fn count_tail(&self, replica: &mut LocalReplica) {
        self.tails.borrow_mut().count(replica);
    }

    /// A flush cycle has ended for all its logs.
    pub(super) fn limit_tails(&self, table: &mut Table) {
        self.tails.borrow_mut().keep_within_budget(table);
        self.limit_indexes(table);
    }

    /// Shrinks the caches while the process is short of memory, and lets them grow again afterwards. Returns the growth
    /// of the tails and the read cache, in bytes.
    pub(super) fn on_memory_left(&self, memory: MemoryLeft) -> usize {
        let is_short = memory.is_short();
        let spare = |grown_bytes| memory.spare_bytes(grown_bytes, self.cx.shards);
        let tails = &mut *self.tails.borrow_mut();
        let taken = tails.budget.resize(spare(tails.budget.grown_bytes()), is_short);
        tails.keep_within_budget(&mut self.table_mut());
        let bytes_max = self.read_cache_bytes() / if is_short { 4 } else { 1 };
        self.read_cache.resize(bytes_max, spare(self.read_cache.grown_bytes()).saturating_sub_unsigned(taken));
        tails.budget.grown_bytes() + self.read_cache.grown_bytes()
    }

    pub(super) fn tail_bytes(&self) -> usize {
        self.tails.borrow().bytes()
    }
}
