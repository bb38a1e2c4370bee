//! Learns the interval between the flush cycles of each shard, for a drive that is short of operations. Records then wait
//! in memory, where they join into larger writes, instead of in the drive's queue. Pure: callers pass the time in.
//!
//! The interval grows while every small cycle is late, and so many are in flight that they may be the queue. Otherwise it
//! shrinks, down to none. A cycle is late if it takes twice the time of one on the idle drive, plus 1 ms.
//!
//! *Why* the fastest cycle of a period counts: a burst or a busy shard delays some cycles, but only a queue that never
//! empties delays all of them.
//! *Why* the interval stops growing at half the time of a cycle: all shards then begin their cycles together, in rounds,
//! and the times within a round show how long the drive needs for one. If those times are about the same, the cycles are
//! not each other's queue. The interval has not helped, so it is dropped, and their time becomes the idle time.

use std::time::Duration;

use model::Monotonic;

/// The shortest time between two adjustments.
const PERIOD_MIN: Duration = Duration::from_millis(25);
/// A cycle that takes less than this is never late.
pub(super) const LATE_AFTER_MIN: Duration = Duration::from_millis(1);
/// Only cycles of up to this size count. An interval merges small writes into one, but saves nothing for large ones.
const SMALL_CYCLE_BYTES_MAX: usize = 128 << 10;
/// Cycles may be the queue if, on average, more are in flight than there are shards, within these bounds. With fewer, a
/// late cycle waits behind other work. One shard alone has at most the lower bound in flight.
const CROWD_MIN: usize = crate::journal::ENTRIES_IN_FLIGHT_MAX;
const CROWD_MAX: usize = 8;
/// The interval grows by at least this much. An interval that has shrunk below it becomes zero.
const STEP: Duration = Duration::from_micros(500);

pub(super) struct CycleInterval {
    crowd: u32,
    interval: Duration,
    /// The time of a small cycle on the idle drive.
    idle_time: Duration,
    period: Period,
    previous_fastest: Duration,
}

/// The small cycles that have ended since the last adjustment.
#[derive(Clone, Copy)]
struct Period {
    begun: Monotonic,
    cycles: u32,
    total_time: Duration,
    fastest: Duration,
}

impl Period {
    fn from(now: Monotonic) -> Period {
        Period { begun: now, cycles: 0, total_time: Duration::ZERO, fastest: Duration::MAX }
    }
}

impl CycleInterval {
    pub(super) fn new(shards: usize) -> CycleInterval {
        CycleInterval {
            crowd: shards.clamp(CROWD_MIN, CROWD_MAX) as u32,
            interval: Duration::ZERO,
            idle_time: Duration::MAX,
            period: Period::from(Monotonic(0)),
            previous_fastest: Duration::ZERO,
        }
    }

    /// Zero means that cycles are not spaced out.
    pub(super) fn get(&self) -> Duration {
        self.interval
    }

    pub(super) fn idle_time(&self) -> Duration {
        self.idle_time
    }

    pub(super) fn reset(&mut self) {
        self.interval = Duration::ZERO;
    }

    /// A period has at least one whole round of cycles.
    pub(super) fn period_end(&self) -> Monotonic {
        self.period.begun.after(PERIOD_MIN.max(2 * self.interval))
    }

    pub(super) fn on_cycle(&mut self, now: Monotonic, time: Duration, bytes: usize) {
        if now >= self.period_end() {
            let period = std::mem::replace(&mut self.period, Period::from(now));
            self.interval = self.next_interval(period, now.since(period.begun));
            self.previous_fastest = period.fastest;
        }
        if bytes <= SMALL_CYCLE_BYTES_MAX {
            self.period.cycles += 1;
            self.period.total_time += time;
            self.period.fastest = self.period.fastest.min(time);
            self.idle_time = self.idle_time.min(time);
        }
    }

    fn next_interval(&mut self, period: Period, length: Duration) -> Duration {
        let (interval, Period { fastest, total_time, cycles, .. }) = (self.interval, period);
        let mean = total_time / cycles.max(1);
        if total_time <= length * self.crowd || fastest <= 2 * self.idle_time + LATE_AFTER_MIN {
            let shorter = if interval > 3 * mean { interval * 7 / 8 } else { interval * 63 / 64 };
            return if shorter < STEP { Duration::ZERO } else { shorter };
        }
        if fastest < self.previous_fastest.saturating_mul(15) / 16 {
            // The queue is shrinking already.
            return interval;
        }
        // The cycles of a round wait for each other, the last one twice as long as the mean one.
        let round_time = 2 * (mean - fastest);
        if interval >= mean / 2 && round_time <= fastest / 2 {
            self.idle_time = fastest;
            return Duration::ZERO;
        }
        (interval * 5 / 4).min((mean / 2).max(round_time * 4 / 3)) + STEP
    }
}
