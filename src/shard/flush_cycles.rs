//! Decides when the next flush cycle begins, and keeps the cycles in flight in order.
//!
//! *Which core*: the shard's.
//! *Invariants*: cycles end in the order in which they began. At most [`limits::FLUSH_CYCLES_MAX`] are in flight.
//! *Why* cycles overlap: otherwise a record first waits for the cycle in flight, and then for its own. Their starts are
//! spread evenly over the time that a cycle usually takes.
//! *Why* not on a fast disk: there, the additional flushes and wake-ups cost more than that wait.
//! *Why* a cycle waits for produce requests: each cycle answers some of the requests that a producer has in flight, and
//! the producer sends as many new ones at once. Without the wait, its requests would split into groups, each with the
//! cost of a flush. (Databases call this commit siblings.) The wait takes at most a third of the last cycle's time, and
//! at most [`limits::FLUSH_DELAY_MAX`]. It ends as soon as the requests have arrived.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use futures_lite::future::or;
use model::Monotonic;
use runtime::Rt;
use runtime::local::{Notify, Pulse};

use crate::limits;

/// The flush cycles of a shard.
#[derive(Default)]
pub(crate) struct FlushCycles {
    /// When each cycle in flight began, the oldest first.
    in_flight: RefCell<VecDeque<Monotonic>>,
    /// Number of cycles that have ended, which is also the number of the oldest one in flight.
    ended: Cell<u64>,
    ending: Pulse,
    last_end: Cell<Option<Monotonic>>,
    /// How long the last two cycles took.
    times: Cell<(Duration, Duration)>,
    /// Whether the newest cycle must end before another begins.
    is_exclusive: Cell<bool>,
    /// Whether no cycle may begin now.
    is_closed: Cell<bool>,
    opening: Pulse,
    /// Number of produce requests that the last cycle has answered, less those that have arrived since.
    expected: Cell<usize>,
    /// The next cycle waits for the expected requests until then.
    patience_end: Cell<Option<Monotonic>>,
    all_arrived: Notify,
}

impl FlushCycles {
    /// Returns the number of the new cycle.
    pub(crate) fn begin(&self, now: Monotonic, is_exclusive: bool) -> u64 {
        let number = self.ended.get() + self.in_flight() as u64;
        self.in_flight.borrow_mut().push_back(now);
        self.is_exclusive.set(is_exclusive);
        number
    }

    /// Makes the next cycle wait until none is in flight.
    pub(crate) fn drain(&self) {
        self.is_exclusive.set(true);
    }

    /// Waits until all cycles before this one have ended.
    pub(crate) async fn until_oldest(&self, number: u64) {
        while self.ended.get() < number {
            self.next_end().await;
        }
    }

    /// The oldest cycle has ended, and has answered this many produce requests.
    pub(crate) fn end(&self, now: Monotonic, answered: usize) {
        let begun = self.in_flight.borrow_mut().pop_front().expect("a cycle is in flight");
        self.ended.update(|count| count + 1);
        self.last_end.set(Some(now));
        self.times.update(|(_, last)| (last, now.since(begun)));
        self.expected.set(answered);
        let patience = (now.since(begun) / 3).min(limits::FLUSH_DELAY_MAX);
        self.patience_end.set(Some(now.after(patience)));
        self.ending.beat();
    }

    pub(crate) fn on_produce(&self) {
        if self.expected.replace(self.expected.get().saturating_sub(1)) == 1 {
            self.all_arrived.notify();
        }
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.borrow().len()
    }

    /// When the oldest cycle in flight began.
    pub(crate) fn in_flight_since(&self) -> Option<Monotonic> {
        self.in_flight.borrow().front().copied()
    }

    /// Has a cycle been in flight after `time`?
    pub(crate) fn any_since(&self, time: Monotonic) -> bool {
        self.in_flight() > 0 || self.last_end.get().is_some_and(|end| end > time)
    }

    /// Waits until the oldest cycle in flight ends or, if there is none, until the next one does.
    pub(crate) async fn next_end(&self) {
        self.ending.next().await;
    }

    /// Waits while no cycle may begin. Tasks call this before they wait for a socket: records that arrive now could not
    /// be flushed any sooner, and waking a task for each request costs more than reading it.
    pub(crate) async fn until_open(&self) {
        if self.is_closed.get() {
            self.opening.next().await;
        }
    }

    /// Called only by the flush loop.
    pub(crate) async fn until_next_may_begin(&self, rt: &Rt) {
        self.is_closed.set(true);
        self.until_room(rt).await;
        self.is_closed.set(false);
        self.opening.beat();
        // Lets connections append the requests that they have read already.
        rt.yield_now().await;
        if let Some(patience_end) = self.patience_end.take() {
            let all_arrived = async {
                while self.expected.get() > 0 {
                    self.all_arrived.notified().await;
                }
            };
            or(all_arrived, rt.sleep_until(patience_end)).await;
        }
    }

    /// The time from the start of a cycle until the next one may overlap it.
    fn spacing(&self) -> Duration {
        const SLOW: Duration = limits::FLUSH_CYCLE_SLOW;
        // A single slow cycle says little about the disk: it may have waited behind prewritten zeros.
        let (before, last) = self.times.get();
        let usual = before.min(last);
        if usual < SLOW { SLOW } else { usual / limits::FLUSH_CYCLES_MAX as u32 }
    }

    async fn until_room(&self, rt: &Rt) {
        loop {
            let Some(newest) = self.in_flight.borrow().back().copied() else { return };
            let due = newest.after(self.spacing());
            if self.is_exclusive.get() || self.in_flight() >= limits::FLUSH_CYCLES_MAX {
                self.next_end().await;
            } else if rt.now() < due {
                or(self.next_end(), rt.sleep_until(due)).await;
            } else {
                return;
            }
        }
    }
}
