//! Torn writes, flipped bits, disks that fail or are full.

use std::panic::catch_unwind;
use std::path::Path;
use std::task::{Context, Waker};

use super::rig::{Rig, batch, producer_batch};
use crate::disk::{DiskErrorReason, Fault, FaultOn, OpenMode, SimDisk, SimDiskOptions, sim_block_on};
use crate::flush_cycle::{self};
use crate::log::{AppendError, CutTail, LogConfig, MaintenanceError, OpenError, ReadError, TruncateError};

const SEGMENT: &str = "/data/topic-0/00000000000000000000.log";

fn config() -> LogConfig {
    LogConfig { segment_bytes: 8 << 20, tail_cache_bytes: 0, max_batch_bytes: 4096, ..LogConfig::default() }
}

/// A log of batches of these sizes, flushed one by one, without a checkpoint.
fn rig_of(sizes: &[usize]) -> Rig {
    let mut rig = Rig::new(11, config());
    for (number, bytes) in sizes.iter().enumerate() {
        rig.append(&batch(2, *bytes, 5, number as u8)).expect("appended");
        rig.flush();
    }
    rig
}

/// The log of `rig`, but with these bytes as its only segment, on a new disk.
fn reopened_with(rig: &Rig, contents: &[u8]) -> Result<Rig, OpenError> {
    let sim = SimDisk::new(5, SimDiskOptions::default());
    let mut fresh = Rig::on(sim, config());
    fresh.log = None;
    fresh.sim.set_file_bytes(Path::new(SEGMENT), contents);
    fresh.known = rig.known.clone();
    fresh.stored = rig.stored.clone();
    fresh.open()?;
    Ok(fresh)
}

/// Recovery ends at the first bad batch, wherever the tail is torn, and batches that are appended afterwards stay.
#[test]
fn a_tail_cut_at_any_byte_loses_only_what_is_cut() {
    let rig = rig_of(&[300, 100, 200, 150]);
    let contents = rig.sim.file_bytes(Path::new(SEGMENT)).expect("it is there");
    for cut in 300..=750_usize {
        let mut zeroed = contents.clone();
        zeroed[cut..].fill(0);
        let mut torn = contents.clone();
        torn[cut..750].iter_mut().for_each(|byte| *byte ^= 0x55);
        for bytes in [&contents[..cut], &zeroed, &torn] {
            let mut again = reopened_with(&rig, bytes).expect("it recovers");
            let whole = [300, 400, 600, 750].iter().filter(|end| **end <= cut).count();
            assert_eq!(again.log().offsets().log_end_offset, 2 * whole as i64, "cut at {cut}");
            again.stored.truncate(whole);
            again.check();
            again.append(&batch(1, 120, 5, 9)).expect("appended");
            again.flush_all();
            again.crash(cut as u64);
        }
    }
}

/// A torn write can lose its first sector and keep later ones: these must never become part of the log again.
#[test]
fn batches_after_a_torn_write_never_return_to_the_log() {
    let rig = rig_of(&[300, 100, 100, 100]);
    let mut contents = rig.sim.file_bytes(Path::new(SEGMENT)).expect("it is there");
    contents[300..400].fill(0);
    let mut again = reopened_with(&rig, &contents).expect("it recovers");
    assert_eq!(again.report.cut_bytes, 300);
    again.stored.truncate(1);
    again.append(&batch(2, 100, 5, 7)).expect("appended");
    again.flush_all();
    again.crash(3);
    assert_eq!(again.log().offsets().log_end_offset, 4, "only what was appended since");
}

#[test]
fn a_good_batch_further_than_one_write_past_a_bad_one_is_corruption() {
    let sizes = [4000; 700];
    let rig = rig_of(&sizes);
    let mut contents = rig.sim.file_bytes(Path::new(SEGMENT)).expect("it is there");
    contents[4000 + 2000] ^= 1;
    let error = reopened_with(&rig, &contents).err().expect("acknowledged records would be lost");
    assert!(matches!(error, OpenError::Corrupt { position, .. } if position > 4000 + (2 << 20)), "{error}");
    // Damage within one write's length of the log end cannot be distinguished from a torn write.
    let mut contents = rig.sim.file_bytes(Path::new(SEGMENT)).expect("it is there");
    contents[690 * 4000 + 2000] ^= 1;
    let mut again = reopened_with(&rig, &contents).expect("a torn tail");
    assert_eq!(again.log().offsets().log_end_offset, 2 * 690);
}

