//! Tells from the recent flushes of files whether a commit of the file system's journal is cheap.
//!
//! *Why* one fast flush is enough: load makes flushes slower, and a loaded drive gains most if each byte is written once.
//! *Why* its writes must have been fast too: a flush with nothing to commit returns at once, however slow the drive is.

use std::time::Duration;

use model::Monotonic;

/// Local drives with power-loss protection commit faster than this. Network volumes do not, and they also limit the
/// operations, of which the journal needs fewer.
const CHEAP_TIME_MAX: Duration = Duration::from_micros(250);
/// Such a drive takes at least 1 GB/s.
const BYTE_TIME: Duration = Duration::from_nanos(1);
/// Commits count as expensive once none has been fast for this long.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct CommitTimes {
    /// When the last fast flush ended, as long as commits count as cheap.
    last_fast: Option<Monotonic>,
}

impl CommitTimes {
    pub(crate) fn on_flushed(&mut self, now: Monotonic, bytes: u64, write_time: Duration, flush_time: Duration) {
        let is_fast = flush_time <= CHEAP_TIME_MAX && write_time <= CHEAP_TIME_MAX + BYTE_TIME * bytes as u32;
        self.last_fast = if is_fast { Some(now) } else { self.last_fast.filter(|at| now.since(*at) < PATIENCE) };
    }

    pub(super) fn are_cheap(&self) -> bool {
        self.last_fast.is_some()
    }
}
