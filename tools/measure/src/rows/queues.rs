//! Share groups beside a warm Apache Kafka.
//!
//! Owns: the backlog, and what is measured in a turn.
//! Not here: the consumers (`workers`).
//!
//! Each side has one broker, and one partition with a backlog of records of 100 bytes, in batches of 16 KiB. Each turn
//! has a new group, with the default locks. Only `failover` has three brokers, and no Kafka beside them.

mod workers;

use anyhow::Result;

use super::failover::{self, WAS_CONTROLLER};
use crate::rig::{Brokers, Rig};
use crate::topics::{LIMIT, Topics};
use crate::turns::{PAUSE, Turn, Turns};
use workers::{Group, Workers};

const TOPIC: &str = "jobs";
const BACKLOG: u32 = 20_000_000;
/// The default duration of a lock.
const HOLD_SECONDS: u32 = 30;

/// Polls as with the client's defaults.
const QUICK: Group = Group { consumers: 4, work_ms: 0, poll_records: 500, acquire_mode: "batch_optimized" };
/// With the client's defaults, Kafka would give all locks of the partition to four of these consumers.
const SLOW: Group = Group { consumers: 16, work_ms: 5, poll_records: 100, acquire_mode: "record_limit" };
/// It has so few records in hand that its pause begins with the failure.
const PROBE: Group = Group { consumers: 1, work_ms: 1, poll_records: 10, acquire_mode: "record_limit" };

pub(crate) fn rate(rig: &mut Rig) -> Result<Turns> {
    compare(rig, QUICK)
}

pub(crate) fn work(rig: &mut Rig) -> Result<Turns> {
    compare(rig, SLOW)
}

fn compare(rig: &mut Rig, group: Group) -> Result<Turns> {
    let mut workers = warm_workers(rig)?;
    let seconds = rig.row.seconds;
    Ok(rig.rounds(|brokers| turn(&mut workers, brokers, group, seconds)))
}

pub(crate) fn held(rig: &mut Rig) -> Result<Turns> {
    let mut workers = warm_workers(rig)?;
    Ok(rig.rounds(|Brokers { cluster, .. }| {
        workers.with(&cluster.bootstrap(), SLOW, |workers| {
            workers.ask("hold")?;
            workers.measure(cluster, HOLD_SECONDS)
        })
    }))
}

pub(crate) fn failover(rig: &mut Rig) -> Result<Turns> {
    let mut workers = fill(rig, BACKLOG / 100)?;
    Ok(rig.rounds(|Brokers { cluster, .. }| {
        workers.with(&cluster.bootstrap(), PROBE, |workers| {
            let (victim, was_controller) = failover::leader(&cluster.brokers, TOPIC)?;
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
fn warm_workers(rig: &mut Rig) -> Result<Workers> {
    let mut workers = fill(rig, rig.scaled(BACKLOG))?;
    // Long turns, because Kafka is idle for seconds while a group forms.
    let seconds = 4 * rig.row.seconds;
    rig.warm(|brokers| turn(&mut workers, brokers, QUICK, seconds))?;
    Ok(workers)
}

/// Writes each side's backlog, unless an earlier row has left it. Returns the consumers for it.
fn fill(rig: &Rig, records: u32) -> Result<Workers> {
    for brokers in rig.running.brokers.values() {
        if Topics::at(&brokers.cluster.brokers[0])?.leaders(TOPIC)?.is_empty() {
            brokers.create_topic(TOPIC, 1, &[])?;
            let load = "--client raw --message-size 100 --batch-records 148 --in-flight 64 --warm-up 0s";
            brokers.load(&format!("{load} --topic {TOPIC} --records {records}"))?;
        }
    }
    // Kafka's records would otherwise go to the disk during a turn.
    project::workspace::sync(&rig.running.folder)?;
    Workers::start(records)
}
