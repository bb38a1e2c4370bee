//! The life of a share: its creation, what follows from each change, its memory and its end.
//!
//! *Invariants*: the queue changes only in [`Queues::update`], which first checks the leadership, and afterwards wakes
//! sessions and has the change stored. A share that has ended never changes again.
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
use super::reset::Mark;
use super::stock::Stock;
use super::store::Writer;
use crate::replicas::LocalReplica;

/// With its task, and [`LOCKS_MIN`] locks.
const SHARE_BYTES: usize = 6 << 10;
const SESSION_BYTES: usize = 192;
const LOCK_BYTES: usize = 64;
/// A share may have this many locks however full the budget is.
const LOCKS_MIN: usize = 16;
/// A session that has not fetched a partition for this long is forgotten there, but keeps its locks.
const IDLE: Duration = Duration::from_secs(30);
/// How long fetches get the error of a failed load, before one of them loads again.
const FAILURE_KEPT: Duration = Duration::from_millis(250);

pub(super) struct Share {
    pub(super) group_id: Arc<str>,
    pub(super) partition: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) state: RefCell<State>,
    /// Beats after each attempt to store, and at the end.
    pub(super) written: Pulse,
    pub(super) joined: Notify,
    /// That of the last call that has confirmed the state epoch.
    pub(super) confirmed: Cell<Mark>,
    /// Wakes the task that keeps the time.
    moved: Rc<Notify>,
    ended: Cell<Option<ShareError>>,
}

pub(super) struct State {
    /// `None` while the progress is loaded, as is `writer`.
    pub(super) queue: Option<Queue>,
    pub(super) writer: Option<Writer>,
    pub(super) line: Line<Rc<Notify>>,
    pub(super) stock: Option<Rc<Stock>>,
    /// Bounds an undecided start, so that `latest` skips nothing that arrives during the load. Until then it also keeps
    /// the share, because the first session may not stay that long.
    pub(super) start_max: Option<i64>,
    pub(super) config: ShareConfig,
    /// That of the image from which `config` comes.
    image_version: u64,
    /// The number of offsets that could be locked now.
    pub(super) available: usize,
    /// As counted in the shard's metric.
    locked: usize,
    timer: Monotonic,
    memory: Permit,
}

impl Share {
    /// Waits until the change with this number is stored, or the share has ended.
    pub(super) async fn stored(&self, change: u64) -> Result<(), ShareError> {
        let outcome = || if self.state.borrow().stored() >= change { Some(Ok(())) } else { self.ended.get().map(Err) };
        self.written.until(outcome).await
    }
}

impl State {
    pub(super) fn changes(&self) -> u64 {
        self.queue.as_ref().map_or(0, Queue::changes)
    }

    pub(super) fn isolation(&self) -> Isolation {
        isolation(self.config.reads_committed)
    }

    pub(super) fn allowance(&self, holder: Holder) -> usize {
        self.line.allowance(holder, self.available, self.config.locks_max)
    }

    fn stored(&self) -> u64 {
        self.writer.as_ref().map_or(0, Writer::stored)
    }

    fn is_unused(&self) -> bool {
        self.line.sessions() == 0 && self.locked == 0 && self.stored() >= self.changes() && self.start_max.is_none()
    }

    fn next_due(&self) -> Option<Monotonic> {
        let expiry = self.queue.as_ref().and_then(Queue::next_expiry);
        [expiry, self.line.next_call(), self.writer.as_ref().and_then(Writer::retry_at)].into_iter().flatten().min()
    }
}

impl Queues {
    /// The share of the current leader epoch.
    pub(super) fn find(&self, group_id: &str, id: PartitionId) -> Result<Option<Rc<Share>>, ShareError> {
        let leader_epoch = self.replicas.led(id, None)?.role.leader_epoch();
        let share = self.groups.borrow().get(group_id).and_then(|shares| shares.get(&id).cloned());
        Ok(share.filter(|share| share.leader_epoch == leader_epoch))
    }

