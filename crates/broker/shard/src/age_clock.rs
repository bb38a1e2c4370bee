//! The clock that decides how old records are: the wall clock, protected against wrong jumps forward.
//!
//! *Invariants*: this clock is never ahead of the wall clock. It follows a jump forward only after
//! [`JUMP_TRUSTED_AFTER`]: if the wall clock is corrected within that time, no record is deleted too early. It follows
//! a jump back at once, because that only makes records younger.
//! *Not here*: a clock that is wrong from the start, which only other brokers can tell (`mesh::cluster_clock`).

use std::time::Duration;

use model::Monotonic;

/// The time that operators have to notice and correct a wrong clock.
const JUMP_TRUSTED_AFTER: Duration = Duration::from_secs(3600);
/// How much the wall clock may gain between two readings without counting as a jump.
const GAIN_MS_MAX: i64 = 60_000;

/// Follows the wall clock, but delays jumps forward.
#[derive(Default)]
pub(super) struct AgeClock {
    last: Option<Reading>,
    jumped_at: Option<Monotonic>,
}

#[derive(Clone, Copy)]
struct Reading {
    at: Monotonic,
    trusted_ms: i64,
}

impl AgeClock {
    /// Returns the time by which ages are measured, given the readings of both clocks. Must be called regularly.
    pub(super) fn read(&mut self, now: Monotonic, wall_ms: i64) -> i64 {
        let expected_ms = self.last.map_or(wall_ms, |last| {
            last.trusted_ms.saturating_add(i64::try_from(now.since(last.at).as_millis()).unwrap_or(i64::MAX))
        });
        let has_jumped = wall_ms > expected_ms.saturating_add(GAIN_MS_MAX);
        self.jumped_at = has_jumped.then(|| self.jumped_at.unwrap_or(now));
        let is_suspect = self.jumped_at.is_some_and(|at| now.since(at) < JUMP_TRUSTED_AFTER);
        let trusted_ms = if is_suspect { expected_ms } else { wall_ms };
        self.last = Some(Reading { at: now, trusted_ms });
        trusted_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const YEAR_MS: i64 = 365 * 24 * 60 * MINUTE_MS;

    /// The clock's readings every five minutes, in minutes after the first one, while the wall clock is ahead by
    /// `ahead_ms`.
    fn believed(ahead_ms: impl Fn(i64) -> i64, until_minute: i64) -> Vec<i64> {
        let mut clock = AgeClock::default();
        let read = |minute: i64| {
            let now = Monotonic(minute as u64 * 60_000_000_000);
            (clock.read(now, YEAR_MS + minute * MINUTE_MS + ahead_ms(minute)) - YEAR_MS) / MINUTE_MS
        };
        (0..=until_minute).step_by(5).map(read).collect()
    }

    #[test]
    fn a_clock_that_runs_is_believed() {
        assert_eq!(believed(|minute| minute * 100, 20), [0, 5, 10, 15, 20], "also one that runs a little fast");
    }

    #[test]
    fn a_jump_forward_that_is_corrected_within_an_hour_is_ignored() {
        let ahead_ms = |minute| if (10..60).contains(&minute) { YEAR_MS } else { 0 };
        assert!(believed(ahead_ms, 200).into_iter().eq((0..=200).step_by(5)));
    }

    #[test]
    fn a_jump_forward_that_lasts_is_believed_after_an_hour() {
        let believed = believed(|minute| if minute >= 10 { YEAR_MS } else { 0 }, 75);
        assert_eq!(believed[13], 65);
        assert_eq!(believed[14], YEAR_MS / MINUTE_MS + 70);
    }

    #[test]
    fn a_clock_that_is_set_back_is_believed_at_once() {
        assert_eq!(believed(|minute| if minute >= 10 { -30 * MINUTE_MS } else { 0 }, 15), [0, 5, -20, -15]);
    }
}
