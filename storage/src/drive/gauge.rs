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
use super::budget::BudgetUsage;

/// How often the gauge adjusts its limits. It uses the reads and writes that have completed since the last adjustment.
const ADJUSTMENT_PERIOD: Duration = Duration::from_millis(25);
/// After this long without a flush cycle, the drive counts as having no producers, and flush cycles are no longer
/// spaced.
const PRODUCERS_GONE_AFTER: Duration = Duration::from_secs(1);
/// Background work that ends faster than this has not reached the drive, so its time is ignored.
const DRIVE_LATENCY_MIN: Duration = Duration::from_micros(10);
/// The upper bound for the estimated time of a small write on the idle drive. A drive that is always slower counts as
/// overloaded.
const IDLE_LATENCY_MAX: Duration = Duration::from_millis(5);

/// How much latency background work may add to the drive's other operations, and the smallest budget that background
/// work keeps even if it adds more.
struct BackgroundAllowance {
    added_latency_max: Duration,
    budget_bytes_min: usize,
}

const ALLOWANCE_WITH_PRODUCERS: BackgroundAllowance =
    BackgroundAllowance { added_latency_max: Duration::from_millis(4), budget_bytes_min: 512 << 10 };
const ALLOWANCE_WITHOUT_PRODUCERS: BackgroundAllowance =
    BackgroundAllowance { added_latency_max: Duration::from_millis(50), budget_bytes_min: 4 << 20 };
/// While no background work waits, its budget shrinks towards this size. A larger budget may date from a short burst,
/// whose speed the drive cannot sustain.
const IDLE_BUDGET_BYTES: usize = 2 << 20;
/// Background work may always have one byte in flight for this many bytes that flush cycles have in flight. So
/// background work gets at least a quarter of a saturated drive.
const FLUSH_TO_BACKGROUND_RATIO: usize = 3;

/// A small flush cycle counts as late if its writes take longer than twice the idle drive's write latency plus this
/// margin.
pub(super) const CYCLE_DELAY_MAX: Duration = Duration::from_millis(1);
/// A flush cycle that writes at most this many bytes is *small*. The gauge spaces cycles out only when small ones are
/// late. Spacing merges several small writes into one operation, but saves nothing for large writes.
const SMALL_FLUSH_CYCLE_BYTES_MAX: usize = 128 << 10;
/// Flush cycles are spaced out only if, on average, more small cycles are in flight than this number or the number of
/// shards, whichever is lower. With fewer in flight, a late cycle waits behind other work and not behind other cycles,
/// so spacing would not help.
const CONGESTED_CYCLES_IN_FLIGHT: usize = 8;
/// The interval between flush cycles grows by at least this much. An interval that has shrunk below it becomes zero.
const CYCLE_INTERVAL_STEP: Duration = Duration::from_micros(500);
/// The interval between a shard's flush cycles is at most this time multiplied by the number of other shards. So all
/// shards together may always begin 250 cycles a second.
const CYCLE_INTERVAL_PER_SHARD_MAX: Duration = Duration::from_millis(4);

pub(super) struct Gauge {
    shard_count: usize,
    period: PeriodStats,
    last_flush_cycle_at: Option<Monotonic>,
    /// The estimated time of a small write while the drive is idle.
    idle_write_latency: Duration,
    /// The time of the fastest small flush cycle in the last period that had one.
    previous_fastest_cycle: Duration,
    /// A moving mean over the recent periods.
    flush_bytes_in_flight: usize,
    budget_bytes: usize,
    cycle_interval: Duration,
}

/// Latency statistics of the drive's reads and writes that have completed since the gauge last adjusted its limits.
struct PeriodStats {
    begun: Monotonic,
    last_completed_at: Monotonic,
    fastest_operation: Duration,
    fastest_small_cycle: Option<Duration>,
    /// The total time of the small flush cycles. Divided by the period's length, it is their mean number in flight.
    small_cycles_total_time: Duration,
    /// The sum of bytes times seconds of all flush cycles. Divided by the period's length, it is their mean bytes in
    /// flight.
    cycles_byte_seconds: f64,
}

impl PeriodStats {
    fn starting_at(now: Monotonic) -> PeriodStats {
        PeriodStats {
            begun: now,
            last_completed_at: now,
            fastest_operation: Duration::MAX,
            fastest_small_cycle: None,
            small_cycles_total_time: Duration::ZERO,
            cycles_byte_seconds: 0.0,
        }
    }

    fn length(&self) -> Duration {
        self.last_completed_at.since(self.begun)
    }

    fn add_operation(&mut self, now: Monotonic, latency: Duration) {
        self.last_completed_at = self.last_completed_at.max(now);
        self.fastest_operation = self.fastest_operation.min(latency);
    }
}

