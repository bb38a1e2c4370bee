//! Estimates from the latencies of reads and writes how much load a drive can take, and sets two limits from that. It
//! reads no clock: callers pass the time in.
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

/// The limits are adjusted once in this time, from the operations that have completed in it.
const PERIOD: Duration = Duration::from_millis(25);
/// After this long without a flush cycle, the drive counts as having no producers, and flush cycles are no longer
/// spaced.
const PRODUCERS_RECENT: Duration = Duration::from_secs(1);
/// Background work that ends faster than this has not reached the drive, so its time is ignored.
const WORK_TIME_MIN: Duration = Duration::from_micros(10);
/// The upper bound for the estimated time of a small write on the idle drive. A drive that is always slower counts as
/// overloaded.
const IDLE_TIME_MAX: Duration = Duration::from_millis(5);

/// How much background work may delay other operations, and the budget that it keeps whatever the delay.
struct Allowance {
    delay: Duration,
    bytes_min: usize,
}

const WITH_PRODUCERS: Allowance = Allowance { delay: Duration::from_millis(4), bytes_min: 512 << 10 };
const WITHOUT_PRODUCERS: Allowance = Allowance { delay: Duration::from_millis(50), bytes_min: 4 << 20 };
/// While no background work waits, its budget shrinks towards this size. A larger budget may date from a short burst,
/// whose speed the drive cannot sustain.
const UNUSED_BYTES: usize = 2 << 20;
/// The budget is at least the flush cycles' bytes in flight, divided by this. So background work gets a quarter of a
/// saturated drive.
const PRODUCER_PARTS: usize = 3;

/// A small flush cycle is late if its writes take this much longer than twice their time on the idle drive.
pub(super) const CYCLE_DELAY_MAX: Duration = Duration::from_millis(1);
/// A flush cycle up to this size is *small*. Only small cycles make the gauge space cycles out, because joining larger
/// ones would save no operations.
const SMALL_CYCLE_BYTES: usize = 128 << 10;
/// Flush cycles are spaced out only if more small ones than this (or than the number of shards) are in flight on
/// average. If fewer are late, they wait for other work, and not for each other.
const CROWD_CYCLES: usize = 8;
/// The interval between flush cycles grows by at least this much. An interval that has shrunk below it becomes zero.
const INTERVAL_STEP: Duration = Duration::from_micros(500);
/// The interval between flush cycles is at most this time for each shard after the first. So all shards together may
/// always begin 250 cycles a second.
const INTERVAL_PER_SHARD: Duration = Duration::from_millis(4);

pub(super) struct Gauge {
    shards: usize,
    period: Period,
    last_cycle: Option<Monotonic>,
    /// The estimated time of a small write while the drive is idle.
    idle_time: Duration,
    /// The time of the fastest small flush cycle in the last period that had one.
    earlier_cycle: Duration,
    /// A moving mean of the bytes that flush cycles have in flight.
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
    /// The total time of the small flush cycles. Divided by the period's length, it is their mean number in flight.
    small_cycles_time: Duration,
    /// The sum of bytes times seconds of all flush cycles. Divided by the period's length, it is their mean bytes in
    /// flight.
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
            budget_bytes: WITHOUT_PRODUCERS.bytes_min,
            cycle_interval: Duration::ZERO,
        }
    }

    /// The limit on the bytes of background work in flight.
    pub(super) fn budget_bytes(&self) -> usize {
        self.budget_bytes
    }

    /// The interval in which each shard may begin only one flush cycle. Zero means no limit.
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

    /// Sets both limits from the operations of the current period, and begins the next period.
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
        let allowance = if self.has_producers(self.period.latest) { WITH_PRODUCERS } else { WITHOUT_PRODUCERS };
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
            // Cycles are late, but faster than in the last period: the drive's queue is shrinking already.
            Some(fastest) if fastest < self.earlier_cycle * 15 / 16 => interval,
            Some(_) => (interval * 17 / 16 + INTERVAL_STEP).min(INTERVAL_PER_SHARD * (self.shards as u32 - 1)),
            None if interval < INTERVAL_STEP => Duration::ZERO,
            None => interval * 63 / 64,
        }
    }
}
