//! The life of a share-partition: its creation, what follows from each change, its memory and its end.
//!
//! *Invariants*: the queue changes only in [`Queues::update`], which first checks the leadership, and afterwards wakes
//! sessions and has the change stored. A share-partition that has ended never changes again.
//! *Why* each locked record is charged as a range of its own: acknowledgements split ranges, and cannot be refused.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::or;
use mesh::message::{FetchError, Isolation, ShareError, ShareSession};
use metrics::QueueCounts;
use model::share::ShareConfig;
use model::{LeaderEpoch, Monotonic, PartitionId};
use queues::{Holder, Line, Queue, Tally};
use runtime::local::{Notify, Permit, Pulse};

use super::Queues;
use super::reset::EndOffsets;
use super::stock::BatchStock;
use super::store::ProgressWriter;
use crate::replicas::LocalReplica;

/// The memory that a share-partition is charged for itself, its task and [`LOCKS_MIN`] locks.
const SHARE_BYTES: usize = 6 << 10;
const SESSION_BYTES: usize = 192;
const LOCK_BYTES: usize = 64;
/// A share-partition may lock this many records however full the memory budget is.
const LOCKS_MIN: usize = 16;
/// A session that has not fetched a partition for this long is forgotten there, but keeps its locks.
const SESSION_IDLE_MAX: Duration = Duration::from_secs(30);
/// How long fetches get the error of a failed load, before one of them loads again.
const FAILURE_KEPT: Duration = Duration::from_millis(250);

/// One share group's state in one partition, for one leader epoch.
pub(super) struct SharePartition {
    pub(super) group_id: Arc<str>,
    pub(super) partition: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) state: RefCell<SharePartitionState>,
    /// Signals the end of each attempt to store the progress, and the end of the share-partition.
    pub(super) written: Pulse,
    /// Notified when a new session has joined, so that the progress is loaded or checked for it.
    pub(super) joined: Notify,
    /// The end offsets from just before the last call in which the coordinator confirmed that the group was not reset.
    pub(super) ends_before_reset_check: Cell<EndOffsets>,
    /// Wakes the task that runs the share-partition's timers.
    moved: Rc<Notify>,
    /// Why the share-partition has ended, once it has.
    ended: Cell<Option<ShareError>>,
}

/// The part of a share-partition that fetches and acknowledgements change.
pub(super) struct SharePartitionState {
    /// The locks and delivery counts. This and `writer` are `None` until the progress has been loaded.
    pub(super) queue: Option<Queue>,
    pub(super) writer: Option<ProgressWriter>,
    /// The sessions that fetch from the partition, in the order in which they get records.
    pub(super) line: Line<Rc<Notify>>,
    /// The batches of the last read, kept for the next fetches.
    pub(super) stock: Option<Rc<BatchStock>>,
    /// The log's end when the share-partition was created. A group without a stored start begins no later than here, so
    /// that `latest` skips no record that arrives during the load. While this is set, the share-partition stays even
    /// without sessions, because its first session may leave before the load ends.
    pub(super) start_max: Option<i64>,
    pub(super) config: ShareConfig,
    /// The version of the metadata from which `config` was read.
    image_version: u64,
    /// The number of offsets that could be locked now.
    pub(super) lockable_offsets: usize,
    /// The number of locked records that the shard's metric has counted for this share-partition.
    locked: usize,
    /// When the share-partition's timer fires next.
    timer: Monotonic,
    memory: Permit,
}

impl SharePartition {
    /// Waits until the queue's change with this number is stored, or the share-partition has ended.
    pub(super) async fn stored(&self, change: u64) -> Result<(), ShareError> {
        let outcome = || if self.state.borrow().stored() >= change { Some(Ok(())) } else { self.ended.get().map(Err) };
        self.written.until(outcome).await
    }
}

impl SharePartitionState {
    pub(super) fn changes(&self) -> u64 {
        self.queue.as_ref().map_or(0, Queue::changes)
    }

    pub(super) fn isolation(&self) -> Isolation {
        isolation(self.config.reads_committed)
    }

    pub(super) fn allowance(&self, holder: Holder) -> usize {
        self.line.allowance(holder, self.lockable_offsets, self.config.locks_max)
    }

