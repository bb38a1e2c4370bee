//! The enums for flags whose value is one of a few names, such as `--mode` and `--client`.

use clap::ValueEnum;
use serde::Serialize;

/// What a run does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mode {
    /// Send records and await their acknowledgements.
    Produce,
    /// Read the topic from its start to its current end.
    Consume,
    /// Send records and read them at once; latency until received.
    EndToEnd,
    /// Commit offsets of consumer groups; each commit has one offset for each partition.
    Commit,
    /// Rebalance a consumer group; latency from the last member's join until every member has its assignment.
    Rebalance,
}

/// The client that talks to the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ClientKind {
    /// The library behind most languages' clients; uses as much CPU as real clients do.
    Librdkafka,
    /// Batches encoded once and sent over bare sockets; uses almost no CPU.
    Raw,
    /// A model of Java's client: many partitions in a request, and fetch sessions. Hundreds of them cost little.
    JavaLike,
}

impl ClientKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Librdkafka => "librdkafka",
            Self::Raw => "raw",
            Self::JavaLike => "java-like",
        }
    }
}

/// How a producer chooses the partition of a record without a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Partitioner {
    /// Each record goes to the next partition.
    RoundRobin,
    /// A batch's worth of records goes to one random partition, as in Java.
    Sticky,
}

/// Compression of record batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Compression {
    /// No compression.
    None,
    /// gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

impl From<Compression> for records::batch::Compression {
    fn from(compression: Compression) -> Self {
        match compression {
            Compression::None => Self::None,
            Compression::Gzip => Self::Gzip,
            Compression::Snappy => Self::Snappy,
            Compression::Lz4 => Self::Lz4,
            Compression::Zstd => Self::Zstd,
        }
    }
}