/// Whichever bit of a segment flips, a read returns the right data or an error.
#[test]
fn a_read_never_returns_flipped_bits() {
    let mut rig = rig_of(&[150, 90, 110]);
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    rig.kill(1);
    let expected = rig.read_all(0, 1 << 20).expect("it can be read");
    let mut errors = 0;
    for byte in 0..expected.len() as u64 {
        for bit in [0, 7] {
            rig.log = None;
            rig.open().expect("nothing below the recovery point is read");
            rig.sim.flip_bit(Path::new(SEGMENT), byte, bit);
            match rig.read_all(0, 1 << 20) {
                Ok(read) => assert!(read == expected, "byte {byte}"),
                Err(ReadError::Corrupt { .. }) => errors += 1,
                Err(error) => panic!("byte {byte}: {error}"),
            }
            rig.sim.flip_bit(Path::new(SEGMENT), byte, bit);
            assert!(rig.read_all(0, 1 << 20).expect("read again from the disk") == expected);
        }
    }
    assert_eq!(errors, 2 * expected.len(), "every byte matters");
}

#[test]
fn a_flipped_bit_below_the_high_watermark_is_harmless_or_refuses_the_open() {
    let mut rig = rig_of(&[150, 90, 110]);
    let contents = rig.sim.file_bytes(Path::new(SEGMENT)).expect("it is there");
    rig.known.high_watermark = 6;
    rig.known.newest_epoch = Some(rig.epoch);
    for byte in 0..350_usize {
        for bit in 0..8 {
            let mut flipped = contents.clone();
            flipped[byte] ^= 1 << bit;
            match reopened_with(&rig, &flipped) {
                Ok(mut again) => again.check(),
                Err(OpenError::Corrupt { .. }) => {}
                Err(error) => panic!("byte {byte}: {error}"),
            }
        }
    }
}

#[test]
fn a_failed_write_takes_the_log_offline_for_good_and_no_other() {
    let mut rig = rig_of(&[300]);
    let mut other = rig_of(&[300]);
    rig.append(&batch(1, 100, 5, 1)).expect("appended");
    rig.sim.fail(Fault::next(FaultOn::Write, "topic-0"));
    let outcome = rig.flush().expect("there is something");
    assert!(outcome.flush_error.is_none());
    assert_eq!(rig.acknowledged_end, 2, "nothing more is acknowledged");
    assert!(rig.log().is_offline().is_some());
    assert_eq!(rig.append(&batch(1, 100, 5, 1)), Err(AppendError::Offline));
    assert_eq!(rig.read(0, 2, 1000), Err(ReadError::Offline));
    assert!(!rig.log().needs_flush() && rig.flush().is_none());
    other.append(&batch(1, 100, 5, 1)).expect("appended");
    rig.crash(1);
}

#[test]
fn a_failed_read_is_an_error_to_its_reader_and_the_log_goes_on() {
    let mut rig = rig_of(&[300, 200]);
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    rig.kill(1);
    rig.log = None;
    rig.open().expect("nothing of it is in memory now");
    rig.sim.fail(Fault::next(FaultOn::Read, SEGMENT));
    assert!(matches!(rig.read_all(0, 1 << 20), Err(ReadError::Disk(_))));
    assert!(rig.log().is_offline().is_none());
    rig.append(&batch(1, 100, 5, 1)).expect("appended");
    rig.flush_all();
    rig.check();
}

/// Does all maintenance, with retries. Returns how many steps were postponed.
fn maintain_patiently(rig: &mut Rig) -> usize {
    let mut postponed = 0;
    for _ in 0..100 {
        rig.now_ms += 1_000;
        let now_ms = rig.now_ms;
        let Some(plan) = rig.log().maintenance_plan(now_ms) else { return postponed };
        let done = sim_block_on(&rig.sim, plan.execute());
        match rig.log().apply_maintenance(done) {
            Ok(()) => {}
            Err(MaintenanceError::Postponed { .. }) => postponed += 1,
            Err(error) => panic!("{error}"),
        }
    }
    panic!("maintenance never ends");
}

