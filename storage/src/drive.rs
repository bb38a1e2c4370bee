//! Shares a drive between the shards, and keeps the drive's queue short, because the write for a produce request waits
//! behind everything in that queue. Background work must first get a [`Claim`] on a budget of bytes in flight.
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

/// Every read or write counts as at least this many bytes, because drives limit operations as well as bytes per second.
pub const OPERATION_BYTES: usize = 32 << 10;

/// The limits on background work and on flush cycles for the device of one file system. All shards share them.
pub struct Drive {
    state: Mutex<State>,
    /// Until this time, fast flush cycles are not reported to the gauge, which spares them the lock. The gauge has
    /// already seen one in its current period.
    fast_until_ns: AtomicU64,
    /// A copy of [`Gauge::cycle_interval`], which flush cycles read without the lock.
    cycle_interval_ns: AtomicU64,
    /// When the current interval ends, and each shard may begin its next flush cycle.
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

    /// Adjusts the limits if the gauge's period is over, admits the claims that fit the budget now, and releases the
    /// lock. Call this after every change of the state.
    fn adjust_and_admit(&self, mut state: MutexGuard<'_, State>) {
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

/// A shard's access to a drive. Cheap to clone. The default value limits nothing, and is for code that runs outside
/// a shard.
#[derive(Clone, Default)]
pub struct DriveShare(Option<Rc<ShardAccess>>);

struct ShardAccess {
    drive: Arc<Drive>,
    shard: ShardId,
    clock: Box<dyn Fn() -> Monotonic>,
    /// The number of calls of [`DriveShare::count_delayed`].
    round: Cell<u64>,
    /// The number of unfinished claims that were made since the last [`DriveShare::count_delayed`].
    new_claims: Cell<usize>,
    /// The number of unfinished claims that were made before the last [`DriveShare::count_delayed`].
    delayed_claims: Cell<usize>,
}

impl fmt::Debug for DriveShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DriveShare")
    }
}

impl DriveShare {
    pub fn new(drive: Arc<Drive>, shard: ShardId, clock: impl Fn() -> Monotonic + 'static) -> DriveShare {
        DriveShare(Some(Rc::new(ShardAccess {
            drive,
            shard,
            clock: Box::new(clock),
            round: 0.into(),
            new_claims: 0.into(),
            delayed_claims: 0.into(),
        })))
    }

    /// Queues a claim for background work that reads or writes this many bytes. The work begins once it is admitted.
    pub fn claim(&self, lane: Lane, bytes: usize) -> Claim {
        let Some(user) = &self.0 else { return Claim::default() };
        let mut state = user.drive.lock();
        let ticket = state.budget.queue(user.shard, lane, bytes.max(OPERATION_BYTES));
        user.drive.adjust_and_admit(state);
        user.new_claims.update(|count| count + 1);
        Claim(Some(ClaimState { user: Rc::clone(user), ticket, round: user.round.get() }))
    }

    /// Returns the number of this shard's claims that were made before the previous call, and are still unfinished.
    pub fn count_delayed(&self) -> usize {
        let Some(user) = &self.0 else { return 0 };
        user.round.update(|round| round + 1);
        user.delayed_claims.replace(user.delayed_claims.get() + user.new_claims.take())
    }

    /// Call this when a flush cycle begins. If the drive cannot keep up with the number of writes, returns the earliest
    /// time for the shard's next cycle. All shards get the same time, because a produce request waits for the slowest
    /// of its shards.
    pub fn on_cycle_begun(&self, now: Monotonic) -> Option<Monotonic> {
        let drive = &self.0.as_ref()?.drive;
        let interval_ns = Some(drive.cycle_interval_ns.load(Relaxed)).filter(|ns| *ns > 0)?;
        let next_ns = now.0 + interval_ns;
        let moved = drive.interval_end_ns.fetch_update(Relaxed, Relaxed, |end| (end <= now.0).then_some(next_ns));
        Some(Monotonic(moved.err().unwrap_or(next_ns)))
    }

    /// Reports that a flush cycle has written `bytes` in `time`. The time excludes the flush after the writes, because
    /// the shards share their flushes.
    pub fn on_cycle_written(&self, now: Monotonic, time: Duration, bytes: usize) {
        let Some(ShardAccess { drive, .. }) = self.0.as_deref() else { return };
        let is_fast = time < gauge::CYCLE_DELAY_MAX;
        if is_fast && now.0 < drive.fast_until_ns.load(Relaxed) {
            return;
        }
        let Ok(mut state) = drive.state.try_lock() else { return };
        state.gauge.on_cycle(now, time, bytes);
        if is_fast {
            drive.fast_until_ns.store(state.gauge.period_end().0, Relaxed);
        }
        drive.adjust_and_admit(state);
    }

    /// Gives up all claims of this shard, which has stopped. Its tasks may never run again to drop their claims, and
    /// the other shards would wait forever.
    pub fn leave(&self) {
        let Some(user) = &self.0 else { return };
        let mut state = user.drive.lock();
        let abandoned = state.budget.remove_shard(user.shard);
        user.drive.adjust_and_admit(state);
        // Dropping a waker may drop its task, whose claims take the lock.
        drop(abandoned);
    }
}

/// A request to do background work on a drive. It first waits in a queue; once admitted, it holds a part of the drive's
/// budget of bytes in flight. Dropping the claim gives up its place or its part. The default value is admitted at once.
#[derive(Default)]
#[must_use]
pub struct Claim(Option<ClaimState>);

struct ClaimState {
    user: Rc<ShardAccess>,
    ticket: Ticket,
    round: u64,
}

impl Claim {
    /// Returns `Ready` once the claim is admitted, and its work may begin.
    pub fn poll_admitted(&self, waker: &Waker) -> Poll<()> {
        self.0
            .as_ref()
            .map_or(Poll::Ready(()), |ClaimState { user, ticket, .. }| user.drive.lock().budget.poll(*ticket, waker))
    }

    pub async fn admitted(&self) {
        poll_fn(|context| self.poll_admitted(context.waker())).await;
    }

    /// Waits until the claim is admitted, runs `work`, and reports its duration to the drive's gauge.
    pub async fn run<T>(self, work: impl Future<Output = T>) -> T {
        let Some(ClaimState { user, .. }) = &self.0 else { return work.await };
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
        let Some(ClaimState { user, ticket, round }) = &self.0 else { return };
        let claims = if *round == user.round.get() { &user.new_claims } else { &user.delayed_claims };
        claims.update(|count| count - 1);
        let mut state = user.drive.lock();
        state.budget.remove(*ticket);
        user.drive.adjust_and_admit(state);
    }
}
