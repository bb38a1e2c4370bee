//! Only old records are deleted: on a full disk, across restarts, whatever the wall clock shows.

use super::rig::{Rig, batch};
use crate::destroy::DeleteReason;
use crate::disk::{DiskErrorReason, Fault, FaultOn};
use crate::log::{AppendError, Deleted, LogConfig};

const HOUR_MS: i64 = 3_600_000;
/// 2026-09-13, when the tests' wall clock begins.
const BEGIN_MS: i64 = 1_789_300_000_000;

/// Segments of ten batches of 1,000 bytes.
fn config() -> LogConfig {
    LogConfig { segment_bytes: 10_000, tail_cache_bytes: 0, retention_ms: None, ..LogConfig::default() }
}

fn rig(config: LogConfig) -> Rig {
    let mut rig = Rig::new(17, config);
    rig.wall_ahead_ms = BEGIN_MS;
    rig
}

/// Appends batches of one record each, a second apart, flushed and maintained.
fn append(rig: &mut Rig, count: usize) {
    for _ in 0..count {
        rig.now_ms += 1_000;
        let timestamp = rig.wall_ms();
        append_dated(rig, timestamp);
    }
}

fn append_dated(rig: &mut Rig, timestamp: i64) {
    rig.append(&batch(1, 1000, timestamp, 1)).expect("appended");
    rig.flush_all();
    rig.maintain();
}

/// Calls `look_over` with the log end as the high watermark, then runs the maintenance that is due.
fn look(rig: &mut Rig) -> i64 {
    let end = rig.log().offsets().log_end_offset;
    rig.look_over(end);
    rig.maintain();
    rig.log().offsets().log_start_offset
}

fn segments(rig: &Rig) -> usize {
    rig.disk_names().iter().filter(|name| name.ends_with(".log") && *name != "prepared.log").count()
}

#[test]
fn a_log_on_a_full_disk_deletes_expired_segments_and_accepts_records_again() {
    let mut rig = rig(LogConfig { retention_ms: Some(HOUR_MS), ..config() });
    append(&mut rig, 95);
    rig.now_ms += 2 * HOUR_MS;
    rig.sim.set_capacity_bytes(Some(rig.sim.used_bytes()));
    let refused = (0..100).find_map(|number| {
        let refused = rig.append(&batch(1, 9_000, BEGIN_MS + 3 * HOUR_MS, number)).err();
        rig.flush();
        refused
    });
    assert_eq!(refused, Some(AppendError::NoSpace));
    let end = rig.log().offsets().flushed_end_offset;
    rig.look_over(end);
    // The clock does not move: no pause may delay the steps that free space.
    let mut shortages = 0;
    while let Some(plan) = {
        let now_ms = rig.now_ms;
        rig.log().maintenance_plan(now_ms)
    } {
        let done = crate::disk::sim_block_on(&rig.sim, plan.execute());
        shortages += u32::from(rig.log().apply_maintenance(done).is_err());
        assert!(shortages < 10, "it is tried again and again");
    }
    assert!(rig.log().offsets().log_start_offset >= 80, "{:?}", rig.log().offsets());
    rig.flush_all();
    assert!(rig.log().shortage().is_none());
    append(&mut rig, 1);
    rig.crash(1);
}

#[test]
fn a_restart_does_not_reset_the_age_of_a_segment() {
    let mut rig = rig(LogConfig { segment_ms: 10 * HOUR_MS, retention_ms: Some(20 * HOUR_MS), ..config() });
    append(&mut rig, 1);
    for hours in 1..=10 {
        rig.now_ms += HOUR_MS;
        rig.kill(hours);
        look(&mut rig);
        assert_eq!(segments(&rig), 1, "after {hours} h");
        // The segment is too small for its index to be saved, so that the scan finds the first batch.
        append(&mut rig, if hours < 9 { 1 } else { 0 });
    }
    rig.now_ms += HOUR_MS;
    rig.kill(11);
    look(&mut rig);
    append(&mut rig, 1);
    assert_eq!(segments(&rig), 2, "it is rolled after 10 h, though the broker never ran for more than one");
    for hours in 12..=31 {
        rig.now_ms += HOUR_MS;
        rig.kill(hours);
        look(&mut rig);
    }
    assert_eq!(rig.log().offsets().log_start_offset, 9, "and deleted 20 h after its last record");
}

