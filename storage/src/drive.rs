//! Shares a drive between the shards, and keeps the drive's queue short, because the write for a produce request waits
//! behind everything in that queue. Background work must first get a [`Claim`] on a budget of bytes in flight.
//!
//! *Which core*: all shards share a [`Drive`], each through its own [`DriveHandle`].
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

pub use budget::BackgroundWork;
use budget::{Budget, ClaimId};
use gauge::Gauge;

/// Every read or write counts as at least this many bytes, because drives limit operations as well as bytes per second.
pub const OPERATION_BYTES: usize = 32 << 10;

/// The limits on background work and on flush cycles for the device of one file system. All shards share them.
pub struct Drive {
    state: Mutex<GaugeAndBudget>,
    /// Until this time, a fast flush cycle skips its report to the gauge, and so need not take the lock. The gauge only
    /// looks for the fastest cycle of each period, and has already seen a fast one in this period.
    ignore_fast_cycles_until_ns: AtomicU64,
    /// A copy of [`Gauge::cycle_interval`], which flush cycles read without the lock.
    flush_cycle_interval_ns: AtomicU64,
    /// While flush cycles are spaced out: the time at which every shard may begin its next flush cycle.
    next_cycle_at_ns: AtomicU64,
}

struct GaugeAndBudget {
    gauge: Gauge,
    budget: Budget,
}

impl Drive {
    pub fn new(shards: usize) -> Arc<Drive> {
        Arc::new(Drive {
            state: Mutex::new(GaugeAndBudget { gauge: Gauge::new(shards), budget: Budget::default() }),
            ignore_fast_cycles_until_ns: AtomicU64::new(0),
            flush_cycle_interval_ns: AtomicU64::new(0),
            next_cycle_at_ns: AtomicU64::new(0),
        })
    }

    fn lock(&self) -> MutexGuard<'_, GaugeAndBudget> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adjusts the limits if the gauge's period is over, admits the claims that fit the budget now, and releases the
    /// lock. Call this after every change of the state.
    fn adjust_and_admit(&self, mut state: MutexGuard<'_, GaugeAndBudget>) {
        let GaugeAndBudget { gauge, budget } = &mut *state;
        if gauge.is_period_over() {
            gauge.adjust_limits(budget.take_usage());
            self.flush_cycle_interval_ns.store(gauge.cycle_interval().as_nanos() as u64, Relaxed);
        }
        let admitted = budget.admit_claims(gauge.budget_bytes());
        drop(state);
        admitted.into_iter().for_each(Waker::wake);
    }
}

/// A shard's access to a drive. Cheap to clone. The default value limits nothing, and is for code that runs outside
/// a shard.
#[derive(Clone, Default)]
pub struct DriveHandle(Option<Rc<HandleState>>);

struct HandleState {
    drive: Arc<Drive>,
    shard: ShardId,
    clock: Box<dyn Fn() -> Monotonic>,
    /// How often [`DriveHandle::count_delayed_claims`] has been called. A claim stores this number, to tell later
    /// whether it counts among `new_claims` or `delayed_claims`.
    delay_checks: Cell<u64>,
    /// The number of unfinished claims that were made since the last [`DriveHandle::count_delayed_claims`].
    new_claims: Cell<usize>,
    /// The number of unfinished claims that were made before the last [`DriveHandle::count_delayed_claims`].
    delayed_claims: Cell<usize>,
}

impl fmt::Debug for DriveHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DriveHandle")
    }
}

impl DriveHandle {
    pub fn new(drive: Arc<Drive>, shard: ShardId, clock: impl Fn() -> Monotonic + 'static) -> DriveHandle {
        DriveHandle(Some(Rc::new(HandleState {
            drive,
            shard,
            clock: Box::new(clock),
            delay_checks: 0.into(),
            new_claims: 0.into(),
            delayed_claims: 0.into(),
        })))
    }

    /// Queues a claim for background work that reads or writes this many bytes. The work begins once it is admitted.
    pub fn claim(&self, kind: BackgroundWork, bytes: usize) -> Claim {
        let Some(access) = &self.0 else { return Claim::default() };
        let mut state = access.drive.lock();
        let id = state.budget.queue_claim(access.shard, kind, bytes.max(OPERATION_BYTES));
        access.drive.adjust_and_admit(state);
        access.new_claims.update(|count| count + 1);
        Claim(Some(ClaimState { access: Rc::clone(access), id, delay_checks_before: access.delay_checks.get() }))
    }

