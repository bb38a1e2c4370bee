//! The scheduler of a drive. It keeps the drive's queue short, because the write for a produce request waits behind
//! everything in that queue.
//!
//! ```text
//! floods and background work ── claim ──► queue ──► admission ──► the drive ◄── flush cycles
//!    (the classes of `work`)                           ▲            │    │           ▲
//!                                                      └── budget ◄─┘    └► interval, allowance, crowding
//! ```
//!
//! *Which core*: all shards share a [`Drive`], each through its own [`DriveHandle`].
//! *Invariants*: a flush cycle never waits for the budget. It waits for the lock only to report that it was too slow.
//! The holder of an admitted [`Claim`] waits for no other claim, and for no client: a future with a claim is polled until
//! it ends or is dropped.
//! *Not here*: sharing a shard's processor (the shard).
//! *Why* a lock: claimed work takes it a few times for each operation, which costs less than a message would.

mod admission;
mod allowance;
mod budget;
mod crowding;
mod interval;
mod progress;
mod queue;
mod work;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::future::poll_fn;
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use model::{Monotonic, ShardId};

use crate::disk::BLOCK_BYTES;
use admission::Admission;
pub use admission::CLAIM_PATIENCE;
use allowance::Allowance;
use budget::Producers;
use crowding::Crowding;
pub use crowding::Shortage;
use interval::CycleInterval;
pub use progress::{LOOK_INTERVAL, Progress, StallWatch};
use queue::ClaimId;
pub use work::{PIECE_BYTES, Work};

/// Every read or write counts as at least this many bytes, because drives limit operations as well as bytes per second.
pub const OPERATION_BYTES: usize = 32 << 10;
/// Background work gives way to producers for this long after a flush cycle.
pub const PRODUCERS_RECENT: Duration = Duration::from_secs(1);

/// The scheduler for the device of one file system.
pub struct Drive {
    shards: u32,
    pub progress: Progress,
    state: Mutex<State>,
    /// Until this time, a fast flush cycle is not reported, and so need not take the lock. Only the fastest cycle of each
    /// period matters, and this period has had a fast one.
    ignore_fast_cycles_until_ns: AtomicU64,
    /// A copy of the interval, which flush cycles read without the lock.
    flush_cycle_interval_ns: AtomicU64,
    /// While flush cycles are spaced out: the time at which every shard may begin its next flush cycle.
    next_cycle_at_ns: AtomicU64,
    /// What the flush cycles and floods of all shards have written.
    cycle_bytes: AtomicUsize,
    /// Copies of what `crowding` has found, which flush cycles read without the lock.
    crowded_until_ns: AtomicU64,
    short_until_ns: AtomicU64,
    is_short_of_operations: AtomicBool,
}

/// What a shard's next flush cycle must mind.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// The most bytes that the cycle should write.
    pub cycle_bytes: usize,
    /// Whether the drive is behind, so that large writes must take turns as [`Work::Flood`].
    pub is_crowded: bool,
    pub shortage: Option<Shortage>,
}

impl Room {
    pub const UNLIMITED: Room = Room { cycle_bytes: usize::MAX, is_crowded: false, shortage: None };
}

struct State {
    admission: Admission,
    interval: CycleInterval,
    crowding: Crowding,
    /// What background work has transferred.
    background_bytes: usize,
    /// The latest time that a shard has passed in.
    now: Monotonic,
    producers_until: Monotonic,
}

impl State {
    fn producers(&self) -> Producers {
        match self.interval.get() {
            _ if self.now >= self.producers_until => Producers::Absent,
            Duration::ZERO => Producers::Present(self.interval.idle_time()),
            interval => Producers::SpacedOut(interval),
        }
    }
}