    fn stored(&self) -> u64 {
        self.writer.as_ref().map_or(0, ProgressWriter::stored)
    }

    fn is_unused(&self) -> bool {
        self.line.sessions() == 0 && self.locked == 0 && self.stored() >= self.changes() && self.start_max.is_none()
    }

    fn next_due(&self) -> Option<Monotonic> {
        let expiry = self.queue.as_ref().and_then(Queue::next_expiry);
        [expiry, self.line.next_call(), self.writer.as_ref().and_then(ProgressWriter::retry_at)]
            .into_iter()
            .flatten()
            .min()
    }
}

impl Queues {
    /// Returns the group's share-partition for the current leader epoch, if there is one.
    pub(super) fn find_share_partition(
        &self,
        group_id: &str,
        id: PartitionId,
    ) -> Result<Option<Rc<SharePartition>>, ShareError> {
        let leader_epoch = self.replicas.led(id, None)?.role.leader_epoch();
        let share = self.groups.borrow().get(group_id).and_then(|shares| shares.get(&id).cloned());
        Ok(share.filter(|share| share.leader_epoch == leader_epoch))
    }

    /// Notes a session's fetch in the group's share-partition, which is created if necessary.
    pub(super) fn join(
        self: &Rc<Self>,
        session: &ShareSession,
        id: PartitionId,
        records_max: Option<usize>,
    ) -> Result<Rc<SharePartition>, ShareError> {
        let share =
            self.find_share_partition(&session.group_id, id)?.map_or_else(|| self.create(&session.group_id, id), Ok)?;
        share.ended.get().map_or(Ok(()), Err)?;
        let state = &mut *share.state.borrow_mut();
        if !state.line.has(session.holder) {
            drop(self.take_memory(SESSION_BYTES)?);
            state.memory.resize(state.memory.bytes() + SESSION_BYTES);
            share.joined.notify();
        }
        state.line.join(self.cx.rt.now(), session.holder, records_max);
        Ok(share.clone())
    }

    /// Applies `change` to a share-partition whose leadership still holds. Expired locks are released first. Afterwards
    /// this wakes the sessions that can get records, and has the changes stored.
    pub(super) fn update<T>(
        self: &Rc<Self>,
        share: &Rc<SharePartition>,
        change: impl FnOnce(&mut SharePartitionState) -> T,
    ) -> Result<T, ShareError> {
        share.ended.get().map_or(Ok(()), Err)?;
        let replica = self.replicas.serving(share.partition);
        let Some(replica) = replica.as_deref().filter(|it| it.role.leader_epoch() == share.leader_epoch) else {
            self.end_share_partition(share, FetchError::NotLeader.into());
            return Err(FetchError::NotLeader.into());
        };
        let now = self.cx.rt.now();
        let state = &mut *share.state.borrow_mut();
        self.refresh_queue(now, share, state, replica);
        self.wake_waiting_sessions(now, state, replica);
        let outcome = change(state);
        self.update_memory_and_metrics(share, state);
        self.wake_waiting_sessions(now, state, replica);
        self.store_changes(now, share, state);
        if state.is_unused() || state.next_due().is_some_and(|due| due < state.timer) {
            share.moved.notify();
        }
        Ok(outcome)
    }

    /// Ends a share-partition: drops its locks, and answers all calls that wait for it. The next fetch creates a new
    /// one. But if loading the progress has failed, fetches first get that error for [`FAILURE_KEPT`].
    pub(super) fn end_share_partition(&self, share: &Rc<SharePartition>, why: ShareError) {
        share.ended.set(share.ended.get().or(Some(why)));
        let state = &mut *share.state.borrow_mut();
        if state.queue.take().is_some() {
            self.remove_share_partition(share);
        }
        std::mem::take(&mut state.line).into_waiting().for_each(|waker| waker.notify());
        self.update_memory_and_metrics(share, state);
        share.written.beat();
        share.moved.notify();
    }

