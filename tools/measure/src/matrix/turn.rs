//! One turn: a shape's load against one side's brokers, on a topic of its own.
//!
//! Invariants: CPU time, bytes written and the records that they are divided by are read at the same two moments, the
//!   ends of the measured time. When a turn ends, its topic is gone and the file system has no dirty pages.
//! Why the brokers' offsets mark those moments: they do so for every client, however long it takes to start.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use harness::{PAUSE, poll};
use project::workspace;

use super::sides::{Brokers, Side};
use crate::clusters::Usage;
use crate::runner::Turn;
use crate::shapes::{Client, FILL_SEGMENTS, FIVE_BATCHES, Shape};
use crate::topics::{Offsets, Topics};
use crate::{chronik_bench, producer_performance};

const FILL: &str = "--message-size 1024 --batch-records 500 --concurrency 4000";
/// Bounds how far a low expected rate lengthens the first try of a turn with retention.
const RETENTION_WAIT_S_MAX: f64 = 10.0;
/// The Java client starts cold in every turn.
const JAVA_SETTLE_S_MIN: f64 = 2.0;
const DELETION_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(super) struct Length {
    /// Unmeasured load at the start.
    pub settle_s: f64,
    pub measured_s: f64,
    /// The rate to expect. ProducerPerformance counts records instead of seconds, and retention needs full segments.
    pub msgs_per_s: f64,
}

/// A measured turn.
pub(super) fn run(brokers: &Brokers, shape: &Shape, length: Length) -> Result<Turn> {
    on_new_topic(brokers, shape, |topic| {
        if !shape.has_retention {
            topic.write_to_each_partition()?;
            return Ok(topic.measure(length)?.0);
        }
        topic
            .write(&format!("{FILL} --records {}", Shape { record_bytes: 1024, ..*shape }.records_in(FILL_SEGMENTS)))?;
        // The partitions fill their segments at the same pace, so all delete at about the same time.
        let needed_s = shape.records_in(1) as f64 / length.msgs_per_s;
        let needed_s = needed_s.min(RETENTION_WAIT_S_MAX).max(length.measured_s);
        for measured_s in [needed_s, needed_s * 2.0] {
            if let (turn, 1..) = topic.measure(Length { measured_s, ..length })? {
                return Ok(turn);
            }
        }
        bail!("retention deleted nothing in the measured time: is log.retention.check.interval.ms below a second?")
    })
}

/// An unmeasured turn, which warms the brokers for a shape. Returns its records per second.
pub(super) fn rehearse(brokers: &Brokers, shape: &Shape, seconds: f64) -> Result<f64> {
    // ProducerPerformance needs a number of records, and so the rate that this turn is to find.
    let client = if matches!(shape.client, Client::Java(_)) { FIVE_BATCHES } else { shape.client };
    on_new_topic(brokers, &Shape { client, ..*shape }, |topic| {
        topic.write_to_each_partition()?;
        let length = Length { settle_s: 0.0, measured_s: seconds, msgs_per_s: 0.0 };
        topic.load(length)()?.msgs_per_s.context("every client reports its rate")
    })
}

fn on_new_topic<T>(brokers: &Brokers, shape: &Shape, work: impl FnOnce(&mut Topic) -> Result<T>) -> Result<T> {
    static TOPICS: AtomicU32 = AtomicU32::new(0);
    let name = format!("matrix-{}-{:04}", std::process::id(), TOPICS.fetch_add(1, Ordering::Relaxed));
    let mut configs = Vec::from_iter((brokers.side == Side::KafkaFlush).then_some(("flush.messages", "1")));
    configs.extend_from_slice(shape.topic_configs());
    let mut topics = Topics::at_any(&brokers.bootstrap())?;
    topics.create_with(&name, shape.partitions, brokers.nodes, &configs)?;
    let outcome = Offsets::of(&name, shape.partitions, &brokers.addresses).and_then(|mut offsets| {
        offsets.high_watermark()?;
        work(&mut Topic { name: &name, brokers, shape, offsets })
    });
    let deleted = topics.delete(&name).and_then(|()| {
        let Some(cluster) = brokers.cluster() else { return Ok(()) };
        // Deleting first spares the disk most of Kafka's dirty pages, and the next side the deletion.
        let is_gone = || Ok((!has_entry(cluster.folder(), &name)).then_some(()));
        poll(DELETION_LIMIT, PAUSE, &format!("the files of {name} are deleted"), is_gone)?;
        workspace::sync(cluster.folder())
    });
    outcome.and_then(|outcome| deleted.map(|()| outcome))
}

