//! The named loads, which the table of measurements and the duel share.
//!
//! Invariants: every producer waits for all in-sync replicas. A name is a key of the stored results.

use anyhow::{Result, ensure};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

/// The client that sends a load's records, with its arguments other than topic, record size, rate and duration.
#[derive(Clone, Copy)]
pub(crate) enum Client {
    /// chronik-bench with these flags.
    Bench(&'static str),
    /// chronik-bench's raw client with a full window, or at a fixed rate on one connection. The floor imitates it.
    Raw(Window),
    /// The workload in `benches/` that has the load's name. chronik-bench gets the file, so an older build can run it too.
    Workload,
}

/// How much the raw client keeps in flight.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub connections: u64,
    /// The requests in flight on each connection.
    pub requests: u64,
    /// The batches in each request.
    pub batches: u64,
    /// The records in each batch.
    pub records: u64,
}

impl Window {
    fn arguments(self) -> String {
        let Window { connections, requests, batches, records } = self;
        format!(
            "--client raw --connections {connections} --in-flight {requests} --partitions-per-request {batches} \
             --batch-records {records}"
        )
    }
}

/// A named load: its client, its records, its topic and its rate.
pub(crate) struct Shape {
    pub name: &'static str,
    pub about: &'static str,
    pub client: Client,
    pub record_bytes: u64,
    pub partitions: i32,
    /// A fixed number of records per second, on one broker and on three.
    pub rates: Option<[u64; 2]>,
    /// Whether the topic is full, so that retention deletes as much as the load writes.
    pub has_retention: bool,
}

/// The client's queue is long enough to fill every batch, and short enough to drain soon after a turn.
const FIVE_BATCHES: Client = Client::Bench("--in-flight 5 --batch-bytes 16384 --linger-ms 1 --concurrency 10000");
const ONE_IN_FLIGHT: &str = "--concurrency 1";

/// The names of the loads that imitate ordinary applications. They have fixed rates, keys or compression, and consumer
/// groups.
pub(crate) const EVERYDAY: &str = "keyed,logs-lz4,logs-zstd,fan-out,fleet";
/// The names of two such loads with high rates.
pub(crate) const FIREHOSES: &str = "firehose,keyed-firehose";