impl Drive {
    pub fn new(shards: usize) -> Arc<Drive> {
        let (admission, crowding, background_bytes, now, producers_until) = Default::default();
        let interval = CycleInterval::new(shards);
        Arc::new(Drive {
            shards: shards as u32,
            progress: Progress::new(shards),
            state: Mutex::new(State { admission, interval, crowding, background_bytes, now, producers_until }),
            ignore_fast_cycles_until_ns: AtomicU64::new(0),
            flush_cycle_interval_ns: AtomicU64::new(0),
            next_cycle_at_ns: AtomicU64::new(0),
            cycle_bytes: AtomicUsize::new(0),
            crowded_until_ns: AtomicU64::new(0),
            short_until_ns: AtomicU64::new(0),
            is_short_of_operations: AtomicBool::new(false),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, and admits the claims that may begin afterwards. `now` is `None` if the caller has no clock.
    fn update<T>(&self, now: Option<Monotonic>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let now = state.now.max(now.unwrap_or_default());
        state.now = now;
        let result = change(&mut state);
        let producers = state.producers();
        let (admitted, is_flood_held) = state.admission.admit(now, producers);
        state.crowding.on_admission(now, is_flood_held);
        if is_flood_held {
            self.on_crowded(&mut state);
        }
        drop(state);
        admitted.into_iter().for_each(Waker::wake);
        result
    }

    fn on_crowded(&self, state: &mut State) {
        state.crowding.on_crowded(state.now, state.background_bytes + self.cycle_bytes.load(Relaxed));
        self.publish(&state.crowding);
    }

    fn publish(&self, crowding: &Crowding) {
        self.crowded_until_ns.store(crowding.crowded_until().0, Relaxed);
        let (shortage, until) = crowding.shortage();
        self.is_short_of_operations.store(shortage == Shortage::Operations, Relaxed);
        self.short_until_ns.store(until.0, Relaxed);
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
    allowance: RefCell<Allowance>,
    /// How often [`DriveHandle::count_delayed_claims`] has been called. A claim stores this number, to tell later
    /// whether it counts among `new_claims` or `delayed_claims`.
    delay_checks: Cell<u64>,
    /// The number of unfinished claims that were made since the last [`DriveHandle::count_delayed_claims`].
    new_claims: Cell<usize>,
    /// The number of unfinished claims that were made before the last [`DriveHandle::count_delayed_claims`].
    delayed_claims: Cell<usize>,
    /// The shard adds to [`Drive::cycle_bytes`] only in large steps, because all shards share that cache line.
    unreported_cycle_bytes: Cell<usize>,
    /// [`Drive::cycle_bytes`] after the scrubber's previous step.
    scrubbed_at_cycle_bytes: Cell<usize>,
}

impl HandleState {
    /// The producers' part of the time for which the scrubber's latest read was queued. The rest is due to the other
    /// shards' scrubbers, which have each read about one piece since this shard's previous step. On a crowded drive, the
    /// read has waited for its admission instead, and the time counts as endless.
    fn scrub_time_behind_producers(&self) -> Duration {
        let total = self.drive.cycle_bytes.load(Relaxed);
        let written = (total - self.scrubbed_at_cycle_bytes.replace(total)) as f64;
        if (self.clock)().0 < self.drive.crowded_until_ns.load(Relaxed) {
            return Duration::MAX;
        }
        let read = (self.drive.shards as usize * PIECE_BYTES) as f64;
        self.drive.lock().admission.budget().queued(Work::Scrub).mul_f64(written / (written + read))
    }

    fn count_cycle_bytes(&self, bytes: usize) {
        self.unreported_cycle_bytes.update(|sum| sum + bytes.max(OPERATION_BYTES));
        if self.unreported_cycle_bytes.get() >= PIECE_BYTES {
            self.drive.cycle_bytes.fetch_add(self.unreported_cycle_bytes.take(), Relaxed);
        }
    }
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
            allowance: RefCell::default(),
            delay_checks: 0.into(),
            new_claims: 0.into(),
            delayed_claims: 0.into(),
            unreported_cycle_bytes: 0.into(),
            scrubbed_at_cycle_bytes: 0.into(),
        })))
    }

    /// Queues a claim for work that reads or writes this many bytes. The work begins once it is admitted.
    pub fn claim(&self, work: Work, bytes: usize) -> Claim {
        let Some(access) = &self.0 else { return Claim::default() };
        let add = |state: &mut State| state.admission.add(access.shard, work, bytes.max(OPERATION_BYTES));
        let id = access.drive.update(Some((access.clock)()), add);
        access.new_claims.update(|count| count + 1);
        let delay_checks_before = access.delay_checks.get();
        Claim(Some(ClaimState { access: Rc::clone(access), id, delay_checks_before, timed: None }))
    }

    /// Returns the number of this shard's claims that were made before the previous call, and are still unfinished. The
    /// shard calls this regularly, which also ends a measurement that a stalled shard holds up.
    pub fn count_delayed_claims(&self) -> usize {
        let Some(access) = &self.0 else { return 0 };
        self.admit_overdue();
        access.delay_checks.update(|count| count + 1);
        access.delayed_claims.replace(access.delayed_claims.get() + access.new_claims.take())
    }

    /// Admits the claims for which only time had to pass. A shard with a waiting flood calls this after [`CLAIM_PATIENCE`].
    pub fn admit_overdue(&self) {
        self.0.iter().for_each(|access| access.drive.update(Some((access.clock)()), |_| ()));
    }

    /// The pause that gives a class no more than its share, after a step that has taken this long.
    pub fn pause_after(&self, work: Work, step: Duration) -> Duration {
        let Some(access) = &self.0 else { return Duration::ZERO };
        let queued = if work == Work::Scrub { access.scrub_time_behind_producers() } else { Duration::ZERO };
        work.pause_after(step, queued, access.drive.shards)
    }

    /// Call this when a flush cycle begins. Returns the earliest time for the shard's next cycle, or `None` if the
    /// drive keeps up and cycles are not spaced out. All shards get the same time, because a produce request waits for
    /// the slowest of its shards.
    pub fn on_cycle_begun(&self, now: Monotonic) -> Option<Monotonic> {
        let drive = &self.0.as_ref()?.drive;
        let interval_ns = Some(drive.flush_cycle_interval_ns.load(Relaxed)).filter(|ns| *ns > 0)?;
        let next_ns = now.0 + interval_ns;
        let moved = drive.next_cycle_at_ns.try_update(Relaxed, Relaxed, |end| (end <= now.0).then_some(next_ns));
        Some(Monotonic(moved.err().unwrap_or(next_ns)))
    }

    /// Reports that a flush cycle has written `bytes` in `write_time`. That time excludes the device flush after the
    /// writes, because one device flush serves several shards.
    pub fn on_cycle_written(&self, now: Monotonic, write_time: Duration, bytes: usize) {
        let Some(HandleState { drive, .. }) = self.0.as_deref() else { return };
        let is_fast = write_time < interval::LATE_AFTER_MIN;
        if is_fast && now.0 < drive.ignore_fast_cycles_until_ns.load(Relaxed) {
            return;
        }
        let Ok(mut state) = drive.state.try_lock() else { return };
        if std::mem::replace(&mut state.producers_until, now.after(PRODUCERS_RECENT)) < now {
            state.interval.reset();
        }
        state.interval.on_cycle(now, write_time, bytes);
        drive.flush_cycle_interval_ns.store(state.interval.get().as_nanos() as u64, Relaxed);
        if is_fast {
            drive.ignore_fast_cycles_until_ns.store(state.interval.period_end().0, Relaxed);
        }
    }

    pub fn room(&self, now: Monotonic) -> Room {
        let Some(HandleState { drive, allowance, .. }) = self.0.as_deref() else { return Room::UNLIMITED };
        let shortage = if drive.is_short_of_operations.load(Relaxed) { Shortage::Operations } else { Shortage::Bytes };
        Room {
            cycle_bytes: allowance.borrow().bytes(),
            is_crowded: now.0 < drive.crowded_until_ns.load(Relaxed),
            shortage: (now.0 < drive.short_until_ns.load(Relaxed)).then_some(shortage),
        }
    }

    /// Reports that a flush cycle or a group of a flood has made `bytes` of producers durable in `time`.
    pub fn on_durable(&self, now: Monotonic, time: Duration, bytes: usize) {
        let Some(access @ HandleState { drive, .. }) = self.0.as_deref() else { return };
        access.count_cycle_bytes(bytes);
        if access.allowance.borrow_mut().on_durable(bytes, time) {
            drive.update(Some(now), |state| drive.on_crowded(state));
        }
    }

    /// The size with which this shard must [`probe`](DriveHandle::probe) the drive. Only one shard is told.
    pub fn take_due_probe_bytes(&self) -> Option<usize> {
        self.0.as_ref()?.drive.lock().crowding.take_due_probe_bytes()
    }

    /// Measures the drive's bandwidth. `write` must make a range of a new file durable, which ends before twice `bytes`.
    pub async fn probe<E>(&self, bytes: usize, write: impl AsyncFn(Range<usize>) -> Result<(), E>) -> Result<(), E> {
        let Some(HandleState { drive, clock, .. }) = self.0.as_deref() else { return Ok(()) };
        let timed = async |position: usize, bytes: usize| {
            let begun = clock();
            write(position..position + bytes).await.map(|()| clock().since(begun))
        };
        // The large write comes first, because a drive may save up its rate during the others. If the only small write
        // were disturbed, a narrow drive would pass for a wide one.
        let extra_time = async {
            let large = timed(0, bytes).await?;
            let small = timed(bytes, BLOCK_BYTES).await?.min(timed(bytes + BLOCK_BYTES, BLOCK_BYTES).await?);
            Ok(large.saturating_sub(small))
        };
        let extra_time = self.claim(Work::Probe, bytes).run(extra_time).await?;
        drive.update(Some(clock()), |state| {
            state.crowding.on_probed(state.now, bytes, extra_time);
            drive.publish(&state.crowding);
        });
        Ok(())
    }

    /// Gives up all claims of this shard, which has stopped. Its tasks may never run again to drop their claims, and
    /// the other shards would wait forever.
    pub fn on_shard_stopped(&self) {
        let Some(access) = &self.0 else { return };
        let abandoned = access.drive.update(None, |state| state.admission.remove_shard(access.shard));
        // The wakers are dropped only after the lock is released. Dropping a waker may drop its task and the task's
        // claims, and dropping a claim takes the lock.
        drop(abandoned);
    }
}

