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

/// The figure by which clients and topics are sorted. Ties are sorted by bytes, and so are topics if they lack the
/// figure.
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
    pub seconds: f64,
    pub clients: Vec<ClientRates>,
    /// The sum of the clients that are not listed.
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

/// What a client has done, as amounts or as rates. Bytes are those of record batches, as compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub requests: f64,
    pub produced_bytes: f64,
    pub produced_records: f64,
    pub produced_batches: f64,
    pub consumed_bytes: f64,
    pub consumed_records: f64,
    /// The pauses for quotas, summed over the client's connections.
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
    pub working: f64,
    /// The fraction of the time in which the shard was runnable, but waited for a processor.
    pub waiting: Option<f64>,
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
            sum.seconds = sum.seconds.max(part.seconds);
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

    /// Keeps the busiest of each list, in descending order.
    pub fn select(mut self, Selection { order, rows }: Selection) -> Busiest {
        keep_top(&mut self.topics, rows, |&TopicRates { produced_bytes, consumed_bytes, .. }| {
            Usage { produced_bytes, consumed_bytes, ..Usage::default() }.rank(order)
        });
        keep_top(&mut self.shards, rows, |shard| [shard.working + shard.waiting.unwrap_or(0.0)]);
        for other in keep_top(&mut self.clients, rows, |client| client.usage.rank(order)) {
            self.other_clients += other.usage;
        }
        self
    }
}

/// Sorts `list` by descending `rank`, keeps its first `rows` entries, and returns the others.
fn keep_top<T, const N: usize>(list: &mut Vec<T>, rows: usize, rank: impl Fn(&T) -> [f64; N]) -> Vec<T> {
    // Floats that are not negative sort in the same order as their bit patterns.
    list.sort_by_key(|row| std::cmp::Reverse(rank(row).map(f64::to_bits)));
    list.split_off(rows.min(ROWS_MAX).min(list.len()))
}

impl Usage {
    /// The mean size of the produced batches.
    pub fn batch_bytes(&self) -> Option<f64> {
        (self.produced_batches > 0.0).then(|| self.produced_bytes / self.produced_batches)
    }

    pub fn batch_records(&self) -> Option<f64> {
        (self.produced_batches > 0.0).then(|| self.produced_records / self.produced_batches)
    }

    fn rank(&self, order: Order) -> [f64; 3] {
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

    fn combine(self, other: Usage, each: impl Fn(f64, f64) -> f64) -> Usage {
        Usage {
            requests: each(self.requests, other.requests),
            produced_bytes: each(self.produced_bytes, other.produced_bytes),
            produced_records: each(self.produced_records, other.produced_records),
            produced_batches: each(self.produced_batches, other.produced_batches),
            consumed_bytes: each(self.consumed_bytes, other.consumed_bytes),
            consumed_records: each(self.consumed_records, other.consumed_records),
            throttled_seconds: each(self.throttled_seconds, other.throttled_seconds),
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, more: Usage) {
        *self = self.combine(more, |own, more| own + more);
    }
}

impl Div<f64> for Usage {
    type Output = Usage;

    fn div(self, seconds: f64) -> Usage {
        self.combine(self, |amount, _| amount / seconds)
    }
}
