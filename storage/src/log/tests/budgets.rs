//! What logs take of descriptors and memory, and what a start reads.

use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{join_all, poll_fn};
use model::log::LogLimits;

use super::rig::{ROOMY, Rig, batch, producer_batch};
use crate::disk::{DirEntry, DiskErrorReason, Fault, FaultOn, sim_block_on};
use crate::log::file::segment_name;
use crate::log::open::Found;
use crate::log::{CutTail, Log, LogBudgets, LogConfig, OpenError};

fn rigs<const N: usize>(limits: LogLimits, segment_bytes: u64) -> [Rig; N] {
    let budgets = Rc::new(LogBudgets::new(limits));
    let config = LogConfig {
        segment_bytes,
        index_interval_bytes: 1,
        tail_cache_bytes: 0,
        retention_ms: None,
        ..LogConfig::default()
    };
    std::array::from_fn(|_| Rig::new(1, config.clone()).within(budgets.clone()))
}

impl Rig {
    fn write(&mut self, batches: i64, bytes: usize) {
        for number in 0..batches {
            self.append(&batch(1, bytes, number, 1)).expect("appended");
        }
        self.flush_all();
    }

    fn stop_cleanly(&mut self) {
        self.log().start_closing();
        self.maintain();
        self.checkpoint();
    }
}

#[test]
fn the_file_that_was_used_longest_ago_is_closed_and_all_are_when_descriptors_run_out() {
    let mut rigs = rigs::<3>(LogLimits { open_files: 2, ..ROOMY }, 1 << 20);
    rigs.iter_mut().for_each(|rig| rig.write(1, 100));
    assert_eq!(rigs.each_mut().map(|rig| rig.log().open_files()), [0, 0, 1], "a new file's directory counts too");
    [0, 1, 0, 2].into_iter().for_each(|index| rigs[index].write(1, 100));
    assert_eq!(rigs.each_mut().map(|rig| rig.log().open_files()), [1, 0, 1]);
    rigs[1].sim.fail(Fault::next(FaultOn::Name, "").with(DiskErrorReason::Exhausted("EMFILE".into())));
    rigs[1].write(1, 100);
    assert_eq!(rigs.each_mut().map(|rig| rig.log().open_files()), [0, 1, 0]);
    rigs.iter_mut().for_each(|rig| rig.crash(1));
}

#[test]
fn neither_a_scan_of_many_segments_nor_their_readers_keep_many_files_open() {
    let [mut rig] = rigs(LogLimits { open_files: 3, ..LogLimits::TINY }, 1_000);
    rig.write(300, 100);
    let sim = rig.sim.clone();
    let (cache, known) = (rig.log.take().expect("it is open").cache.clone(), rig.known.clone());
    let home = crate::data_dir::home::Home::at(&rig.dir);
    let mut work = pin!(async {
        let mut log = Log::open(&rig.disk, &cache, &rig.budgets, home, rig.config.clone(), known, 0).await.unwrap().log;
        assert_eq!(log.segments.iter().flat_map(|segment| &segment.index).count(), 2);
        // The simulated disk would count the index files too.
        log.segments.iter_mut().for_each(|segment| _ = segment.index.get_or_insert_default());
        join_all((0..30).map(|index| log.read_plan(10 * index, 300, 1, true).unwrap().execute())).await
    });
    let watched = poll_fn(|context| {
        assert!(sim.open_files() <= 5, "the cache, one more reader and the barrier, not {}", sim.open_files());
        work.as_mut().poll(context)
    });
    assert!(sim_block_on(&sim, watched).into_iter().all(|read| read.unwrap().records.len() == 100));
}

#[test]
fn indexes_share_their_budget_and_stay_even() {
    let mut rigs = rigs::<8>(LogLimits { index_bytes: 32 << 10, ..ROOMY }, 1 << 20);
    let budgets = rigs[0].budgets.clone();
    for index in 0..rigs.len() {
        rigs[index].write(1_000, 100);
        if budgets.indexes.is_exceeded() {
            rigs.iter_mut().for_each(|rig| rig.log().fit_indexes());
        }
        assert!(rigs.iter_mut().map(|rig| rig.log().segments.active().index_bytes()).sum::<usize>() <= 33 << 10);
    }
    for mut rig in rigs {
        let index = rig.log().segments.active().index.clone().expect("it is not sealed");
        for offset in 0..1_000 {
            assert!((0..100).contains(&(offset - index.lookup(offset).unwrap().last_offset)), "{offset}");
            assert!((0..100).contains(&(offset - index.lookup_time(offset).unwrap())), "{offset}");
        }
    }
    assert_eq!(budgets.indexes.bytes(), 0);
}

fn with_aborts_beyond_their_budget() -> Rig {
    let [mut rig] = rigs(LogLimits { abort_bytes: 8 << 10, ..ROOMY }, 1 << 30);
    for number in 0..700 {
        rig.append_record(4, 0, 1);
        rig.append_marker(4, number % 7 == 0, false);
        rig.flush_all();
        rig.maintain();
        assert!(!rig.budgets.aborts.is_exceeded(), "after {number} transactions");
        assert!(!rig.log().is_full_of_spanning_aborts());
    }
    rig
}

