//! Compaction beside what else happens to a log: slow disks, DeleteRecords, few descriptors, restarts, readers.

use std::path::Path;
use std::time::SystemTime;

use super::topic::{Topic, await_rewrite, compacted_to, options, segments};
use crate::support::broker::{Broker, Options};
use crate::support::clients::{program, succeed};
use crate::support::eventually;
use crate::support::load::{LIMIT, Record};
use crate::support::trimmer::Trimmer;

/// More than half a segment: compaction begins another segment after such a record.
const LARGE: Option<usize> = Some(600_000);
const SMALL: Option<usize> = Some(1);

#[test]
#[ignore = "needs cargo xtask tools"]
fn no_key_is_lost_while_directories_flush_slowly() {
    let folder = tempfile::tempdir().expect("a folder");
    let library = folder.path().join("slow_fsync.so");
    let mut compiler = program("cc");
    compiler.args(["-std=gnu23", "-shared", "-fPIC", "-o"]).arg(&library);
    succeed(compiler.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/black_box/compaction/slow_fsync.c")));

    let launcher = ["env", &format!("LD_PRELOAD={}", library.display())];
    let mut broker = Broker::start_with(options(&["log.cleaner.io.max.bytes.per.second=2000000"]).launcher(&launcher));
    let mut topic = Topic::create(&broker.bootstrap(), "kept", &[]);
    let keys: Vec<String> = (0..100).map(|key| format!("key{key}")).collect();
    topic.write_segment(&keys.iter().map(|key| (key.as_str(), Some(9_000))).collect::<Vec<_>>());
    let dir = broker.partition_dir(topic.name, 0);
    let mut compactions = Vec::new();
    // Each write rolls the log, so that its maintenance is busy whenever a replacement is ready.
    eventually(4 * LIMIT, "three compactions", || {
        topic.write_segment(&[("busy", SMALL)]);
        let first_bytes = std::fs::metadata(dir.join(format!("{:020}.log", 0))).expect("the first segment").len();
        assert!(first_bytes > 900_000, "the first segment has {first_bytes} bytes");
        compactions.push(compacted_to(&dir));
        compactions.dedup();
        (compactions.len() > 3).then_some(())
    });
    broker.kill();
    broker.launch();
    assert_eq!(topic.read().iter().filter(|record| record.key.starts_with("key")).count(), keys.len());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_key_stays_deleted_if_records_are_deleted_during_a_compaction() {
    let settings = ["log.cleaner.io.max.bytes.per.second=1000000", "log.retention.check.interval.ms=500"];
    let broker = Broker::start_with(options(&settings));
    let configs = [("cleanup.policy", "compact,delete"), ("retention.ms", "-1")];
    let mut topic = Topic::create(&broker.bootstrap(), "trimmed", &configs);
    let mut records = Vec::new();
    for segment in
        [&[("first", SMALL)][..], &[("victim", SMALL), ("large", LARGE)], &[("victim", None)], &[("last", SMALL)]]
    {
        topic.advance_time();
        records.extend(segment.iter().map(|(key, bytes)| topic.record(key, *bytes)));
    }
    topic.write(&records);
    await_rewrite(&broker.partition_dir(topic.name, 0));
    Trimmer::start(&broker.bootstrap(), topic.name, || vec![1]).finish();
    eventually(4 * LIMIT, "the tombstone expires", || {
        topic.compact_on(&[&broker]);
        (!topic.records_of("victim").contains(&true)).then_some(())
    });
    assert_eq!(topic.records_of("victim").len(), 0, "the old value is back");
}

#[test]
fn a_log_with_more_segments_than_descriptors_is_compacted() {
    let mut broker = Broker::start_with(Options::with(&["log.cleaner.backoff.ms=600000"]).shards(1));
    let mut topic = Topic::create(&broker.bootstrap(), "many", &[]);
    let dir = broker.partition_dir(topic.name, 0);
    while segments(&dir).len() < 350 {
        let mut next_record = || {
            topic.advance_time();
            topic.record("key", SMALL)
        };
        let records: Vec<Record> = (0..4).map(|_| next_record()).collect();
        topic.write(&records);
    }
    assert!(broker.stop(LIMIT).success());

    let broker = Broker::start_with(options(&[]).data_dir(broker.data_dir()).launcher(&["prlimit", "--nofile=300"]));
    eventually(2 * LIMIT, "the log is compacted", || (segments(&dir).len() < 50).then_some(()));
    assert!(!broker.log().contains("compaction failed"), "{}", broker.log_tail());
    Topic::create(&broker.bootstrap(), "another", &[]).write_segment(&[("key", SMALL)]);
}

#[test]
fn a_tombstone_that_waits_for_another_compaction_stays_for_its_whole_time() {
    const RETENTION_MS: u128 = 600_000;
    let broker = Broker::start_with(options(&["log.cleaner.io.max.bytes.per.second=400000"]));
    let mut slow = Topic::create(&broker.bootstrap(), "slow", &[]);
    let mut topic = Topic::create(&broker.bootstrap(), "next", &[("delete.retention.ms", &RETENTION_MS.to_string())]);
    slow.write_segment(&[("large", LARGE)]);
    slow.write_segment(&[("last", SMALL)]);
    await_rewrite(&broker.partition_dir(slow.name, 0));
    let written_ms = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_millis();
    topic.write_segment(&[("victim", None)]);
    topic.compact_on(&[&broker]);
    let segment = std::fs::read(broker.partition_dir(topic.name, 0).join(format!("{:020}.log", 0))).expect("a segment");
    let header = records::batch::validate(&segment).expect("a batch");
    // The base timestamp of a batch with a tombstone is its delete horizon.
    assert!(u128::try_from(header.base_timestamp).is_ok_and(|horizon_ms| horizon_ms >= written_ms + RETENTION_MS));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn every_reader_reaches_the_end_while_recent_records_are_compacted() {
    let broker = Broker::start_with(options(&[]));
    let mut topic = Topic::create(&broker.bootstrap(), "recent", &[]);
    for _ in 0..2 {
        let offsets: Vec<i64> = (0..9).map(|_| topic.write_segment(&[("key", LARGE)])).collect();
        topic.compact_on(&[&broker]);
        let read: Vec<i64> =
            topic.read().iter().filter(|record| record.key == "key").map(|record| record.offset).collect();
        assert_eq!(read, offsets[8..]);
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn an_idle_topic_is_compacted_after_the_maximum_lag_also_across_a_restart() {
    let mut broker = Broker::start_with(options(&[]));
    let configs =
        [("max.compaction.lag.ms", "3000"), ("min.cleanable.dirty.ratio", "1"), ("delete.retention.ms", "600000")];
    for (name, restarts) in [("running", false), ("restarted", true)] {
        let topic = Topic::create(&broker.bootstrap(), name, &configs);
        topic.write(&[SMALL, None].map(|bytes| Record { timestamp_ms: None, ..topic.record("victim", bytes) }));
        if restarts {
            broker.kill();
            broker.launch();
        }
        eventually(2 * LIMIT, "the value is gone", || (topic.records_of("victim") == [true]).then_some(()));
    }
}
