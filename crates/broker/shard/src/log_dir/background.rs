//! Makes background work wait as the pacer says, and runs the reads of old records.
//!
//! *Why* not glommio's task queues: the executor polls sockets and the disk only when no task is runnable, or when
//! all have run for a while. A produce needs three such polls, whatever the priority of its tasks.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use config::broker::BrokerConfig;
use futures_lite::future::or;
use futures_util::FutureExt;
use runtime::local::Budget;
use storage::log::{Pause, ReadAhead, ReadDone, ReadError, ReadPlan};

use super::LogDir;
use super::pacer::{BACKLOG_PAUSE_MAX, Class, Step};

/// How often paused work looks whether its limit has changed, or whether it must end.
const LIMIT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// State shared by all readers of a shard.
pub(super) struct Readers {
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
        Readers { ahead: Cell::new(0), disk: Budget::new(1), pausing: Budget::new(1) }
    }
}

impl LogDir {
    /// Have records been flushed recently, for a leader or for a follower?
    pub(crate) fn has_producers(&self) -> bool {
        self.cycles.pacer.borrow().has_producers(self.cx.rt.now())
    }

    /// How much of a response with backlog may be sent between two calls of [`LogDir::give_way`].
    pub fn response_piece_bytes(&self) -> usize {
        self.cycles.pacer.borrow().response_piece_bytes(self.cx.rt.now())
    }

    /// How many chunks may be in flight to a follower that catches up, if there were `chunks` so far.
    pub(crate) fn catch_up_chunks(&self, chunks: usize, is_urgent: bool) -> usize {
        self.cycles.pacer.borrow().catch_up_chunks(self.cx.rt.now(), chunks, is_urgent)
    }

    /// All background work calls this after each step. It pauses for the share of its class, and for the operator's
    /// `limit` in bytes per second, which may change meanwhile. Returns false as soon as `limit` returns `None`.
    pub(crate) async fn pace(&self, class: Class, step: Step, limit: impl Fn(&BrokerConfig) -> Option<f64>) -> bool {
        let (rt, ended) = (&self.cx.rt, self.cx.rt.now());
        loop {
            let Some(bytes_per_second) = limit(&self.cx.running(&self.cx.image()).own()) else { return false };
            let pause =
                step.pause(class, bytes_per_second).saturating_sub(rt.now().since(ended)).min(LIMIT_CHECK_INTERVAL);
            if pause.is_zero() {
                break;
            }
            rt.sleep(pause).await;
            self.count_pause(class, pause);
        }
        match self.has_producers() && !step.is_urgent {
            true => self.await_slice(class).await,
            false => rt.yield_if_needed().await,
        }
        true
    }

    fn count_pause(&self, class: Class, time: Duration) {
        let counter = match class {
            Class::Backlog => &self.cx.metrics.paused_backlog,
            Class::CatchUp => &self.cx.metrics.paused_catch_up,
            Class::Compaction => &self.cx.metrics.paused_compaction,
            Class::Scrub => &self.cx.metrics.paused_scrub,
            Class::Repair => &self.cx.metrics.paused_repair,
            Class::Upload => &self.cx.metrics.paused_upload,
        };
        counter.add(time.as_micros() as u64);
    }

    /// Yields to producers if the readers' time slice is over, so that the shard can append and flush the records that
    /// have arrived meanwhile. Readers call this between units of work.
    pub async fn give_way(&self) {
        self.await_slice(Class::Backlog).await;
    }

    async fn await_slice(&self, class: Class) {
        let is_in_slice = || self.cycles.pacer.borrow().is_in_slice(self.cx.rt.now());
        if is_in_slice() {
            return;
        }
        let _only_one = self.readers.pausing.acquire(1).await;
        if is_in_slice() {
            return;
        }
        let begun = self.cx.rt.now();
        self.cx.rt.poll_io().await;
        if self.cycles.in_flight() > 0 || self.cycles.dirty_logs() > 0 {
            or(self.cycles.next_end(), self.cx.rt.sleep(BACKLOG_PAUSE_MAX)).await;
        }
        let now = self.cx.rt.now();
        self.cycles.pacer.borrow_mut().open_slice(now, now.since(begun));
        self.count_pause(class, now.since(begun));
    }

    /// Executes a read for a consumer, or for a follower that is not in sync.
    pub(crate) async fn read(&self, plan: ReadPlan) -> Result<ReadDone, ReadError> {
        let pause: Pause<'_> = &|| self.give_way().boxed_local();
        let is_gentle = !plan.is_ready() && self.has_producers();
        plan.in_background().execute_gently(is_gentle.then_some(pause)).await
    }

    /// Prefetches the data that a reader will request next, while the reader processes its last response. Does nothing
    /// if too many read-aheads are in flight. `is_awaited`: the reader is a follower that producers wait for.
    pub(crate) fn read_ahead(self: &Rc<Self>, ahead: ReadAhead, is_awaited: bool) {
        if self.readers.ahead.get() >= self.cx.memory.reads_ahead {
            return;
        }
        self.readers.ahead.update(|count| count + 1);
        let dir = self.clone();
        self.cx.rt.spawn(async move {
            if dir.has_producers() && !is_awaited {
                for page in ahead.by_page() {
                    let _only_one = dir.readers.disk.acquire(1).await;
                    dir.give_way().await;
                    page.execute().await;
                }
            } else {
                ahead.execute().await;
            }
            dir.readers.ahead.update(|count| count - 1);
        });
    }

    #[cfg(test)]
    pub(crate) fn reads_ahead(&self) -> usize {
        self.readers.ahead.get()
    }
}
