//! Tells whether a shard has so many writes that it cannot afford a file and a commit for each.
//!
//! *Why* writes count on every route: a shard that has turned to the journal must not seem idle for that.
//! *Why* not the shard's CPU time: most of a file's flush runs on the kernel's threads.

use std::time::Duration;

use model::Monotonic;

/// A write to a log's own file takes about 100 µs of a processor, with its flush. Producers that send more than one in
/// this time also tend to wait for their answers, and a commit would halve their rate.
const WRITE_INTERVAL: Duration = Duration::from_micros(500);
/// A shard is busy once it is this far ahead of that rate.
const BURST: Duration = Duration::from_millis(250);
/// It stays busy for up to the difference to `BURST`.
const LEAD_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct WriteRate {
    /// When the writes so far would end, at one in each interval.
    paced_end: Monotonic,
    is_high: bool,
}

impl WriteRate {
    pub(super) fn on_cycle(&mut self, now: Monotonic, writes: usize) {
        let lead = (self.paced_end.since(now) + WRITE_INTERVAL * writes as u32).min(LEAD_MAX);
        (self.paced_end, self.is_high) = (now.after(lead), lead > BURST);
    }

    pub(super) fn is_high(&self) -> bool {
        self.is_high
    }
}