/// Repeats the test until each read of each step has failed once.
#[test]
fn maintenance_waits_for_a_disk_that_cannot_be_read() {
    let mut met = 0;
    for passed in 0.. {
        let mut rig = Rig::new(1, LogConfig { segment_bytes: 700, ..config() });
        for fill in 1..=4 {
            rig.append(&batch(1, 300, 5, fill)).expect("appended");
            rig.flush_all();
        }
        rig.checkpoint();
        rig.kill(1);
        rig.log = None;
        rig.open().expect("nothing of it is in memory now");
        rig.sim.fail(Fault::next(FaultOn::Read, "").after(passed));
        let postponed = maintain_patiently(&mut rig);
        rig.sim.heal();
        rig.check();
        if postponed == 0 {
            break;
        }
        met += postponed;
    }
    assert!(met > 0, "no step read anything");
}

#[test]
fn a_failed_flush_is_reported_and_nothing_is_acknowledged() {
    for path in ["barrier", "topic-0"] {
        let mut rig = Rig::new(3, config());
        rig.append(&batch(1, 100, 5, 1)).expect("appended");
        if path == "barrier" {
            rig.flush();
            rig.maintain();
            rig.append(&batch(1, 100, 5, 1)).expect("appended");
        }
        let acknowledged = rig.acknowledged_end;
        rig.sim.fail(Fault::every(FaultOn::Flush, path));
        let cycle = rig.plan_cycle(true);
        let done = sim_block_on(&rig.sim, cycle.execute(rig.barrier.clone().expect("open")));
        assert!(rig.apply_cycle(done).flush_error.is_some(), "{path}");
        assert_eq!(rig.acknowledged_end, acknowledged);
        rig.sim.heal();
        rig.crash(4);
    }
}

#[test]
fn without_space_appends_are_refused_until_there_is_some_and_nothing_is_lost() {
    let mut rig = rig_of(&[300, 4000]);
    rig.sim.set_capacity_bytes(Some(8192));
    let mut refused = 0;
    for number in 0..30 {
        match rig.append(&batch(1, 9000, 5, number)) {
            Ok(_) => drop(rig.flush()),
            Err(AppendError::NoSpace) => refused += 1,
            Err(error) => panic!("{error}"),
        }
        let now_ms = rig.now_ms;
        if let Some(plan) = rig.log().maintenance_plan(now_ms) {
            let done = sim_block_on(&rig.sim, plan.execute());
            let _no_space_is_told = rig.log().apply_maintenance(done);
        }
    }
    assert!(refused > 10 && rig.log().shortage().is_some() && rig.log().is_offline().is_none());
    rig.check();
    assert!(rig.flush().is_some(), "an attempt may be made");
    assert!(rig.log().shortage().is_some(), "and finds no space");
    rig.sim.set_capacity_bytes(None);
    rig.flush_all();
    assert!(rig.flush().is_none() && rig.log().shortage().is_none());
    rig.append(&batch(1, 3000, 5, 9)).expect("appended");
    rig.flush_all();
    rig.crash(9);
}

