//! A broker that was down for so long that the metadata log no longer contains the entries that it missed.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::{eventually, load};

/// How long the broker stays down. This exceeds the time for which the other brokers keep metadata log entries in
/// memory for an unresponsive broker.
const AWAY: Duration = Duration::from_secs(6);
const FREQUENT_SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=8192";

/// Reads the image in the newest metadata snapshot. Returns its zstd-compressed length and its uncompressed bytes.
fn newest_snapshot(data_dir: &Path) -> (usize, Vec<u8>) {
    const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    let entries = std::fs::read_dir(data_dir.join("metadata")).expect("its metadata");
    let paths = entries.map(|entry| entry.expect("it can be listed").path());
    let is_snapshot =
        |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("snapshot-"));
    let newest = paths.filter(is_snapshot).max().expect("a snapshot");
    let bytes = std::fs::read(newest).expect("it can be read");
    let at = bytes.windows(4).position(|bytes| bytes == ZSTD_MAGIC).expect("a frame of zstd");
    let image = &bytes[at..];
    let plain = zstd::stream::read::Decoder::with_buffer(image).expect("a frame").single_frame();
    let mut image_bytes = Vec::new();
    plain.take(1 << 30).read_to_end(&mut image_bytes).expect("a whole frame");
    (image.len(), image_bytes)
}

#[test]
fn a_restarted_broker_catches_up_though_the_metadata_log_was_compacted() {
    let mut cluster = Cluster::with(&[FREQUENT_SNAPSHOTS, "delete.topic.undo.ms=0"]);
    for topic in ["kept", "deleted"] {
        assert_eq!(cluster.create_topic_of(1, topic, 3), 0);
    }
    cluster.await_alike(&[1, 2, 3], 2);
    let controller = cluster.controller(&[1, 2, 3]);
    let away = 1 + controller % 3;
    let bootstrap = cluster[controller].bootstrap();
    for topic in ["kept", "deleted"] {
        load::produce(&bootstrap, topic, 0, &[], &["before"].map(load::Record::of));
    }
    assert!(cluster[away].partition_dir("deleted", 0).exists());
    cluster.kill(&[away]);
    let since = Instant::now();
    load::delete_topic(&bootstrap, "deleted");
    let mut topics = 1;
    while since.elapsed() < AWAY || topics < 40 {
        assert_eq!(cluster.create_topic_of(controller, &format!("new-{topics}"), 2), 0);
        topics += 1;
    }
    load::produce(&bootstrap, "kept", 0, &[], &["meanwhile"].map(load::Record::of));
    cluster.launch(&[away]);
    assert!(cluster[away].log().contains("the controller's snapshot at"), "it was sent one");
    // The snapshot is compressed, and contains the topics whose entries the log no longer has.
    let (compressed, plain) = newest_snapshot(&cluster[away].data_dir());
    assert!(plain.windows(5).any(|bytes| bytes == b"new-1") && compressed < plain.len(), "{compressed} bytes");
    cluster.await_alike(&[1, 2, 3], topics);
    for partition in 0..3 {
        assert!(!cluster[away].partition_dir("deleted", partition).exists());
    }
    // The broker is a full member again: the cluster now survives the loss of another broker.
    let other = (1..=3).find(|node| ![controller, away].contains(node)).expect("three");
    cluster.kill(&[other]);
    assert_eq!(cluster.create_topic_of(away, "after", 2), 0);
    load::produce(&cluster[away].bootstrap(), "kept", 0, &[], &["after"].map(load::Record::of));
    let records = load::read(&cluster[away].bootstrap(), "kept", 0, 0, 3);
    assert_eq!(records.len(), 3);
    assert!(cluster[away].stop(LIMIT).success());
}

/// The broker reads the newest snapshot from object storage, so the other brokers only need to send the entries after
/// it.
#[test]
fn a_restarted_broker_reads_the_newest_snapshot_from_the_archive() {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = format!("file://{}", folder.path().display());
    let options = Options::with(&[FREQUENT_SNAPSHOTS]).arguments(&["--metadata-archive", &archive]);
    let mut cluster = Cluster::new(3, &options).started();
    let controller = cluster.controller(&[1, 2, 3]);
    let away = 1 + controller % 3;
    cluster.kill(&[away]);
    let mut topics = 0;
    eventually(LIMIT, "the archive has two snapshots", || {
        assert_eq!(cluster.create_topic_of(controller, &format!("new-{topics}"), 2), 0);
        topics += 1;
        let of_cluster = std::fs::read_dir(folder.path()).ok()?.next()?.ok()?.path();
        (std::fs::read_dir(of_cluster).ok()?.count() >= 2).then_some(())
    });
    cluster.launch(&[away]);
    assert!(cluster[away].log().contains("is taken from the archive"), "{}", cluster[away].log_tail());
    cluster.await_alike(&[1, 2, 3], topics);
}
