//! The replicas of a shard, and the requests that wait for them.
//!
//! [`Replicas`] owns the table of open replicas and the parts in its fields, each of which has private state. Its own
//! methods are those that span several of these. Four more types in this module are built on it, and belong to their
//! users: [`FetchSubscriptions`], [`FullDiskRemedies`], and the tasks [`FailureReporter`] and [`RetryComparer`].
//!
//! *Who may borrow the table* with [`Replicas::table`], [`Replicas::table_mut`] and [`Replicas::update`]: the parts
//! that drive replicas, which are `assign`, `lead`, `follow` and `logs`, because they change roles and logs, often many in
//! one step; and `reads`, which serves fetches from leaders and followers alike. The coordinators, `queues` and `tiering`
//! ask `Replicas` about single partitions. `repair`, `scrub` and `housekeeping` ask `logs`. (Rust cannot limit a method to
//! some sibling modules, so the compiler does not check this rule.)
//!
//! *Invariants*: the table is borrowed briefly, and never across an await. Offsets are assigned only in `produce`. Only
//! the crate `replication` decides when a record is acknowledged: every input to a leader goes through
//! [`Replicas::update`], which executes the effects.
//! *Not here*: waiting for a disk or a socket. Work that needs such a wait is queued for the parts above: dirty logs in
//! their `LogDir`, frames in `streams`, and requests in outboxes.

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
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use ::metrics::PartitionMetrics;
use mesh::message::FetchError;
use metadata::controller::{LogEnd, ReplicaLog, TierCommit};
use model::{IsrProposal, LeaderEpoch, PartitionId};
use replication::{Effects, Leader};
use runtime::local::{Notify, OneshotSender};
use storage::log::ReadError;

use super::context::Context;
use super::outbox::Outbox;
use super::remote::Remote;

pub(super) use damage::Missing;
pub(super) use failures::FailureReporter;
pub(super) use produce::{EnlistRequest, ReplicationWaitPurpose, RetryComparer};
pub(super) use readers::FollowerReaders;
pub(super) use replica::{BeginOffset, Following, Leading, LocalReplica, PlannedRead, Role, SessionRetryBackoff};
pub(super) use space::FullDiskRemedies;
pub(super) use state::TruncationStage;
pub(super) use steps::{LeaderTiering, TierStep};
pub(super) use subscriptions::FetchSubscriptions;
pub(super) use table::Table;
pub(super) use tiers::continues;
pub(super) use transactions::EnlistGuard;
pub(super) use watch::OffsetWaiter;

/// All replicas on one shard, open or not.
pub(crate) struct Replicas {
    cx: Rc<Context>,
    table: RefCell<Table>,
    pub(super) states: Rc<state::ReplicaStates>,
    failures: failures::FailuresToReport,
    pub(super) damage: damage::DamagedLogs,
    pub(super) produces: produce::Produces,
    offset_waiters: watch::OffsetWaiters,
    pub(super) log_memory: log_memory::LogMemory,
    pub(super) remote: Remote,
    /// Changes of tiers for the controller, each with the task that waits for its answer.
    tier_commits: Outbox<(TierCommit, OneshotSender<bool>)>,
    /// The list of effects that every update reuses, so that a produce need not allocate one.
    effects: Cell<Effects>,
    /// Whether the list of partitions in the shard's metrics must be rebuilt.
    is_metrics_list_outdated: Cell<bool>,
    /// Wakes the leaders' timer. Notify it when a produce has begun to wait, or when a follower may lag.
    pub(super) leader_timer_wake_up: Notify,
    /// ISR changes for the controller.
    pub(super) proposals: Outbox<IsrProposal>,
    /// Notified when this shard may have begun or stopped leading partitions.
    pub(super) leaderships_changed: Notify,
}

impl Replicas {
    pub(super) fn new(cx: Rc<Context>) -> Replicas {
        let states = Rc::new(state::ReplicaStates::new(cx.clone()));
        let log_memory = log_memory::LogMemory::new(cx.clone());
        Replicas {
            table: RefCell::default(),
            produces: produce::Produces::new(cx.clone(), states.clone()),
            states,
            failures: Default::default(),
            damage: Default::default(),
            offset_waiters: Default::default(),
            remote: Remote::new(cx.clone(), log_memory.remote_store_bytes_max()),
            tier_commits: Outbox::default(),
            log_memory,
            effects: Cell::default(),
            is_metrics_list_outdated: Cell::new(false),
            leader_timer_wake_up: Notify::default(),
            proposals: Outbox::default(),
            leaderships_changed: Notify::default(),
            cx,
        }
    }