/// Appends a batch every second. Returns for each of 20 segments the number of its batches, and how many it had when
/// the next file was prepared.
fn lives(segment_jitter_ms: i64) -> (Vec<usize>, Vec<usize>) {
    let mut rig = rig(LogConfig { segment_bytes: 1 << 20, segment_ms: 30_000, segment_jitter_ms, ..config() });
    append(&mut rig, 1);
    let life = |count| {
        let (mut batches, mut unprepared) = (0, 1);
        while segments(&rig) == count {
            unprepared += usize::from(!rig.disk_names().iter().any(|name| name == "prepared.log"));
            append(&mut rig, 1);
            batches += 1;
        }
        (batches, unprepared)
    };
    (1..=20).map(life).unzip()
}

fn extremes(counts: &[usize]) -> (usize, usize) {
    (*counts.iter().min().unwrap(), *counts.iter().max().unwrap())
}

#[test]
fn the_jitter_shortens_each_segment_by_a_time_of_its_own() {
    let (batches, _) = lives(20_000);
    let (fewest, most) = extremes(&batches);
    assert!((11..=15).contains(&fewest) && (26..=31).contains(&most), "{batches:?}");
    assert_eq!(lives(20_000).0, batches, "every run is the same");
    assert!(extremes(&lives(i64::MAX).0).1 > 15, "a jitter counts only up to segment.ms");
}

#[test]
fn the_next_file_is_prepared_at_various_times_before_a_roll_by_age() {
    let (batches, prepared_at) = lives(0);
    let (earliest, latest) = extremes(&prepared_at);
    assert_eq!(batches, [31; 20]);
    assert!(earliest > 15 && earliest + 5 < latest && latest < 28, "{prepared_at:?}");
}

#[test]
fn a_segment_that_begins_without_a_timestamp_spans_from_its_first_one() {
    let mut rig = rig(LogConfig { segment_ms: 10 * HOUR_MS, ..config() });
    for (timestamp, count) in [(-1, 1), (HOUR_MS, 1), (11 * HOUR_MS, 1), (12 * HOUR_MS, 2)] {
        append_dated(&mut rig, timestamp);
        assert_eq!(segments(&rig), count, "timestamp {timestamp}");
    }
}

#[test]
fn a_partly_scanned_segment_keeps_its_age_after_a_restart() {
    let mut rig = rig(LogConfig { segment_bytes: 64 << 20, segment_ms: 10 * HOUR_MS, ..config() });
    for number in 0..40 {
        rig.append(&batch(1, 50_000, BEGIN_MS, number)).expect("appended");
        rig.flush_all();
    }
    rig.now_ms += HOUR_MS;
    rig.maintain();
    rig.checkpoint();
    rig.kill(1);
    assert!(rig.report.scanned_bytes < 500_000, "{} bytes", rig.report.scanned_bytes);
    look(&mut rig);
    append(&mut rig, 1);
    assert_eq!(segments(&rig), 1);
    rig.now_ms += 9 * HOUR_MS + HOUR_MS / 2;
    look(&mut rig);
    append(&mut rig, 1);
    assert_eq!(segments(&rig), 2);
}

#[test]
fn a_segment_of_unknown_age_is_rolled_at_the_first_append_after_a_restart() {
    for timestamp in [-1, BEGIN_MS + 1000 * HOUR_MS] {
        let mut rig = rig(LogConfig { segment_ms: 10 * HOUR_MS, ..config() });
        append_dated(&mut rig, timestamp);
        look(&mut rig);
        append_dated(&mut rig, timestamp);
        assert_eq!(segments(&rig), 1, "this process knows when it began");
        rig.kill(1);
        look(&mut rig);
        append(&mut rig, 2);
        assert_eq!(segments(&rig), 2, "timestamp {timestamp}");
    }
}

#[test]
fn an_idle_log_is_neither_rolled_nor_sealed_again_after_each_start() {
    let mut rig = rig(LogConfig { segment_ms: 10 * HOUR_MS, ..config() });
    append(&mut rig, 5);
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    rig.now_ms += 100 * HOUR_MS;
    rig.kill(1);
    rig.look_over(5);
    let now_ms = rig.now_ms;
    assert!(rig.log().maintenance_plan(now_ms).is_none());
    append(&mut rig, 1);
    assert_eq!(segments(&rig), 2, "but what comes next begins another segment");
}

#[test]
fn an_idle_tiered_log_is_rolled_by_time_after_a_restart() {
    for timestamp in [BEGIN_MS, -1, BEGIN_MS + 1000 * HOUR_MS] {
        let mut rig = rig(LogConfig { segment_ms: 10 * HOUR_MS, is_tiered: true, ..config() });
        append_dated(&mut rig, timestamp);
        rig.kill(1);
        for expected in [1, 2, 2] {
            look(&mut rig);
            assert_eq!(rig.log().segments.len(), expected, "timestamp {timestamp}");
            rig.now_ms += 11 * HOUR_MS;
        }
    }
}

