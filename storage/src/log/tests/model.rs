//! Random sequences of operations on a log, with power cuts in between: acknowledged records must still be there, byte
//! for byte, and a consumer must get exactly the committed ones.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use futures_util::future::join;
use model::injected::LogFaults;
use model::log::LogLimits;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::rig::{CycleDone, Journalled, Rig, producer_batch};
use crate::disk::{SimDisk, SimDiskOptions, sim_block_on};
use crate::flush_cycle::Written;
use crate::journal::{ENTRIES_IN_FLIGHT_MAX, Journal};
use crate::log::CutTail;
use crate::log::{LogBudgets, LogConfig};

#[derive(Clone, Debug)]
enum Op {
    Append {
        count: u8,
        bytes: u16,
        producer: u8,
    },
    /// A transactional batch, or a marker that commits or aborts.
    Transact {
        producer: u8,
        bytes: u16,
        commits: Option<bool>,
    },
    Flush,
    /// A flush and a step of maintenance at the same time, with appends while both run.
    Together {
        appends: u8,
        journalled: bool,
    },
    Maintain,
    Checkpoint,
    Crash {
        seed: u64,
    },
    /// The power fails while a flush and a step of maintenance are in flight.
    CrashAmid {
        seed: u64,
        events: u8,
        journalled: bool,
    },
    /// Several writes wait for their flushes. Either all are flushed, or the power fails after `flushed` flushes.
    /// Each has a size, and may use the journal. A write-back may be in flight all the while.
    Overlap {
        writes: Vec<(u16, bool)>,
        write_back: bool,
        flushed: usize,
        crash: Option<u64>,
    },
    Kill {
        seed: u64,
    },
    Reopen,
    Trim {
        percent: u8,
    },
    Truncate {
        percent: u8,
    },
    TruncateAndCrash {
        percent: u8,
        seed: u64,
        events: u8,
    },
    NewEpoch,
    LookOver {
        ms: u32,
    },
    Read {
        percent: u8,
        bytes: u16,
    },
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        12 => (1..5_u8, 70..3000_u16, 0..4_u8).prop_map(|(count, bytes, producer)| Op::Append { count, bytes, producer }),
        12 => (4..7_u8, 0..3000_u16, any::<Option<bool>>())
            .prop_map(|(producer, bytes, commits)| Op::Transact { producer, bytes, commits }),
        8 => Just(Op::Flush),
        8 => (0..4_u8, any::<bool>()).prop_map(|(appends, journalled)| Op::Together { appends, journalled }),
        4 => Just(Op::Maintain),
        2 => Just(Op::Checkpoint),
        1 => any::<u64>().prop_map(|seed| Op::Crash { seed }),
        2 => (any::<u64>(), 0..12_u8, any::<bool>())
            .prop_map(|(seed, events, journalled)| Op::CrashAmid { seed, events, journalled }),
        1 => any::<u64>().prop_map(|seed| Op::Kill { seed }),
        5 => (prop::collection::vec((70..1200_u16, any::<bool>()), 2..12), any::<bool>(), 0..3_usize, any::<Option<u64>>())
            .prop_map(|(writes, write_back, flushed, crash)| Op::Overlap { writes, write_back, flushed, crash }),
        1 => Just(Op::Reopen),
        1 => (0..=100_u8).prop_map(|percent| Op::Trim { percent }),
        1 => (0..=100_u8).prop_map(|percent| Op::Truncate { percent }),
        1 => (0..=100_u8, any::<u64>(), 0..20_u8)
            .prop_map(|(percent, seed, events)| Op::TruncateAndCrash { percent, seed, events }),
        1 => Just(Op::NewEpoch),
        1 => (0..20_000_u32).prop_map(|ms| Op::LookOver { ms }),
        3 => (0..=100_u8, 100..20_000_u16).prop_map(|(percent, bytes)| Op::Read { percent, bytes }),
    ]
}

/// Runs a future until it ends, or until the disk has handled `events` events.
pub(super) fn run_events<T>(sim: &SimDisk, future: impl Future<Output = T>, events: u8) -> Option<T> {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..=events {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return Some(output);
        }
        sim.run_due(sim.next_due()?);
    }
    None
}

