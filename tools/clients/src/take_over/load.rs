//! Topics of every kind that a copy must get right, and their producers (`tests/clients/take-over/load.py`).

use anyhow::{Context, Result, ensure};
use harness::process::Process;

use super::clusters::{Clusters, finish, while_running};
use super::{python_script, topics};

pub(super) const TRANSACTIONS: &str = "transactions";
/// Each run of the load interleaves one aborted and one committed transaction here.
pub(super) const ONE_ABORT: &str = "one-abort";
const COMPACTED: &str = "compacted";
const EXPIRING: &str = "expiring";
const TRIMMED: &str = "trimmed";

/// Kafka's settings that make it compact and delete segments within seconds.
pub(super) const EAGER: [&str; 4] = [
    "log.cleaner.backoff.ms=1000",
    "log.cleaner.dedupe.buffer.size=4000000",
    "log.retention.check.interval.ms=1000",
    "log.initial.task.delay.ms=1000",
];

type Configs = &'static [(&'static str, &'static str)];
const SHORT_SEGMENTS: (&str, &str) = ("segment.ms", "2000");
/// With their numbers of partitions.
const TOPICS: [(&str, i32, Configs); 8] = [
    ("plain", 3, &[]),
    (TRANSACTIONS, 3, &[]),
    (ONE_ABORT, 1, &[]),
    ("append-time", 2, &[("message.timestamp.type", "LogAppendTime")]),
    ("large", 1, &[("max.message.bytes", "3000000")]),
    (TRIMMED, 1, &[]),
    (EXPIRING, 1, &[SHORT_SEGMENTS, ("retention.bytes", "20000")]),
    (COMPACTED, 2, &[SHORT_SEGMENTS, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]),
];

pub(super) struct Load(Process);

impl Load {
    /// Creates the topics in Kafka, and writes until Kafka's logs have gaps and have lost their first records.
    pub(super) fn in_kafka(clusters: &Clusters) -> Result<Self> {
        let kafka = &clusters.kafka.bootstrap();
        TOPICS
            .iter()
            .try_for_each(|(topic, partitions, configs)| topics::create(kafka, topic, *partitions, configs))?;
        let mut load = Self::start(clusters, kafka)?;
        while_running(&mut [&mut load.0], || {
            for topic in [TRIMMED, EXPIRING] {
                ensure!(topics::starts(kafka, topic)?[0] > 0, "{topic} has all its records");
            }
            // The first value of a key is among the first records.
            let compacted = topics::records(kafka, COMPACTED, "read_uncommitted")?;
            let has_first = compacted.values().any(|record| record.ends_with(" value-1"));
            ensure!(!compacted.is_empty() && !has_first, "Kafka has not compacted");
            Ok(())
        })?;
        Ok(load)
    }

    pub(super) fn start(clusters: &Clusters, bootstrap: &str) -> Result<Self> {
        clusters.start("load", python_script("load.py", &[bootstrap])).map(Self)
    }

    /// Waits until every partition with transactions has grown.
    pub(super) fn await_progress(&mut self, bootstrap: &str) -> Result<()> {
        let ends = while_running(&mut [&mut self.0], || topics::ends(bootstrap, TRANSACTIONS))?;
        let wanted: Vec<i64> = ends.iter().map(|end| end + 50).collect();
        while_running(&mut [&mut self.0], || topics::ensure_reached(bootstrap, TRANSACTIONS, &wanted))
    }

    /// Waits until Chronik has records that are written to Kafka after this call, in all topics.
    pub(super) fn await_copy(&mut self, clusters: &Clusters, copier: &mut Process) -> Result<()> {
        let [kafka, chronik] = &clusters.addresses();
        self.await_progress(kafka)?;
        TOPICS.iter().try_for_each(|(topic, ..)| {
            let ends = while_running(&mut [copier], || topics::ends(kafka, topic))?;
            while_running(&mut [copier], || topics::ensure_reached(chronik, topic, &ends))
        })
    }

    /// Returns the number of records that the load has committed to [`TRANSACTIONS`].
    pub(super) fn stop(self) -> Result<usize> {
        self.0.request_stop();
        let printed = finish(self.0).context("the load")?;
        printed
            .lines()
            .filter_map(|line| line.strip_prefix("committed "))
            .map(|count| Ok(count.parse::<usize>()?))
            .sum()
    }
}

/// Promotes the topics of a load that has stopped, and compares them with kcat.
pub(super) fn promote_and_compare(clusters: &Clusters, mut copier: Process) -> Result<()> {
    let addresses = &clusters.addresses();
    // After the promotion, each cluster's retention deletes segments of its own.
    let mut records = while_running(&mut [&mut copier], || topics::ensure_equal(addresses, EXPIRING))?;
    clusters.promote(copier)?;
    for (topic, ..) in TOPICS {
        records += match topic {
            EXPIRING => 0,
            COMPACTED => topics::ensure_equal_keys(addresses, topic)?,
            _ => topics::ensure_equal(addresses, topic)?,
        };
    }
    println!("promoted: verify finds no difference, and kcat finds {records} records at the same offsets");
    Ok(())
}
