//! The time by the clocks of all brokers. The metadata core compares them, and every core reads the result.
//!
//! *Invariants*: a clock that the majority contradicts stamps nothing. A clock that half of the brokers find ahead
//! expires nothing. The times are kept as offsets from the monotonic clock, so a jump of this broker's clock shows at once.
//! *Not here*: asking the other brokers (`server::metadata_core::clocks`), a jump of all clocks (`shard::age_clock`).

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use model::Monotonic;

/// Clocks agree if they differ by no more than this.
const TOLERANCE_MS: i64 = 10_000;
const UNKNOWN: i64 = i64::MIN;

/// The lower and the upper median of the clocks. They are the same if the number of clocks is odd.
pub struct ClusterClock([AtomicI64; 2]);

impl Default for ClusterClock {
    fn default() -> ClusterClock {
        ClusterClock([UNKNOWN, UNKNOWN].map(AtomicI64::new))
    }
}

fn monotonic_ms(at: Monotonic) -> i64 {
    (at.0 / 1_000_000).cast_signed()
}

impl ClusterClock {
    /// Each reading is a clock's time in ms, and when it was read. This broker's own is one of them.
    pub fn compare(&self, readings: impl Iterator<Item = (i64, Monotonic)>) {
        let mut offsets = Vec::from_iter(readings.map(|(wall_ms, at)| wall_ms.saturating_sub(monotonic_ms(at))));
        offsets.sort_unstable();
        let medians = match offsets.len() {
            0 | 1 => [UNKNOWN; 2],
            count => [offsets[(count - 1) / 2], offsets[count / 2]],
        };
        self.0.iter().zip(medians).for_each(|(stored, median)| stored.store(median, Relaxed));
    }

    #[inline]
    fn medians_ms(&self, now: Monotonic) -> Option<[i64; 2]> {
        let offsets = self.0.each_ref().map(|offset| offset.load(Relaxed));
        (!offsets.contains(&UNKNOWN)).then(|| offsets.map(|offset| offset.saturating_add(monotonic_ms(now))))
    }

    /// The time for timestamps: `own_ms`, unless the majority contradicts it.
    #[inline]
    pub fn corrected_ms(&self, now: Monotonic, own_ms: i64) -> i64 {
        match self.medians_ms(now) {
            Some([lower, _]) if lower.saturating_sub(own_ms) > TOLERANCE_MS => lower,
            Some([_, upper]) if own_ms.saturating_sub(upper) > TOLERANCE_MS => upper,
            Some(_) | None => own_ms,
        }
    }

    /// The latest time by which anything may expire.
    pub fn reached_ms(&self, now: Monotonic) -> i64 {
        self.medians_ms(now).map_or(i64::MAX, |[lower, _]| lower.saturating_add(TOLERANCE_MS))
    }

    /// How far `own_ms` is ahead of at least half of the clocks, or behind them if negative. It is 0 if they agree.
    pub fn error_ms(&self, now: Monotonic, own_ms: i64) -> i64 {
        let errors = self.medians_ms(now).into_iter().flatten().map(|median| own_ms.saturating_sub(median));
        errors.max_by_key(|error| error.unsigned_abs()).filter(|it| it.saturating_abs() > TOLERANCE_MS).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    /// For the first of these clocks: the day of its timestamps, that by which it expires things, and its error.
    fn days(clocks: &[i64]) -> [i64; 3] {
        let (clock, now, own_ms) = (ClusterClock::default(), Monotonic(0), clocks[0] * DAY);
        clock.compare(clocks.iter().map(|day| (day * DAY, now)));
        let corrected_ms = clock.corrected_ms(now, own_ms);
        [corrected_ms, corrected_ms.min(clock.reached_ms(now)), clock.error_ms(now, own_ms)].map(|ms| ms / DAY)
    }

    #[test]
    fn the_majority_overrules_a_clock() {
        assert_eq!([days(&[18, 10, 10]), days(&[2, 10, 10])], [[10, 10, 8], [10, 10, -8]]);
        assert_eq!([days(&[10, 10, 18]), days(&[10, 2, 10, 10]), days(&[10])], [[10, 10, 0]; 3]);
    }

    #[test]
    fn in_a_tie_each_broker_stamps_its_own_time_and_expires_by_the_earlier() {
        assert_eq!([days(&[18, 10]), days(&[10, 18])], [[18, 10, 8], [10, 10, -8]]);
    }
}
