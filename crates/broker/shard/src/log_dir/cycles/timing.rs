//! Decides when a shard's flush cycles begin. Pure: callers pass the time in, and do the waiting.
//!
//! *Not here*: the interval on a drive that is short of operations (`storage::drive`).
//! *Why* flush cycles overlap: otherwise a record first waits for the cycle in flight, and then for its own. On a fast
//! disk they do not, because the additional flushes and wake-ups cost more than that wait. Nor does a cycle begin
//! during one that writes to the logs' own files: it would halve the writes of both, and add a commit.
//! *Why* a cycle waits for produce requests: each cycle answers some of the requests that a producer has in flight, and
//! the producer sends as many new ones at once. Without the wait, its requests would split into groups, each with the
//! cost of a flush. (Databases call this commit siblings.) With large writes two groups are better: the shard reads the
//! requests of one while the disk writes the other.
//!
//! Unless the drive is short of operations, flush cycles have no fixed interval:
//!
//! * If a cycle's own flush completes N produce requests, the next cycle waits for N new ones, but at most for a
//!   third of the last cycle's time, and at most 1 ms. A transaction's first batch in a partition does not count,
//!   because a commit usually follows it.
//! * Cycles that take longer than 1 ms overlap, up to four at a time, and end in order.
//! * While no cycle may begin, the shard does not watch the sockets of waiting producers and of leaders: their next
//!   records could not be flushed any sooner.
//! * These three rules do not apply after a cycle that writes to segments. The shard reads the next records
//!   meanwhile, and the next cycle begins when the current one ends.

use std::collections::VecDeque;
use std::time::Duration;

use model::Monotonic;
use storage::drive::PRODUCERS_RECENT;

const CYCLES_MAX: usize = storage::journal::ENTRIES_IN_FLIGHT_MAX;
/// Flush cycles overlap only if they take longer than this. Overlapping faster ones costs up to a tenth of the rate.
const CYCLE_SLOW: Duration = Duration::from_millis(1);
/// A flush cycle waits for produce requests for a third of the last cycle's time, but at most this long.
const CYCLE_DELAY_MAX: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCycle {
    Now,
    /// At this time, or when the oldest cycle ends.
    At(Monotonic),
    AfterOldest,
}

#[derive(Default)]
pub(super) struct CycleTiming {
    /// When each flush cycle in flight began, the oldest first.
    in_flight: VecDeque<Monotonic>,
    last_end: Option<Monotonic>,
    /// How long the last two cycles took.
    times: (Duration, Duration),
    /// Whether all cycles must end before another begins.
    is_draining: bool,
    /// Number of produce requests that the last cycle has answered, less those that have arrived since.
    expected: usize,
    /// The next cycle waits for the expected requests until then.
    delay_end: Option<Monotonic>,
}

impl CycleTiming {
    pub(super) fn on_cycle_begun(&mut self, now: Monotonic) {
        self.in_flight.push_back(now);
        self.is_draining = false;
    }

    /// Makes the next cycle wait until none is in flight.
    pub(super) fn drain(&mut self) {
        self.is_draining = true;
    }

    /// The oldest cycle has ended, and has answered this many produce requests.
    pub(super) fn on_cycle_ended(&mut self, now: Monotonic, answered: usize) {
        let time = now.since(self.in_flight.pop_front().expect("a cycle is in flight"));
        self.last_end = Some(now);
        self.times = (self.times.1, time);
        self.expected = if self.is_draining { 0 } else { answered };
        self.delay_end = Some(now.after((time / 3).min(CYCLE_DELAY_MAX)));
    }

    /// The shard has producers, although they may need no cycles.
    pub(super) fn on_flood_written(&mut self, now: Monotonic) {
        self.last_end = Some(now);
    }

    /// Returns whether this was the last request that the next cycle waits for.
    pub(super) fn on_produce(&mut self) -> bool {
        let is_last = self.expected == 1;
        self.expected = self.expected.saturating_sub(1);
        is_last
    }

    pub(super) fn expects_produces(&self) -> bool {
        self.expected > 0
    }

    /// Until when the next cycle waits for the requests that it expects.
    pub(super) fn take_delay_end(&mut self) -> Option<Monotonic> {
        self.delay_end.take()
    }

    /// When each cycle in flight began, the oldest first.
    pub(super) fn in_flight(&self) -> &VecDeque<Monotonic> {
        &self.in_flight
    }

    pub(super) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// The starts of overlapping cycles are spread evenly over the time that a cycle usually takes.
    pub(super) fn next_cycle(&self, now: Monotonic) -> NextCycle {
        let Some(newest) = self.in_flight.back() else { return NextCycle::Now };
        if self.is_draining || self.in_flight.len() >= CYCLES_MAX {
            return NextCycle::AfterOldest;
        }
        // A single slow cycle says little about the disk: it may have waited behind a write-back.
        let usual = self.times.0.min(self.times.1);
        let due = newest.after(if usual < CYCLE_SLOW { CYCLE_SLOW } else { usual / CYCLES_MAX as u32 });
        if now < due { NextCycle::At(due) } else { NextCycle::Now }
    }

    pub(super) fn has_producers(&self, now: Monotonic) -> bool {
        !self.in_flight.is_empty() || self.last_end.is_some_and(|end| end > now.before(PRODUCERS_RECENT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn at(ms: u32) -> Monotonic {
        Monotonic(0).after(ms * MS)
    }

    #[test]
    fn slow_cycles_overlap_evenly_up_to_the_limit() {
        let mut timing = CycleTiming::default();
        for begin in [0, 8] {
            timing.on_cycle_begun(at(begin));
            timing.on_cycle_ended(at(begin + 8), 0);
        }
        for begin in [16, 18, 20] {
            timing.on_cycle_begun(at(begin));
            assert_eq!(timing.next_cycle(at(begin)), NextCycle::At(at(begin + 2)));
            assert_eq!(timing.next_cycle(at(begin + 2)), NextCycle::Now);
        }
        timing.on_cycle_begun(at(22));
        assert_eq!(timing.next_cycle(at(100)), NextCycle::AfterOldest);
    }
}
