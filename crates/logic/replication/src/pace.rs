//! Finds followers that keep up with the leader, but flush so much later than the others that they set the latency of
//! every produce with acks=-1 (cf. KIP-250).
//!
//! *Which core*: the leader's shard.
//! *Invariants*: a verdict changes only after seconds in which three quarters of the samples contradict it, and a slow
//! follower must come twice as close to return. Without appends there is no verdict.
//! *Not here*: whether the ISR can do without a slow follower (`isr`); followers that stand still (`replica`).
//! *Why* followers are compared with each other, and not with a fixed time: load, a slow leader or a slow network delay
//! them all, and removing one would gain nothing.
//! *Why* this is off by default: producers no longer wait for a follower that is left out, so it can fall behind without
//! bound. If another replica then fails, writes stop until the follower has caught up.
//!
//! * A slow follower stays in the ISR, or returns once it has caught up, if the ISR would otherwise fall below
//!   `min.insync.replicas` or below two members. It also stays if a move is waiting for it.
//! * A slow follower returns after 3 seconds within half the allowed delay, or after 5 seconds without new records.
//!   It also returns when its broker restarts, or when the leader or the setting changes.
//! * A synchronous replica that a placement puts in another site never counts as slow.
//! * A slow leader keeps leading. A follower that stops completely leaves the ISR after `replica.lag.time.max.ms`.

use std::time::Duration;

use model::Monotonic;

/// The least time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// A sample stands for the time until the next one, but for no more than this.
const SAMPLE_WEIGHT_MAX: Duration = Duration::from_secs(1);
/// All verdicts lapse if there is no new sample for this long.
const IDLE: Duration = Duration::from_secs(5);
/// How long a follower must be slow to leave the ISR, and fast to return.
const LEAVES_AFTER: Duration = Duration::from_secs(4);
const RETURNS_AFTER: Duration = Duration::from_secs(3);

/// An append whose way to each follower's disk is timed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) end_offset: i64,
    pub(super) appended: Monotonic,
}

impl Sample {
    pub(super) fn is_due(&self, now: Monotonic) -> bool {
        now.since(self.appended) >= SAMPLE_INTERVAL
    }

    pub(super) fn has_lapsed(&self, now: Monotonic) -> bool {
        now.since(self.appended) > IDLE
    }
}

/// How one follower has done in the samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pace {
    /// How long it took to flush the current sample.
    pub(super) took: Option<Duration>,
    /// The weight of the recent samples that contradict `is_slow`, less three times that of the others.
    doubt: Duration,
    pub(super) is_slow: bool,
}

impl Pace {
    pub(super) fn look(&mut self, sample: &Sample, flushed_end: Option<i64>, now: Monotonic) {
        if flushed_end >= Some(sample.end_offset) {
            self.took.get_or_insert(now.since(sample.appended));
        }
    }

    /// Ends a sample of this `age`. Enough replicas had flushed it after `needed`. The follower may take twice as long,
    /// or `margin` longer if that is more.
    pub(super) fn judge(&mut self, age: Duration, needed: Duration, margin: Duration) {
        let late = self.took.take().unwrap_or(age).saturating_sub(needed);
        let (allowed, weight) = (needed.max(margin), age.min(SAMPLE_WEIGHT_MAX));
        let (contradicts, enough) =
            if self.is_slow { (late <= allowed / 2, RETURNS_AFTER) } else { (late > allowed, LEAVES_AFTER) };
        self.doubt = if contradicts { self.doubt + weight } else { self.doubt.saturating_sub(3 * weight) };
        if self.doubt >= enough {
            (self.is_slow, self.doubt) = (!self.is_slow, Duration::ZERO);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Repeats samples with these latencies in ms, of the follower and of the others. Returns the verdict.
    fn is_slow_after(pace: &mut Pace, seconds: usize, samples: &[(u64, u64)]) -> bool {
        for (took, needed) in samples.iter().cycle().take(10 * seconds) {
            pace.took = Some(Duration::from_millis(*took));
            pace.judge(SAMPLE_INTERVAL, Duration::from_millis(*needed), Duration::from_millis(20));
        }
        pace.is_slow
    }

    #[test]
    fn a_busy_machine_makes_no_follower_slow() {
        let pace = &mut Pace::default();
        assert!(!is_slow_after(pace, 600, &[(500, 1), (300, 1), (2, 1)]), "often late, but not nearly always");
        assert!(!is_slow_after(pace, 600, &[(190, 100)]), "all are slow");
        assert!(!is_slow_after(pace, 3, &[(500, 1)]) && !is_slow_after(pace, 1, &[(1, 1)]), "a short hitch");
    }

    #[test]
    fn a_slow_follower_returns_only_once_it_is_clearly_fast() {
        let pace = &mut Pace::default();
        assert!(is_slow_after(pace, 4, &[(51, 1)]));
        assert!(is_slow_after(pace, 600, &[(16, 1)]), "this would not have made it slow");
        assert!(is_slow_after(pace, 2, &[(2, 1)]));
        assert!(!is_slow_after(pace, 1, &[(2, 1)]));
    }
}
