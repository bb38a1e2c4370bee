//! Learns how many bytes of background work may be in flight on a drive: enough to keep it busy, and so few that they
//! form only a short queue. Pure: callers pass the time in.
//!
//! Each operation is compared with its class's *unloaded time*, which is the time of an operation that had no other
//! background work beside it. An operation may take 2 ms longer than that, plus what its class may add, or 50 ms longer
//! if the drive has no producers. The bytes that were in flight, times the allowed time over the real one, are the budget
//! that would have been right. The budget moves halfway there while one budget of bytes is transferred.
//!
//! *Why* no fixed latency marks a drive as overloaded: an operation on a distant drive takes long without any queue.
//! *Why* the unloaded time is measured again and again: a drive may become faster or slower, and producers fill it more
//! or less. A budget that shrinks without helping soon admits one operation at a time, and each of those measures it.
//! *Not here*: whose turn it is (`queue`), letting an operation run alone (`admission`).

use std::time::Duration;

use model::Monotonic;

use super::Work;

const INITIAL_BYTES: f64 = (2 << 20) as f64;
/// The queue that background work may always keep, so that a late wake-up does not leave the drive idle.
const QUEUE_TIME: Duration = Duration::from_millis(2);
const QUEUE_TIME_WITHOUT_PRODUCERS: Duration = Duration::from_millis(50);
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
    Present,
    /// Their cycles have formed a queue, which this interval is there to remove.
    SpacedOut(Duration),
}

/// An operation that has ended.
pub(super) struct Operation {
    pub(super) work: Work,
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
    fn on_measured(&mut self, now: Monotonic, time: Duration, producers: Producers) {
        let known = self.unloaded.unwrap_or_default();
        let time_max = match producers {
            // Background work that took the cycles' queue for the drive's own time would keep that queue alive.
            // Without it, an operation waits for half a round of cycles on average.
            Producers::SpacedOut(interval) => known.max(interval / 2).max(QUEUE_TIME),
            // One stall must not allow a long queue.
            Producers::Absent | Producers::Present => 2 * known + QUEUE_TIME,
        };
        let time = *self.unloaded.insert(time.min(time_max));
        self.postpone(now, if time > known * 5 / 4 { DOUBT_DIVISOR } else { 1 });
    }

    fn postpone(&mut self, now: Monotonic, divisor: u32) {
        let interval = MEASURE_INTERVAL.max(self.unloaded.unwrap_or_default() * MEASURE_INTERVAL_OPERATIONS);
        (self.due, self.operations_left) = (now.after(interval / divisor), MEASURE_INTERVAL_OPERATIONS / divisor);
    }
}

pub(super) struct Budget {
    bytes: f64,
    times_by_work: [ClassTimes; Work::COUNT],
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { bytes: INITIAL_BYTES, times_by_work: Default::default() }
    }
}

impl Budget {
    pub(super) fn bytes(&self) -> usize {
        self.bytes.ceil() as usize
    }

    /// Whether the next operation of this class should run alone.
    pub(super) fn is_measurement_due(&self, work: Work, now: Monotonic) -> bool {
        let times = &self.times_by_work[work as usize];
        times.operations_left == 0 && now >= times.due
    }

    /// How long the latest operation of this class has waited in the drive's queue.
    pub(super) fn queued(&self, work: Work) -> Duration {
        self.times_by_work[work as usize].queued
    }

    pub(super) fn postpone_measurement(&mut self, work: Work, now: Monotonic) {
        self.times_by_work[work as usize].postpone(now, 1);
    }

    pub(super) fn on_ended(&mut self, now: Monotonic, operation: &Operation, producers: Producers) {
        let Operation { work, bytes, in_flight_bytes, time, was_alone } = *operation;
        let times = &mut self.times_by_work[work as usize];
        times.operations_left = times.operations_left.saturating_sub(1);
        let fastest = *times.fastest.insert(times.fastest.map_or(time, |known| time.min(known * 257 / 256)));
        times.queued = time - fastest;
        if was_alone {
            times.on_measured(now, time, producers);
        }
        let Some(unloaded) = times.unloaded else { return };
        let queue_time = if producers == Producers::Absent { QUEUE_TIME_WITHOUT_PRODUCERS } else { QUEUE_TIME };
        let allowed = unloaded + queue_time + work.added_time(unloaded);
        let right_bytes = in_flight_bytes as f64 * allowed.div_duration_f64(time).min(GROWTH_MAX);
        let goal = if time <= allowed { right_bytes.max(self.bytes) } else { right_bytes.min(self.bytes) };
        self.bytes += (goal - self.bytes) * (bytes as f64 / self.bytes).min(1.0) / 2.0;
    }
}
