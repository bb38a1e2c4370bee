//! Shares the shard's processor between producers and background work, and keeps that work to the operator's limits.
//!
//! *Invariants*: while there are producers, all background work together has half of the time. It works in slices of
//! 100 us to 1 ms, and waits for the flush cycle in between.
//! *Not here*: sharing the drive, and the classes of work (`storage::drive`).
//! *Why* not glommio's task queues: the executor polls sockets and the disk only when no task is runnable, or when
//! all have run for a while. A produce needs three such polls, whatever the priority of its tasks.

use std::cell::Cell;
use std::time::Duration;

use config::broker::BrokerConfig;
use futures_lite::future::or;
use limits::token_bucket::time_for;
use model::Monotonic;
use runtime::local::Budget;
use storage::drive::Work;

use super::LogDir;

/// A time slice lasts as long as the pause before it, within these bounds.
const SLICE_MIN: Duration = Duration::from_micros(100);
const SLICE_MAX: Duration = Duration::from_millis(1);
/// While there are producers, a response with backlog is sent in pieces of this size.
const RESPONSE_PIECE_BYTES: usize = 128 << 10;
/// How often paused work looks whether its limit has changed, or whether it must end.
const LIMIT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The time slices of all background work.
pub(super) struct Slices {
    current_end: Cell<Monotonic>,
    /// Held by the task that pauses. The others queue behind it, so that each pause opens only one slice.
    pausing: Budget,
}

impl Slices {
    pub(super) fn new() -> Slices {
        Slices { current_end: Cell::new(Monotonic(0)), pausing: Budget::new(1) }
    }
}

/// A piece of background work that has just ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Step {
    pub(crate) time: Duration,
    pub(crate) bytes: usize,
    /// Only the operator's limit applies, not the share.
    pub(crate) is_urgent: bool,
}

impl LogDir {
    /// Have records been flushed recently, for a leader or for a follower? If not, readers never pause.
    pub(crate) fn has_producers(&self) -> bool {
        self.cycles.has_producers()
    }

    /// How much of a response with backlog may be sent between two calls of [`LogDir::give_way`].
    pub fn response_piece_bytes(&self) -> usize {
        if self.has_producers() { RESPONSE_PIECE_BYTES } else { usize::MAX }
    }

    /// Pauses after a step, for the share of its class and for the operator's `limit` in bytes per second, which may
    /// change meanwhile. Returns false as soon as `limit` returns `None`.
    pub(crate) async fn pace(&self, work: Work, step: Step, limit: impl Fn(&BrokerConfig) -> Option<f64>) -> bool {
        let (rt, ended) = (&self.cx.rt, self.cx.rt.now());
        let by_share = if step.is_urgent { Duration::ZERO } else { self.drive.pause_after(work, step.time) };
        loop {
            let Some(bytes_per_second) = limit(&self.cx.running(&self.cx.image()).own()) else { return false };
            let by_limit = time_for(step.bytes as f64, bytes_per_second).saturating_sub(step.time);
            let pause = by_share.max(by_limit).saturating_sub(rt.now().since(ended)).min(LIMIT_CHECK_INTERVAL);
            if pause.is_zero() {
                break;
            }
            rt.sleep(pause).await;
            self.count_pause(work, pause);
        }
        match self.has_producers() && !step.is_urgent {
            true => self.await_slice(work).await,
            false => rt.yield_if_needed().await,
        }
        true
    }

    /// Yields to producers if the time slice is over, so that the shard can append and flush the records that have
    /// arrived meanwhile. Readers call this between units of work.
    pub async fn give_way(&self) {
        self.await_slice(Work::Backlog).await;
    }

    pub(super) async fn await_slice(&self, work: Work) {
        let is_in_slice = || self.cx.rt.now() < self.slices.current_end.get();
        if is_in_slice() {
            return;
        }
        let _only_one = self.slices.pausing.acquire(1).await;
        if is_in_slice() {
            return;
        }
        let begun = self.cx.rt.now();
        self.cx.rt.poll_io().await;
        if self.cycles.in_flight() > 0 || self.cycles.dirty_logs() > 0 {
            or(self.cycles.next_end(), self.cx.rt.sleep(SLICE_MAX)).await;
        }
        let now = self.cx.rt.now();
        self.slices.current_end.set(now.after(now.since(begun).clamp(SLICE_MIN, SLICE_MAX)));
        self.count_pause(work, now.since(begun));
    }

    fn count_pause(&self, work: Work, time: Duration) {
        let counter = match work {
            Work::Backlog => &self.cx.metrics.paused_backlog,
            Work::CatchUpRead => &self.cx.metrics.paused_catch_up,
            Work::Compaction => &self.cx.metrics.paused_compaction,
            Work::Scrub => &self.cx.metrics.paused_scrub,
            Work::Repair => &self.cx.metrics.paused_repair,
            Work::Upload => &self.cx.metrics.paused_upload,
            Work::Flood | Work::Probe | Work::WriteBack | Work::CatchUp | Work::NewJournal | Work::Save => {
                unreachable!("{work:?} waits only for the drive")
            }
        };
        counter.add(time.as_micros() as u64);
    }
}
