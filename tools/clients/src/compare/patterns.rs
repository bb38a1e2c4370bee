//! The list of application patterns that `cargo xtask compare` runs. Their code is in `tests/clients/compare`.

use std::fmt;

use super::program::Client::{self, FranzGo, Java, Librdkafka};

/// A small application that uses a client library in a typical way, and the size of its work.
pub(super) struct Pattern {
    pub client: Client,
    pub name: &'static str,
    pub records: u64,
    pub partitions: i32,
    /// The number of disk flushes that the application waits for one after another. Chronik cannot combine these
    /// flushes, so their time is allowed on top of Kafka's time.
    pub flushes: u64,
}

// How many consecutive disk flushes each step of an application waits for.
// docs/start/differences.md explains them to users.
/// The flushes of a write to several shards: the first shard begins one flush, and the other shards share the next.
const WRITE_TO_MANY_SHARDS: u64 = 2;
/// The flushes of the first write to a partition, which creates the partition's directory and files. The internal
/// partitions of the coordinators need these flushes too.
const FIRST_WRITE: u64 = 10;
/// The flushes of a transaction: for the previous transaction's markers, for its list of partitions, for its records,
/// and for the decision to commit.
const TRANSACTION: u64 = WRITE_TO_MANY_SHARDS + 1 + WRITE_TO_MANY_SHARDS + 1;
/// The further flushes of a transaction that commits offsets: one adds the group's partition of `__consumer_offsets` to
/// the transaction, and one writes the offsets.
const TRANSACTIONAL_OFFSETS: u64 = 2;

pub(super) const PATTERNS: [Pattern; 14] = [
    pattern(Java, "spring-send-and-wait", 200, 12).awaiting_flushes(200 + 12 * FIRST_WRITE),
    pattern(Java, "spring-listener", 20_000, 12).awaiting_flushes(40 + FIRST_WRITE),
    pattern(Java, "spring-transactions", 60, 12)
        .awaiting_flushes(60 * (TRANSACTION + TRANSACTIONAL_OFFSETS) + 12 * FIRST_WRITE),
    pattern(Java, "streams-exactly-once", 20_000, 12)
        .awaiting_flushes(20 * (TRANSACTION + TRANSACTIONAL_OFFSETS) + 12 * FIRST_WRITE),
    pattern(Java, "streams-new-topics", 2000, 1).awaiting_flushes(4 * FIRST_WRITE),
    pattern(Java, "connect-source", 20_000, 3).awaiting_flushes(48 * WRITE_TO_MANY_SHARDS + FIRST_WRITE),
    pattern(Java, "flink-checkpoints", 5000, 12).awaiting_flushes(10 * (TRANSACTION + 2 * FIRST_WRITE)),
    pattern(Java, "share-failing-jobs", 10_000, 24).awaiting_flushes(20 + FIRST_WRITE),
    pattern(Librdkafka, "produce", 20_000, 24).awaiting_flushes(10 * WRITE_TO_MANY_SHARDS + 2 * FIRST_WRITE),
    pattern(Librdkafka, "commit-each-record", 1000, 12).awaiting_flushes(FIRST_WRITE),
    pattern(Librdkafka, "share-workers", 40_000, 1).awaiting_flushes(20 + FIRST_WRITE),
    pattern(FranzGo, "copy", 20_000, 12).awaiting_flushes(40 * (WRITE_TO_MANY_SHARDS + 1) + 12 * FIRST_WRITE),
    pattern(FranzGo, "round-trips", 200, 12).awaiting_flushes(200 + 12 * FIRST_WRITE),
    pattern(FranzGo, "share-confirmed", 20_000, 12).awaiting_flushes(40 + FIRST_WRITE),
];

const fn pattern(client: Client, name: &'static str, records: u64, partitions: i32) -> Pattern {
    Pattern { client, name, records, partitions, flushes: 0 }
}

impl Pattern {
    const fn awaiting_flushes(self, flushes: u64) -> Self {
        Self { flushes, ..self }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}/{}", self.client.name(), self.name))
    }
}
