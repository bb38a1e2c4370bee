//! What the clients with a quota have used of it, on all shards together.
//!
//! *Which core*: any. Only clients with a quota come here. A request costs one atomic operation; the table is locked only
//! when a connection looks up its allowance.
//! *Invariants*: the table is bounded. A changed quota gets a new allowance, so that raising one ends its debt.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use model::Monotonic;
use security::credential::ScramHash;
use security::quota::{Quota, Rate};

/// Maximum number of allowances. Clients choose their ids; those that find no room share one for each quota.
const ALLOWANCES_MAX: usize = 100_000;
/// Allowances that are whole again are removed at most this often.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Earlier requests cost a later one at most this pause. A client that connects anew escapes its pauses, and would
/// otherwise run up a debt of hours for all who share its quota.
const DEBT_MAX: Duration = Duration::from_secs(20);

/// A token bucket, kept as the time at which its debt is paid.
pub(crate) struct Allowance {
    bytes_per_second: f64,
    burst: Duration,
    paid_ns: AtomicI64,
}

impl Allowance {
    /// Returns for how long the client must pause afterwards.
    pub(crate) fn charge(&self, bytes: usize, now: Monotonic) -> Duration {
        let (cost_ns, whole_ns) = ((bytes as f64 / self.bytes_per_second * 1e9) as i64, self.whole_ns(now));
        let charged =
            |paid_ns: i64| paid_ns.clamp(whole_ns, now.after(DEBT_MAX).0.cast_signed()).saturating_add(cost_ns);
        let (Ok(before) | Err(before)) =
            self.paid_ns.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |it| Some(charged(it)));
        Duration::from_nanos(charged(before).saturating_sub(now.0.cast_signed()).max(0).cast_unsigned())
    }

    /// What a client that was idle may use at once.
    pub(crate) fn burst_bytes(&self) -> usize {
        (self.bytes_per_second * self.burst.as_secs_f64()) as usize
    }

    /// The allowance is whole if it was paid by this time.
    fn whole_ns(&self, now: Monotonic) -> i64 {
        now.0.cast_signed() - self.burst.as_nanos() as i64
    }
}

pub(crate) struct Allowances {
    burst: Duration,
    table: Mutex<Table>,
}

struct Table {
    /// By a digest of the quota and of who shares it: a client id may have 32 KiB.
    all: BTreeMap<Vec<u8>, Arc<Allowance>>,
    swept: Monotonic,
}

impl Allowances {
    pub(super) fn new(burst: Duration) -> Allowances {
        Allowances { burst, table: Mutex::new(Table { all: BTreeMap::new(), swept: Monotonic(0) }) }
    }

    pub(crate) fn of(&self, rate: Rate, quota: &Quota, now: Monotonic) -> Arc<Allowance> {
        let Quota { value: bytes_per_second, user, client_id } = quota;
        let key = |sharers: &str| ScramHash::Sha256.digest(format!("{rate:?} {bytes_per_second} {sharers}").as_bytes());
        let own = key(&format!("{user:?} {client_id:?}"));
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        if now.since(table.swept) >= SWEEP_INTERVAL {
            table.swept = now;
            table
                .all
                .retain(|_, it| Arc::strong_count(it) > 1 || it.paid_ns.load(Ordering::Relaxed) > it.whole_ns(now));
        }
        let key = if table.all.len() < ALLOWANCES_MAX || table.all.contains_key(&own) { own } else { key("") };
        let whole = || Allowance { bytes_per_second: *bytes_per_second, burst: self.burst, paid_ns: i64::MIN.into() };
        table.all.entry(key).or_insert_with(|| Arc::new(whole())).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_debt_outlasts_its_connection_and_an_idle_client_gets_one_burst() {
        let (all, at) = (Allowances::new(Duration::from_secs(10)), |seconds: u64| Monotonic(seconds * 1_000_000_000));
        let charge = |user: &str, bytes_per_second, bytes, seconds| {
            let quota = Quota { value: bytes_per_second, user: Some(user.into()), client_id: None };
            all.of(Rate::Produce, &quota, at(seconds)).charge(bytes, at(seconds)).as_secs()
        };
        assert_eq!([charge("a", 100.0, 1000, 0), charge("a", 100.0, 3000, 0), charge("b", 100.0, 1000, 0)], [0, 30, 0]);
        assert_eq!([charge("a", 100.0, 0, 20), charge("a", 200.0, 0, 20)], [10, 0]);
        assert_eq!(charge("a", 100.0, 1500, 1000), 5);
        assert_eq!([0; 3].map(|_| charge("a", 100.0, 3000, 1000)), [35, 50, 50]);
        assert_eq!(all.table.lock().unwrap().all.len(), 1, "the others were whole again");
    }
}
