//! Shares a drive between the shards, and keeps its queue short: an acknowledgement waits behind all that is in it.
//!
//! *Which core*: all shards share a [`Drive`], each through its own [`DriveShare`].
//! *Invariants*: a flush cycle waits neither for the budget nor for the lock. The holder of an admitted [`Claim`] waits
//! for no other claim, and for no client: a future with a claim is polled until it ends or is dropped.
//! *Not here*: how much the drive takes (`gauge`), whose turn it is (`budget`), sharing a shard's processor (its pacer).
//! *Why* a lock: background work takes it a few times for each operation, which costs less than a message would.

mod budget;
mod gauge;

use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use model::{Monotonic, ShardId};

pub use budget::Lane;
use budget::{Budget, Ticket};
use gauge::Gauge;

/// The least that an operation costs. Drives limit their operations as well as their bytes.
pub const OPERATION_BYTES: usize = 32 << 10;

/// The device of a file system.
pub struct Drive {
    state: Mutex<State>,
    /// The gauge has seen a fast cycle in the period that ends at this time, and needs no further ones.
    fast_until_ns: AtomicU64,
    /// A copy of [`Gauge::cycle_interval`].
    cycle_interval_ns: AtomicU64,
    interval_end_ns: AtomicU64,
}

struct State {
    gauge: Gauge,
    budget: Budget,
}

impl Drive {
    pub fn new(shards: usize) -> Arc<Drive> {
        Arc::new(Drive {
            state: Mutex::new(State { gauge: Gauge::new(shards), budget: Budget::default() }),
            fast_until_ns: AtomicU64::new(0),
            cycle_interval_ns: AtomicU64::new(0),
            interval_end_ns: AtomicU64::new(0),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows up on a change: adjusts the limits if that is due, and wakes the claims that fit now.
    fn settle(&self, mut state: MutexGuard<'_, State>) {
        let State { gauge, budget } = &mut *state;
        if gauge.is_due() {
            gauge.adjust(budget.take_demand());
            self.cycle_interval_ns.store(gauge.cycle_interval().as_nanos() as u64, Relaxed);
        }
        let admitted = budget.admit(gauge.budget_bytes());
        drop(state);
        admitted.into_iter().for_each(Waker::wake);
    }
}

/// A shard's access to a drive. Cheap to clone. The default limits nothing, and serves code outside a shard.
#[derive(Clone, Default)]
pub struct DriveShare(Option<Rc<User>>);

struct User {
    drive: Arc<Drive>,
    shard: ShardId,
    clock: Box<dyn Fn() -> Monotonic>,
    /// The number of calls of [`DriveShare::count_delayed`].
    round: Cell<u64>,
    /// The unfinished claims of this round, and those of earlier rounds.
    new_claims: Cell<usize>,
    delayed_claims: Cell<usize>,
}

impl fmt::Debug for DriveShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DriveShare")
    }
}

impl DriveShare {
    pub fn new(drive: Arc<Drive>, shard: ShardId, clock: impl Fn() -> Monotonic + 'static) -> DriveShare {
        DriveShare(Some(Rc::new(User {
            drive,
            shard,
            clock: Box::new(clock),
            round: 0.into(),
            new_claims: 0.into(),
            delayed_claims: 0.into(),
        })))
    }

    /// Queues background work that moves this many bytes.
    pub fn claim(&self, lane: Lane, bytes: usize) -> Claim {
        let Some(user) = &self.0 else { return Claim::default() };
        let mut state = user.drive.lock();
        let ticket = state.budget.queue(user.shard, lane, bytes.max(OPERATION_BYTES));
        user.drive.settle(state);
        user.new_claims.update(|count| count + 1);
        Claim(Some(Queued { user: Rc::clone(user), ticket, round: user.round.get() }))
    }

    /// The number of unfinished claims that are older than the last call.
    pub fn count_delayed(&self) -> usize {
        let Some(user) = &self.0 else { return 0 };
        user.round.update(|round| round + 1);
        user.delayed_claims.replace(user.delayed_claims.get() + user.new_claims.take())
    }

    /// A flush cycle begins. If the drive is short of operations, returns when the shard's next one may begin. All shards
    /// get the same time, because a request waits for the last of its shards.
    pub fn on_cycle_begun(&self, now: Monotonic) -> Option<Monotonic> {
        let drive = &self.0.as_ref()?.drive;
        let interval_ns = Some(drive.cycle_interval_ns.load(Relaxed)).filter(|ns| *ns > 0)?;
        let next_ns = now.0 + interval_ns;
        let moved = drive.interval_end_ns.fetch_update(Relaxed, Relaxed, |end| (end <= now.0).then_some(next_ns));
        Some(Monotonic(moved.err().unwrap_or(next_ns)))
    }

    /// The writes of a flush cycle have completed. Its flush does not count, because the shards share those.
    pub fn on_cycle_written(&self, now: Monotonic, time: Duration, bytes: usize) {
        let Some(User { drive, .. }) = self.0.as_deref() else { return };
        let is_fast = time < gauge::CYCLE_DELAY_MAX;
        if is_fast && now.0 < drive.fast_until_ns.load(Relaxed) {
            return;
        }
        let Ok(mut state) = drive.state.try_lock() else { return };
        state.gauge.on_cycle(now, time, bytes);
        if is_fast {
            drive.fast_until_ns.store(state.gauge.period_end().0, Relaxed);
        }
        drive.settle(state);
    }

    /// The shard has stopped. Its tasks may never run again, so the other shards must not wait for their claims.
    pub fn leave(&self) {
        let Some(user) = &self.0 else { return };
        let mut state = user.drive.lock();
        let abandoned = state.budget.remove_shard(user.shard);
        user.drive.settle(state);
        // Dropping a waker may drop its task, whose claims take the lock.
        drop(abandoned);
    }
}

/// A place in the queue for a drive's budget, and then a part of that budget. Dropping the claim gives up either. The
/// default is admitted at once.
#[derive(Default)]
#[must_use]
pub struct Claim(Option<Queued>);

struct Queued {
    user: Rc<User>,
    ticket: Ticket,
    round: u64,
}

impl Claim {
    /// Ready once the work may begin.
    pub fn poll_admitted(&self, waker: &Waker) -> Poll<()> {
        self.0
            .as_ref()
            .map_or(Poll::Ready(()), |Queued { user, ticket, .. }| user.drive.lock().budget.poll(*ticket, waker))
    }

    pub async fn admitted(&self) {
        poll_fn(|context| self.poll_admitted(context.waker())).await;
    }

    /// Does the work once it is admitted.
    pub async fn run<T>(self, work: impl Future<Output = T>) -> T {
        let Some(Queued { user, .. }) = &self.0 else { return work.await };
        self.admitted().await;
        let begun = (user.clock)();
        let output = work.await;
        let now = (user.clock)();
        user.drive.lock().gauge.on_work(now, now.since(begun));
        output
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let Some(Queued { user, ticket, round }) = &self.0 else { return };
        let claims = if *round == user.round.get() { &user.new_claims } else { &user.delayed_claims };
        claims.update(|count| count - 1);
        let mut state = user.drive.lock();
        state.budget.remove(*ticket);
        user.drive.settle(state);
    }
}
