//! The list of patterns, with their sizes. The programs in `tests/clients/compare` have their code.

use std::fmt;

use super::program::Client::{self, FranzGo, Java, Librdkafka};

pub(super) struct Pattern {
    pub client: Client,
    pub name: &'static str,
    pub records: u64,
    pub partitions: i32,
    /// The flushes that the application awaits one after another, and that the broker therefore cannot share.
    pub flushes: u64,
}

// The flushes that a step takes. docs/start/differences.md explains them to users.
/// A write to several shards: the first shard begins a flush, and the others share the next one.
const WIDE: u64 = 2;
/// The first write to a partition creates its directory and files. That includes the partitions of coordinators.
const FIRST: u64 = 10;
/// The previous markers, the list of partitions, the records, and the outcome.
const TRANSACTION: u64 = WIDE + 1 + WIDE + 1;
/// A transaction adds the group's partition to its list, and then writes the offsets.
const OFFSETS: u64 = 2;

pub(super) const PATTERNS: [Pattern; 14] = [
    pattern(Java, "spring-send-and-wait", 200, 12).awaiting(200 + 12 * FIRST),
    pattern(Java, "spring-listener", 20_000, 12).awaiting(40 + FIRST),
    pattern(Java, "spring-transactions", 60, 12).awaiting(60 * (TRANSACTION + OFFSETS) + 12 * FIRST),
    pattern(Java, "streams-exactly-once", 20_000, 12).awaiting(20 * (TRANSACTION + OFFSETS) + 12 * FIRST),
    pattern(Java, "streams-new-topics", 2000, 1).awaiting(4 * FIRST),
    pattern(Java, "connect-source", 20_000, 3).awaiting(48 * WIDE + FIRST),
    pattern(Java, "flink-checkpoints", 5000, 12).awaiting(10 * (TRANSACTION + 2 * FIRST)),
    pattern(Java, "share-failing-jobs", 10_000, 24).awaiting(20 + FIRST),
    pattern(Librdkafka, "produce", 20_000, 24).awaiting(10 * WIDE + 2 * FIRST),
    pattern(Librdkafka, "commit-each-record", 1000, 12).awaiting(FIRST),
    pattern(Librdkafka, "share-workers", 40_000, 1).awaiting(20 + FIRST),
    pattern(FranzGo, "copy", 20_000, 12).awaiting(40 * (WIDE + 1) + 12 * FIRST),
    pattern(FranzGo, "round-trips", 200, 12).awaiting(200 + 12 * FIRST),
    pattern(FranzGo, "share-confirmed", 20_000, 12).awaiting(40 + FIRST),
];

const fn pattern(client: Client, name: &'static str, records: u64, partitions: i32) -> Pattern {
    Pattern { client, name, records, partitions, flushes: 0 }
}

impl Pattern {
    const fn awaiting(self, flushes: u64) -> Self {
        Self { flushes, ..self }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}/{}", self.client.name(), self.name))
    }
}
