//! Requests about topics that work in both clusters, and the comparison of a topic with its copy.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use harness::requests::{TIMEOUT_MS, create_topic, delete_topic, metadata, topic_name};
use harness::wire::{Wire, error_name};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest};
use project::command::capture;

use super::NAME;
use crate::kcat::kcat;
use crate::lines::eventually;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// Creates a topic with the default replication, and waits for its leaders.
pub(crate) fn create(bootstrap: &str, topic: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
    // Kafka listens before its brokers have registered.
    eventually(|| {
        let created = Wire::greet(bootstrap, NAME)?.call(&create_topic(topic, partitions, -1, configs), 7)?;
        created.topics.iter().try_for_each(|created| check(topic, created.error_code))
    })?;
    eventually(|| ends(bootstrap, topic).map(drop))
}

pub(super) fn delete(bootstrap: &str, topic: &str) -> Result<()> {
    let deleted = Wire::greet(bootstrap, NAME)?.call(&delete_topic(topic), 5)?;
    deleted.responses.iter().try_for_each(|deleted| check(topic, deleted.error_code))
}

/// Deletes the records before this offset in each partition; `None`: all.
pub(super) fn trim(bootstrap: &str, topic: &str, before: Option<i64>) -> Result<()> {
    let partition =
        |index| DeleteRecordsPartition::default().with_partition_index(index).with_offset(before.unwrap_or(LATEST));
    for (mut leader, indexes) in leaders(bootstrap, topic)? {
        let partitions = indexes.into_iter().map(partition).collect();
        let asked = DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(partitions);
        let request = DeleteRecordsRequest::default().with_topics(vec![asked]).with_timeout_ms(TIMEOUT_MS);
        let trimmed = leader.call(&request, 2)?;
        trimmed.topics.iter().flat_map(|it| &it.partitions).try_for_each(|it| check(topic, it.error_code))?;
    }
    Ok(())
}

/// The high watermark of each partition.
pub(super) fn ends(bootstrap: &str, topic: &str) -> Result<Vec<i64>> {
    offsets(bootstrap, topic, LATEST)
}

/// The log start of each partition.
pub(super) fn starts(bootstrap: &str, topic: &str) -> Result<Vec<i64>> {
    offsets(bootstrap, topic, EARLIEST)
}

pub(super) fn ensure_reached(bootstrap: &str, topic: &str, wanted: &[i64]) -> Result<()> {
    let ends = ends(bootstrap, topic)?;
    let has_reached = ends.len() == wanted.len() && ends.iter().zip(wanted).all(|(end, wanted)| end >= wanted);
    ensure!(has_reached, "{topic} ends at {ends:?} in {bootstrap}, before {wanted:?}");
    Ok(())
}

fn offsets(bootstrap: &str, topic: &str, timestamp: i64) -> Result<Vec<i64>> {
    let partition = |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
    let mut offsets = BTreeMap::new();
    for (mut leader, indexes) in leaders(bootstrap, topic)? {
        let partitions = indexes.into_iter().map(partition).collect();
        let asked = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(partitions);
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![asked]);
        for listed in leader.call(&request, 6)?.topics.iter().flat_map(|listed| &listed.partitions) {
            check(topic, listed.error_code)?;
            offsets.insert(listed.partition_index, listed.offset);
        }
    }
    Ok(offsets.into_values().collect())
}

/// A connection to each leader of a topic, with the partitions that it leads.
fn leaders(bootstrap: &str, topic: &str) -> Result<Vec<(Wire, Vec<i32>)>> {
    let cluster = Wire::greet(bootstrap, NAME)?.call(&metadata(topic, false), 9)?;
    let described = cluster.topics.first().context("no topic is described")?;
    check(topic, described.error_code)?;
    let mut led = BTreeMap::<_, Vec<i32>>::new();
    described.partitions.iter().for_each(|it| led.entry(it.leader_id).or_default().push(it.partition_index));
    let connect = |(id, indexes)| {
        let leader = cluster.brokers.iter().find(|broker| broker.node_id == id);
        let leader = leader.with_context(|| format!("a partition of {topic} has no leader"))?;
        Ok((Wire::greet(&format!("{}:{}", leader.host, leader.port), NAME)?, indexes))
    };
    led.into_iter().map(connect).collect()
}