impl Rig {
    fn between(&mut self, percent: u8, from: i64, to: i64) -> i64 {
        from + (to - from) * i64::from(percent) / 100
    }
    fn append_some(&mut self, count: u8, bytes: u16, producer: u8, fill: u8) {
        let sequence = self.next_sequence(producer);
        let id = if producer == 0 { (-1, -1, -1) } else { (i64::from(producer), 0, sequence) };
        let max_timestamp = self.now_ms;
        self.append(&producer_batch(i32::from(count), usize::from(bytes), max_timestamp, fill, id)).expect("appended");
    }
    /// A flush cycle and a step of maintenance, as a future that has not begun yet.
    fn together(
        &mut self,
        journalled: bool,
    ) -> impl Future<Output = (CycleDone, Option<crate::log::MaintenanceDone>)> + use<> {
        let now_ms = self.now_ms;
        let cycle = self.plan_cycle(journalled);
        let maintenance = self.log().maintenance_plan(now_ms);
        let barrier = self.barrier.clone().expect("the log is open");
        let flushing = cycle.execute(barrier);
        let maintaining = async move {
            match maintenance {
                Some(plan) => Some(plan.execute().await),
                None => None,
            }
        };
        join(flushing, maintaining)
    }
    /// Appends batches, and writes each one without a flush if the log allows that.
    fn write_each(&mut self, writes: &[(u16, bool)], fill: u8) -> Vec<(Written, Option<Journalled>)> {
        let mut entries = 0;
        let write = |(bytes, journalled): &(u16, bool)| {
            self.append_some(1, *bytes, 2, fill);
            let changes_file = self.journal.as_ref().is_some_and(Journal::changes_file);
            // A short write may end below what the journal has.
            self.write_bytes_max = if bytes % 2 == 1 { usize::from(*bytes) } else { usize::MAX };
            let cycle = self.plan_cycle(*journalled && entries < if changes_file { 1 } else { ENTRIES_IN_FLIGHT_MAX });
            self.write_bytes_max = usize::MAX;
            entries += usize::from(cycle.is_journalled());
            let barrier = self.barrier.clone().expect("the log is open");
            cycle.is_any().then(|| sim_block_on(&self.sim, cycle.write(barrier)))
        };
        writes.iter().filter_map(write).collect()
    }
    fn truncate_amid(&mut self, percent: u8, crash: Option<(u64, u8)>) {
        self.flush_all();
        self.clear_journal();
        let offsets = self.log().offsets();
        let to = self.between(percent, offsets.log_start_offset, offsets.log_end_offset);
        let now_ms = self.now_ms;
        let Some(mut plan) = self.log().truncate_plan(to, CutTail::Uncommitted, now_ms).expect("nothing is in flight")
        else {
            return;
        };
        let below = self.stored.iter().take_while(|stored| stored.end_offset <= to);
        let cut = below.last().map_or(0, |last| last.end_offset);
        // The high watermark is at most `cut`: a truncation never goes below it, and it lies at the end of a batch.
        self.acknowledged_end = self.acknowledged_end.min(cut);
        self.checkpoint();
        match crash {
            None => {
                let done = sim_block_on(&self.sim, plan.execute()).expect("nothing is short");
                let end = self.log().apply_truncate(done).expect("the disk works");
                assert!(end <= to);
                self.stored.retain(|stored| stored.end_offset <= end);
                assert_eq!(
                    self.stored.last().map_or(end, |last| last.end_offset),
                    end,
                    "cut at a batch, and not too low"
                );
                self.acknowledged_end = end;
                self.note_change(crate::epoch_journal::EpochChange::Truncate { end_offset: end });
                self.check();
            }
            Some((seed, events)) => {
                let sim = self.sim.clone();
                run_events(&sim, plan.execute(), events);
                self.acknowledged_end = self.acknowledged_end.min(cut);
                self.crash(seed);
            }
        }
    }
    fn apply(&mut self, op: Op, number: usize) {
        let fill = number as u8;
        self.now_ms += 7;
        match op {
            Op::Append { count, bytes, producer } => self.append_some(count, bytes, producer, fill),
            Op::Transact { producer, bytes, commits: None } => self.append_record(producer, fill, bytes.into()),
            Op::Transact { producer, bytes, commits: Some(commits) } => {
                self.append_marker(producer, commits, bytes % 2 == 0)
            }
            Op::Flush => drop(self.flush()),
            Op::Together { appends, journalled } => {
                let work = self.together(journalled);
                for _ in 0..appends {
                    self.append_some(2, 900, 1, fill);
                }
                let (flushed, maintained) = sim_block_on(&self.sim, work);
                self.apply_cycle(flushed);
                if let Some(done) = maintained {
                    self.log().apply_maintenance(done).expect("the disk works");
                }
            }
            Op::Maintain => self.maintain(),
            Op::Checkpoint => self.checkpoint(),
            Op::Crash { seed } => self.crash(seed),
            Op::CrashAmid { seed, events, journalled } => {
                let work = self.together(journalled);
                let sim = self.sim.clone();
                run_events(&sim, work, events);
                self.crash(seed);
            }
            Op::Overlap { writes, write_back, flushed, crash } => {
                let barrier = self.barrier.clone().expect("the log is open");
                let write_back = write_back.then(|| self.plan_write_back().write(barrier.clone()));
                let write_back = write_back.map(|writing| sim_block_on(&self.sim, writing));
                let mut all = self.write_each(&writes, fill);
                // A write-back may end at any time.
                if let Some(written) = write_back {
                    all.insert(number % (all.len() + 1), written);
                }
                for (written, journalled) in all.into_iter().take(crash.map_or(usize::MAX, |_| flushed)) {
                    self.apply_cycle((sim_block_on(&self.sim, written.flush(&barrier)), journalled));
                }
                crash.into_iter().for_each(|seed| self.crash(seed));
            }
            Op::Kill { seed } => self.kill(seed),
            Op::Reopen => {
                self.flush_all();
                self.log().start_closing();
                self.maintain();
                let offsets = self.log().offsets();
                assert_eq!(self.log().recovery_point(), offsets.log_end_offset, "a closed log needs no recovery");
                self.checkpoint();
                self.kill(1);
                assert_eq!(self.report.batches, 0, "nothing is above the recovery point");
            }
            Op::Trim { percent } => {
                let offsets = self.log().offsets();
                let to = self.between(percent, offsets.log_start_offset, self.acknowledged_end);
                self.log().trim(to.max(offsets.log_start_offset));
                self.checkpoint();
            }
            Op::Truncate { percent } => self.truncate_amid(percent, None),
            Op::TruncateAndCrash { percent, seed, events } => self.truncate_amid(percent, Some((seed, events))),
            Op::NewEpoch => self.new_epoch(),
            Op::LookOver { ms } => {
                self.now_ms += i64::from(ms);
                let high_watermark = self.acknowledged_end;
                self.look_over(high_watermark);
            }
            Op::Read { percent, bytes } => {
                let offsets = self.log().offsets();
                let from = self.between(percent, offsets.log_start_offset, offsets.log_end_offset);
                self.check_read(from, usize::from(bytes));
            }
        }
    }
}