#[rustfmt::skip]
pub(crate) static SHAPES: &[Shape] = &[
    Shape {
        name: "bulk", about: "raw client: 4 connections, each with 2 batches of 500 records in flight",
        client: Client::Raw(Window { connections: 4, requests: 2, batches: 1, records: 500 }),
        record_bytes: 1024, partitions: 8, rates: None, has_retention: false,
    },
    Shape {
        name: "many-producers", about: "raw client: 32 connections, each with 5 batches of 15 records in flight",
        client: Client::Raw(Window { connections: 32, requests: 5, batches: 1, records: 15 }),
        record_bytes: 1024, partitions: 32, rates: None, has_retention: false,
    },
    Shape {
        name: "one-window", about: "raw client: 5 batches of 15 records in flight",
        client: Client::Raw(Window { connections: 1, requests: 5, batches: 1, records: 15 }),
        record_bytes: 1024, partitions: 4, rates: None, has_retention: false,
    },
    Shape {
        name: "wide", about: "raw client: 4 connections, each with 5 requests of 25 batches of 4 records in flight",
        client: Client::Raw(Window { connections: 4, requests: 5, batches: 25, records: 4 }),
        record_bytes: 1024, partitions: 100, rates: None, has_retention: false,
    },
    Shape {
        name: "tiny", about: "raw client: 32 connections, each with 5 single records in flight",
        client: Client::Raw(Window { connections: 32, requests: 5, batches: 1, records: 1 }),
        record_bytes: 256, partitions: 32, rates: None, has_retention: false,
    },
    Shape {
        name: "steady", about: "many-producers on a full topic, whose retention deletes as much as is written",
        client: Client::Raw(Window { connections: 32, requests: 5, batches: 1, records: 15 }),
        record_bytes: 1024, partitions: 32, rates: None, has_retention: true,
    },
    Shape {
        name: "wide-steady", about: "wide on such a topic",
        client: Client::Raw(Window { connections: 4, requests: 5, batches: 25, records: 4 }),
        record_bytes: 1024, partitions: 100, rates: None, has_retention: true,
    },
    Shape {
        name: "compressed", about: "librdkafka, linger 5 ms: 4,000 records outstanding, in LZ4 batches of 64 KiB",
        client: Client::Bench("--concurrency 4000 --linger-ms 5 --batch-bytes 65536 --compression lz4"),
        record_bytes: 1024, partitions: 8, rates: None, has_retention: false,
    },
    Shape {
        name: "consumed", about: "librdkafka, linger 5 ms: 4,000 records outstanding; latency until a consumer has the record",
        client: Client::Bench("--mode end-to-end --concurrency 4000 --linger-ms 5"),
        record_bytes: 1024, partitions: 8, rates: None, has_retention: false,
    },
    Shape {
        name: "bulk-consumed", about: "Java-like client: 4,000 records outstanding in batches of up to 256 KiB, and a consumer",
        client: Client::Bench("--mode end-to-end --client java-like --concurrency 4000 --linger-ms 5 --partitioner sticky --batch-bytes 256KiB"),
        record_bytes: 1024, partitions: 6, rates: None, has_retention: false,
    },
    Shape {
        name: "unbatched", about: "librdkafka without linger: 128 records outstanding",
        client: Client::Bench("--concurrency 128"),
        record_bytes: 256, partitions: 4, rates: None, has_retention: false,
    },
    Shape {
        name: "one-record", about: "librdkafka: one record in flight",
        client: Client::Bench(ONE_IN_FLIGHT),
        record_bytes: 256, partitions: 1, rates: None, has_retention: false,
    },
    Shape {
        name: "librdkafka", about: "librdkafka: 5 batches of 16 KiB in flight to each broker",
        client: FIVE_BATCHES,
        record_bytes: 256, partitions: 4, rates: None, has_retention: false,
    },
    Shape {
        name: "retention", about: "the same on a full topic: retention keeps one segment of 16 MiB",
        client: FIVE_BATCHES,
        record_bytes: 256, partitions: 4, rates: None, has_retention: true,
    },
    Shape {
        name: "hot-partitions", about: "raw client: single records to many partitions",
        client: Client::Bench("--client raw"),
        record_bytes: 256, partitions: 1_000, rates: Some([50_000, 50_000]), has_retention: false,
    },
    Shape {
        name: "paced", about: "raw client: single records",
        client: Client::Raw(Window { connections: 1, requests: 1_000, batches: 1, records: 1 }),
        record_bytes: 1024, partitions: 4, rates: Some([8_000, 8_000]), has_retention: false,
    },
    Shape {
        name: "fixed-rate", about: "librdkafka without linger",
        client: Client::Bench("--batch-bytes 16384"),
        record_bytes: 1024, partitions: 4, rates: Some([30_000, 8_000]), has_retention: false,
    },
    Shape {
        name: "large-batches", about: "raw client: batches of 250 records",
        client: Client::Bench("--client raw --batch-records 250"),
        record_bytes: 1000, partitions: 4, rates: Some([30_000, 30_000]), has_retention: false,
    },
    // At the highest rate, the consumer of a single partition would fall behind, and read from the disk.
    Shape {
        name: "one-partition", about: "Java-like client: batches of about 300 records to one leader, and a consumer",
        client: Client::Bench("--mode end-to-end --client java-like --linger-ms 5 --batch-bytes 512KiB"),
        record_bytes: 1024, partitions: 1, rates: Some([60_000, 60_000]), has_retention: false,
    },
    Shape {
        name: "tail-100", about: "librdkafka, idempotent, linger 1 ms; latency until a consumer has the record",
        client: Client::Bench("--mode end-to-end --idempotence --linger-ms 1"),
        record_bytes: 1024, partitions: 100, rates: Some([5_000, 5_000]), has_retention: false,
    },
    Shape {
        name: "tail-quiet", about: "the same without linger",
        client: Client::Bench("--mode end-to-end --idempotence"),
        record_bytes: 1024, partitions: 4, rates: Some([200, 200]), has_retention: false,
    },
    KEYED,
    workload("logs-lz4", "4 producers with LZ4, and 2 groups", 1000, 24, 20_000),
    workload("logs-zstd", "4 producers with zstd, and a group", 1000, 24, 15_000),
    FAN_OUT,
    workload("fleet", "200 producers with keys, and a group", 300, 24, 1_000),
    workload("firehose", "4 producers without keys, and a group", 1000, 48, 30_000),
    workload("keyed-firehose", "2 producers with keys, and a group", 1000, 24, 24_000),
    Shape {
        name: "keyed-librdkafka", about: "keyed with librdkafka, whose consumers have no fetch sessions",
        client: Client::Bench("--workload keyed --client librdkafka"), ..KEYED
    },
    Shape {
        name: "fan-out-librdkafka", about: "fan-out with librdkafka",
        client: Client::Bench("--workload fan-out --client librdkafka"), ..FAN_OUT
    },
];