fn check(topic: &str, code: i16) -> Result<()> {
    ensure!(code == 0, "{topic}: {}", error_name(code));
    Ok(())
}

/// Records by partition and offset. Each is its key, timestamp, headers and value, with spaces between.
pub(super) type Records = BTreeMap<(u32, u64), String>;

pub(super) fn records(bootstrap: &str, topic: &str, isolation: &str) -> Result<Records> {
    let mut kcat = kcat(bootstrap, &["-C", "-t", topic, "-o", "beginning", "-e", "-q", "-Z"]);
    // kcat sees the end only in a response without records, which a long wait prevents while producers write.
    kcat.args(["-X", &format!("isolation.level={isolation}"), "-X", "check.crcs=true", "-X", "fetch.wait.max.ms=5"]);
    let parse = |line: &str| {
        let (partition, rest) = line.split_once(' ')?;
        let (offset, record) = rest.split_once(' ')?;
        Some(((partition.parse().ok()?, offset.parse().ok()?), record.to_owned()))
    };
    let printed = capture(kcat.args(["-f", "%p %o %k %T %h %s\n"]))?;
    printed.lines().map(|line| parse(line).with_context(|| format!("kcat printed {line:?}"))).collect()
}

/// Fails unless both clusters have the same records at the same offsets, and hide the same aborted ones.
pub(super) fn ensure_equal(addresses: &[String; 2], topic: &str) -> Result<usize> {
    let [kafka, chronik] = addresses;
    for offsets in [starts, ends] {
        ensure!(offsets(kafka, topic)? == offsets(chronik, topic)?, "{topic} starts or ends at other offsets");
    }
    let compare = |isolation| {
        let (original, copy) = (records(kafka, topic, isolation)?, records(chronik, topic, isolation)?);
        ensure_same(&original, &copy).with_context(|| format!("{topic}, {isolation}"))
    };
    compare("read_committed")?;
    compare("read_uncommitted")
}

/// As [`ensure_equal`]. Each cluster compacts by itself, so a record may be missing if its key has a later one.
pub(super) fn ensure_equal_keys(addresses: &[String; 2], topic: &str) -> Result<usize> {
    let [kafka, chronik] = addresses;
    ensure!(ends(kafka, topic)? == ends(chronik, topic)?, "{topic} ends at other offsets");
    let [original, copy] = [records(kafka, topic, "read_committed")?, records(chronik, topic, "read_committed")?];
    let needed = |own: &Records, other: &Records| -> Records {
        let newest: BTreeMap<_, _> = own.iter().map(|(at, record)| (record.split(' ').next(), at)).collect();
        let is_needed = |at, record: &str| other.contains_key(at) || newest[&record.split(' ').next()] == at;
        own.iter().filter(|(at, record)| is_needed(*at, record)).map(|(at, record)| (*at, record.clone())).collect()
    };
    ensure_same(&needed(&original, &copy), &needed(&copy, &original)).context(topic.to_owned())
}

fn ensure_same(original: &Records, copy: &Records) -> Result<usize> {
    ensure!(!original.is_empty(), "Kafka has no records");
    match original.keys().chain(copy.keys()).find(|at| original.get(at) != copy.get(at)) {
        None => Ok(original.len()),
        Some(at) => {
            let [original, copy] = [original, copy].map(|records| records.get(at).map_or("nothing", String::as_str));
            anyhow::bail!("at partition and offset {at:?}, Kafka has {original:.200} and Chronik {copy:.200}")
        }
    }
}