/// Runs all of `ops` and a last power cut on a log of tiny segments.
fn run(seed: u64, options: SimDiskOptions, config: LogConfig, ops: Vec<Op>) {
    let mut rig = Rig::on(SimDisk::new(seed, options), config);
    if seed.is_multiple_of(3) {
        rig = rig.within(LogBudgets::new(LogLimits::TINY));
    }
    if seed % 5 >= 3 {
        rig = rig.reusing();
    }
    // Half of the logs have no transactions, and so neither their files nor their way of truncating.
    let is_wanted = |op: &Op| seed % 2 == 1 || !matches!(op, Op::Transact { .. });
    for (number, op) in ops.into_iter().filter(is_wanted).enumerate() {
        // A restart ends the reuse, and random operations would seldom get there again.
        if rig.reuse.is_some() && number % 8 == 0 {
            rig.fill_until_reused(2_500 + number);
        }
        rig.apply(op, number);
    }
    rig.check();
    rig.crash(seed);
    rig.check();
}

fn config(retention_bytes: Option<u64>) -> LogConfig {
    LogConfig {
        segment_bytes: 12_000,
        tail_cache_bytes: 8_000,
        retention_bytes,
        retention_ms: Some(60_000),
        index_interval_bytes: 1_000,
        max_batch_bytes: 4_000,
        ..LogConfig::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, max_shrink_iters: 3000, ..ProptestConfig::default() })]
    #[test]
    fn acknowledged_records_survive_any_sequence_of_operations_and_crashes(
        seed in any::<u64>(),
        sector_bytes in prop_oneof![Just(512_usize), Just(4096)],
        barrier_holds in prop_oneof![3 => Just(true), 1 => Just(false)],
        retention_bytes in prop_oneof![2 => Just(None), 1 => Just(Some(40_000))],
        ops in prop::collection::vec(op(), 1..120),
    ) {
        run(seed, SimDiskOptions { sector_bytes, barrier_holds, has_fua: seed % 3 == 0, ..SimDiskOptions::default() }, config(retention_bytes), ops);
    }
}

#[test]
fn recovery_ends_the_log_at_the_first_gap_in_a_torn_write() {
    let mut gaps = 0;
    for seed in 0..100 {
        let mut rig = Rig::new(seed, LogConfig::default());
        rig.append_some(1, 100, 0, 1);
        rig.flush_all();
        (0..15).for_each(|_| rig.append_some(1, 3000, 2, 2));
        assert_eq!(rig.write_each(&[(3000, false); 2], 2).len(), 1, "one write at a time");
        rig.crash(seed);
        gaps += u32::from(rig.report.cut_bytes > 2 * 3000);
        // This batch ends where a stale batch began. Unless recovery erased the stale batch, it now looks like the next
        // one.
        rig.append_some(1, 3000, 2, 3);
        rig.flush_all();
        rig.crash(seed);
    }
    assert!(gaps > 10, "only {gaps} crashes kept a later batch without an earlier one");
}

