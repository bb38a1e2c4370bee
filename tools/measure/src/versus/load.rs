//! The loads: the programs that run against a broker, and how their figures are read.
//!
//! Not here: figures of the broker's processes.
//!
//! Under the load `commit`, Kafka needs a minute to reach its speed on one core, and the load generator's own core
//! limits the rate.

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::Serialize;

use super::Options;
use crate::runner::Report;
use crate::{chronik_bench, producer_performance};

/// Warm-up time at the start of a fixed-duration run. It is not measured.
const RAMP_SECONDS: u64 = 2;

/// The load of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Load {
    /// A fixed number of records outstanding, each acknowledgement triggers the next; librdkafka, linger 0.
    Closed,
    /// librdkafka with batches, as fast as possible or at `--rate`.
    Rdkafka,
    /// Kafka's own ProducerPerformance.
    Java,
    /// Reading a backlog; librdkafka.
    Consume,
    /// 1,000 records a second to another topic, while a consumer reads a backlog of `--records` again and again.
    Behind,
    /// Groups of one member each, which commit an offset for each partition again and again. A message is a commit.
    Commit,
    /// A group whose members all join again and again; latency from the last join to the last assignment. A message is
    /// a rebalance.
    Rebalance,
}

impl Load {
    pub(crate) fn only_produces(self) -> bool {
        matches!(self, Load::Closed | Load::Rdkafka | Load::Java)
    }

    /// Whether the load measures consumer groups instead of records.
    pub(crate) fn is_of_groups(self) -> bool {
        matches!(self, Load::Commit | Load::Rebalance)
    }
}

/// Writes the backlog that a consume load will read; other loads need nothing.
pub(crate) fn prepare(options: &Options, bootstrap: &str, topic: &str) -> Result<()> {
    if matches!(options.load, Load::Consume | Load::Behind) {
        let backlog = format!("--records {} --warm-up 0s --linger-ms 5 --concurrency 100000", options.records);
        bench(options, bootstrap, topic, &backlog)?;
    }
    Ok(())
}

/// Runs the load of one turn. The reported records include those of its warm-up.
pub(crate) fn run(options: &Options, bootstrap: &str, topic: &str) -> Result<Report> {
    match options.load {
        Load::Closed => closed(options, bootstrap, topic, ""),
        Load::Commit => closed(options, bootstrap, topic, "--client raw --mode commit"),
        Load::Rebalance => closed(options, bootstrap, topic, "--client raw --mode rebalance"),
        Load::Rdkafka => rdkafka(options, bootstrap, topic),
        Load::Java => java(options, bootstrap, topic),
        Load::Behind => behind(options, bootstrap, topic),
        Load::Consume => consume(options, bootstrap, topic),
    }
}

fn closed(options: &Options, bootstrap: &str, topic: &str, mode: &str) -> Result<Report> {
    let Options { outstanding, seconds, .. } = options;
    let arguments = format!("--concurrency {outstanding} --duration {seconds}s --warm-up {RAMP_SECONDS}s {mode}");
    let mut figures = bench(options, bootstrap, topic, &arguments)?;
    // The broker's CPU time includes the warm-up, so scale the record count to include it too.
    figures.records *= (options.seconds + RAMP_SECONDS) as f64 / options.seconds as f64;
    Ok(figures)
}

fn rdkafka(options: &Options, bootstrap: &str, topic: &str) -> Result<Report> {
    let Options { records, linger, batch, .. } = options;
    let mut arguments = format!("--records {records} --warm-up 0s --linger-ms {linger} --batch-bytes {batch}");
    arguments += &options.rate.map_or(" --concurrency 100000".into(), |rate| format!(" --rate {rate}"));
    arguments.extend(options.in_flight.map(|requests| format!(" --in-flight {requests}")));
    arguments.extend(options.compression.as_ref().map(|codec| format!(" --compression {codec}")));
    bench(options, bootstrap, topic, &arguments)
}

fn consume(options: &Options, bootstrap: &str, topic: &str) -> Result<Report> {
    let mut figures = bench(options, bootstrap, topic, &format!("--mode consume --records {}", options.records))?;
    (figures.p50_ms, figures.p99_ms) = (None, None);
    Ok(figures)
}

fn behind(options: &Options, bootstrap: &str, topic: &str) -> Result<Report> {
    let steady = format!("--rate 1000 --duration {}s --warm-up {RAMP_SECONDS}s --delete-topic", options.seconds);
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| bench(options, bootstrap, &format!("{topic}-new"), &steady));
        let (mut records, mut seconds) = (0.0, 0.0);
        while !producer.is_finished() {
            let pass = consume(options, bootstrap, topic)?;
            (records, seconds) = (records + pass.records, seconds + pass.records / pass.msgs_per_s);
        }
        // The latency is the producer's, and the rate is the consumer's: what one gains, the other may lose.
        let produced = producer.join().ok().context("the producer's thread panicked")??;
        Ok(Report { msgs_per_s: records / seconds, records, ..produced })
    })
}

fn java(options: &Options, bootstrap: &str, topic: &str) -> Result<Report> {
    let Options { records, size, linger, batch, .. } = options;
    let rate = options.rate.map_or_else(|| "-1".to_owned(), |rate| rate.to_string());
    let mut arguments = format!("--topic {topic} --record-size {size} --throughput {rate}");
    arguments += &format!(" --command-property acks=all linger.ms={linger} batch.size={batch}");
    arguments.extend(options.in_flight.map(|requests| format!(" max.in.flight.requests.per.connection={requests}")));
    producer_performance::run(bootstrap, 0, *records, &arguments)
}

fn bench(options: &Options, bootstrap: &str, topic: &str, arguments: &str) -> Result<Report> {
    let common = format!("--topic {topic} --partitions {} --message-size {}", options.partitions, options.size);
    chronik_bench::run(bootstrap, &format!("{common} {arguments}"))?.report()
}
