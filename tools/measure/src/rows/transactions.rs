//! Measures transactions and fetch sessions on three Chronik brokers, and on three warmed-up Kafka brokers.
//!
//! Owns: what is measured in a turn.
//! Invariants: a turn of transactions counts only if a `read_committed` consumer then finds every committed record.
//! Not here: the clients (`java`, `librdkafka`).
//! Why the clients only report timestamps: this file then computes the figures in the same way for every client.
//!
//! Each side has replication factor 3 and `min.insync.replicas` 2, also for the internal topics.
//! A transaction has 10 records of 100 bytes, in 2 of the topic's 6 partitions. The producer
//! flushes them, commits, and begins the next one at once. So the time of a commit is that of EndTxn, and the whole
//! transaction includes the wait for the previous one's markers. Java speaks version 2 of the protocol, and
//! librdkafka speaks version 1.

mod java;
mod librdkafka;

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use harness::process::Process;
use harness::wire::Wire;
use kafka_protocol::messages::ApiVersionsRequest;
use serde::Deserialize;

use crate::rig::{Brokers, Rig};
use crate::statistics::percentile;
use crate::topics::{self, Offsets};
use crate::turns::{BATCH, COMMIT_P50, CPU_EACH, P50, P99, RATE, Turn, Turns};
use java::Java;

pub(crate) const SETTINGS: &[&str] = &[
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
];
/// How long the load runs before the measurement begins, counted from when its clients have connected.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// The number of partitions of the topic that the transactions write. Record `n` of producer `p` goes to partition
/// `(p + n % 2) % PARTITIONS`.
const PARTITIONS: usize = 6;
const RECORDS_PER_TRANSACTION: usize = 10;
const RECORD_BYTES: usize = 100;

const WIDE_TOPIC: &str = "wide";
/// The records per second that are written to the first partition of [`WIDE_TOPIC`]. Its other partitions get none.
const BUSY_RATE: u32 = 100;

pub(crate) fn with_java(rig: &mut Rig, producers: usize) -> Result<Turns> {
    let mut java = Java::start()?;
    let turns = compare(rig, |bootstrap, topic, measure| java.transact(bootstrap, topic, producers, measure))?;
    rig.running.brokers.values().try_for_each(require_version_2).map(|()| turns)
}

pub(crate) fn with_librdkafka(rig: &mut Rig, producers: usize) -> Result<Turns> {
    compare(rig, |bootstrap, topic, measure| librdkafka::transact(bootstrap, topic, producers, measure))
}

/// Measures the transactions that `transact` commits back to back, on a new topic in each run.
fn compare(
    rig: &mut Rig,
    mut transact: impl FnMut(
        &str,
        &str,
        &dyn Fn() -> Result<MeasuredWindow>,
    ) -> Result<(MeasuredWindow, Vec<Vec<StepTimes>>)>,
) -> Result<Turns> {
    let seconds = rig.row.seconds;
    rig.compare(|brokers| {
        let topic = brokers.new_topic(PARTITIONS.try_into()?, &[])?;
        let bootstrap = brokers.cluster.bootstrap();
        let (window, steps) = transact(&bootstrap, &topic, &|| MeasuredWindow::measure(brokers, seconds))?;
        librdkafka::require_records(&bootstrap, &topic, &steps)?;
        let commits = window.figures(&steps, |step| step.flushed_us);
        let records_per_batch = topics::records_per_batch(&brokers.cluster, &topic, PARTITIONS.try_into()?, 0)?;
        let whole_transactions = window.figures(&steps, |step| step.begun_us);
        Ok(whole_transactions.with(COMMIT_P50, commits.get(P50)).with(BATCH, records_per_batch))
    })
}

