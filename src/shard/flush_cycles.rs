//! Paces flush cycles: wakes the tasks that waited for a cycle to finish, and briefly delays the next cycle, so that it
//! includes more produces.
//!
//! *Which core*: the shard's.
//! *Invariants*: the next flush cycle waits for produces for at most [`limits::GATHER_US_MAX`], and at most for a third
//! of the time that the last one took.
//! *Why* it waits: each flush cycle answers some of the requests that a producer has in flight, and the producer sends
//! as many new ones at once. Without the wait, its requests would split into two groups that alternate between flush
//! cycles, each with the cost of a flush and of waking a core. (Databases call this commit siblings.) A producer with
//! one request in flight is never delayed: the wait ends when its next request arrives.

use std::cell::Cell;
use std::time::Duration;

use futures_lite::future::or;

use crate::limits;
use crate::local::{Notify, Pulse};
use crate::rt::{Monotonic, Rt};

/// The flush cycles of a shard.
#[derive(Default)]
pub(crate) struct FlushCycles {
    /// When the flush cycle in flight began.
    in_flight: Cell<Option<Monotonic>>,
    last_begun: Cell<Option<Monotonic>>,
    ended: Pulse,
    /// Number of produce requests that have arrived since the last flush cycle ended.
    come: Cell<usize>,
    coming: Notify,
}

impl FlushCycles {
    pub(crate) fn begin(&self, now: Monotonic) {
        self.in_flight.set(Some(now));
        self.last_begun.set(Some(now));
    }

    pub(crate) fn last_begun(&self) -> Option<Monotonic> {
        self.last_begun.get()
    }

    /// When the flush cycle in flight began; `None`: there is none.
    pub(crate) fn in_flight_since(&self) -> Option<Monotonic> {
        self.in_flight.get()
    }

    /// The flush cycle has ended, and its clients are answered.
    pub(crate) fn end(&self) {
        self.in_flight.set(None);
        self.come.set(0);
        self.ended.beat();
    }

    /// Waits until the flush cycle in flight has ended; returns at once if there is none. Tasks call this before they
    /// wait for a socket: requests that arrive now are not flushed before the next flush cycle anyway, and waking a
    /// task for each of them costs more than reading them.
    pub(crate) async fn ended(&self) {
        if self.in_flight.get().is_some() {
            self.ended.next().await;
        }
    }

    /// Waits until the flush cycle in flight finishes or, if there is none, until the next one does.
    pub(crate) async fn next_end(&self) {
        self.ended.next().await;
    }

    pub(crate) fn on_produce(&self) {
        self.come.set(self.come.get() + 1);
        self.coming.notify();
    }

    /// Waits until as many produces have arrived as the last flush cycle has answered, but at most for a third of
    /// `cycle_time`.
    pub(crate) async fn gather(&self, rt: &Rt, answered: usize, cycle_time: Duration) {
        // Lets connections read the requests that are already in the sockets' buffers.
        rt.yield_now().await;
        let all_come = async {
            while self.come.get() < answered {
                self.coming.notified().await;
            }
        };
        or(all_come, rt.sleep((cycle_time / 3).min(Duration::from_micros(limits::GATHER_US_MAX)))).await;
    }
}
