//! Measures share groups on Chronik and on a warmed-up Apache Kafka.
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
use workers::{GroupSettings, Workers};

/// A topic that is filled before the measurement, and that each new share group reads from its beginning.
#[derive(Clone, Copy)]
struct Backlog {
    topic: &'static str,
    partitions: i32,
    records: u32,
    /// The flags of `chronik-bench` that determine the size and the compression of the topic's batches.
    batches: &'static str,
}

/// An uncompressed backlog in batches of 16 KiB, like those of Java's producer.
const PLAIN_BACKLOG: Backlog = Backlog {
    topic: "jobs",
    partitions: 1,
    records: 20_000_000,
    batches: "--client raw --batch-records 148 --in-flight 64",
};
/// An LZ4 backlog in batches of 1 MB before compression, which is librdkafka's default size.
const COMPRESSED_BACKLOG: Backlog = Backlog {
    topic: "compressed-jobs",
    batches: "--compression lz4 --linger-ms 100 --concurrency 100000",
    ..PLAIN_BACKLOG
};
const MANY_PARTITIONS_BACKLOG: Backlog = Backlog { topic: "spread-jobs", partitions: 24, ..PLAIN_BACKLOG };
const BACKLOGS: [Backlog; 3] = [PLAIN_BACKLOG, COMPRESSED_BACKLOG, MANY_PARTITIONS_BACKLOG];

/// How long the row `held` is measured. This is the default duration of a share group's lock on a record.
const HOLD_SECONDS: u32 = 30;

/// Consumers that acknowledge each record at once, and poll with the defaults of Java's client.
const ACKNOWLEDGING_GROUP: GroupSettings =
    GroupSettings { consumers: 4, work_ms: 0, poll_records: 500, acquire_mode: "batch_optimized", failing_percent: 0 };
/// Consumers that need time for each record. They limit their polls, because with the client's defaults Kafka would
/// give all record locks of the partition to only four of them.
const WORKING_GROUP: GroupSettings =
    GroupSettings { consumers: 16, work_ms: 5, poll_records: 100, acquire_mode: "record_limit", ..ACKNOWLEDGING_GROUP };
/// A single consumer that fetches only a few records at a time, so that it runs out of work as soon as the leader
/// fails.
const FAILOVER_GROUP: GroupSettings =
    GroupSettings { consumers: 1, work_ms: 1, poll_records: 10, acquire_mode: "record_limit", ..ACKNOWLEDGING_GROUP };

pub(crate) fn rate(rig: &mut Rig) -> Result<Turns> {
    compare(rig, PLAIN_BACKLOG, ACKNOWLEDGING_GROUP)
}

pub(crate) fn work(rig: &mut Rig) -> Result<Turns> {
    compare(rig, PLAIN_BACKLOG, WORKING_GROUP)
}

pub(crate) fn compressed(rig: &mut Rig) -> Result<Turns> {
    compare(rig, COMPRESSED_BACKLOG, GroupSettings { consumers: 16, ..ACKNOWLEDGING_GROUP })
}

pub(crate) fn spread(rig: &mut Rig, failing_percent: u32) -> Result<Turns> {
    compare(rig, MANY_PARTITIONS_BACKLOG, GroupSettings { failing_percent, ..ACKNOWLEDGING_GROUP })
}

fn compare(rig: &mut Rig, backlog: Backlog, group: GroupSettings) -> Result<Turns> {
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
    let backlog = Backlog { records: rig.scaled(PLAIN_BACKLOG.records), ..PLAIN_BACKLOG };
    fill(rig, backlog)?;
    let mut workers = warm_workers(rig, backlog)?;
    Ok(rig.rounds(|Brokers { cluster, .. }| {
        workers.with_new_group(&cluster.bootstrap(), WORKING_GROUP, |workers| {
            workers.ask("hold")?;
            workers.measure(cluster, HOLD_SECONDS)
        })
    }))
}

/// Measures the longest pause in a consumer's deliveries when the partition's leader is killed.
pub(crate) fn failover(rig: &mut Rig) -> Result<Turns> {
    let backlog = Backlog { records: PLAIN_BACKLOG.records / 100, ..PLAIN_BACKLOG };
    fill(rig, backlog)?;
    let mut workers = Workers::start(backlog)?;
    Ok(rig.rounds(|Brokers { cluster, .. }| {
        workers.with_new_group(&cluster.bootstrap(), FAILOVER_GROUP, |workers| {
            let (victim, was_controller) = failover::leader(&cluster.brokers, PLAIN_BACKLOG.topic)?;
            cluster.brokers[victim].kill_if_running();
            let beyond_fetched = workers.ask("count")?.records + 10 * FAILOVER_GROUP.poll_records;
            let pause_ms = workers.count_until(LIMIT, |tally| tally.records > beyond_fetched)?.longest_pause_ms;
            cluster.brokers[victim].start()?;
            cluster.await_ready()?;
            Ok(Turn::default().with(PAUSE, pause_ms).with(WAS_CONTROLLER, f64::from(was_controller)))
        })
    }))
}

fn turn(workers: &mut Workers, brokers: &Brokers, group: GroupSettings, seconds: u32) -> Result<Turn> {
    workers.with_new_group(&brokers.cluster.bootstrap(), group, |workers| workers.measure(&brokers.cluster, seconds))
}

/// Starts the JVM of the consumers, and warms up both that JVM and the brokers.
fn warm_workers(rig: &mut Rig, backlog: Backlog) -> Result<Workers> {
    let mut workers = Workers::start(backlog)?;
    // The warm-up runs are longer than the measured ones, because Kafka is idle for seconds while each new group forms.
    let seconds = 4 * rig.row.seconds;
    rig.warm(|brokers| turn(&mut workers, brokers, ACKNOWLEDGING_GROUP, seconds))?;
    Ok(workers)
}

/// Writes each side's backlog, unless an earlier row has left it. Returns the records per batch of each new backlog.
fn fill(rig: &Rig, backlog: Backlog) -> Result<BTreeMap<Side, f64>> {
    let Backlog { topic, partitions, records, batches } = backlog;
    let mut records_per_batch = BTreeMap::new();
    for (side, brokers) in &rig.running.brokers {
        let exists = |topic| anyhow::Ok(!Topics::at(&brokers.cluster.brokers[0])?.leaders(topic)?.is_empty());
        if !exists(topic)? {
            // The backlogs of all rows and sides do not fit on the disk together.
            for other in BACKLOGS {
                if exists(other.topic)? {
                    brokers.delete_topic(other.topic)?;
                }
            }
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