    /// Notes a session's fetch in a share, which it creates if necessary.
    pub(super) fn join(
        self: &Rc<Self>,
        session: &ShareSession,
        id: PartitionId,
        records_max: Option<usize>,
    ) -> Result<Rc<Share>, ShareError> {
        let share = self.find(&session.group_id, id)?.map_or_else(|| self.create(&session.group_id, id), Ok)?;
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

    /// Brings the share up to date, changes it, and does what follows from both.
    pub(super) fn update<T>(
        self: &Rc<Self>,
        share: &Rc<Share>,
        change: impl FnOnce(&mut State) -> T,
    ) -> Result<T, ShareError> {
        share.ended.get().map_or(Ok(()), Err)?;
        let table = self.replicas.table();
        let leads = |it: &&LocalReplica| it.role.serves() && it.role.leader_epoch() == share.leader_epoch;
        let Some(replica) = table.get(share.partition).filter(leads) else {
            self.end(share, FetchError::NotLeader.into());
            return Err(FetchError::NotLeader.into());
        };
        let (now, state) = (self.cx.rt.now(), &mut *share.state.borrow_mut());
        self.advance(now, share, state, replica);
        self.call_sessions(now, state, replica);
        let outcome = change(state);
        self.account(share, state);
        self.call_sessions(now, state, replica);
        self.store_changes(now, share, state);
        if state.is_unused() || state.next_due().is_some_and(|due| due < state.timer) {
            share.moved.notify();
        }
        Ok(outcome)
    }

    /// Ends the locks, and answers all that wait. The next fetch creates a new share, unless this one has failed to load.
    pub(super) fn end(&self, share: &Rc<Share>, why: ShareError) {
        share.ended.set(share.ended.get().or(Some(why)));
        let state = &mut *share.state.borrow_mut();
        if state.queue.take().is_some() {
            self.remove(share);
        }
        std::mem::take(&mut state.line).into_waiting().for_each(|waker| waker.notify());
        self.account(share, state);
        share.written.beat();
        share.moved.notify();
    }

    pub(super) fn create(
        self: &Rc<Self>,
        group_id: &Arc<str>,
        partition: PartitionId,
    ) -> Result<Rc<Share>, ShareError> {
        let (image, replica) = (self.cx.image(), self.replicas.led(partition, None)?);
        let config = self.cx.config.broker.share_config(image.group_configs(group_id));
        // The high watermark of a new leader may lag.
        let end_offset = replica.role.offsets().log_end().0;
        let state = State {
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
            available: 0,
            locked: 0,
            timer: Monotonic(0),
            memory: self.take_memory(share_bytes(group_id))?,
        };
        let share = Rc::new(Share {
            group_id: group_id.clone(),
            partition,
            leader_epoch: replica.role.leader_epoch(),
            state: RefCell::new(state),
            written: Pulse::default(),
            joined: Notify::default(),
            confirmed: Cell::default(),
            moved: Rc::default(),
            ended: Cell::new(None),
        });
        drop(replica);
        self.groups.borrow_mut().entry(group_id.clone()).or_default().insert(partition, share.clone());
        self.cx.rt.spawn(self.clone().run(share.clone()));
        Ok(share)
    }

    async fn run(self: Rc<Self>, share: Rc<Share>) {
        let work = or(self.keep_time(&share), self.admit_sessions(&share));
        let outcome = self.replicas.watching(share.partition, share.moved.clone(), work).await;
        self.end(&share, outcome.err().unwrap_or(ShareError::NotHeld));
        if outcome.is_err() {
            self.cx.rt.sleep(FAILURE_KEPT).await;
        }
        self.remove(&share);
        share.state.borrow_mut().memory.resize(0);
        self.cx.metrics.queue_memory.set_size(self.memory.used());
    }

    /// Returns when the share is unused, or has ended.
    async fn keep_time(self: &Rc<Self>, share: &Rc<Share>) -> Result<(), ShareError> {
        let created = self.cx.rt.now();
        loop {
            let now = self.cx.rt.now();
            self.update(share, |state| {
                state.line.forget_idle(now.before(IDLE));
                // Without a session, the share does not wait for its coordinator for ever.
                state.start_max.take_if(|_| state.line.sessions() == 0 && now.since(created) >= IDLE);
            })?;
            if share.state.borrow().is_unused() {
                return Ok(());
            }
            let timer = share.state.borrow().next_due().into_iter().fold(now.after(IDLE), Monotonic::min);
            share.state.borrow_mut().timer = timer;
            or(share.moved.notified(), self.cx.rt.sleep_until(timer)).await;
        }
    }

    fn remove(&self, share: &Rc<Share>) {
        let groups = &mut *self.groups.borrow_mut();
        let Some(shares) = groups.get_mut(&share.group_id) else { return };
        if shares.get(&share.partition).is_some_and(|listed| Rc::ptr_eq(listed, share)) {
            shares.remove(&share.partition);
        }
        if shares.is_empty() {
            groups.remove(&share.group_id);
        }
    }

    fn advance(&self, now: Monotonic, share: &Share, state: &mut State, replica: &LocalReplica) {
        let image = self.cx.view.borrow_image();
        if std::mem::replace(&mut state.image_version, image.version()) != image.version() {
            state.config = self.cx.config.broker.share_config(image.group_configs(&share.group_id));
        }
        let Some(queue) = &mut state.queue else { return };
        let locks_max = state.config.locks_max.min(groups::UNFINISHED_RANGES_MAX);
        queue.advance(now, replica.start_offset(), ShareConfig { locks_max, ..state.config });
    }

    fn call_sessions(&self, now: Monotonic, state: &mut State, replica: &LocalReplica) {
        let is_loading =
            |offset| replica.is_only_in_store(offset) && self.replicas.remote.is_pending(replica.id, offset);
        let queue = state.queue.as_ref().filter(|queue| !queue.next_offset().is_some_and(is_loading));
        let available = queue.map_or(0, |it| it.available(self.replicas.readable_end(replica, state.isolation())));
        // The last quarter of the budget is for new shares and sessions.
        let affordable = self.memory.left().saturating_sub(self.memory.total() / 4) / LOCK_BYTES;
        state.available = available.min(affordable.max(LOCKS_MIN.saturating_sub(state.locked)));
        state.line.call(now, state.available, state.config.locks_max, |waker| waker.notify());
    }

    /// Updates the memory and the metrics.
    fn account(&self, share: &Share, state: &mut State) {
        let (metrics, queue) = (&self.cx.metrics, state.queue.as_ref());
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

pub(super) fn ranges_bytes(ranges: usize) -> usize {
    ranges.saturating_sub(LOCKS_MIN) * LOCK_BYTES
}

/// Calls to the coordinator copy the id.
fn share_bytes(group_id: &str) -> usize {
    SHARE_BYTES + 3 * group_id.len()
}