const KEYED: Shape = workload("keyed", "8 producers with keys, and a group", 1000, 100, 4_000);
const FAN_OUT: Shape = workload("fan-out", "2 producers with keys, and 8 groups", 1000, 24, 1_000);

/// The load that runs chronik-bench's built-in workload `name`. The numbers repeat those of the workload's file in
/// `benches/`, and a test checks that they agree.
const fn workload(name: &'static str, about: &'static str, record_bytes: u64, partitions: i32, rate: u64) -> Shape {
    Shape {
        name,
        about,
        client: Client::Workload,
        record_bytes,
        partitions,
        rates: Some([rate; 2]),
        has_retention: false,
    }
}

/// The segments of a load with retention are small, so that some are deleted in every turn.
const SEGMENT_BYTES: u64 = 16_777_216;
const RETENTION: [(&str, &str); 2] = [("segment.bytes", "16777216"), ("retention.bytes", "16777216")];
/// The segments that are written to each partition before a load with retention is measured. By then the broker reuses
/// the space of deleted segments.
pub(crate) const FILL_SEGMENTS: u64 = 4;

/// Parses the name of a load.
pub(crate) fn parser() -> impl TypedValueParser<Value = &'static Shape> {
    let names = SHAPES.iter().map(|shape| PossibleValue::new(shape.name).help(shape.about));
    PossibleValuesParser::new(names).map(|name| Shape::named(&name))
}

/// Parses `--bench-flags`. Refuses flags that change the record size, the rate or the topic, because the figures are
/// computed from the load's own values for those.
pub(crate) fn further_flags(flags: &str) -> Result<String> {
    const FIXED: [&str; 7] =
        ["--message-size", "--payload-file", "--rate", "--partitions", "--topic", "--topics", "--workload"];
    for word in flags.split([' ', '=']) {
        ensure!(!FIXED.contains(&word), "{word} belongs to the load: add a load to tools/measure/src/shapes.rs");
    }
    Ok(flags.to_owned())
}

impl Shape {
    pub(crate) fn named(name: &str) -> &'static Self {
        SHAPES.iter().find(|shape| shape.name == name).expect("the name is one of the table")
    }

    /// The arguments of chronik-bench, apart from the brokers, the topic and the duration.
    pub(crate) fn arguments(&self, nodes: u16) -> String {
        let own = match self.client {
            Client::Bench(own) => own.to_owned(),
            Client::Raw(window) => window.arguments(),
            Client::Workload => format!("--workload benches/{}.toml", self.name),
        };
        let rate = self.rate(nodes).map_or_else(String::new, |rate| format!(" --rate {rate}"));
        format!("--message-size {} --partitions {} {own}{rate}", self.record_bytes, self.partitions)
    }

    /// Whether the client forms its batches while it runs. The raw client encodes batches of a fixed size in advance.
    pub(crate) fn has_real_producer(&self) -> bool {
        !self.arguments(1).contains("--client raw")
    }

    /// Whether the producer waits for each record's acknowledgement before it sends the next record.
    pub(crate) fn waits_for_each_record(&self) -> bool {
        matches!(self.client, Client::Bench(ONE_IN_FLIGHT))
    }

    pub(crate) fn topic_configs(&self) -> &'static [(&'static str, &'static str)] {
        if self.has_retention { &RETENTION } else { &[] }
    }

    /// The number of records that fill `segments` segments of [`SEGMENT_BYTES`] in every partition.
    pub(crate) fn records_in(&self, segments: u64) -> u64 {
        segments * SEGMENT_BYTES * self.partitions as u64 / self.record_bytes
    }

    /// Records per second, if the load has a fixed rate.
    pub(crate) fn rate(&self, nodes: u16) -> Option<u64> {
        self.rates.map(|rates| rates[usize::from(nodes > 1)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_has_the_numbers_of_its_file() {
        let workloads = SHAPES.iter().filter(|shape| matches!(shape.client, Client::Workload));
        for shape @ Shape { name, record_bytes, partitions, .. } in workloads {
            let file = project::workspace::read(format!("benches/{name}.toml")).unwrap().replace('_', "");
            let lines =
                format!("message-size = {record_bytes}\npartitions = {partitions}\nrate = {}", shape.rate(1).unwrap());
            assert!(lines.lines().all(|line| file.lines().any(|found| found == line)), "{name} lacks one of\n{lines}");
        }
    }
}