/// A truncation must wait for a flush or step in flight, and none of these may begin before the truncation has ended.
#[test]
fn a_truncation_excludes_flushes_and_maintenance_steps() {
    let mut rig = rig_of(&[300, 100, 200]);
    rig.append(&batch(2, 40_000, 5, 1)).expect("appended");
    let now_ms = rig.now_ms;
    assert!(
        matches!(rig.log().truncate_plan(2, CutTail::Uncommitted, now_ms), Err(TruncateError::Busy)),
        "something is not flushed"
    );
    let plan = rig.log().flush_plan(now_ms).expect("it is dirty");
    assert!(
        matches!(rig.log().truncate_plan(2, CutTail::Uncommitted, now_ms), Err(TruncateError::Busy)),
        "a flush is in flight"
    );
    let barrier = rig.barrier.clone().expect("open");
    let mut outcome = sim_block_on(&rig.sim, flush_cycle::flush(&barrier, vec![plan], None));
    rig.log().apply_flush(outcome.logs.pop().expect("one log")).expect("flushed");
    rig.log().start_closing();
    let step = rig.log().maintenance_plan(now_ms).expect("its state is to be saved");
    assert!(
        matches!(rig.log().truncate_plan(2, CutTail::Uncommitted, now_ms), Err(TruncateError::Busy)),
        "a step is in flight"
    );
    let done = sim_block_on(&rig.sim, step.execute());
    rig.log().apply_maintenance(done).expect("the disk works");

    let mut cut = rig
        .log()
        .truncate_plan(3, CutTail::Uncommitted, now_ms)
        .expect("nothing is in flight")
        .expect("there is something to cut");
    rig.now_ms += 600_000;
    let now_ms = rig.now_ms;
    rig.look_over(2);
    assert!(!rig.log().needs_flush() && rig.log().flush_plan(now_ms).is_none());
    assert!(rig.log().maintenance_plan(now_ms).is_none());
    assert!(matches!(rig.log().truncate_plan(1, CutTail::Uncommitted, now_ms), Err(TruncateError::Busy)));
    rig.check_read(0, 300);
    assert_eq!(rig.read(3, 8, 1000), Ok((Vec::new(), 3)), "what is being cut is not served");
    let done = sim_block_on(&rig.sim, cut.execute()).expect("nothing is short");
    assert_eq!(rig.log().apply_truncate(done), Ok(2), "the batch that reaches beyond goes whole");
    rig.stored.truncate(1);
    (rig.acknowledged_end, rig.known.high_watermark) = (2, 0);
    rig.append(&batch(1, 400, 5, 2)).expect("appended");
    rig.flush_all();
    rig.checkpoint();
    rig.crash(3);
}

#[test]
fn a_read_that_ends_after_a_truncation_leaves_no_stale_cache_page() {
    let mut rig = rig_of(&[300, 3000, 4000]);
    rig.kill(1);
    let late = rig.log().read_plan(0, 2, 1000, true).expect("planned");
    assert!(!late.is_ready(), "it comes from the disk");
    let now_ms = rig.now_ms;
    let mut cut = rig
        .log()
        .truncate_plan(2, CutTail::Uncommitted, now_ms)
        .expect("nothing is in flight")
        .expect("there is something to cut");
    let done = sim_block_on(&rig.sim, cut.execute()).expect("nothing is short");
    rig.log().apply_truncate(done).expect("cut");
    rig.stored.truncate(1);
    let read = sim_block_on(&rig.sim, late.execute()).expect("what it wants is not cut");
    assert_eq!(read.records.len(), 300);
    rig.append(&batch(1, 5000, 5, 2)).expect("appended");
    rig.flush_all();
    rig.log().shrink_tail(0);
    rig.check();
}

#[test]
fn appends_to_a_file_with_an_unsynced_name_survive_a_crash() {
    for seed in 0..20 {
        let mut rig = Rig::new(seed, config());
        rig.log = None;
        sim_block_on(&rig.sim, rig.disk.open(Path::new(SEGMENT), OpenMode::CreateNew)).expect("it is made");
        rig.kill(seed);
        rig.append(&batch(2, 300, 5, 1)).expect("appended");
        rig.flush();
        rig.crash(seed);
    }
}

/// Kills a process while its write is in flight, appends in the next process, and checks the log once the device has
/// completed all writes.
fn append_after_a_kill_in_flight(seed: u64, options: SimDiskOptions) {
    let mut rig = Rig::on(SimDisk::new(seed, options), config());
    rig.append(&batch(2, 300, 5, 1)).expect("appended");
    rig.flush();
    rig.append(&batch(2, 9000, 5, 2)).expect("appended");
    let plan = rig.log().flush_plan(0).expect("there is something to flush");
    let barrier = rig.barrier.clone().expect("it is open");
    let mut write = Box::pin(flush_cycle::write(&barrier, vec![plan], None));
    assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    rig.kill(seed);
    rig.append(&batch(1, 400, 5, 3)).expect("appended");
    rig.flush();
    while let Some(due_ns) = rig.sim.next_due() {
        rig.sim.run_due(due_ns);
    }
    rig.log().shrink_tail(0);
    rig.check();
    rig.crash(seed);
}

