//! The allowances of all clients with a quota.
//!
//! *Which core*: any. The table is locked only when a connection looks up its allowance.
//! *Invariants*: the table is bounded. A changed quota gets a new allowance, so that raising one ends its debt.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use auth::credential::ScramHash;
use auth::quota::{Quota, Rate};
use limits::allowance::Allowance;
use model::Monotonic;

/// Maximum number of allowances. Clients choose their ids; those that find no room share one for each quota.
const ALLOWANCES_MAX: usize = 100_000;
/// Allowances that are whole again are removed at most this often.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// A lower `request_percentage` counts as this one: an operator who falls under it must still be able to remove it.
const PERCENT_MIN: f64 = 0.1;
/// One percent of a second.
const PERCENT_NS: f64 = 1e7;

pub struct Allowances {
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

    pub fn of(&self, rate: Rate, quota: &Quota, now: Monotonic) -> Arc<Allowance> {
        let Quota { value, user, client_id } = quota;
        let key = |sharers: &str| ScramHash::Sha256.digest(format!("{rate:?} {value} {sharers}").as_bytes());
        let own = key(&format!("{user:?} {client_id:?}"));
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        if now.since(table.swept) >= SWEEP_INTERVAL {
            table.swept = now;
            table.all.retain(|_, it| Arc::strong_count(it) > 1 || !it.is_whole(now));
        }
        let key = if table.all.len() < ALLOWANCES_MAX || table.all.contains_key(&own) { own } else { key("") };
        let per_second = if rate == Rate::RequestTime { value.max(PERCENT_MIN) * PERCENT_NS } else { *value };
        table.all.entry(key).or_insert_with(|| Arc::new(Allowance::new(per_second, self.burst))).clone()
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
        assert_eq!([0; 3].map(|_| charge("a", 100.0, 3000, 1000)), [35, 65, 95]);
        assert_eq!(all.table.lock().unwrap().all.len(), 1, "the others were whole again");
    }
}
