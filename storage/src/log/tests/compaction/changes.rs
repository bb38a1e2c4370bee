//! Compaction beside the other changes of the list of segments: retention, DeleteRecords, truncation.

use super::*;
use crate::disk::OpenMode;
use crate::log::{CompactError, CutTail, TruncateError};

const VICTIM: u8 = 200;

/// A log whose second segment has a value of `VICTIM`, and a much later one its tombstone.
fn with_a_deleted_key(config: LogConfig) -> Compacted {
    let mut log = Compacted::new(8, config);
    for key in 0..150 {
        let (key, is_tombstone) = match key {
            0..30 => (0, false),
            30 | 120 => (VICTIM, key == 120),
            _ => (key, false),
        };
        log.append(&[(key, is_tombstone)], Compression::None, 0);
    }
    log.settle();
    log
}

/// Deletes the first segment while its replacement is written, then compacts until the tombstone has expired.
fn delete_during_a_compaction(config: LogConfig) -> Compacted {
    let mut log = with_a_deleted_key(config);
    let replacement = log.write_first();
    let second = log.rig.log().segments[1].base_offset;
    log.rig.log().trim(second);
    log.rig.maintain();
    log.install_all(replacement).expect("the disk works");
    log.compact_until_tombstones_expire();
    log
}

#[test]
fn a_key_stays_deleted_if_records_are_deleted_during_a_compaction() {
    let mut log = delete_during_a_compaction(config());
    assert_eq!(log.newest(VICTIM), None);
    log.check();
}

#[test]
fn a_compaction_that_goes_on_after_a_discarded_replacement_brings_a_key_back() {
    let injected = LogFaults { compact_past_discarded: true.into(), ..LogFaults::default() };
    assert_eq!(delete_during_a_compaction(LogConfig { injected, ..config() }).newest(VICTIM), Some(30));
}

#[test]
fn retention_deletes_what_a_compaction_has_rewritten_and_waits_for_the_rest() {
    let mut log = with_a_deleted_key(config());
    let replacement = log.write_first();
    log.rig.config.retention_bytes = Some(0);
    let config = log.rig.config.clone();
    log.rig.log().set_config(config);
    log.rig.look_over(150);
    log.rig.maintain();
    assert_eq!(log.rig.log().offsets().log_start_offset, 0);
    let end_offset = replacement.end_offset;
    let rest = log.install(replacement).expect("the disk works").expect("there are more segments");
    assert_eq!(log.rig.log().offsets().log_start_offset, end_offset);
    drop(rest);
    log.rig.maintain();
    assert_eq!(log.rig.log().segments.len(), 1, "a compaction that is dropped holds nothing back");
}

#[test]
fn no_compaction_begins_while_the_replacement_of_another_waits() {
    let mut log = with_a_deleted_key(config());
    let replacement = log.write_first();
    drop(log.rig.log().replace(replacement));
    assert!(log.plan().is_none());
    log.rig.maintain();
    assert!(log.plan().is_some(), "the rest of the first compaction was dropped");
    log.check();
}

#[test]
fn a_new_segment_of_the_wrong_size_replaces_nothing() {
    let mut log = with_a_deleted_key(config());
    let before = log.rig.read_all(0, 1_000);
    let replacement = log.write_first();
    let shorten = async { log.rig.disk.open(&replacement.temporary, OpenMode::Write).await?.set_size(100).await };
    sim_block_on(&log.rig.sim, shorten).expect("the disk works");
    assert!(matches!(log.install(replacement), Err(CompactError::Corrupt { position: 100, .. })));
    assert_eq!(log.rig.read_all(0, 1_000), before);
    assert!(log.rig.disk_names().iter().all(|name| !name.ends_with(".tmp")));
}

#[test]
fn a_replacement_that_fails_ends_its_compaction() {
    let mut log = with_a_deleted_key(config());
    let replacement = log.write_first();
    log.rig.sim.fail(Fault::next(FaultOn::Name, ".tmp").with(DiskErrorReason::NoSpace));
    assert!(matches!(log.install(replacement), Err(CompactError::Disk(_))));
    log.compact_until_tombstones_expire();
    assert_eq!(log.newest(VICTIM), None);
    log.check();
}

#[test]
fn a_truncation_ends_a_compaction_and_waits_for_it() {
    let mut log = with_a_deleted_key(config());
    let replacement = log.write_first();
    assert!(matches!(log.rig.log().truncate_plan(100, CutTail::Uncommitted, 0), Err(TruncateError::Busy)));
    assert!(!log.rig.log().wants_compaction());
    assert!(matches!(log.install(replacement), Err(CompactError::Stopped)));
    log.truncate(100);
    log.compact_until_tombstones_expire();
    assert_eq!(log.newest(VICTIM), Some(30), "its tombstone was truncated");
    log.check();
}

#[test]
fn a_compaction_keeps_no_segment_open() {
    let mut log = with_a_deleted_key(config());
    let open_before = log.rig.log().open_files();
    let _replacement = log.write_first();
    assert_eq!(log.rig.log().open_files(), open_before);
}

#[test]
fn compacted_records_are_not_served_from_memory() {
    let mut log = with_a_deleted_key(LogConfig { tail_cache_bytes: 1 << 20, ..config() });
    assert!(log.rig.log().holds_in_memory(0));
    log.compact(u32::MAX, 0);
    assert_eq!(log.offsets_of(0), [29]);
    assert_eq!(log.offsets_of(VICTIM), [120]);
}
