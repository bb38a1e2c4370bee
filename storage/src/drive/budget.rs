//! Learns how many claimed bytes may be in flight on a drive: enough to keep it busy, and so few that they form only a
//! short queue. Pure: callers pass the time in.
//!
//! Each operation is compared with its class's *unloaded time*, which is the time of an operation that had no other
//! claim beside it. The bytes that were in flight, times the allowed time over the real one, are the budget that would
//! have been right. The budget moves halfway there while one budget of bytes is transferred.
//!
//! | the operation was admitted | it may take longer than the unloaded time by |
//! |---|---|
//! | beside flush cycles that keep up | two idle cycles, from 0.25 to 2 ms, or by what its class may add |
//! | while a flood waited, or on a drive without producers | three unloaded times, from 25 to 75 ms, but at least one |
//!
//! *Why* two budgets, one for each row: a flood needs the whole rate of the drive, and background work must not keep the
//! flood's queue alive after it.
//! *Why* no fixed latency marks a drive as overloaded: an operation on a distant drive takes long without any queue.
//! *Why* the unloaded time is measured again and again: a drive may become faster or slower, and producers fill it more
//! or less. A budget that shrinks without helping soon admits one operation at a time, and each of those measures it.
//! *Not here*: whose turn it is (`queue`), letting an operation run alone (`admission`).

use std::time::Duration;

use model::Monotonic;

use super::{CLAIM_PATIENCE, Work};

const INITIAL_BYTES: f64 = (2 << 20) as f64;
/// The bounds of the queue that background work may keep, so that a late wake-up does not leave the drive idle. A
/// produce meets that queue up to four times: in the write and the flush of its own cycle, and of the one before.
const SHORT_QUEUE_MIN: Duration = Duration::from_micros(250);
const SHORT_QUEUE_MAX: Duration = Duration::from_millis(2);
/// Long enough that the commits and the gaps between a shard's groups cost few percent of the rate.
pub(super) const LONG_QUEUE: Duration = Duration::from_millis(25);
/// A drive with slow operations needs a queue of this many for that.
const LONG_QUEUE_OPERATIONS: u32 = 3;
/// One fast operation shows no more than that the drive could take this many times the bytes in flight.
const GROWTH_MAX: f64 = 2.0;
/// The unloaded time is due again after this long, and after this many operations and unloaded times. The drive is
/// underused for about two operations then.
const MEASURE_INTERVAL: Duration = Duration::from_secs(2);
const MEASURE_INTERVAL_OPERATIONS: u32 = 32;
/// An unloaded time that has just risen is due this many times sooner, because the cause may be over soon.
const DOUBT_DIVISOR: u32 = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Producers {
    Absent,
    /// A small cycle takes this long on the idle drive.
    Present(Duration),
    /// Their cycles have formed a queue, which this interval is there to remove.
    SpacedOut(Duration),
}

/// Which of the two budgets applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Queue {
    Short,
    Long,
}

/// An operation that has ended.
pub(super) struct Operation {
    pub(super) work: Work,
    pub(super) queue: Queue,
    pub(super) bytes: usize,
    /// The bytes in flight when it was admitted, its own included.
    pub(super) in_flight_bytes: usize,
    pub(super) time: Duration,
    /// Whether it had the drive's background to itself, and was no larger than its class needs.
    pub(super) was_alone: bool,
}

#[derive(Clone, Copy, Default)]
struct ClassTimes {
    unloaded: Option<Duration>,
    /// The time of the latest operation that ran alone.
    measured: Duration,
    /// When the unloaded time must be measured again.
    due: Monotonic,
    /// The operations of the class that must end before the time is due again.
    operations_left: u32,
    /// The time of the fastest operation. It creeps upwards, and so follows a drive that has become slower.
    fastest: Option<Duration>,
    /// By how much the latest operation was slower than that.
    queued: Duration,
}

impl ClassTimes {
    fn on_measured(&mut self, now: Monotonic, time: Duration, (work, queue): (Work, Queue), producers: Producers) {
        let known = self.unloaded.unwrap_or_default();
        let is_flood = work == Work::Flood;
        let measured_before = std::mem::replace(&mut self.measured, time);
        let time_max = match producers {
            // One slow operation may have met a stall. Two show a slower drive.
            _ if is_flood => measured_before + LONG_QUEUE,
            _ if queue == Queue::Long => 2 * known + LONG_QUEUE,
            // Background work that took the cycles' queue for the drive's own time would keep that queue alive.
            // Without it, an operation waits for half a round of cycles on average.
            Producers::SpacedOut(interval) => known.max(interval / 2).max(SHORT_QUEUE_MAX),
            // One stall must not allow a long queue.
            Producers::Absent | Producers::Present(_) => 2 * known + SHORT_QUEUE_MAX,
        };
        let unloaded = *self.unloaded.insert(time.min(time_max));
        if is_flood && time > unloaded {
            // The budget would shrink until the second measurement.
            self.make_due(now);
        } else {
            self.postpone(now, if unloaded > known * 5 / 4 { DOUBT_DIVISOR } else { 1 });
        }
    }

