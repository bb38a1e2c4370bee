//! Learns from the times of operations how much a drive takes. Pure: callers pass the time in.
//!
//! *Why* the fastest operation of a period counts: a burst or a busy shard delays some operations, but only a queue that
//! never empties delays all of them. So neither limit holds back a drive that keeps up.
//!
//! | limit | tightens while | loosens |
//! |---|---|---|
//! | the budget of background work | every operation is 4 ms late, or 50 ms if there are no producers | while work waits for it |
//! | the interval of flush cycles | every small cycle is 1 ms late, and so many are in flight that they are the queue | slowly, to none |
//!
//! An operation is late by what it takes beyond twice the time of a small write on the idle drive.

use std::time::Duration;

use model::Monotonic;

use super::OPERATION_BYTES;
use super::budget::Demand;

const PERIOD: Duration = Duration::from_millis(25);
/// After this long without a cycle the drive has no producers, and the interval is forgotten.
const PRODUCERS_RECENT: Duration = Duration::from_secs(1);
/// Faster work had nothing to ask of the drive.
const WORK_TIME_MIN: Duration = Duration::from_micros(10);
/// A drive that never writes faster than this is taken to be overloaded.
const IDLE_TIME_MAX: Duration = Duration::from_millis(5);

/// How much background work may delay other operations, and the budget that it keeps whatever the delay.
struct Allowance {
    delay: Duration,
    bytes_min: usize,
}

const BESIDE_PRODUCERS: Allowance = Allowance { delay: Duration::from_millis(4), bytes_min: 512 << 10 };
const ALONE: Allowance = Allowance { delay: Duration::from_millis(50), bytes_min: 4 << 20 };
/// An unused budget shrinks to this, because a drive that allows bursts may have earned it in one.
const UNUSED_BYTES: usize = 2 << 20;
/// The budget is at least the flush cycles' bytes in flight, divided by this. So background work gets a quarter of a
/// saturated drive.
const PRODUCER_PARTS: usize = 3;

pub(super) const CYCLE_DELAY_MAX: Duration = Duration::from_millis(1);
/// Joining larger cycles would save no operations.
const SMALL_CYCLE_BYTES: usize = 128 << 10;
/// Fewer small cycles in flight wait for other work, and not for each other.
const CROWD_CYCLES: usize = 8;
/// The interval grows by at least this much, and a shorter one counts as none.
const INTERVAL_STEP: Duration = Duration::from_micros(500);
/// Each further shard adds this to the longest interval, so a drive always gets 250 cycles a second.
const INTERVAL_PER_SHARD: Duration = Duration::from_millis(4);

pub(super) struct Gauge {
    shards: usize,
    period: Period,
    last_cycle: Option<Monotonic>,
    /// The time of a small write that waits for no other.
    idle_time: Duration,
    /// The fastest small cycle of the last period that had one.
    earlier_cycle: Duration,
    /// A moving mean of the bytes that cycles have in flight.
    producer_bytes: usize,
    budget_bytes: usize,
    cycle_interval: Duration,
}

/// The operations that have completed since the last adjustment.
struct Period {
    begun: Monotonic,
    latest: Monotonic,
    fastest: Duration,
    fastest_small_cycle: Option<Duration>,
    /// Divided by the period's length, these sums give the mean number of small cycles, and of all cycles' bytes, in flight.
    small_cycles_time: Duration,
    cycles_byte_seconds: f64,
}

impl Period {
    fn at(now: Monotonic) -> Period {
        Period {
            begun: now,
            latest: now,
            fastest: Duration::MAX,
            fastest_small_cycle: None,
            small_cycles_time: Duration::ZERO,
            cycles_byte_seconds: 0.0,
        }
    }

    fn length(&self) -> Duration {
        self.latest.since(self.begun)
    }

    fn add(&mut self, now: Monotonic, time: Duration) {
        self.latest = self.latest.max(now);
        self.fastest = self.fastest.min(time);
    }
}

