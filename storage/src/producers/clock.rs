//! A clock that measures how long producers have been idle, and tolerates jumps of the wall clock.
//!
//! *Invariants*: a jump of the wall clock never makes a producer look older, whether the jump is forward or backward,
//! and whether or not the broker is running.
//! *Why* we do not compare the batches' timestamps with the wall clock, as Kafka does: a broker that starts with a
//! wrong clock would forget all producers, at once or when the clock is corrected, and store their retries a second
//! time.

/// The time that has passed for a log's producers. Advances only in [`Clock::look`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    now_ms: i64,
    last_look_ms: Option<i64>,
    last_interval_ms: i64,
}

impl Clock {
    /// A clock that continues from `now_ms`.
    pub(super) fn at(now_ms: i64) -> Clock {
        Clock { now_ms, ..Clock::default() }
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Advances the clock, given the wall-clock time `wall_ms`. Must be called at regular intervals. The clock advances
    /// by the time since the last call, capped at the length of the previous interval. A forward jump of the wall clock
    /// therefore counts as one normal interval, and a negative interval counts as zero.
    pub(super) fn look(&mut self, wall_ms: i64) {
        let Some(last_look_ms) = self.last_look_ms.replace(wall_ms) else { return };
        let interval_ms = wall_ms.saturating_sub(last_look_ms);
        let passed_ms = interval_ms.min(self.last_interval_ms).max(0);
        self.now_ms = self.now_ms.saturating_add(passed_ms);
        self.last_interval_ms = interval_ms;
    }
}
