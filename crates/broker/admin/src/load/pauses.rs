//! Measures for how long the whole process stands still, as it does in swap or under a busy hypervisor. The shards' own
//! times cannot tell such a pause from a slow drive or follower.
//!
//! *Which core*: a thread of its own, which only sleeps.
//! *Invariants*: the thread runs only while clients read the counters, so an idle broker does not wake up for it.

use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use extensions::load::{PAUSE_METER_THREAD, Times};
use metrics::instrument::LatencyMs;

use super::counters::times_with_buckets;
use crate::lock;

const TICK: Duration = Duration::from_millis(10);
/// Twice the longest time between two readings of the benchmark.
const RUNS_ON_FOR: Duration = Duration::from_secs(10);

pub(super) struct PauseMeter {
    delays: Arc<LatencyMs>,
    read_at: Arc<Mutex<Instant>>,
    thread: Option<JoinHandle<()>>,
}

impl PauseMeter {
    pub(super) fn new() -> PauseMeter {
        PauseMeter { delays: Arc::default(), read_at: Arc::new(Mutex::new(crate::now())), thread: None }
    }

    /// Returns the delays so far, and keeps the thread running. `None`: it cannot be started.
    pub(super) fn read(&mut self) -> Option<Times> {
        *lock(&self.read_at) = crate::now();
        if self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            let (delays, read_at) = (self.delays.clone(), self.read_at.clone());
            let builder = thread::Builder::new().name(PAUSE_METER_THREAD.to_owned());
            self.thread = Some(builder.spawn(move || measure(&delays, &read_at)).ok()?);
        }
        Some(times_with_buckets(&self.delays))
    }
}

#[cfg_attr(not(test), expect(clippy::disallowed_methods, reason = "this thread is no executor"))]
fn measure(delays: &LatencyMs, read_at: &Mutex<Instant>) {
    let mut before = crate::now();
    while before.saturating_duration_since(*lock(read_at)) < RUNS_ON_FOR {
        thread::sleep(TICK);
        let now = crate::now();
        delays.observe((now - before).saturating_sub(TICK));
        before = now;
    }
}
