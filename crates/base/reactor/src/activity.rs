//! How an executor spends its time, for the metrics.
//!
//! *Which core*: only the executor writes its figures, and any thread may read them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Counters of how one executor spends its time. The struct is aligned so that the counters of two executors never
/// share a cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct Activity {
    idle_polling_ns: AtomicU64,
    sleep_count: AtomicU64,
    longest_loop_turn_ns: AtomicU64,
}

impl Activity {
    pub fn of_this_thread() -> Arc<Activity> {
        thread_local!(static OWN: Arc<Activity> = Arc::default());
        OWN.with(Arc::clone)
    }

    /// The processor time that the executor has spent polling for events, with nothing to do.
    pub fn idle_polling_time(&self) -> Duration {
        Duration::from_nanos(self.idle_polling_ns.load(Relaxed))
    }

    /// How often the executor has run out of work, and has asked the kernel to wait for an event.
    pub fn sleep_count(&self) -> u64 {
        self.sleep_count.load(Relaxed)
    }

    /// The processor time of the longest turn of the event loop in the last one to two minutes.
    pub fn longest_loop_turn(&self) -> Duration {
        Duration::from_nanos(self.longest_loop_turn_ns.load(Relaxed))
    }

    pub(crate) fn on_idle_loop_turn(&self, time: Duration) {
        // A turn of the event loop without work takes about a microsecond. If it took far longer, the thread was
        // descheduled, and that time was not spent polling.
        if time < Duration::from_micros(50) {
            self.idle_polling_ns.store(self.idle_polling_ns.load(Relaxed) + u64::from(time.subsec_nanos()), Relaxed);
        }
    }

    pub(crate) fn on_sleep(&self) {
        self.sleep_count.store(self.sleep_count() + 1, Relaxed);
    }

    pub(crate) fn set_longest_loop_turn(&self, time: Duration) {
        self.longest_loop_turn_ns.store(time.as_nanos() as u64, Relaxed);
    }
}