#[test]
fn records_without_timestamps_expire_by_the_time_at_which_they_were_first_seen() {
    let mut rig = rig(LogConfig { retention_ms: Some(10 * HOUR_MS), ..config() });
    for _ in 0..35 {
        append_dated(&mut rig, -1);
    }
    // An earlier release left logs without `segments-first-seen`.
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    rig.log = None;
    let path = rig.path("segments-first-seen");
    crate::disk::sim_block_on(&rig.sim, rig.disk.remove(&path)).expect("removed");
    rig.now_ms += 100 * HOUR_MS;
    rig.open().expect("it opens");
    for hours in 0..10 {
        assert_eq!(look(&mut rig), 0, "{hours} h after it was first seen");
        rig.now_ms += HOUR_MS;
        rig.kill(hours);
    }
    rig.now_ms += HOUR_MS;
    look(&mut rig);
    assert_eq!(look(&mut rig), 35, "all at once");
    assert_eq!(rig.log().take_deleted()[&DeleteReason::Time], Deleted { records: 35, bytes: 35_000 });
}

#[test]
fn a_clock_set_back_neither_stops_retention_by_size_nor_expires_records_early() {
    let limits = LogConfig { retention_bytes: Some(35_000), retention_ms: Some(10 * HOUR_MS), ..config() };
    let mut rig = rig(limits);
    append(&mut rig, 100);
    assert_eq!(look(&mut rig), 60);
    rig.wall_ahead_ms -= 5 * HOUR_MS;
    append(&mut rig, 100);
    assert_eq!(look(&mut rig), 160);
    rig.config.retention_bytes = None;
    let config = rig.config.clone();
    rig.log().set_config(config);
    rig.wall_ahead_ms += 5 * HOUR_MS;
    assert_eq!(look(&mut rig), 160);
    let deleted = rig.log().take_deleted();
    assert_eq!(deleted[&DeleteReason::Size], Deleted { records: 160, bytes: 160_000 });
    assert_eq!(deleted.len(), 1);
    rig.check();
}

#[test]
fn deleted_records_are_counted_once_under_the_first_reason() {
    let mut rig = rig(LogConfig { retention_ms: Some(HOUR_MS), ..config() });
    append(&mut rig, 50);
    rig.log().trim(25);
    rig.maintain();
    rig.now_ms += 2 * HOUR_MS;
    append(&mut rig, 5);
    look(&mut rig);
    let deleted = rig.log().take_deleted();
    assert_eq!(deleted[&DeleteReason::LogStart], Deleted { records: 25, bytes: 20_000 });
    assert_eq!(deleted[&DeleteReason::Time], Deleted { records: 25, bytes: 30_000 });
    assert!(rig.log().take_deleted().is_empty());
}

#[test]
fn unsealed_segments_hold_no_descriptors_and_are_bounded() {
    let mut rig = rig(LogConfig { segment_ms: 1_000, ..config() });
    for number in 0..50 {
        rig.now_ms += 2_000;
        let timestamp = rig.wall_ms();
        rig.append(&batch(1, 100, timestamp, number)).expect("appended");
        rig.flush_all();
        assert!(rig.log().open_files() <= 1, "round {number}");
    }
    assert_eq!(segments(&rig), 5, "the active one, and four that wait to be sealed");
    rig.maintain();
    append(&mut rig, 2);
    assert!(segments(&rig) > 5, "it goes on rolling once they are");
    rig.crash(3);
}

#[test]
fn a_log_accepts_records_again_when_descriptors_are_available() {
    let too_many = DiskErrorReason::Exhausted("Too many open files (os error 24)".to_owned());
    let mut rig = rig(config());
    rig.sim.fail(Fault::every(FaultOn::Name, "topic-0").with(too_many));
    rig.append(&batch(1, 1000, BEGIN_MS, 1)).expect("appended");
    rig.flush();
    assert!(rig.log().is_offline().is_none());
    assert_eq!(rig.append(&batch(1, 1000, BEGIN_MS, 1)), Err(AppendError::NoSpace));
    rig.sim.heal();
    rig.flush_all();
    append(&mut rig, 30);
    assert_eq!(rig.log().offsets().flushed_end_offset, 31);
    rig.crash(1);
}

#[test]
fn a_log_without_timestamps_may_roll_before_its_first_flush_has_made_its_directory() {
    let mut rig = rig(config());
    rig.dir = "/data/missing-0".into();
    rig.try_open().expect("it opens");
    for _ in 0..50 {
        rig.append(&batch(1, 1_000, -1, 7)).expect("appended");
    }
    assert!(!rig.log().has_directory() && rig.log().segments.len() > 1);
    rig.look_over(0);
    rig.maintain();
    rig.flush_all();
    rig.check();
}
