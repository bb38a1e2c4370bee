//! What the clients that share a quota have used of it, on all shards together.
//!
//! *Which core*: any. A charge costs one atomic operation.
//! *Invariants*: no debt is forgiven, so the rate holds however many connections share it.
//! *Not here*: who shares an allowance (`security::allowances`), and who waits for its debt (`api::throttle`).

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use model::Monotonic;

/// Token buckets, each kept as the time at which its debt is paid. Amounts are bytes, nanoseconds or partitions.
pub struct Allowance {
    per_second: f64,
    burst: Duration,
    paid_ns: AtomicI64,
    /// The same for the requests that no pause holds back: see [`Allowance::enter`].
    entries_paid_ns: AtomicI64,
}

impl Allowance {
    pub fn new(per_second: f64, burst: Duration) -> Allowance {
        Allowance { per_second, burst, paid_ns: i64::MIN.into(), entries_paid_ns: i64::MIN.into() }
    }

    /// Returns the debt afterwards.
    pub fn charge(&self, amount: usize, now: Monotonic) -> Duration {
        let (Ok(before) | Err(before)) =
            self.paid_ns.try_update(Relaxed, Relaxed, |it| Some(self.plus(it, amount, now)));
        until(self.plus(before, amount, now), now)
    }

    /// Charges only if there is no debt. The error is the debt.
    pub fn try_charge(&self, amount: usize, now: Monotonic) -> Result<(), Duration> {
        self.try_take(&self.paid_ns, amount, now)
    }

    pub fn refund(&self, amount: usize) {
        _ = self.paid_ns.try_update(Relaxed, Relaxed, |it| Some(it.saturating_sub(self.cost_ns(amount))));
    }

    /// Admits the first request of a connection, or says when to ask again. Such requests together keep to the rate, so
    /// reconnecting gains nothing. They do not wait for the whole debt: many busy connections keep that above a client's
    /// request timeout, and only a response can tell the client to be patient.
    pub fn enter(&self, amount: usize, now: Monotonic) -> Result<(), Duration> {
        self.try_take(&self.entries_paid_ns, amount, now)
    }

    pub fn refund_entry(&self, amount: usize) {
        _ = self.entries_paid_ns.try_update(Relaxed, Relaxed, |it| Some(it.saturating_sub(self.cost_ns(amount))));
    }

    /// Counts a request that has skipped its pause against those of [`Allowance::enter`].
    pub fn force_entry(&self, amount: usize, now: Monotonic) {
        _ = self.entries_paid_ns.try_update(Relaxed, Relaxed, |it| Some(self.plus(it, amount, now)));
    }

    pub fn debt(&self, now: Monotonic) -> Duration {
        until(self.paid_ns.load(Relaxed), now)
    }

    /// What a client that was idle may use at once.
    pub fn burst(&self) -> usize {
        (self.per_second * self.burst.as_secs_f64()) as usize
    }

    /// Whether it is as good as a new one.
    pub fn is_whole(&self, now: Monotonic) -> bool {
        self.paid_ns.load(Relaxed) <= self.whole_ns(now)
    }

    fn try_take(&self, bucket: &AtomicI64, amount: usize, now: Monotonic) -> Result<(), Duration> {
        let taken =
            bucket.try_update(Relaxed, Relaxed, |it| until(it, now).is_zero().then(|| self.plus(it, amount, now)));
        taken.map(drop).map_err(|paid_ns| until(paid_ns, now))
    }

    fn plus(&self, paid_ns: i64, amount: usize, now: Monotonic) -> i64 {
        paid_ns.max(self.whole_ns(now)).saturating_add(self.cost_ns(amount))
    }

    fn cost_ns(&self, amount: usize) -> i64 {
        (amount as f64 / self.per_second * 1e9) as i64
    }

    fn whole_ns(&self, now: Monotonic) -> i64 {
        now.0.cast_signed() - self.burst.as_nanos() as i64
    }
}

/// In whole milliseconds, as a response names it.
fn until(paid_ns: i64, now: Monotonic) -> Duration {
    Duration::from_millis(paid_ns.saturating_sub(now.0.cast_signed()).max(0).cast_unsigned() / 1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_requests_wait_for_each_other_but_not_for_busy_connections() {
        let (allowance, now) = (Allowance::new(100.0, Duration::from_secs(10)), Monotonic(0));
        assert_eq!(allowance.charge(100_000, now).as_secs(), 990);
        assert_eq!([0; 3].map(|_| allowance.enter(800, now)), [Ok(()), Ok(()), Err(Duration::from_secs(6))]);
        allowance.force_entry(100, now);
        assert_eq!(allowance.enter(1, now), Err(Duration::from_secs(7)));
    }
}
