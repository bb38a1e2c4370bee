//! Gives producers priority over readers of old records, for both CPU time and disk access.
//!
//! *Invariants*: on a shard without producers, readers never pause. With producers, readers may work for as long as
//! they have paused, so they still get about half of the time.
//! *Why* not glommio's task queues: the executor polls sockets and the disk only when no task is runnable, or when
//! all have run for a while. A produce needs three such polls, whatever the priority of its tasks.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use model::Monotonic;
use runtime::local::Budget;
use storage::log::{Pause, ReadAhead, ReadDone, ReadError, ReadPlan};

use crate::limits;
use crate::shard::Shard;

const SLICE: Duration = limits::READER_SLICE;
const PAUSE_MAX: Duration = limits::READER_PAUSE_MAX;

/// State shared by all readers of a shard.
pub(super) struct Readers {
    /// When the readers' current time slice ends.
    slice_end: Cell<Monotonic>,
    /// Number of read-aheads in progress.
    ahead: Cell<usize>,
    /// Allows only one page to be read ahead at a time while the shard has producers, because their writes queue behind
    /// these reads on the disk.
    disk: Budget,
    /// Held by the reader that pauses. The others queue behind it, so that each pause opens only one time slice.
    pausing: Budget,
}

impl Readers {
    pub(super) fn new() -> Readers {
        Readers {
            slice_end: Cell::new(Monotonic(0)),
            ahead: Cell::new(0),
            disk: Budget::new(1),
            pausing: Budget::new(1),
        }
    }

    #[cfg(test)]
    pub(super) fn ahead(&self) -> usize {
        self.ahead.get()
    }
}

impl Shard {
    /// Has this shard flushed records recently, as a leader or as a follower?
    pub(crate) fn has_producers(&self) -> bool {
        let recent = limits::PRODUCERS_RECENT;
        self.cycles.any_since(self.rt.now().before(recent))
    }

    /// Yields to producers if the readers' time slice is over, so that the shard can append and flush the records that
    /// have arrived meanwhile. Readers call this between units of work.
    pub(crate) async fn give_way(&self) {
        let is_in_slice = || self.rt.now() < self.readers.slice_end.get();
        if is_in_slice() {
            return;
        }
        let _only_one = self.readers.pausing.acquire(1).await;
        if is_in_slice() {
            return;
        }
        let begun = self.rt.now();
        self.rt.poll_io().await;
        if self.cycles.in_flight_since().is_some() || !self.state.borrow().dirty.is_empty() {
            or(self.cycles.next_end(), self.rt.sleep(PAUSE_MAX)).await;
        }
        let now = self.rt.now();
        self.readers.slice_end.set(now.after(now.since(begun).clamp(SLICE, PAUSE_MAX)));
    }

    /// Executes a read for a consumer, or for a follower that is not in sync.
    pub(super) async fn read(&self, plan: ReadPlan) -> Result<ReadDone, ReadError> {
        let pause: Pause<'_> = &|| self.give_way().boxed_local();
        let is_gentle = !plan.is_ready() && self.has_producers();
        plan.execute_gently(is_gentle.then_some(pause)).await
    }

    /// Prefetches the data that a reader will request next, while the reader processes its last response. Does nothing
    /// if too many read-aheads are in flight. `is_awaited`: the reader is a follower that producers wait for.
    pub(super) fn read_ahead(self: &Rc<Self>, ahead: ReadAhead, is_awaited: bool) {
        if self.readers.ahead.get() >= self.memory.reads_ahead {
            return;
        }
        self.readers.ahead.update(|count| count + 1);
        let shard = self.clone();
        self.rt.spawn(async move {
            if shard.has_producers() && !is_awaited {
                for page in ahead.by_page() {
                    let _only_one = shard.readers.disk.acquire(1).await;
                    shard.give_way().await;
                    page.execute().await;
                }
            } else {
                ahead.execute().await;
            }
            shard.readers.ahead.update(|count| count - 1);
        });
    }
}