    /// Returns the number of this shard's claims that were made before the previous call, and are still unfinished.
    pub fn count_delayed_claims(&self) -> usize {
        let Some(access) = &self.0 else { return 0 };
        access.delay_checks.update(|count| count + 1);
        access.delayed_claims.replace(access.delayed_claims.get() + access.new_claims.take())
    }

    /// Call this when a flush cycle begins. Returns the earliest time for the shard's next cycle, or `None` if the
    /// drive keeps up and cycles are not spaced out. All shards get the same time, because a produce request waits for
    /// the slowest of its shards.
    pub fn on_cycle_begun(&self, now: Monotonic) -> Option<Monotonic> {
        let drive = &self.0.as_ref()?.drive;
        let interval_ns = Some(drive.flush_cycle_interval_ns.load(Relaxed)).filter(|ns| *ns > 0)?;
        let next_ns = now.0 + interval_ns;
        let moved = drive.next_cycle_at_ns.fetch_update(Relaxed, Relaxed, |end| (end <= now.0).then_some(next_ns));
        Some(Monotonic(moved.err().unwrap_or(next_ns)))
    }

    /// Reports that a flush cycle has written `bytes` in `write_time`. That time excludes the device flush after the
    /// writes, because one device flush serves several shards.
    pub fn on_cycle_written(&self, now: Monotonic, write_time: Duration, bytes: usize) {
        let Some(HandleState { drive, .. }) = self.0.as_deref() else { return };
        let is_fast = write_time < gauge::CYCLE_DELAY_MAX;
        if is_fast && now.0 < drive.ignore_fast_cycles_until_ns.load(Relaxed) {
            return;
        }
        let Ok(mut state) = drive.state.try_lock() else { return };
        state.gauge.on_flush_cycle(now, write_time, bytes);
        if is_fast {
            drive.ignore_fast_cycles_until_ns.store(state.gauge.period_end().0, Relaxed);
        }
        drive.adjust_and_admit(state);
    }

    /// Gives up all claims of this shard, which has stopped. Its tasks may never run again to drop their claims, and
    /// the other shards would wait forever.
    pub fn on_shard_stopped(&self) {
        let Some(access) = &self.0 else { return };
        let mut state = access.drive.lock();
        let abandoned = state.budget.remove_shard(access.shard);
        access.drive.adjust_and_admit(state);
        // The wakers are dropped only after the lock is released. Dropping a waker may drop its task and the task's
        // claims, and dropping a claim takes the lock.
        drop(abandoned);
    }
}

/// A request to do background work on a drive. It first waits in a queue; once admitted, it holds a part of the drive's
/// budget of bytes in flight. Dropping the claim gives up its place or its part. The default value is admitted at once.
#[derive(Default)]
#[must_use]
pub struct Claim(Option<ClaimState>);

struct ClaimState {
    access: Rc<HandleState>,
    id: ClaimId,
    delay_checks_before: u64,
}

impl Claim {
    /// Returns `Ready` once the claim is admitted, and its work may begin.
    pub fn poll_admitted(&self, waker: &Waker) -> Poll<()> {
        self.0
            .as_ref()
            .map_or(Poll::Ready(()), |ClaimState { access, id, .. }| access.drive.lock().budget.poll(*id, waker))
    }

    pub async fn admitted(&self) {
        poll_fn(|context| self.poll_admitted(context.waker())).await;
    }

    /// Waits until the claim is admitted, runs `work`, and reports its duration to the drive's gauge.
    pub async fn run<T>(self, work: impl Future<Output = T>) -> T {
        let Some(ClaimState { access, .. }) = &self.0 else { return work.await };
        self.admitted().await;
        let begun = (access.clock)();
        let output = work.await;
        let now = (access.clock)();
        access.drive.lock().gauge.on_background_work(now, now.since(begun));
        output
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let Some(ClaimState { access, id, delay_checks_before }) = &self.0 else { return };
        let claims =
            if *delay_checks_before == access.delay_checks.get() { &access.new_claims } else { &access.delayed_claims };
        claims.update(|count| count - 1);
        let mut state = access.drive.lock();
        state.budget.remove(*id);
        access.drive.adjust_and_admit(state);
    }
}