    /// Borrows the table of open replicas. The header of this module says which parts of the shard may do so.
    pub(super) fn table(&self) -> Ref<'_, Table> {
        self.table.borrow()
    }

    /// Borrows the table for a change that has no replication effects. Other changes need [`Replicas::update`].
    pub(super) fn table_mut(&self) -> RefMut<'_, Table> {
        self.table.borrow_mut()
    }

    /// Adds a replica whose log has just been opened to the table.
    pub(super) fn insert(&self, mut replica: LocalReplica) {
        replica.tier = self.cx.view.borrow_image().tier(replica.id).cloned();
        self.table_mut().insert(replica);
        self.log_memory.limit_indexes(&mut self.table_mut());
        self.on_list_changed();
    }

    /// Takes a replica out of the table. The caller ends its role.
    pub(super) fn remove(&self, id: PartitionId) -> Option<LocalReplica> {
        let mut replica = self.table_mut().remove(id)?;
        self.log_memory.subtract_tail_memory(&mut replica);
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
        let not_led = || if self.states.is_down(id) { FetchError::Storage } else { FetchError::NotLeader };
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

    /// Describes this broker's log of a partition that has no leader in `leader_epoch`, for an election. The answer is
    /// `Unknown` until the replica has reached that epoch, because an earlier leader may still change its log.
    pub(super) fn log_in(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> ReplicaLog {
        match self.table().get(id) {
            _ if self.states.has_failed(id) => ReplicaLog::Failed,
            Some(replica) if replica.role.leader_epoch() == leader_epoch => {
                let start = replica.role.offsets().log_start().0;
                let end_offset = replica.role.offsets().log_end().0;
                let last_epoch = replica.log.epochs().epoch_at(end_offset - 1).filter(|_| start < end_offset);
                ReplicaLog::Open(LogEnd { last_epoch, end_offset })
            }
            Some(_) | None => ReplicaLog::Unknown,
        }
    }

    pub(super) fn is_open(&self, id: PartitionId) -> bool {
        self.table().get(id).is_some()
    }

    pub(super) fn metrics_of(&self, id: PartitionId) -> Option<Arc<PartitionMetrics>> {
        self.table().get(id).map(|replica| replica.metrics.clone())
    }

    /// Returns the replica for reading if this shard leads the partition and serves clients. Unlike [`Replicas::led`],
    /// this does not mark the replica as changed.
    pub(super) fn serving(&self, id: PartitionId) -> Option<Ref<'_, LocalReplica>> {
        Ref::filter_map(self.table(), |table| table.get(id).filter(|replica| replica.role.serves())).ok()
    }

    /// Returns the partition's leader if this shard leads it in `leader_epoch`, whether or not it serves clients.
    pub(super) fn leader_in_epoch(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> Option<Ref<'_, Leader>> {
        Ref::filter_map(self.table(), |table| table.leader_in_epoch(id, leader_epoch)).ok()
    }

    /// Whether this shard leads any partition that another in-sync replica could take over.
    pub(super) fn has_replaceable_leader(&self) -> bool {
        let has_successor = |leader: &Leader| leader.replica_status().isr_size() > 1;
        self.table().iter().filter_map(|replica| replica.role.leader()).any(has_successor)
    }

    /// Plans a read of those `offsets` that a led partition has not deleted, whether they are committed or not. Returns
    /// the read's first offset with the read, or `None` if no offset is left.
    pub(super) fn plan_uncommitted_read(
        &self,
        id: PartitionId,
        offsets: Range<i64>,
        bytes_max: usize,
    ) -> Result<Option<(i64, PlannedRead)>, ReadError> {
        let table = &mut *self.table_mut();
        let replica = table.get_mut(id).expect("it is led here");
        let start_offset = offsets.start.max(replica.log.offsets().log_start_offset);
        if start_offset >= offsets.end {
            return Ok(None);
        }
        Ok(Some((start_offset, replica.plan_read(start_offset..offsets.end, bytes_max, true)?)))
    }
}
