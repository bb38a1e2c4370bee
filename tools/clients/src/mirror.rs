//! MirrorMaker 2: follows docs/start/mirror-maker.md from Apache Kafka to this broker and back, while an application runs.
//!
//! Invariants: the group never gets to choose a position (`auto.offset.reset=error`), and the clusters give each record
//! different offsets. So only translated offsets pass.

mod application;
mod guide;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use harness::process::Process;
use project::install::kafka;
use project::workspace;

use super::checks::{Check, run_checks};
use super::lines::eventually;
use super::{Skip, Test, java, kcat};
use application::{Consumer, Producer, ensure_none_missing, numbers};
use guide::Guide;

const NAME: &str = "mirror-maker";
const CHECKS: [Check; 1] = [("a group misses no record in a migration from Kafka, nor in the rollback", migrate)];

const KAFKA_PORT: u16 = 19_092;
const TOPIC: &str = "orders";
const PARTITIONS: usize = 4;
const GROUP: &str = "billing";
/// Records that the group reads in a cluster before it is moved, at least.
const STAY: u64 = 10_000;

const SETTINGS: &str = "Write MirrorMaker's settings";
const SAVE: &str = "Save the cut-over point";
const MARK: &str = "Mark the cut-over point, once";

/// The titles of the guide's blocks for one direction.
struct Direction {
    mirror: &'static str,
    show_group: &'static str,
    list_missing: &'static str,
}

const FORTH: Direction = Direction {
    mirror: "Mirror to Chronik",
    show_group: "Show a group in Chronik",
    list_missing: "List what Chronik lacks",
};
const BACK: Direction = Direction {
    mirror: "Mirror back to Kafka",
    show_group: "Show a group in Kafka",
    list_missing: "List what Kafka lacks",
};

/// Creates Kafka's topics. Partition 0 begins at offset 5,000, and `audit` has configs that must be left behind.
const PREPARE: &str = r#"
kafka-topics.sh --bootstrap-server $KAFKA --create --topic orders --partitions 4 --config retention.ms=864000000
kafka-topics.sh --bootstrap-server $KAFKA --create --topic audit --partitions 2 --config cleanup.policy=compact \
  --config compression.type=zstd --config segment.jitter.ms=5 --config message.timestamp.type=LogAppendTime
echo key:value | kcat -b $KAFKA -P -t audit -K : -H origin=test
seq -f expired-%.0f 5000 | kcat -b $KAFKA -P -t orders -p 0
echo '{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":5000}]}' > expired.json
kafka-delete-records.sh --bootstrap-server $KAFKA --offset-json-file expired.json
"#;
const CHANGE_IN_KAFKA: &str =
    "kafka-configs.sh --bootstrap-server $KAFKA --alter --topic orders --add-config max.message.bytes=2000000";
const CHANGE_IN_CHRONIK: &str = "
kafka-configs.sh --bootstrap-server $CHRONIK --alter --topic orders --add-config retention.ms=999000000
kafka-topics.sh --bootstrap-server $CHRONIK --create --topic newer --partitions 3 --config segment.ms=7200000
";

pub(crate) fn run(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    run_checks(client, &[3], &CHECKS, skips)
}