/// Whether the name of anything below the folder begins with `prefix`.
fn has_entry(folder: &Path, prefix: &str) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(prefix) || has_entry(&entry.path(), prefix))
}

struct Topic<'a> {
    name: &'a str,
    brokers: &'a Brokers,
    shape: &'a Shape,
    offsets: Offsets,
}

/// Totals at one moment.
struct Sample {
    stored: i64,
    deleted: i64,
    /// `None` for brokers on other machines.
    usage: Option<Usage>,
}

impl Topic<'_> {
    /// Kafka's followers take up to a second to fetch a new partition. That must not count as its latency.
    fn write_to_each_partition(&self) -> Result<()> {
        self.write(&format!("--records {0} --concurrency {0}", self.shape.partitions))
    }

    fn write(&self, arguments: &str) -> Result<()> {
        let arguments = format!("--topic {} --client raw --warm-up 0s {arguments}", self.name);
        chronik_bench::run(&self.brokers.bootstrap(), &arguments).map(drop)
    }

    /// Returns the figures, and how many records retention deleted in the measured time.
    fn measure(&mut self, length: Length) -> Result<(Turn, i64)> {
        let (load, before) = (self.load(length), self.offsets.high_watermark()?);
        let (turn, first, last) = thread::scope(|scope| {
            let load = scope.spawn(load);
            let is_java = matches!(self.shape.client, Client::Java(_));
            let unmeasured = if is_java { java_records(length).0.cast_signed() } else { 0 };
            while !load.is_finished() && self.offsets.high_watermark()? <= before + unmeasured {
                thread::sleep(PAUSE);
            }
            if is_java || load.is_finished() {
                let first = self.sample()?;
                return Ok((joined(load)?, first, self.sample()?));
            }
            let end = Instant::now() + Duration::from_secs_f64(length.settle_s + length.measured_s);
            thread::sleep(Duration::from_secs_f64(length.settle_s));
            let first = self.sample()?;
            thread::sleep(end.saturating_duration_since(Instant::now()));
            let last = self.sample()?;
            anyhow::Ok((joined(load)?, first, last))
        })?;
        let bytes = (last.stored - first.stored) as f64 * self.shape.record_bytes as f64;
        let used = first.usage.zip(last.usage).map(|(first, last)| last.since(first)).filter(|_| bytes > 0.0);
        let turn = Turn {
            mb_per_s: turn.msgs_per_s.map(|rate| rate * self.shape.record_bytes as f64 / 1e6),
            cpu_s_per_gb: used.map(|used| used.cpu_seconds / bytes * 1e9),
            write_amplification: used.map(|used| used.written_bytes / bytes / f64::from(self.brokers.nodes)),
            ..turn
        };
        Ok((turn, last.deleted - first.deleted))
    }

    fn sample(&mut self) -> Result<Sample> {
        let deleted = if self.shape.has_retention { self.offsets.log_start()? } else { 0 };
        let stored = self.offsets.high_watermark()?;
        Ok(Sample { stored, deleted, usage: self.brokers.cluster().map(Usage::so_far).transpose()? })
    }

    /// The client's run, for another thread. It returns the rate and the latencies.
    fn load(&self, length: Length) -> impl FnOnce() -> Result<Turn> + Send + use<> {
        let (bootstrap, topic) = (self.brokers.bootstrap(), self.name.to_owned());
        let (client, size) = (self.shape.client, self.shape.record_bytes);
        let mut arguments = format!("--topic {topic} {}", self.shape.arguments(self.brokers.nodes));
        arguments += &format!(" --warm-up {:.0}ms --duration {:.0}ms", length.settle_s * 1e3, length.measured_s * 1e3);
        move || {
            let report = match client {
                Client::Bench(_) | Client::Raw(_) => chronik_bench::run(&bootstrap, &arguments)?.report()?,
                Client::Java(own) => {
                    let arguments = format!(
                        "--topic {topic} --record-size {size} --throughput -1 --command-property acks=all {own}"
                    );
                    let (unmeasured, measured) = java_records(length);
                    producer_performance::run(&bootstrap, unmeasured, measured, &arguments)?
                }
            };
            Ok(report.into())
        }
    }
}

/// The unmeasured and the measured records of a turn of ProducerPerformance.
fn java_records(length: Length) -> (u64, u64) {
    let records = |seconds: f64| (seconds * length.msgs_per_s).ceil() as u64;
    (records(length.settle_s.max(JAVA_SETTLE_S_MIN)), records(length.measured_s))
}

fn joined(load: ScopedJoinHandle<Result<Turn>>) -> Result<Turn> {
    load.join().ok().context("the load's thread panicked")?
}
