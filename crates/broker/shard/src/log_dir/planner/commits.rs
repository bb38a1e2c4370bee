//! Tells from the recent writes and flushes whether a commit of the file system's journal is cheap.
//!
//! *Why* one fast flush is enough: load makes flushes slower, and a loaded drive gains most if each byte is written once.
//! *Why* a write must have been fast too: a flush with nothing to commit returns at once, however slow the drive is.

use std::time::Duration;

use model::Monotonic;

/// Flash with power-loss protection writes and commits faster than this, also in a cloud's volume. Hard disks and distant
/// drives do not, and a commit would add much to the latency there.
const FAST_TIME_MAX: Duration = Duration::from_millis(2);
/// Operations count as slow once none has been fast for this long.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct CommitTimes {
    pub(crate) writes: Times,
    pub(crate) flushes: Times,
}

#[derive(Default)]
pub(crate) struct Times {
    /// When the last fast operation ended, as long as they count as fast.
    last_fast: Option<Monotonic>,
}

impl Times {
    pub(crate) fn on_ended(&mut self, now: Monotonic, time: Duration) {
        let is_fast = time <= FAST_TIME_MAX;
        self.last_fast = if is_fast { Some(now) } else { self.last_fast.filter(|at| now.since(*at) < PATIENCE) };
    }
}

impl CommitTimes {
    pub(super) fn are_cheap(&self) -> bool {
        self.writes.last_fast.is_some() && self.flushes.last_fast.is_some()
    }
}