impl Gauge {
    pub(super) fn new(shard_count: usize) -> Gauge {
        Gauge {
            shard_count,
            period: PeriodStats::starting_at(Monotonic(0)),
            last_flush_cycle_at: None,
            idle_write_latency: IDLE_LATENCY_MAX,
            previous_fastest_cycle: Duration::ZERO,
            flush_bytes_in_flight: 0,
            budget_bytes: ALLOWANCE_WITHOUT_PRODUCERS.budget_bytes_min,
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

    pub(super) fn on_background_work(&mut self, now: Monotonic, latency: Duration) {
        if latency >= DRIVE_LATENCY_MIN {
            self.period.add_operation(now, latency);
        }
    }

    pub(super) fn on_flush_cycle(&mut self, now: Monotonic, latency: Duration, bytes: usize) {
        if !self.has_producers(now) {
            self.cycle_interval = Duration::ZERO;
        }
        self.last_flush_cycle_at = Some(now);
        let period = &mut self.period;
        period.add_operation(now, latency);
        period.cycles_byte_seconds += bytes.max(OPERATION_BYTES) as f64 * latency.as_secs_f64();
        if bytes <= SMALL_FLUSH_CYCLE_BYTES_MAX {
            period.small_cycles_total_time += latency;
            period.fastest_small_cycle = Some(period.fastest_small_cycle.map_or(latency, |known| known.min(latency)));
        }
    }

    fn has_producers(&self, now: Monotonic) -> bool {
        self.last_flush_cycle_at.is_some_and(|last| now.since(last) < PRODUCERS_GONE_AFTER)
    }

    pub(super) fn period_end(&self) -> Monotonic {
        self.period.begun.after(ADJUSTMENT_PERIOD)
    }

    pub(super) fn is_period_over(&self) -> bool {
        self.period.length() >= ADJUSTMENT_PERIOD
    }

    /// Sets the budget of background work and the interval of flush cycles from the current period's latencies, and
    /// begins the next period.
    pub(super) fn adjust_limits(&mut self, usage: BudgetUsage) {
        self.cycle_interval = self.next_cycle_interval();
        if let Some(fastest) = self.period.fastest_small_cycle {
            // The estimate creeps upwards, and doubles in a few seconds unless a faster cycle lowers it again. So it
            // follows a drive that has become permanently slower.
            self.idle_write_latency =
                (self.idle_write_latency * 257 / 256).min(fastest).clamp(DRIVE_LATENCY_MIN, IDLE_LATENCY_MAX);
            self.previous_fastest_cycle = fastest;
        }
        let in_flight = self.period.cycles_byte_seconds / self.period.length().as_secs_f64();
        self.flush_bytes_in_flight = (7 * self.flush_bytes_in_flight + in_flight as usize) / 8;
        self.budget_bytes = self.next_budget_bytes(usage);
        self.period = PeriodStats::starting_at(self.period.last_completed_at);
    }

    fn next_budget_bytes(&self, usage: BudgetUsage) -> usize {
        let allowance = if self.has_producers(self.period.last_completed_at) {
            ALLOWANCE_WITH_PRODUCERS
        } else {
            ALLOWANCE_WITHOUT_PRODUCERS
        };
        let time_max = 2 * self.idle_write_latency + allowance.added_latency_max;
        let bytes = self.budget_bytes;
        let next = if self.period.fastest_operation > time_max {
            bytes.min(usage.peak_bytes_in_flight) * 3 / 4
        } else if !usage.has_any_claim_waited {
            (2 * usage.peak_bytes_in_flight).max(IDLE_BUDGET_BYTES).clamp(bytes - bytes / 16, bytes + bytes / 16)
        } else if self.period.fastest_operation > time_max / 2 {
            bytes + bytes / 8
        } else {
            2 * bytes
        };
        next.max(allowance.budget_bytes_min).max(self.flush_bytes_in_flight / FLUSH_TO_BACKGROUND_RATIO)
    }

    fn next_cycle_interval(&self) -> Duration {
        let interval = self.cycle_interval;
        let is_congested = self.period.small_cycles_total_time
            > self.period.length() * CONGESTED_CYCLES_IN_FLIGHT.min(self.shard_count) as u32;
        let is_late = |latency: &Duration| is_congested && *latency > 2 * self.idle_write_latency + CYCLE_DELAY_MAX;
        match self.period.fastest_small_cycle.filter(is_late) {
            // Cycles are late, but faster than in the last period: the drive's queue is shrinking already.
            Some(fastest) if fastest < self.previous_fastest_cycle * 15 / 16 => interval,
            Some(_) => (interval * 17 / 16 + CYCLE_INTERVAL_STEP)
                .min(CYCLE_INTERVAL_PER_SHARD_MAX * (self.shard_count as u32 - 1)),
            None if interval < CYCLE_INTERVAL_STEP => Duration::ZERO,
            None => interval * 63 / 64,
        }
    }
}