#[test]
fn with_fua_a_journalled_batch_survives_a_crash_without_a_flush() {
    for seed in 0..20 {
        let options = SimDiskOptions { has_fua: true, barrier_holds: seed % 2 == 0, ..SimDiskOptions::default() };
        let mut rig = Rig::on(SimDisk::new(seed, options), LogConfig::default());
        rig.append_some(1, 5_000, 0, 1);
        rig.flush();
        assert_eq!(rig.write_each(&[(5_000, true); 2], 1).len(), 2);
        rig.crash(seed);
        assert_eq!(rig.log().offsets().flushed_end_offset, 3);
    }
}

/// Recovery scans twice if a producer snapshot lies beyond the log's end. The second scan once missed the last segment.
#[test]
fn a_second_recovery_scan_finds_the_segment_without_a_name() {
    let append = |count, bytes| Op::Append { count, bytes, producer: 0 };
    let together = |appends| Op::Together { appends, journalled: false };
    let ops = vec![
        together(2),
        Op::TruncateAndCrash { percent: 50, seed: 0, events: 0 },
        append(1, 887),
        append(1, 2088),
        append(3, 70),
        Op::Flush,
        Op::Flush,
        Op::Trim { percent: 12 },
        together(1),
        append(1, 771),
        append(1, 1187),
        append(1, 1656),
        Op::Maintain,
        append(1, 2642),
        together(3),
        append(1, 70),
        Op::Truncate { percent: 86 },
        append(1, 70),
        Op::TruncateAndCrash { percent: 74, seed: 0, events: 4 },
    ];
    let options = SimDiskOptions { sector_bytes: 512, ..SimDiskOptions::default() };
    run(0, options, config(None), ops);
}

/// How many runs it takes to find an injected fault; `None` if it was not found.
fn runs_until_found(options: &SimDiskOptions, injected: LogFaults, runs_max: u64) -> Option<u64> {
    let mut runner = TestRunner::deterministic();
    let ops = prop::collection::vec(op(), 1..120);
    (0..runs_max).find(|seed| {
        let ops = ops.new_tree(&mut runner).expect("a strategy without filters").current();
        let (options, config) = (options.clone(), LogConfig { injected, ..config(None) });
        catch_unwind(AssertUnwindSafe(|| run(*seed, options, config, ops))).is_err()
    })
}

#[test]
fn the_model_finds_every_deliberate_fault() {
    let healthy = SimDiskOptions::default();
    let faults = [
        (healthy.clone(), LogFaults { keep_tail_on_truncation: true.into(), ..LogFaults::default() }),
        (healthy.clone(), LogFaults { acknowledge_early: true.into(), ..LogFaults::default() }),
        (healthy.clone(), LogFaults { forget_producers: true.into(), ..LogFaults::default() }),
        (healthy.clone(), LogFaults { skip_end_marks: true.into(), ..LogFaults::default() }),
        (healthy.clone(), LogFaults { skip_replay: true.into(), ..LogFaults::default() }),
        (healthy.clone(), LogFaults { replay_what_was_cut: true.into(), ..LogFaults::default() }),
        (SimDiskOptions { bug_skip_flush: true, ..healthy.clone() }, LogFaults::default()),
        (SimDiskOptions { bug_forget_barrier: true, ..healthy.clone() }, LogFaults::default()),
    ];
    let mut runs_needed = 0;
    for (options, injected) in faults {
        let runs = runs_until_found(&options, injected, 500);
        println!(
            "found after {runs:?} runs: {injected:?} skip {} forget {}",
            options.bug_skip_flush, options.bug_forget_barrier
        );
        runs_needed = runs_needed.max(1 + runs.unwrap_or_else(|| panic!("{injected:?}, {options:?}")));
    }
    assert_eq!(
        runs_until_found(&healthy, LogFaults::default(), runs_needed),
        None,
        "the same runs pass without a fault"
    );
}

#[test]
fn a_batch_that_one_power_cut_has_lost_does_not_return_with_the_next() {
    let cut = |seed| Op::Overlap { writes: vec![(70, false); 2], write_back: false, flushed: 0, crash: Some(seed) };
    let options = SimDiskOptions { sector_bytes: 512, has_fua: true, ..SimDiskOptions::default() };
    run(0, options, config(None), vec![cut(13_550_256_001_967_813_865), cut(4_760_021_587_106_428_599)]);
}
