//! Keeps background work to a number of bytes per second that operators may change at any time.
//!
//! *Invariants*: the debt is kept in bytes, so a new rate applies also to what was taken before.
//! *Not here*: the quotas of clients (`allowance`). All shards charge those without a lock, which needs a fixed rate.

use std::time::Duration;

use model::Monotonic;

/// A token bucket that begins empty, and may go into debt.
#[derive(Default)]
pub struct TokenBucket {
    /// Negative while unused bytes are saved up.
    owed_bytes: f64,
    taken_at: Option<Monotonic>,
}

impl TokenBucket {
    /// Unused bytes of at most the time `burst` count against `bytes`.
    pub fn take(&mut self, bytes: usize, bytes_per_second: f64, burst: Duration, now: Monotonic) {
        let earned = self.taken_at.replace(now).map_or(0.0, |at| now.since(at).as_secs_f64() * bytes_per_second);
        self.owed_bytes = (self.owed_bytes - earned).max(-burst.as_secs_f64() * bytes_per_second) + bytes as f64;
    }

    /// The time until all that was taken is paid for.
    pub fn debt(&self, bytes_per_second: f64, now: Monotonic) -> Duration {
        let since = self.taken_at.map_or(Duration::ZERO, |at| now.since(at));
        time_for(self.owed_bytes.max(0.0), bytes_per_second).saturating_sub(since)
    }
}

/// The time that `bytes` take at this rate, which is endless at a rate of 0.
pub fn time_for(bytes: f64, bytes_per_second: f64) -> Duration {
    Duration::try_from_secs_f64(bytes / bytes_per_second).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_rate_applies_to_the_debt_and_only_the_burst_is_saved_up() {
        let (mut bucket, burst, at) =
            (TokenBucket::default(), Duration::from_secs(2), |s: u64| Monotonic(s * 1_000_000_000));
        bucket.take(1_000, 100.0, burst, at(5));
        assert_eq!([100.0, 500.0, 1e9].map(|rate| bucket.debt(rate, at(6)).as_secs()), [9, 1, 0]);
        bucket.take(1_000, 100.0, burst, at(60));
        assert_eq!(bucket.debt(100.0, at(60)).as_secs(), 8);
    }
}