fn migrate(chronik: &str) -> Result<()> {
    let folder = java::empty_folder(NAME)?;
    let home = workspace::empty_folder(folder.join("kafka"))?;
    let cluster = harness::kafka::start(|flags| kafka::java(flags, ""), &home, KAFKA_PORT, 1, &[])?;
    let kafka = &cluster.bootstrap();
    let guide = Guide::new(&folder, kafka, chronik)?;
    guide.shell(PREPARE)?;
    guide.run(SETTINGS)?;

    let producer = Producer::start(kafka, 0)?;
    let consumer = Consumer::start(kafka, "earliest", "before")?;
    consumer.await_number(STAY)?;
    let mirror = guide.start(FORTH.mirror)?;
    await_topic(&guide, chronik, "audit", &["PartitionCount: 2", "cleanup.policy=compact", "compression.type=zstd"])?;
    guide.shell(CHANGE_IN_KAFKA)?;
    await_topic(&guide, chronik, TOPIC, &["PartitionCount: 4", "retention.ms=864000000", "max.message.bytes=2000000"])?;
    let (before, consumer) = move_group(&guide, &FORTH, &BTreeMap::new(), consumer, chronik, "migrated")?;
    let cut_over = drain(&guide, &FORTH, producer, mirror)?;
    guide.run(SAVE)?;
    let audit = |bootstrap| kcat::read(bootstrap, "audit", "%p %k %s %h %T");
    let (original, copy) = (audit(kafka)?, audit(chronik)?);
    ensure!(original.contains("key value origin=test") && copy == original, "{original:?} has become {copy:?}");

    let producer = Producer::start(chronik, cut_over)?;
    guide.shell(CHANGE_IN_CHRONIK)?;
    consumer.await_number(cut_over + STAY)?;
    eventually(|| ensure_none_missing(0..cut_over + STAY, &[&before, &consumer.read()]))?;
    let stale = committed(&guide, &BACK)?;
    guide.run(MARK)?;
    let mirror = guide.start(BACK.mirror)?;
    await_topic(&guide, kafka, "newer", &["PartitionCount: 3", "segment.ms=7200000"])?;
    await_topic(&guide, kafka, TOPIC, &["retention.ms=999000000"])?;
    let (migrated, consumer) = move_group(&guide, &BACK, &stale, consumer, kafka, "rolled-back")?;
    let rollback = drain(&guide, &BACK, producer, mirror)?;

    let producer = Producer::start(kafka, rollback)?;
    consumer.await_number(rollback + STAY)?;
    let end = producer.stop()?;
    eventually(|| ensure_none_missing(0..end, &[&before, &migrated, &consumer.read()]))?;
    let after = consumer.stop();
    ensure!(!migrated.contains(&0), "the group began again at the first record after the cut-over");
    ensure!(!after.contains(&cut_over), "the group went back to the cut-over after the rollback");
    for (bootstrap, end) in [(chronik, rollback), (kafka, end)] {
        let stored = numbers(&kcat::read(bootstrap, TOPIC, "%s")?);
        ensure_none_missing(0..end, &[&stored])?;
        ensure!(stored.len() as u64 == end, "{bootstrap} has {} records instead of {end}", stored.len());
    }
    let twice = (before.len() + migrated.len() + after.len()) as u64 - end;
    println!("{NAME}: {end} records, cut-over at {cut_over}, rollback at {rollback}; the group read {twice} twice");
    Ok(())
}

/// Step 1 of a cut-over. `stale` has the group's offsets in the target from before the mirror. Returns what the group
/// has read in the source, and its consumer in the target.
fn move_group(
    guide: &Guide,
    direction: &Direction,
    stale: &BTreeMap<u32, u64>,
    consumer: Consumer,
    target: &str,
    name: &str,
) -> Result<(Vec<u64>, Consumer)> {
    let read = consumer.stop();
    eventually(|| {
        let offsets = committed(guide, direction)?;
        let translated = offsets.iter().filter(|(partition, offset)| stale.get(partition) < Some(offset));
        ensure!(translated.count() == PARTITIONS, "the group's offsets are not translated: {offsets:?}");
        Ok(())
    })?;
    let consumer = Consumer::start(target, "error", name)?;
    consumer.await_number(read.iter().max().map_or(0, |last| last + 1))?;
    Ok((read, consumer))
}

/// Steps 2 and 3 of a cut-over. Returns the number of records so far.
fn drain(guide: &Guide, direction: &Direction, producer: Producer, mut mirror: Process) -> Result<u64> {
    let written = producer.stop()?;
    eventually(|| {
        let missing = guide.run(direction.list_missing)?;
        ensure!(missing.is_empty(), "MirrorMaker is behind:\n{missing}{}", mirror.log_tail());
        Ok(())
    })?;
    mirror.shut_down();
    Ok(written)
}

/// The group's offsets in the target, by partition.
fn committed(guide: &Guide, direction: &Direction) -> Result<BTreeMap<u32, u64>> {
    let offset = |row: &str| match row.split_whitespace().collect::<Vec<_>>()[..] {
        [GROUP, TOPIC, partition, offset, ..] => Some((partition.parse().ok()?, offset.parse().ok()?)),
        _ => None,
    };
    Ok(guide.run(direction.show_group)?.lines().filter_map(offset).collect())
}

/// Waits until the description of a topic has all these parts.
fn await_topic(guide: &Guide, bootstrap: &str, topic: &str, parts: &[&str]) -> Result<()> {
    eventually(|| {
        let described =
            guide.shell(&format!("kafka-topics.sh --bootstrap-server {bootstrap} --describe --topic {topic}"))?;
        ensure!(parts.iter().all(|part| described.contains(part)), "{topic} lacks one of {parts:?}:\n{described}");
        Ok(())
    })
}