/// Measures a consumer that fetches from thousands of partitions, of which only the first gets records.
pub(crate) fn sessions(rig: &mut Rig) -> Result<Turns> {
    let partitions = rig.scaled(5_000).try_into()?;
    rig.running.brokers.values().try_for_each(|brokers| brokers.create_topic(WIDE_TOPIC, partitions, &[]))?;
    let mut java = Java::start()?;
    let seconds = rig.row.seconds;
    rig.compare(|brokers| {
        let first_offset = Offsets::of(WIDE_TOPIC, 1, &brokers.cluster)?.high_watermark()?;
        let (window, steps) =
            java.tail(&brokers.cluster.bootstrap(), partitions, || MeasuredWindow::measure(brokers, seconds))?;
        let records_per_batch = topics::records_per_batch(&brokers.cluster, WIDE_TOPIC, 1, first_offset)?;
        Ok(window.figures(&steps, |step| step.begun_us).with(BATCH, records_per_batch))
    })
}

/// The times of a transaction, or of a record on its way to the consumer, in microseconds of the wall clock.
#[derive(Clone, Copy, Deserialize)]
struct StepTimes {
    begun_us: u64,
    /// When all records of the transaction were acknowledged.
    flushed_us: u64,
    /// When the transaction was committed, or the record was consumed.
    ended_us: u64,
}

fn now_us() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64)
}

/// The time span in which a load is measured, and the CPU time that the brokers used in it.
struct MeasuredWindow {
    from_us: u64,
    to_us: u64,
    cpu_seconds: f64,
}

impl MeasuredWindow {
    /// Lets the load settle, and then measures the brokers for `seconds`. The load must be running on other threads.
    fn measure(side: &Brokers, seconds: u32) -> Result<MeasuredWindow> {
        std::thread::sleep(SETTLE_TIME);
        let from_us = now_us();
        let before = side.cluster.sum(Process::cpu_seconds)?;
        std::thread::sleep(Duration::from_secs(seconds.into()));
        Ok(MeasuredWindow { from_us, to_us: now_us(), cpu_seconds: side.cluster.sum(Process::cpu_seconds)? - before })
    }

    /// The rate, CPU time and latencies of the transactions or records that ended in this window. `since` selects the
    /// timestamp from which a latency counts.
    fn figures(&self, steps: &[Vec<StepTimes>], since: fn(&StepTimes) -> u64) -> Turn {
        let within = steps.iter().flatten().filter(|step| (self.from_us..self.to_us).contains(&step.ended_us));
        let times_ms: Vec<f64> = within.map(|step| step.ended_us.saturating_sub(since(step)) as f64 / 1e3).collect();
        let count = times_ms.len() as f64;
        Turn::default()
            .with(RATE, count * 1e6 / (self.to_us - self.from_us) as f64)
            .with(CPU_EACH, self.cpu_seconds * 1e6 / count)
            .with(P50, percentile(times_ms.clone(), 50))
            .with(P99, percentile(times_ms, 99))
    }
}

/// Fails unless the brokers announce the feature `transaction.version` 2. Without it, the Java producer would silently
/// use version 1 of the transaction protocol.
fn require_version_2(side: &Brokers) -> Result<()> {
    let name = harness::requests::text;
    let request =
        ApiVersionsRequest::default().with_client_software_name(name("xtask")).with_client_software_version(name("1"));
    let features = Wire::open(&side.cluster.brokers[0].bootstrap(), "xtask")?.ask(&request, 3)?.finalized_features;
    let has_it = features.iter().any(|it| it.name.as_str() == "transaction.version" && it.max_version_level >= 2);
    ensure!(has_it, "{} does not announce transaction.version 2", side.cluster.bootstrap());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steps_that_end_in_the_window_count() {
        let step = |ended_us| StepTimes { begun_us: ended_us - 5_000, flushed_us: ended_us - 2_000, ended_us };
        let steps = [vec![step(999_999), step(1_000_000)], vec![step(2_999_999), step(3_000_000)]];
        let window = MeasuredWindow { from_us: 1_000_000, to_us: 3_000_000, cpu_seconds: 0.5 };
        let commits = window.figures(&steps, |step| step.flushed_us);
        assert_eq!([RATE, P50, CPU_EACH].map(|figure| commits.get(figure)), [1.0, 2.0, 250_000.0].map(Some));
        assert_eq!(window.figures(&steps, |step| step.begun_us).get(P99), Some(5.0));
    }
}