    pub(super) fn create(
        self: &Rc<Self>,
        group_id: &Arc<str>,
        partition: PartitionId,
    ) -> Result<Rc<SharePartition>, ShareError> {
        let image = self.cx.image();
        let replica = self.replicas.led(partition, None)?;
        let config = self.cx.config.broker.share_config(image.group_configs(group_id));
        // The high watermark of a new leader may lag.
        let end_offset = replica.role.offsets().log_end().0;
        let state = SharePartitionState {
            queue: None,
            writer: None,
            line: Line::default(),
            stock: None,
            start_max: Some(if config.reads_committed {
                replica.log.last_stable_offset(end_offset)
            } else {
                end_offset
            }),
            config,
            image_version: image.version(),
            lockable_offsets: 0,
            locked: 0,
            timer: Monotonic(0),
            memory: self.take_memory(share_bytes(group_id))?,
        };
        let share = Rc::new(SharePartition {
            group_id: group_id.clone(),
            partition,
            leader_epoch: replica.role.leader_epoch(),
            state: RefCell::new(state),
            written: Pulse::default(),
            joined: Notify::default(),
            ends_before_reset_check: Cell::default(),
            moved: Rc::default(),
            ended: Cell::new(None),
        });
        drop(replica);
        self.groups.borrow_mut().entry(group_id.clone()).or_default().insert(partition, share.clone());
        self.cx.rt.spawn(self.clone().run(share.clone()));
        Ok(share)
    }

    async fn run(self: Rc<Self>, share: Rc<SharePartition>) {
        let work = or(self.run_timers(&share), self.load_and_admit_sessions(&share));
        let outcome = self.replicas.with_offset_watch(share.partition, share.moved.clone(), work).await;
        self.end_share_partition(&share, outcome.err().unwrap_or(ShareError::NotHeld));
        if outcome.is_err() {
            self.cx.rt.sleep(FAILURE_KEPT).await;
        }
        self.remove_share_partition(&share);
        share.state.borrow_mut().memory.resize(0);
        self.cx.metrics.queue_memory.set_size(self.memory.used());
    }

    /// Runs the timers of a share-partition. Returns when it is unused, or has ended.
    async fn run_timers(self: &Rc<Self>, share: &Rc<SharePartition>) -> Result<(), ShareError> {
        let created = self.cx.rt.now();
        loop {
            let now = self.cx.rt.now();
            self.update(share, |state| {
                state.line.forget_idle(now.before(SESSION_IDLE_MAX));
                // Let a share-partition end that has no sessions and is still waiting for its progress to load after
                // `SESSION_IDLE_MAX`. Only `start_max` keeps it from counting as unused.
                state.start_max.take_if(|_| state.line.sessions() == 0 && now.since(created) >= SESSION_IDLE_MAX);
            })?;
            if share.state.borrow().is_unused() {
                return Ok(());
            }
            let timer = share.state.borrow().next_due().into_iter().fold(now.after(SESSION_IDLE_MAX), Monotonic::min);
            share.state.borrow_mut().timer = timer;
            or(share.moved.notified(), self.cx.rt.sleep_until(timer)).await;
        }
    }

    fn remove_share_partition(&self, share: &Rc<SharePartition>) {
        let groups = &mut *self.groups.borrow_mut();
        let Some(shares) = groups.get_mut(&share.group_id) else { return };
        if shares.get(&share.partition).is_some_and(|listed| Rc::ptr_eq(listed, share)) {
            shares.remove(&share.partition);
        }
        if shares.is_empty() {
            groups.remove(&share.group_id);
        }
    }

    /// Brings the queue up to date with the time, the log start and the group's config.
    fn refresh_queue(
        &self,
        now: Monotonic,
        share: &SharePartition,
        state: &mut SharePartitionState,
        replica: &LocalReplica,
    ) {
        let image = self.cx.view.borrow_image();
        if std::mem::replace(&mut state.image_version, image.version()) != image.version() {
            state.config = self.cx.config.broker.share_config(image.group_configs(&share.group_id));
        }
        let Some(queue) = &mut state.queue else { return };
        let locks_max = state.config.locks_max.min(groups::UNFINISHED_RANGES_MAX);
        queue.advance(now, replica.start_offset(), ShareConfig { locks_max, ..state.config });
    }

