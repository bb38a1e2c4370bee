//! The broker opens data directories written by earlier releases without losing any data.
//!
//! Owns: `released/`, with two archives for each of [`RELEASES`]: one from a broker with two shards, and one from a
//! cluster of three brokers. The brokers were killed, so the archives contain open segments and a journal.
//! Invariants: an archive is never replaced. A release that changes a format gets its own archives.
//! Not here: what the later formats have added (`features`), which only the single brokers hold; the
//! hard cases of old metadata (`raise`).
//!
//! `CHRONIK_TEST_SERVER=BINARY CHRONIK_TEST_RELEASE=ITS_COMMIT cargo test --test black_box released` writes the
//! archives of a release with its binary, and checks them with the same binary.

mod features;
pub(crate) mod raise;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use futures_lite::future::block_on;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Message, Offset, TopicPartitionList};

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::load::{
    Record, admin, admin_options, at_offset, config, create_topic, delete_topic, offsets, produce, read,
    read_partitions_to_end,
};
use crate::support::temporary_folder;
use crate::support::wire::batch;

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
/// Enough partitions for their records to go to a shard's journal first.
const WIDE: i32 = 32;
const TRIMMED: i64 = 37;

/// The commit of a release, and the version of the format that it writes.
type Release = (&'static str, u32);

const RELEASES: [Release; 6] =
    [("57d6c99", 1), ("1bf4e3d", 2), ("aa947a46", 3), ("64c10a14", 4), ("06ce6cb8", 5), ("7e6473ab", 6)];

#[test]
fn the_current_broker_reads_all_data_of_released_brokers() {
    for_each_release(|(commit, format), is_new| {
        if is_new {
            write_archive(commit, "one", |folder| {
                features::prepare(folder, format);
                let mut broker = alone(folder, format);
                broker.launch();
                features::fill(&broker, format);
                fill(&broker.bootstrap(), &[&broker]);
                broker.kill();
            });
        }
        let folder = unpack(commit, "one");
        let mut broker = alone(folder.path(), format);
        // The second start opens the files that the current broker has written.
        for _ in 0..2 {
            broker.launch();
            check(&broker.bootstrap());
            features::check(&broker, format);
            broker.kill();
        }
    });
}

#[test]
fn the_current_cluster_reads_all_data_of_released_clusters() {
    for_each_release(|(commit, _), is_new| {
        if is_new {
            write_archive(commit, "three", |folder| {
                let mut cluster = three(folder).started();
                fill(&cluster.bootstrap(), &NODES.map(|node| &cluster[node]));
                cluster.kill(&NODES);
            });
        }
        let folder = unpack(commit, "three");
        let mut cluster = three(folder.path());
        for _ in 0..2 {
            cluster.launch(&NODES);
            check(&cluster.bootstrap());
            cluster.kill(&NODES);
        }
    });
}

/// Calls `test` for all releases at once, because it mostly waits. With `CHRONIK_TEST_RELEASE` it calls `test` only for
/// that release, and tells it that the archive is new.
fn for_each_release(test: impl Fn(Release, bool) + Sync) {
    if let Ok(commit) = std::env::var("CHRONIK_TEST_RELEASE") {
        return test(RELEASES.into_iter().find(|it| it.0 == commit).expect("the release is in the table"), true);
    }
    let test = &test;
    std::thread::scope(|scope| {
        for release in RELEASES {
            let thread = std::thread::Builder::new().name(format!("release {}", release.0));
            thread.spawn_scoped(scope, move || test(release, false)).expect("a thread");
        }
    });
}

/// Turns retention off: the records are years old, and would be deleted half a minute after the start.
fn options() -> Options {
    Options::with(&["log.retention.ms=-1"])
}

/// A broker with its data in `folder`.
fn alone(folder: &Path, format: u32) -> Broker {
    Broker::new(features::enable(options(), folder, format).shards(2).data_dir(folder.join("data")))
}

/// A cluster of three brokers with their data in `folder`.
fn three(folder: &Path) -> Cluster {
    Cluster::in_folders(&NODES.map(|node| folder.join(node.to_string())), &options())
}

/// Creates a topic for each feature of the first format. The brokers must be killed immediately afterwards, before they
/// write the records of their journals to the logs.
fn fill(bootstrap: &str, brokers: &[&Broker]) {
    create_topic(bootstrap, "codecs", 5, &[("max.message.bytes", "2000000")]);
    for (partition, codec) in (0..).zip(CODECS) {
        produce(bootstrap, "codecs", partition, &[("compression.codec", codec)], &of_codec(codec));
    }
    create_topic(bootstrap, "segments", 1, &[("segment.bytes", "1048576")]);
    produce(bootstrap, "segments", 0, &[("enable.idempotence", "true")], &of_segments());

    create_topic(bootstrap, "trimmed", 1, &[]);
    produce(bootstrap, "trimmed", 0, &[], &numbered(100));
    let until = at_offset("trimmed", 0, TRIMMED);
    block_on(admin(bootstrap).delete_records(&until, &admin_options())).expect("an answer");

    create_topic(bootstrap, "wide", WIDE, &[]);
    create_topic(bootstrap, "deleted", WIDE, &[]);
    let has_journal = |broker: &&Broker| broker.scrape()["chronik_flush_journalled_logs_total"] > 0.0;
    eventually(LIMIT, "the brokers use their journals", || {
        produce_wide(brokers, "deleted", "-");
        brokers.iter().all(has_journal).then_some(())
    });
    delete_topic(bootstrap, "deleted");
    ["0", "1", "2"].into_iter().for_each(|value| produce_wide(brokers, "wide", value));
}

/// Sends one record for each partition to every broker. Only the partition's leader accepts it.
fn produce_wide(brokers: &[&Broker], topic: &str, value: &str) {
    let records = batch(&[value.as_bytes()]);
    brokers.iter().for_each(|broker| _ = broker.connect().produce_to_all(topic, WIDE, &records).expect("a response"));
}

pub(crate) fn check(bootstrap: &str) {
    for (partition, codec) in (0..).zip(CODECS) {
        assert_holds(bootstrap, "codecs", partition, 0, &of_codec(codec));
    }
    assert_holds(bootstrap, "segments", 0, 0, &of_segments());
    assert_holds(bootstrap, "trimmed", 0, TRIMMED, &numbered(100)[TRIMMED as usize..]);
    assert_eq!(read_wide(bootstrap), vec![["0", "1", "2"]; WIDE as usize]);
    let client: BaseConsumer = config(bootstrap).create().expect("the settings are valid");
    let known = client.fetch_metadata(None, LIMIT).expect("the broker answers");
    assert!(known.topics().iter().all(|topic| topic.name() != "deleted"), "a deleted topic stays deleted");
}

/// The values of each partition. One consumer reads them all, because a client costs more than its records.
fn read_wide(bootstrap: &str) -> Vec<Vec<String>> {
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_range("wide", 0, WIDE - 1);
    assignment.set_all_offsets(Offset::Offset(0)).expect("an offset that is not negative");
    let mut values = vec![Vec::new(); WIDE as usize];
    read_partitions_to_end(bootstrap, &assignment, "read_committed", |record| {
        let of_partition = &mut values[record.partition() as usize];
        assert_eq!(record.offset(), of_partition.len() as i64, "wide-{}", record.partition());
        of_partition.push(String::from_utf8_lossy(record.payload().expect("a value")).into_owned());
    });
    values
}

/// Asserts that a partition holds these records, from this offset on, and no others.
fn assert_holds(bootstrap: &str, topic: &str, partition: i32, from: i64, records: &[Record]) {
    let end_offset = from + i64::try_from(records.len()).expect("few records");
    assert_eq!(offsets(bootstrap, topic, partition), (from, end_offset), "{topic}-{partition}");
    assert!(read(bootstrap, topic, partition, from, end_offset) == records, "{topic}-{partition} is as it was written");
}

fn of_codec(codec: &str) -> Vec<Record> {
    let record = |number: i64| Record {
        key: (number % 3 != 0).then(|| format!("{codec} {}", number % 7).into()),
        value: (number % 5 != 0).then(|| format!("{number} of {codec}").repeat(9).into()),
        headers: if number % 2 == 0 { vec![("n".into(), Some(vec![1, 2])), ("null".into(), None)] } else { Vec::new() },
        timestamp_ms: Some(1_700_000_000_000 + number),
    };
    (0..200).map(record).collect()
}

/// Records that do not fit into one segment, and that compress well.
fn of_segments() -> Vec<Record> {
    let filled = |record: Record| Record { key: Some(vec![b'x'; 1000]), ..record };
    numbered(3000).into_iter().map(filled).collect()
}

fn numbered(count: i64) -> Vec<Record> {
    let numbered =
        |number: i64| Record { timestamp_ms: Some(1_700_000_000_000 + number), ..Record::of(number.to_string()) };
    (0..count).map(numbered).collect()
}

fn archive(commit: &str, kind: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/black_box/released/{commit}-{kind}.tar.zst"))
}

fn unpack(commit: &str, kind: &str) -> tempfile::TempDir {
    let folder = temporary_folder("test-");
    unpack_into(folder.path(), commit, kind);
    folder
}

fn unpack_into(folder: &Path, commit: &str, kind: &str) {
    let archive = File::open(archive(commit, kind)).expect("each release has an archive of each kind");
    let mut tar = Command::new("tar").arg("-xC").arg(folder).stdin(Stdio::piped()).spawn().expect("tar runs");
    let input = tar.stdin.take().expect("it is piped");
    zstd::stream::copy_decode(archive, input).expect("tar reads the archive");
    assert!(tar.wait().expect("our own child").success());
}

/// Calls `fill` with a new folder, and packs the folder into an archive.
fn write_archive(commit: &str, kind: &str, fill: impl FnOnce(&Path)) {
    let folder = temporary_folder("test-");
    fill(folder.path());
    // `-S` leaves out the holes of files: most of the preallocated space was never written.
    let mut tar = Command::new("tar");
    let mut tar = tar.arg("-cSC").arg(folder.path()).arg(".").stdout(Stdio::piped()).spawn().expect("tar runs");
    let output = tar.stdout.take().expect("it is piped");
    let archive = File::create_new(archive(commit, kind)).expect("there is none yet");
    zstd::stream::copy_encode(output, archive, 19).expect("tar writes the archive");
    assert!(tar.wait().expect("our own child").success());
}