/// A request to do work on a drive. It first waits in a queue; once admitted, it holds a part of the drive's
/// budget of bytes in flight. Dropping the claim gives up its place or its part. The default value is admitted at once.
#[derive(Default)]
#[must_use]
pub struct Claim(Option<ClaimState>);

struct ClaimState {
    access: Rc<HandleState>,
    id: ClaimId,
    delay_checks_before: u64,
    /// When the work began and ended.
    timed: Option<(Monotonic, Monotonic)>,
}

impl Claim {
    /// Once the claim is admitted, returns how many bytes its work may transfer. Only [`Work::Flood`] and
    /// [`Work::CatchUp`] may get fewer than they have asked for.
    pub fn poll_admitted(&self, waker: &Waker) -> Poll<usize> {
        match &self.0 {
            Some(ClaimState { access, id, .. }) => access.drive.lock().admission.poll(*id, waker),
            None => Poll::Ready(usize::MAX),
        }
    }

    pub async fn admitted(&self) {
        self.admitted_bytes().await;
    }

    pub async fn admitted_bytes(&self) -> usize {
        poll_fn(|context| self.poll_admitted(context.waker())).await
    }

    /// Waits until the claim is admitted, and runs `work`. The drive learns from the time that it takes.
    pub async fn run<T>(mut self, work: impl Future<Output = T>) -> T {
        self.admitted().await;
        let Some(ClaimState { access, timed, .. }) = &mut self.0 else { return work.await };
        let begun = (access.clock)();
        let output = work.await;
        *timed = Some((begun, (access.clock)()));
        output
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let Some(ClaimState { access, id, delay_checks_before, timed }) = &self.0 else { return };
        let claims =
            if *delay_checks_before == access.delay_checks.get() { &access.new_claims } else { &access.delayed_claims };
        claims.update(|count| count - 1);
        access.drive.update(timed.map(|(_, ended)| ended), |state| {
            if let Some((begun, ended)) = *timed {
                let producers = state.producers();
                let bytes = state.admission.on_ended(ended, *id, ended.since(begun), producers);
                match id.work {
                    // A flood reports what it has really written.
                    Work::Flood => state.producers_until = ended.after(PRODUCERS_RECENT),
                    _ => state.background_bytes += bytes,
                }
            }
            state.admission.remove(*id);
        });
    }
}
