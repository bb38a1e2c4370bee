//! Share groups beside a warm Apache Kafka.
//!
//! Owns: the backlog, and what is measured in a turn.
//! Not here: the consumers (`workers`).
//!
//! Each side has one broker, and a backlog of records of 100 bytes. Each turn has a new group, with the default locks.
//! Only `failover` has three brokers, and no Kafka beside them.

mod workers;

use std::collections::BTreeMap;

use anyhow::Result;

use super::failover::{self, WAS_CONTROLLER};
use crate::rig::{Brokers, Rig};
use crate::topics::{LIMIT, Topics};
use crate::turns::{BATCH, PAUSE, Side, Turn, Turns};
use workers::{Group, Workers};

/// A topic, and how it is filled.
#[derive(Clone, Copy)]
struct Backlog {
    topic: &'static str,
    partitions: i32,
    records: u32,
    /// Flags of `chronik-bench`.
    batches: &'static str,
}

/// In batches of 16 KiB, like those of Java's producer.
const PLAIN: Backlog = Backlog {
    topic: "jobs",
    partitions: 1,
    records: 20_000_000,
    batches: "--client raw --batch-records 148 --in-flight 64",
};
/// In batches of 1 MB before compression, which is librdkafka's default.
const COMPRESSED: Backlog =
    Backlog { topic: "compressed-jobs", batches: "--compression lz4 --linger-ms 100 --concurrency 100000", ..PLAIN };
const SPREAD: Backlog = Backlog { topic: "spread-jobs", partitions: 24, ..PLAIN };

/// The default duration of a lock.
const HOLD_SECONDS: u32 = 30;

/// Polls as with the client's defaults.
const QUICK: Group =
    Group { consumers: 4, work_ms: 0, poll_records: 500, acquire_mode: "batch_optimized", failing_percent: 0 };
/// With the client's defaults, Kafka would give all locks of the partition to four of these consumers.
const SLOW: Group = Group { consumers: 16, work_ms: 5, poll_records: 100, acquire_mode: "record_limit", ..QUICK };
/// It has so few records in hand that its pause begins with the failure.
const PROBE: Group = Group { consumers: 1, work_ms: 1, poll_records: 10, acquire_mode: "record_limit", ..QUICK };

pub(crate) fn rate(rig: &mut Rig) -> Result<Turns> {
    compare(rig, PLAIN, QUICK)
}

pub(crate) fn work(rig: &mut Rig) -> Result<Turns> {
    compare(rig, PLAIN, SLOW)
}

pub(crate) fn compressed(rig: &mut Rig) -> Result<Turns> {
    compare(rig, COMPRESSED, Group { consumers: 16, ..QUICK })
}

pub(crate) fn spread(rig: &mut Rig, failing_percent: u32) -> Result<Turns> {
    compare(rig, SPREAD, Group { failing_percent, ..QUICK })
}

fn compare(rig: &mut Rig, backlog: Backlog, group: Group) -> Result<Turns> {
    let backlog = Backlog { records: rig.scaled(backlog.records), ..backlog };
    let records_per_batch = fill(rig, backlog)?;
    let mut workers = warm_workers(rig, backlog)?;
    let seconds = rig.row.seconds;
    Ok(rig.rounds(|brokers| {
        Ok(turn(&mut workers, brokers, group, seconds)?.with(BATCH, records_per_batch.get(&brokers.side).copied()))
    }))
}

/// Measures a group's rate while one further consumer keeps a record locked.
pub(crate) fn held(rig: &mut Rig) -> Result<Turns> {
    let backlog = Backlog { records: rig.scaled(PLAIN.records), ..PLAIN };
    fill(rig, backlog)?;
    let mut workers = warm_workers(rig, backlog)?;
    Ok(rig.rounds(|Brokers { cluster, .. }| {
        workers.with(&cluster.bootstrap(), SLOW, |workers| {
            workers.ask("hold")?;
            workers.measure(cluster, HOLD_SECONDS)
        })
    }))
}

pub(crate) fn failover(rig: &mut Rig) -> Result<Turns> {
    let backlog = Backlog { records: PLAIN.records / 100, ..PLAIN };
    fill(rig, backlog)?;
    let mut workers = Workers::start(backlog)?;
    Ok(rig.rounds(|Brokers { cluster, .. }| {
        workers.with(&cluster.bootstrap(), PROBE, |workers| {
            let (victim, was_controller) = failover::leader(&cluster.brokers, PLAIN.topic)?;
            cluster.brokers[victim].kill_if_running();
            let beyond_fetched = workers.ask("count")?.records + 10 * PROBE.poll_records;
            let pause_ms = workers.count_until(LIMIT, |tally| tally.records > beyond_fetched)?.longest_pause_ms;
            cluster.brokers[victim].start()?;
            cluster.await_ready()?;
            Ok(Turn::default().with(PAUSE, pause_ms).with(WAS_CONTROLLER, f64::from(was_controller)))
        })
    }))
}

fn turn(workers: &mut Workers, brokers: &Brokers, group: Group, seconds: u32) -> Result<Turn> {
    workers.with(&brokers.cluster.bootstrap(), group, |workers| workers.measure(&brokers.cluster, seconds))
}

/// Warms Kafka, and the JVM of the consumers with it.
fn warm_workers(rig: &mut Rig, backlog: Backlog) -> Result<Workers> {
    let mut workers = Workers::start(backlog)?;
    // Long turns, because Kafka is idle for seconds while a group forms.
    let seconds = 4 * rig.row.seconds;
    rig.warm(|brokers| turn(&mut workers, brokers, QUICK, seconds))?;
    Ok(workers)
}

/// Writes each side's backlog, unless an earlier row has left it. Returns the records per batch of each new backlog.
fn fill(rig: &Rig, backlog: Backlog) -> Result<BTreeMap<Side, f64>> {
    let Backlog { topic, partitions, records, batches } = backlog;
    let mut records_per_batch = BTreeMap::new();
    for (side, brokers) in &rig.running.brokers {
        if Topics::at(&brokers.cluster.brokers[0])?.leaders(topic)?.is_empty() {
            brokers.create_topic(topic, partitions, &[])?;
            let load = "--message-size 100 --warm-up 0s";
            let figures = brokers.load(&format!("{load} {batches} --topic {topic} --records {records}"))?;
            records_per_batch.extend(figures.turn().get(BATCH).map(|records| (*side, records)));
        }
    }
    // Without this sync, the kernel would write Kafka's records to the disk during a measured turn.
    project::workspace::sync(&rig.running.folder)?;
    Ok(records_per_batch)
}
