//! Clusters whose metadata is below the oldest level at which the current broker serves.
//!
//! Owns: the archives `held-11` and `held-5`. In each, `7e6473ab` has continued an older cluster with `--hold-upgrade`,
//! and broker 3 lacks the last records.

use std::fs;
use std::path::Path;

use model::level;

use super::{assert_holds, check, numbered, three, unpack, unpack_into, write_archive};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::load::{create_topic, offsets, produce};

const HOLDER: &str = "7e6473ab";
const LATE_RECORDS: i64 = 100;

/// A cluster that is not started, with `--hold-upgrade`.
fn holding(folder: &Path) -> Cluster {
    let mut cluster = three(folder);
    NODES.iter().for_each(|node| cluster[*node].options.arguments.push("--hold-upgrade".to_owned()));
    cluster
}

pub(crate) fn held_at(level: u32) -> (Cluster, tempfile::TempDir) {
    let folder = unpack(HOLDER, &format!("held-{level}"));
    let cluster = holding(folder.path());
    // Otherwise the directories count as restored copies, which wait for all voters.
    NODES.iter().for_each(|node| remove_files(&cluster[*node].data_dir().join("metadata"), "original-"));
    (cluster, folder)
}

fn remove_files(directory: &Path, prefix: &str) {
    for file in directory.read_dir().expect("it was unpacked").flatten() {
        if file.file_name().to_string_lossy().starts_with(prefix) {
            fs::remove_file(file.path()).expect("it is ours");
        }
    }
}

fn write_held(older: &str, level: u32) {
    write_archive(HOLDER, &format!("held-{level}"), |folder| {
        unpack_into(folder, older, "three");
        let mut cluster = holding(folder).started();
        let (bootstrap, records) = (cluster.bootstrap(), numbered(LATE_RECORDS));
        create_topic(&bootstrap, "late", 1, &[]);
        produce(&bootstrap, "late", 0, &[], &records[..50]);
        cluster.make_leader(1);
        cluster.kill(&[3]);
        produce(&bootstrap, "late", 0, &[], &records[50..]);
        assert_eq!(cluster[1].metric("chronik_metadata_level"), Some(level.into()));
        cluster.kill(&[1, 2]);
    });
}

#[test]
fn a_majority_raises_a_held_cluster_and_its_lagging_follower_catches_up() {
    for (older, level) in [("06ce6cb8", 11), ("1bf4e3d", 5)] {
        if std::env::var("CHRONIK_TEST_RELEASE").is_ok_and(|commit| commit == HOLDER) {
            write_held(older, level);
            continue;
        }
        let (mut cluster, _folder) = held_at(level);
        cluster.launch(&[1, 2]);
        assert_eq!(cluster[1].metric("chronik_metadata_level"), Some(level::OLDEST.into()));
        cluster.launch(&[3]);
        cluster.await_in_sync(&NODES);
        check(&cluster.bootstrap());
        assert_holds(&cluster.bootstrap(), "late", 0, 0, &numbered(LATE_RECORDS));
    }
}

const FIRST_SEGMENT: &str = "00000000000000000000.";

/// A release of level 5 was killed after its retention had deleted a segment, and before its next checkpoint.
#[test]
fn a_segment_that_an_old_release_has_deleted_does_not_count_as_missing() {
    let folder = unpack("1bf4e3d", "three");
    let mut cluster = three(folder.path());
    NODES.iter().for_each(|node| remove_files(&cluster[*node].partition_dir("segments", 0), FIRST_SEGMENT));
    // The first start ends between the raise and the opening of the logs, or a moment later.
    cluster.launch_only(&NODES);
    cluster[1].await_logged("replayed");
    cluster.kill(&NODES);
    cluster.launch(&NODES);
    cluster.await_in_sync(&NODES);
    let has_moved = |(start, end): &(i64, i64)| *start > 0 && *end == 3000;
    eventually(LIMIT, "the log begins later", || Some(offsets(&cluster.bootstrap(), "segments", 0)).filter(has_moved));
    NODES.iter().for_each(|node| assert!(!cluster[*node].log().contains("are missing")));
}

#[test]
fn a_segment_that_a_release_with_markers_lacks_is_repaired_even_at_an_old_level() {
    let folder = unpack(HOLDER, "held-5");
    let mut cluster = three(folder.path());
    remove_files(&cluster[1].partition_dir("segments", 0), FIRST_SEGMENT);
    cluster.launch(&NODES);
    cluster[1].await_logged("is repaired");
    cluster.await_in_sync(&NODES);
    check(&cluster.bootstrap());
}