#[test]
fn a_log_is_full_of_aborts_that_span_segments_before_they_exceed_the_budget_and_until_they_go() {
    let [mut rig, mut other] = rigs(LogLimits { abort_bytes: 4 << 10, ..ROOMY }, 1_000);
    let abort_across_segments = |rig: &mut Rig| {
        (1..=4).for_each(|id| rig.append_record(id, 0, 1));
        rig.append_record(0, 0, 1_000);
        (1..=4).for_each(|id| rig.append_marker(id, false, false));
        rig.flush_all();
        rig.maintain();
    };
    while !rig.log().is_full_of_spanning_aborts() {
        assert!(!rig.budgets.aborts.is_exceeded());
        abort_across_segments(&mut rig);
    }
    abort_across_segments(&mut other);
    assert!(!other.log().is_full_of_spanning_aborts());
    let mut plan = rig.log().truncate_plan(9, CutTail::Uncommitted, 0).unwrap().unwrap();
    let done = sim_block_on(&rig.sim, plan.execute()).unwrap();
    rig.log().apply_truncate(done).unwrap();
    assert!(!rig.log().is_full_of_spanning_aborts());
}

#[test]
fn a_repair_finds_the_abort_entries_that_a_segment_and_its_file_have_both_lost() {
    let mut rig = with_aborts_beyond_their_budget();
    let other = with_aborts_beyond_their_budget();
    assert!(rig.sim.flip_bit(&rig.path(&segment_name(0, "txnindex")), 10, 0));
    assert!(rig.sim.flip_bit(&rig.segment_path(0), 1_000, 0));
    let plan = rig.log().plan_aborts_load(0).expect("they are not in memory");
    let done = sim_block_on(&rig.sim, plan.execute());
    rig.log().apply_loaded_aborts(done).expect_err("no reader goes on without them");
    assert_eq!(rig.log().suspects(), [0]);
    rig.repair(0, &[&other], &[]).expect("the other replica has the batch");
    rig.check_transactions();
    rig.crash(1);
    rig.check_transactions();
}

#[test]
fn abort_entries_beyond_their_budget_come_from_their_files_or_their_segments() {
    let mut rig = with_aborts_beyond_their_budget();
    let path = rig.path(&segment_name(0, "txnindex"));
    let intact = rig.sim.file_bytes(&path);
    assert!(rig.log().plan_aborts_load(0).is_some() && rig.sim.flip_bit(&path, 10, 0));
    rig.check_transactions();
    rig.stop_cleanly();
    assert_eq!(rig.sim.file_bytes(&path), intact);
    rig.kill(1);
    assert!(!rig.budgets.aborts.is_exceeded());
}

#[test]
fn a_clean_start_reads_little_of_any_log() {
    for (batches, bytes, kib_max) in
        [(1, 100, 12), (90, 1_000, 112), (40, 16_000, 32), (2, 1_000_000, 32), (4_090, 100, 112)]
    {
        let [mut rig] = rigs(ROOMY, 1 << 30);
        rig.write(batches + 1, bytes);
        for is_truncated in [false, true] {
            if is_truncated {
                let mut plan = rig.log().truncate_plan(batches, CutTail::Uncommitted, 0).unwrap().unwrap();
                let done = sim_block_on(&rig.sim, plan.execute()).unwrap();
                rig.acknowledged_end = rig.log().apply_truncate(done).unwrap();
                rig.stored.pop();
            }
            rig.stop_cleanly();
            let before = rig.sim.read_bytes();
            rig.restart(1).expect("it opens");
            // A truncation writes zeros, which a start must read until batches have taken their place.
            let kib = if is_truncated { rig.report.scanned_bytes } else { rig.sim.read_bytes() - before } >> 10;
            assert!(kib <= kib_max, "{kib} KiB of {batches} batches of {bytes} bytes, truncated: {is_truncated}");
        }
        rig.write(1, 100);
        rig.crash(2);
    }
}

#[test]
fn a_start_does_not_trust_a_damaged_length_of_the_last_saved_batch() {
    for (later_batches, bit) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let [mut rig] = rigs(ROOMY, 1 << 30);
        rig.write(1, 100_000);
        rig.stop_cleanly();
        rig.write(later_batches, 100);
        assert!(rig.sim.flip_bit(&rig.segment_path(0), 10, bit));
        std::assert_matches!(rig.restart(1), Err(OpenError::Corrupt { position: 0, .. }));
    }
}

/// A search of all segments for each index file would take minutes.
#[test]
fn the_files_of_very_many_segments_are_sorted_out() {
    let names =
        (1..100_000).map(|base| segment_name(base, "log")).chain((0..100_000).map(|base| segment_name(base, "index")));
    let entries = Vec::from_iter(names.map(|name| DirEntry { name, is_dir: false, bytes: 1 }));
    assert_eq!(Found::new(&entries).leftovers, [segment_name(0, "index")]);
}

#[test]
fn a_large_snapshot_waits_for_time_or_for_a_deletion_and_is_read_back_whole() {
    const PRODUCERS: i64 = 12_000;
    const SEGMENT_BYTES: usize = 1 << 20;
    let [mut rig] = rigs(ROOMY, SEGMENT_BYTES as u64);
    for id in 0..PRODUCERS {
        rig.append(&producer_batch(1, 70, 0, 1, (id, 0, 0))).expect("appended");
    }
    rig.flush_all();
    for (pause_ms, is_saved) in [(0, true), (6_000, false), (8_000, true), (6_000, false)] {
        rig.now_ms += pause_ms;
        rig.write(2, SEGMENT_BYTES * 2 / 3);
        rig.maintain();
        assert_eq!(rig.log().recovery_point() == rig.log().log_end_offset, is_saved, "after {pause_ms} ms");
    }
    let end_offset = rig.log().log_end_offset;
    rig.log().config.retention_bytes = Some(1);
    rig.look_over(end_offset);
    rig.maintain();
    assert_eq!(rig.log().recovery_point(), end_offset);
    rig.checkpoint();
    rig.kill(1);
    rig.try_open().expect("it opens");
    assert_eq!(rig.log().producers().len(), PRODUCERS as usize);
}
