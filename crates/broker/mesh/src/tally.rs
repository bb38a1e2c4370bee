//! Adds up what clients have done, in bounded memory. Pure.
//!
//! A full tally keeps its busiest clients. It joins the others into one row for each user and address, and the least busy
//! of those rows into one sum. So an application that uses a new client id for each request still shows by its address.
//!
//! *Invariants*: the total is exact, and no client's row has more than that client has done.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use extensions::load::{Client, Usage};

/// The usage of one shard's clients between two collections by the admin thread.
pub type ShardTally = UsageTally<256>;
pub type BrokerTally = UsageTally<1024>;

/// The usage of each client, in at most `ROWS_MAX` rows. The least busy clients are merged to stay within that.
#[derive(Clone, Default)]
pub struct UsageTally<const ROWS_MAX: usize> {
    rows: BTreeMap<Client, Usage>,
    unlisted_usage: Usage,
}

impl<const ROWS_MAX: usize> UsageTally<ROWS_MAX> {
    pub fn add(&mut self, client: Client, usage: Usage) {
        *self.rows.entry(client).or_default() += usage;
        if self.rows.len() > ROWS_MAX {
            self.merge_least_busy();
        }
    }

    pub fn add_all<const N: usize>(&mut self, more: UsageTally<N>) {
        self.unlisted_usage += more.unlisted_usage;
        more.rows.into_iter().for_each(|(client, usage)| self.add(client, usage));
    }

    pub fn rows(&self) -> &BTreeMap<Client, Usage> {
        &self.rows
    }

    /// The summed usage of the clients that were not busy enough to keep a row of their own.
    pub fn unlisted_usage(&self) -> Usage {
        self.unlisted_usage
    }

    /// Merges the least busy rows. It frees at least a quarter of all rows, so that its cost is spread over many new
    /// clients.
    fn merge_least_busy(&mut self) {
        let mut by_address = BTreeMap::<Client, Usage>::new();
        for (client, usage) in split_off_least_busy(&mut self.rows, ROWS_MAX / 2) {
            *by_address.entry(Client { client_id: None, ..client }).or_default() += usage;
        }
        for (_, usage) in split_off_least_busy(&mut by_address, ROWS_MAX / 4) {
            self.unlisted_usage += usage;
        }
        by_address.into_iter().for_each(|(client, usage)| self.add(client, usage));
    }
}

/// Keeps the `count` busiest clients in `rows`, and returns the others. A client is ranked by its largest fraction of
/// the total of produced bytes, consumed bytes, requests or throttled time.
fn split_off_least_busy(rows: &mut BTreeMap<Client, Usage>, count: usize) -> Vec<(Client, Usage)> {
    let figures = |it: &Usage| [it.produced_bytes, it.consumed_bytes, it.requests, it.throttled_seconds];
    let mut total = Usage::default();
    rows.values().for_each(|usage| total += *usage);
    let mut ranked = Vec::from_iter(std::mem::take(rows));
    ranked.sort_by_cached_key(|(_, usage)| {
        let shares = figures(usage).into_iter().zip(figures(&total)).map(|(own, total)| own / total);
        // A total of zero gives a fraction of NaN, which `f64::max` ignores.
        Reverse(shares.fold(0.0, f64::max).to_bits())
    });
    let rest = ranked.split_off(count.min(ranked.len()));
    *rows = ranked.into_iter().collect();
    rest
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn client(id: impl ToString, host: u32) -> Client {
        Client { client_id: Some(id.to_string()), user: None, address: Ipv4Addr::from(host).into() }
    }

    #[test]
    fn a_flood_of_clients_displaces_none_that_is_busy() {
        let request = |produced_bytes| Usage { requests: 1.0, produced_bytes, ..Usage::default() };
        let mut tally = ShardTally::default();
        tally.add(client("throttled", 0), Usage { throttled_seconds: 1.0, ..Usage::default() });
        for number in 0..10_000 {
            tally.add(client(number, number), request(1000.0));
            tally.add(client(number, u32::MAX), request(1000.0));
            if number >= 5000 && number % 2 == 0 {
                tally.add(client("late, with short connections", 0), request(500.0));
            }
            assert!(tally.rows.len() <= 256);
        }
        assert!(tally.rows.contains_key(&client("throttled", 0)));
        assert!(tally.rows[&client("late, with short connections", 0)].requests > 2400.0);
        assert!(tally.rows[&Client { client_id: None, ..client("", u32::MAX) }].requests > 9700.0);
        assert_eq!(
            tally.rows.values().map(|usage| usage.requests).sum::<f64>() + tally.unlisted_usage.requests,
            22_500.0
        );
    }
}