impl Gauge {
    pub(super) fn new(shards: usize) -> Gauge {
        Gauge {
            shards,
            period: Period::at(Monotonic(0)),
            last_cycle: None,
            idle_time: IDLE_TIME_MAX,
            earlier_cycle: Duration::ZERO,
            producer_bytes: 0,
            budget_bytes: ALONE.bytes_min,
            cycle_interval: Duration::ZERO,
        }
    }

    /// The limit on the bytes of background work in flight.
    pub(super) fn budget_bytes(&self) -> usize {
        self.budget_bytes
    }

    /// Each shard begins at most one flush cycle in this time.
    pub(super) fn cycle_interval(&self) -> Duration {
        self.cycle_interval
    }

    pub(super) fn on_work(&mut self, now: Monotonic, time: Duration) {
        if time >= WORK_TIME_MIN {
            self.period.add(now, time);
        }
    }

    pub(super) fn on_cycle(&mut self, now: Monotonic, time: Duration, bytes: usize) {
        if !self.has_producers(now) {
            self.cycle_interval = Duration::ZERO;
        }
        self.last_cycle = Some(now);
        let period = &mut self.period;
        period.add(now, time);
        period.cycles_byte_seconds += bytes.max(OPERATION_BYTES) as f64 * time.as_secs_f64();
        if bytes <= SMALL_CYCLE_BYTES {
            period.small_cycles_time += time;
            period.fastest_small_cycle = Some(period.fastest_small_cycle.map_or(time, |known| known.min(time)));
        }
    }

    fn has_producers(&self, now: Monotonic) -> bool {
        self.last_cycle.is_some_and(|last| now.since(last) < PRODUCERS_RECENT)
    }

    pub(super) fn period_end(&self) -> Monotonic {
        self.period.begun.after(PERIOD)
    }

    pub(super) fn is_due(&self) -> bool {
        self.period.length() >= PERIOD
    }

    /// Ends the period.
    pub(super) fn adjust(&mut self, demand: Demand) {
        self.cycle_interval = self.next_interval();
        if let Some(fastest) = self.period.fastest_small_cycle {
            // The estimate doubles in a few seconds unless it is confirmed, because a drive may become slower for good.
            self.idle_time = (self.idle_time * 257 / 256).min(fastest).clamp(WORK_TIME_MIN, IDLE_TIME_MAX);
            self.earlier_cycle = fastest;
        }
        let in_flight = self.period.cycles_byte_seconds / self.period.length().as_secs_f64();
        self.producer_bytes = (7 * self.producer_bytes + in_flight as usize) / 8;
        self.budget_bytes = self.next_budget(demand);
        self.period = Period::at(self.period.latest);
    }

    fn next_budget(&self, demand: Demand) -> usize {
        let allowance = if self.has_producers(self.period.latest) { BESIDE_PRODUCERS } else { ALONE };
        let time_max = 2 * self.idle_time + allowance.delay;
        let bytes = self.budget_bytes;
        let next = if self.period.fastest > time_max {
            bytes.min(demand.peak_bytes) * 3 / 4
        } else if !demand.has_waited {
            (2 * demand.peak_bytes).max(UNUSED_BYTES).clamp(bytes - bytes / 16, bytes + bytes / 16)
        } else if self.period.fastest > time_max / 2 {
            bytes + bytes / 8
        } else {
            2 * bytes
        };
        next.max(allowance.bytes_min).max(self.producer_bytes / PRODUCER_PARTS)
    }

    fn next_interval(&self) -> Duration {
        let interval = self.cycle_interval;
        let is_crowded = self.period.small_cycles_time > self.period.length() * CROWD_CYCLES.min(self.shards) as u32;
        let is_late = |time: &Duration| is_crowded && *time > 2 * self.idle_time + CYCLE_DELAY_MAX;
        match self.period.fastest_small_cycle.filter(is_late) {
            // The queue is shrinking already.
            Some(fastest) if fastest < self.earlier_cycle * 15 / 16 => interval,
            Some(_) => (interval * 17 / 16 + INTERVAL_STEP).min(INTERVAL_PER_SHARD * (self.shards as u32 - 1)),
            None if interval < INTERVAL_STEP => Duration::ZERO,
            None => interval * 63 / 64,
        }
    }
}
