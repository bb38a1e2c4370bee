//! The clients, topics and shards that were busiest in the last seconds. `chronik top` and the status page show them.
//!
//! *Invariants*: client ids and users are chosen by clients, so a reader must escape them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::{AddAssign, Div};

use serde::{Deserialize, Serialize};

use crate::trouble::Trouble;

/// A broker lists at most so many clients, topics and shards.
pub const ROWS_MAX: usize = 500;

/// How to sort the lists of the busiest clients and topics, and how much of them to return.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    pub order: Order,
    /// The most rows to return in each list.
    pub rows: usize,
}

/// The measure by which the busiest clients and topics are sorted. Rows that are equal in this measure are sorted by
/// their bytes. Topics have no figures for requests or throttling, so those two orders sort topics by bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    Produced,
    Consumed,
    Requests,
    Throttled,
    /// The bytes produced and consumed, added together.
    #[default]
    #[serde(other)]
    Bytes,
}

/// The clients, topics and shards with the most load in the last seconds. All rates are per second.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Busiest {
    /// The length of the period over which the rates are averaged.
    #[serde(rename = "seconds")]
    pub period_seconds: f64,
    pub clients: Vec<ClientRates>,
    /// The total usage of the clients that are not listed in `clients`.
    pub other_clients: Usage,
    pub topics: Vec<TopicRates>,
    pub shards: Vec<ShardRates>,
    /// Warnings that a shard is saturated while others are idle, at most one for each broker.
    pub troubles: Vec<Trouble>,
}

/// Identifies a client. All connections with the same client id, user and address count as one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Client {
    /// The client id, truncated if it is long. `None` marks a row that sums several ids of this user and address, which
    /// were too many to keep apart.
    pub client_id: Option<String>,
    /// The authenticated user, or `None` if the client has not logged in.
    pub user: Option<String>,
    pub address: IpAddr,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientRates {
    #[serde(flatten)]
    pub client: Client,
    #[serde(flatten)]
    pub usage: Usage,
}

/// A client's traffic, either as totals or as rates per second. The byte counts are the compressed sizes of record
/// batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub requests: f64,
    pub produced_bytes: f64,
    pub produced_records: f64,
    pub produced_batches: f64,
    pub consumed_bytes: f64,
    pub consumed_records: f64,
    /// The time for which quotas have paused the client, summed over its connections.
    pub throttled_seconds: f64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicRates {
    pub topic: String,
    pub produced_bytes: f64,
    pub produced_records: f64,
    pub consumed_bytes: f64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardRates {
    pub broker: i32,
    pub shard: usize,
    /// The fraction of the time in which the shard has worked, from 0 to 1.
    #[serde(rename = "working")]
    pub working_fraction: f64,
    /// The fraction of the time in which the shard was runnable, but waited for a processor.
    #[serde(rename = "waiting")]
    pub cpu_wait_fraction: Option<f64>,
    pub connections: u64,
    pub produced_bytes: f64,
    pub produced_records: f64,
    pub consumed_bytes: f64,
    /// An upper bound for the 99th percentile of the produce latency; `None` if there were no produce requests.
    pub produce_p99_ms: Option<f64>,
}

impl Busiest {
    /// Adds up the lists of several brokers.
    pub fn sum(parts: impl IntoIterator<Item = Busiest>) -> Busiest {
        let mut sum = Busiest::default();
        let mut clients = BTreeMap::<Client, Usage>::new();
        let mut topics = BTreeMap::<String, TopicRates>::new();
        for part in parts {
            sum.period_seconds = sum.period_seconds.max(part.period_seconds);
            sum.other_clients += part.other_clients;
            sum.shards.extend(part.shards);
            sum.troubles.extend(part.troubles);
            for more in part.clients {
                *clients.entry(more.client).or_default() += more.usage;
            }
            for more in part.topics {
                let rates = topics.entry(more.topic).or_default();
                rates.produced_bytes += more.produced_bytes;
                rates.produced_records += more.produced_records;
                rates.consumed_bytes += more.consumed_bytes;
            }
        }
        sum.clients = clients.into_iter().map(|(client, usage)| ClientRates { client, usage }).collect();
        sum.topics = topics.into_iter().map(|(topic, rates)| TopicRates { topic, ..rates }).collect();
        sum
    }

    /// Sorts the clients, topics and shards with the busiest first, and keeps at most `rows` of each.
    pub fn select(mut self, Selection { order, rows }: Selection) -> Busiest {
        split_off_below_top(&mut self.topics, rows, |&TopicRates { produced_bytes, consumed_bytes, .. }| {
            Usage { produced_bytes, consumed_bytes, ..Usage::default() }.sort_key(order)
        });
        split_off_below_top(&mut self.shards, rows, |shard| {
            [shard.working_fraction + shard.cpu_wait_fraction.unwrap_or(0.0)]
        });
        for other in split_off_below_top(&mut self.clients, rows, |client| client.usage.sort_key(order)) {
            self.other_clients += other.usage;
        }
        self
    }
}

/// Sorts `list` by descending `sort_key`, keeps its first `rows` entries, and returns the others.
fn split_off_below_top<T, const N: usize>(list: &mut Vec<T>, rows: usize, sort_key: impl Fn(&T) -> [f64; N]) -> Vec<T> {
    // Floats that are not negative sort in the same order as their bit patterns.
    list.sort_by_key(|row| std::cmp::Reverse(sort_key(row).map(f64::to_bits)));
    list.split_off(rows.min(ROWS_MAX).min(list.len()))
}

impl Usage {
    pub fn mean_batch_bytes(&self) -> Option<f64> {
        (self.produced_batches > 0.0).then(|| self.produced_bytes / self.produced_batches)
    }

    pub fn mean_batch_records(&self) -> Option<f64> {
        (self.produced_batches > 0.0).then(|| self.produced_records / self.produced_batches)
    }

    fn sort_key(&self, order: Order) -> [f64; 3] {
        let bytes = self.produced_bytes + self.consumed_bytes;
        let first = match order {
            Order::Produced => self.produced_bytes,
            Order::Consumed => self.consumed_bytes,
            Order::Requests => self.requests,
            Order::Throttled => self.throttled_seconds,
            Order::Bytes => bytes,
        };
        [first, bytes, self.requests]
    }

    fn combine_fieldwise(self, other: Usage, operation: impl Fn(f64, f64) -> f64) -> Usage {
        Usage {
            requests: operation(self.requests, other.requests),
            produced_bytes: operation(self.produced_bytes, other.produced_bytes),
            produced_records: operation(self.produced_records, other.produced_records),
            produced_batches: operation(self.produced_batches, other.produced_batches),
            consumed_bytes: operation(self.consumed_bytes, other.consumed_bytes),
            consumed_records: operation(self.consumed_records, other.consumed_records),
            throttled_seconds: operation(self.throttled_seconds, other.throttled_seconds),
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, more: Usage) {
        *self = self.combine_fieldwise(more, |own, more| own + more);
    }
}

impl Div<f64> for Usage {
    type Output = Usage;

    fn div(self, seconds: f64) -> Usage {
        self.combine_fieldwise(self, |amount, _| amount / seconds)
    }
}