    fn make_due(&mut self, now: Monotonic) {
        (self.due, self.operations_left) = (now, 0);
    }

    fn postpone(&mut self, now: Monotonic, divisor: u32) {
        let interval = MEASURE_INTERVAL.max(self.unloaded.unwrap_or_default() * MEASURE_INTERVAL_OPERATIONS);
        (self.due, self.operations_left) = (now.after(interval / divisor), MEASURE_INTERVAL_OPERATIONS / divisor);
    }
}

pub(super) struct Budget {
    bytes_by_queue: [f64; 2],
    times_by_work: [ClassTimes; Work::COUNT],
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { bytes_by_queue: [INITIAL_BYTES; 2], times_by_work: Default::default() }
    }
}

impl Budget {
    pub(super) fn bytes(&self, queue: Queue) -> usize {
        self.bytes_by_queue[queue as usize].ceil() as usize
    }

    /// Whether the next operation of this class should run alone.
    pub(super) fn is_measurement_due(&self, work: Work, now: Monotonic) -> bool {
        let times = &self.times_by_work[work as usize];
        (work == Work::Probe || times.operations_left == 0) && now >= times.due
    }

    /// How long the latest operation of this class has waited in the drive's queue.
    pub(super) fn queued(&self, work: Work) -> Duration {
        self.times_by_work[work as usize].queued
    }

    /// How long the latest operation of this class has taken.
    pub(super) fn latest_time(&self, work: Work) -> Duration {
        let times = &self.times_by_work[work as usize];
        times.fastest.unwrap_or_default() + times.queued
    }

    pub(super) fn postpone_measurement(&mut self, work: Work, now: Monotonic) {
        self.times_by_work[work as usize].postpone(now, 1);
    }

    pub(super) fn on_ended(&mut self, now: Monotonic, operation: &Operation, producers: Producers) {
        let Operation { work, queue, bytes, in_flight_bytes, time, was_alone } = *operation;
        let times = &mut self.times_by_work[work as usize];
        times.operations_left = times.operations_left.saturating_sub(1);
        let fastest = *times.fastest.insert(times.fastest.map_or(time, |known| time.min(known * 257 / 256)));
        times.queued = time - fastest;
        if was_alone {
            times.on_measured(now, time, (work, queue), producers);
        } else if work == Work::Flood && times.unloaded.is_none() && time > CLAIM_PATIENCE {
            // The first measurement could not know how long it must wait on this drive.
            times.make_due(now);
        }
        let Some(unloaded) = times.unloaded.filter(|_| work != Work::Probe) else { return };
        let queue_time = match (queue, producers) {
            (Queue::Long, _) => {
                // A flush may wait for one whole commit of the file system, however little is in flight.
                (LONG_QUEUE_OPERATIONS * unloaded).clamp(LONG_QUEUE, LONG_QUEUE_OPERATIONS * LONG_QUEUE).max(unloaded)
            }
            (Queue::Short, Producers::Present(idle)) => idle.saturating_mul(2).clamp(SHORT_QUEUE_MIN, SHORT_QUEUE_MAX),
            (Queue::Short, Producers::Absent | Producers::SpacedOut(_)) => SHORT_QUEUE_MAX,
        };
        let allowed = unloaded + queue_time.max(work.added_time(unloaded));
        let right_bytes = in_flight_bytes as f64 * allowed.div_duration_f64(time).min(GROWTH_MAX);
        let budget = &mut self.bytes_by_queue[queue as usize];
        let goal = if time <= allowed { right_bytes.max(*budget) } else { right_bytes.min(*budget) };
        *budget += (goal - *budget) * (bytes as f64 / *budget).min(1.0) / 2.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_slow_measurements_show_a_slower_drive_and_one_does_not() {
        let mut times = ClassTimes::default();
        let unloaded_ms = [1, 800, 1, 800, 800].map(|ms| {
            times.on_measured(Monotonic(0), Duration::from_millis(ms), (Work::Flood, Queue::Long), Producers::Absent);
            times.unloaded.unwrap_or_default().as_millis()
        });
        assert_eq!(unloaded_ms, [1, 26, 1, 26, 800]);
    }

    #[test]
    fn a_flood_keeps_its_budget_on_a_distant_drive_whose_flushes_wait_for_each_other() {
        const COMMIT: Duration = Duration::from_millis(180);
        let mut budget = Budget::default();
        let mut end = |time, was_alone| {
            let (work, queue, bytes) = (Work::Flood, Queue::Long, budget.bytes(Queue::Long));
            let operation = Operation { work, queue, bytes, in_flight_bytes: bytes, time, was_alone };
            budget.on_ended(Monotonic(0), &operation, Producers::Absent);
            budget.bytes(queue)
        };
        let settled_bytes = [(); 4].map(|()| end(COMMIT, true))[3];
        assert!((0..20).all(|_| end(2 * COMMIT, false) >= settled_bytes));
        assert!(end(3 * COMMIT, false) < settled_bytes, "that is a queue");
    }
}