    /// Counts the records that could be locked now, and wakes the waiting sessions that get them.
    fn wake_waiting_sessions(&self, now: Monotonic, state: &mut SharePartitionState, replica: &LocalReplica) {
        let is_loading =
            |offset| replica.is_only_in_store(offset) && self.replicas.remote.is_pending(replica.id, offset);
        let queue = state.queue.as_ref().filter(|queue| !queue.next_offset().is_some_and(is_loading));
        let available = queue.map_or(0, |it| it.available(replica.readable_end(state.isolation())));
        // New locks may not use the last quarter of the memory budget, which is kept for new share-partitions and
        // sessions. Even so, each share-partition may always hold `LOCKS_MIN` locks, whose memory it was charged at its
        // creation.
        let affordable = self.memory.left().saturating_sub(self.memory.total() / 4) / LOCK_BYTES;
        state.lockable_offsets = available.min(affordable.max(LOCKS_MIN.saturating_sub(state.locked)));
        state.line.call(now, state.lockable_offsets, state.config.locks_max, |waker| waker.notify());
    }

    /// Updates the share-partition's charge in the memory budget, and the metrics of its locks and outcomes.
    fn update_memory_and_metrics(&self, share: &SharePartition, state: &mut SharePartitionState) {
        let metrics = &self.cx.metrics;
        let queue = state.queue.as_ref();
        state.stock.take_if(|stock| queue.is_none_or(|queue| !stock.offsets.contains(&queue.end_offset())));
        state.memory.resize(
            share_bytes(&share.group_id)
                + state.line.sessions() * SESSION_BYTES
                + ranges_bytes(queue.map_or(0, Queue::spans_max))
                + state.stock.as_ref().map_or(0, |stock| stock.held_bytes),
        );
        metrics.queue_memory.set_size(self.memory.used());
        let locked = queue.map_or(0, Queue::locked);
        let Tally { accepted, rejected, expired, given_up } =
            state.queue.as_mut().map(Queue::take_tally).unwrap_or_default();
        let change = QueueCounts {
            locked: locked as i64 - std::mem::replace(&mut state.locked, locked) as i64,
            accepted: accepted as i64,
            rejected: rejected as i64,
            expired: expired as i64,
            given_up: given_up.iter().map(|offsets| offsets.end - offsets.start).sum(),
        };
        self.counts.borrow_mut().add(self.cx.rt.now(), &share.group_id, share.partition.topic_id, change);
        metrics.share_locks.add(change.locked);
        metrics.share_accepted.add(accepted as u64);
        metrics.share_rejected.add(rejected as u64);
        metrics.share_expired.add(expired as u64);
        for offsets in given_up {
            metrics.share_given_up.add(offsets.end.abs_diff(offsets.start));
            if let Some(left_out) = self.given_up_lines.admit(self.cx.rt.now()) {
                tracing::warn!(
                    "{}: share group {:?} gives up the offsets {} to {}, which no consumer has accepted within \
                     the limit of {} deliveries. The records stay in the topic{left_out}",
                    self.cx.name_of(share.partition),
                    share.group_id,
                    offsets.start,
                    offsets.end - 1,
                    state.config.delivery_limit
                );
            }
        }
    }

    pub(super) fn take_memory(&self, bytes: usize) -> Result<Permit, ShareError> {
        self.memory.try_acquire(bytes).ok_or_else(|| {
            let what = format!(
                "a share consumer is refused a partition: the memory budget \"queues\" of {} bytes is full. Use fewer \
                 share groups, or give the broker more memory",
                self.memory.total()
            );
            self.cx.budgets.on_refused("queues", what);
            ShareError::OverBudget
        })
    }
}

pub(super) fn isolation(reads_committed: bool) -> Isolation {
    if reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

/// The memory for this many ranges of unfinished offsets, beyond those that [`SHARE_BYTES`] covers.
pub(super) fn ranges_bytes(ranges: usize) -> usize {
    ranges.saturating_sub(LOCKS_MIN) * LOCK_BYTES
}

/// The fixed memory of a share-partition. The group's id counts three times, because calls to the coordinator copy it.
fn share_bytes(group_id: &str) -> usize {
    SHARE_BYTES + 3 * group_id.len()
}