#[test]
fn recovery_waits_for_writes_in_flight_of_a_killed_process() {
    (0..60).for_each(|seed| append_after_a_kill_in_flight(seed, SimDiskOptions::default()));
    let broken = SimDiskOptions { bug_take_over_early: true, ..SimDiskOptions::default() };
    let found = (0..60).any(|seed| catch_unwind(|| append_after_a_kill_in_flight(seed, broken.clone())).is_err());
    assert!(found, "and the test can fail");
}

/// The allocated space has room left, so that every flush succeeds.
#[test]
fn a_log_on_a_full_disk_requests_space_and_reports_it_once_per_pause() {
    let mut rig = rig_of(&[300]);
    rig.sim.set_capacity_bytes(Some(0));
    // Makes a step due that needs space.
    rig.log().start_closing();
    let (mut asked, mut said) = (0, 0);
    while rig.append(&batch(1, 3000, 5, 1)).is_ok() {
        rig.flush();
        rig.now_ms += 1;
        let now_ms = rig.now_ms;
        let Some(plan) = rig.log().maintenance_plan(now_ms) else { continue };
        let done = sim_block_on(&rig.sim, plan.execute());
        if let Err(MaintenanceError::Postponed { is_first, .. }) = rig.log().apply_maintenance(done) {
            (asked, said) = (asked + 1, said + usize::from(is_first));
        }
    }
    assert_eq!((asked, said), (1, 1));
}

/// A flush of the directory costs a commit of the file system's journal, and a start may open 10,000 logs.
#[test]
fn a_log_with_a_torn_tail_is_opened_without_a_flush_of_its_directory() {
    let mut rig = rig_of(&[300, 200]);
    rig.log = None;
    rig.sim.flip_bit(Path::new(SEGMENT), 450, 1);
    rig.sim.fail(Fault::every(FaultOn::SyncDir, "topic-0"));
    rig.try_open().expect("none is needed");
    assert_eq!(rig.report.cut_bytes, 200);
}

/// Wherever a shortage or a failed read stops a truncation, the next attempt finishes it.
#[test]
fn a_truncation_that_was_stopped_is_finished_later() {
    let exhausted = DiskErrorReason::Exhausted("Too many open files".to_owned());
    let passing = [
        (FaultOn::Write, DiskErrorReason::NoSpace),
        (FaultOn::Allocate, DiskErrorReason::NoSpace),
        (FaultOn::Name, exhausted.clone()),
        (FaultOn::Read, exhausted),
        (FaultOn::Read, DiskErrorReason::Io("Input/output error".to_owned())),
    ];
    for (on, reason) in passing {
        let (mut passed, mut met) = (0, 0);
        while truncate_with(&Fault::next(on, "").after(passed).with(reason.clone())) {
            (passed, met) = (passed + 1, met + 1);
        }
        assert!(met > 0, "{on:?}: no truncation met it");
    }
}

/// Returns whether the truncation triggered the fault.
fn truncate_with(fault: &Fault) -> bool {
    let mut rig = Rig::new(1, LogConfig { segment_bytes: 700, ..config() });
    for fill in 1..=6 {
        let id = (i64::from(fill % 2), 0, i32::from(fill - 1) / 2);
        rig.append(&producer_batch(1, 300, 5, fill, id)).expect("appended");
        rig.flush_all();
        rig.maintain();
    }
    let now_ms = rig.now_ms;
    let mut cut = rig
        .log()
        .truncate_plan(3, CutTail::Uncommitted, now_ms)
        .expect("nothing is in flight")
        .expect("there is something to cut");
    (rig.acknowledged_end, rig.known.recovery_point) = (3, rig.log().recovery_point());
    rig.sim.fail(fault.clone());
    let first = sim_block_on(&rig.sim, cut.execute());
    let has_met = first.is_err();
    let done = first.or_else(|_| sim_block_on(&rig.sim, cut.execute())).expect("one operation failed");
    rig.sim.heal();
    assert_eq!(rig.log().apply_truncate(done), Ok(3), "{fault:?}");
    rig.stored.truncate(3);
    rig.check();
    rig.append(&batch(1, 400, 5, 9)).expect("appended");
    rig.flush_all();
    rig.checkpoint();
    rig.crash(2);
    has_met
}
