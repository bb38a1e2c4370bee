//! Tracks a directory's flush cycles (group commits): the logs that wait for one, and the cycles in flight.
//!
//! *Invariants*: cycles end in the order in which they began.
//! *Not here*: when a cycle may begin (`timing`, `storage::drive`), what it does (`logs::flush`).

mod timing;

use std::cell::{Cell, RefCell};

use futures_lite::future::or;
use futures_util::FutureExt;
use model::{Monotonic, PartitionId};
use runtime::Rt;
use runtime::local::{Notify, Pulse};
use storage::drive::DriveHandle;
use storage::epoch_journal::EpochLsn;

use timing::{CycleTiming, NextCycle};

pub(crate) struct FlushCycles {
    rt: Rt,
    drive: DriveHandle,
    /// The earliest time for the next flush cycle, while cycles are spaced out because the drive is at its limit of
    /// operations per second.
    next_cycle_not_before: Cell<Option<Monotonic>>,
    timing: RefCell<CycleTiming>,
    /// The logs that have unflushed data, in the order in which they got it. Only a replica that was reopened
    /// meanwhile can be listed twice.
    dirty: RefCell<Vec<PartitionId>>,
    /// The LSN up to which the next cycle must make the epoch journal durable. It is set when replicated batches
    /// introduce a new leader epoch.
    epochs: Cell<Option<EpochLsn>>,
    /// Wakes the flush loop: there may be something to flush.
    work: Notify,
    /// Number of cycles that have ended, which is also the number of the oldest one in flight.
    ended: Cell<u64>,
    ending: Pulse,
    /// Whether the next cycle may not begin yet, but soon.
    is_closed: Cell<bool>,
    opening: Pulse,
    all_arrived: Notify,
}

impl FlushCycles {
    pub(crate) fn new(rt: Rt, drive: DriveHandle) -> FlushCycles {
        FlushCycles {
            rt,
            drive,
            next_cycle_not_before: Cell::new(None),
            timing: RefCell::default(),
            dirty: RefCell::default(),
            epochs: Cell::new(None),
            work: Notify::default(),
            ended: Cell::new(0),
            ending: Pulse::default(),
            is_closed: Cell::new(false),
            opening: Pulse::default(),
            all_arrived: Notify::default(),
        }
    }

    pub(crate) fn add_dirty(&self, id: PartitionId) {
        self.dirty.borrow_mut().push(id);
        self.wake();
    }

    pub(super) fn dirty_logs(&self) -> usize {
        self.dirty.borrow().len()
    }

    pub(crate) fn take_dirty(&self) -> Vec<PartitionId> {
        // The next cycle probably has as many logs.
        self.dirty.replace_with(|dirty| Vec::with_capacity(dirty.len()))
    }

    /// The next cycle makes the epoch journal durable up to `lsn`.
    pub(crate) fn add_epochs(&self, lsn: EpochLsn) {
        self.epochs.set(Some(lsn));
    }

    pub(crate) fn epochs(&self) -> Option<EpochLsn> {
        self.epochs.get()
    }

    pub(crate) fn take_epochs(&self) -> Option<EpochLsn> {
        self.epochs.take()
    }

    pub(crate) fn wake(&self) {
        self.work.notify();
    }

    /// Called only by the flush loop.
    pub(crate) async fn until_woken(&self) {
        self.work.notified().await;
    }

    pub(crate) fn oldest_number(&self) -> u64 {
        self.ended.get()
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.ended.get() + self.in_flight() as u64
    }

    pub(crate) fn begin(&self) {
        debug_assert!(!self.is_closed.get(), "a cycle begins only after `until_next_may_begin`");
        let now = self.rt.now();
        self.timing.borrow_mut().on_cycle_begun(now);
        self.next_cycle_not_before.set(self.drive.on_cycle_begun(now));
    }

    /// Makes the next cycle wait until none is in flight.
    pub(crate) fn drain(&self) {
        self.timing.borrow_mut().drain();
    }

    /// Waits until all cycles before this one have ended.
    pub(crate) async fn until_oldest(&self, number: u64) {
        debug_assert!(number <= self.next_number(), "cycle {number} waits for a cycle that has not begun");
        while self.ended.get() < number {
            self.next_end().await;
        }
    }

    /// The oldest cycle has ended, and has answered this many produce requests.
    pub(crate) fn end(&self, answered: usize) {
        self.timing.borrow_mut().on_cycle_ended(self.rt.now(), answered);
        self.ended.update(|count| count + 1);
        self.ending.beat();
        self.wake();
    }

    pub(super) fn on_flood_written(&self, now: Monotonic) {
        self.timing.borrow_mut().on_flood_written(now);
    }

    pub(crate) fn on_produce(&self) {
        if self.timing.borrow_mut().on_produce() {
            self.all_arrived.notify();
        }
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.timing.borrow().in_flight().len()
    }

    pub(super) fn has_producers(&self) -> bool {
        self.timing.borrow().has_producers(self.rt.now())
    }

    /// When the oldest cycle in flight began.
    pub(super) fn oldest_begun(&self) -> Option<Monotonic> {
        self.timing.borrow().in_flight().front().copied()
    }

    /// Waits until the oldest cycle in flight ends or, if there is none, until the next one does.
    pub(super) async fn next_end(&self) {
        self.ending.next().await;
    }

    /// Waits while the next cycle may not begin yet, but soon. Tasks call this before they wait for a socket: records
    /// that arrive now could not be flushed any sooner, and waking a task for each request costs more than reading it.
    pub(crate) async fn until_open(&self) {
        if self.is_closed.get() {
            self.wake();
            self.opening.next().await;
        }
    }

    /// Called only by the flush loop.
    pub(crate) async fn until_next_may_begin(&self) {
        // Connections keep reading requests during this wait (`is_closed` stays false). Some of the records are for
        // other shards, and must arrive there before those shards begin their next flush cycles.
        if let Some(end) = self.next_cycle_not_before.take() {
            self.rt.sleep_until(end).await;
        }
        // A cycle that must end first may take long. Meanwhile the shard reads the records of the next one.
        self.is_closed.set(!self.timing.borrow().is_draining());
        loop {
            let next = self.timing.borrow().next_cycle(self.rt.now());
            match next {
                NextCycle::Now => break,
                NextCycle::At(due) => or(self.next_end(), self.until_woken_and_due(due)).await,
                NextCycle::AfterOldest => self.next_end().await,
            }
        }
        self.is_closed.set(false);
        self.opening.beat();
        // Lets connections append the requests that they have read already.
        self.rt.yield_now().await;
        // Wait for further produce requests only if there are records to flush. Otherwise there is no cycle to delay,
        // and the timer would wake the shard once more for each request.
        if self.dirty_logs() > 0 {
            self.until_expected_produces_arrive().await;
        }
        // Discard a pending wake-up: the flush loop is about to look at all work anyway.
        self.until_woken().now_or_never();
    }

    /// Waits until there may be work for the next cycle, and then until `due`. Setting the timer first would wake the
    /// shard twice for each slow cycle.
    async fn until_woken_and_due(&self, due: Monotonic) {
        self.until_woken().await;
        self.rt.sleep_until(due).await;
    }

    async fn until_expected_produces_arrive(&self) {
        let Some(delay_end) = self.timing.borrow_mut().take_delay_end() else { return };
        let all_arrived = async {
            while self.timing.borrow().expects_produces() {
                self.all_arrived.notified().await;
            }
        };
        or(all_arrived, self.rt.sleep_until(delay_end)).await;
    }
}
