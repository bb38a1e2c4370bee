//! Transactions in two replicas that crash, truncate, trim, compact and repair on their own.

mod cases;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use model::injected::LogFaults;
use model::log::{CompactionConfig, LogLimits};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use records::Records;
use records::batch::batches;

use super::committed::Scan;
use super::compaction::run_some;
use super::repair::Other;
use super::rig::Rig;
use crate::disk::sim_block_on;
use crate::log::{CutTail, LogBudgets, LogConfig, Replicated, Sources, parse_segment_name};

const LEADER: usize = 0;
const FOLLOWER: usize = 1;

/// The leader's `stored` is the history of both.
struct Pair {
    rigs: [Rig; 2],
    high_watermark: i64,
}

/// The power fails after this many events of the disk; with this seed.
type Cut = (u32, u64);
const NO_CUT: Cut = (u32::MAX, 0);

#[derive(Clone, Debug)]
enum Op {
    Write {
        producer: u8,
        key: u8,
    },
    End {
        producer: u8,
        commits: bool,
        raises_epoch: bool,
    },
    Replicate {
        percent: i64,
    },
    Follow {
        percent: i64,
    },
    Maintain(usize, Cut),
    Compact(usize, Cut),
    Truncate {
        percent: i64,
        cut: Cut,
    },
    Trim {
        percent: i64,
    },
    /// Removes or damages one of the files with this extension.
    Spoil {
        replica: usize,
        extension: &'static str,
        number: usize,
    },
    Repair {
        replica: usize,
        percent: i64,
        is_closed: bool,
        cut: Cut,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let cut = |events: u32| prop_oneof![2 => Just(NO_CUT), 1 => (0..events, any::<u64>())];
    let (replica, percent) = (|| 0..2_usize, || prop_oneof![0..100_i64, Just(100)]);
    prop_oneof![
        30 => (0..4_u8, 0..8_u8).prop_map(|(producer, key)| Op::Write { producer, key }),
        20 => (1..4_u8, any::<bool>(), any::<bool>())
            .prop_map(|(producer, commits, raises_epoch)| Op::End { producer, commits, raises_epoch }),
        8 => percent().prop_map(|percent| Op::Replicate { percent }),
        4 => percent().prop_map(|percent| Op::Follow { percent }),
        4 => (replica(), cut(40)).prop_map(|(replica, cut)| Op::Maintain(replica, cut)),
        6 => (replica(), cut(120)).prop_map(|(replica, cut)| Op::Compact(replica, cut)),
        2 => (percent(), cut(40)).prop_map(|(percent, cut)| Op::Truncate { percent, cut }),
        1 => (0..40_i64).prop_map(|percent| Op::Trim { percent }),
        1 => (replica(), prop::sample::select(vec!["txnindex", "snapshot"]), 0..100_usize)
            .prop_map(|(replica, extension, number)| Op::Spoil { replica, extension, number }),
        3 => (replica(), 0..100_i64, any::<bool>(), cut(80))
            .prop_map(|(replica, percent, is_closed, cut)| Op::Repair { replica, percent, is_closed, cut }),
    ]
}

fn between(start: i64, end: i64, percent: i64) -> i64 {
    start + (end - start).max(0) * percent / 100
}

impl Rig {
    fn maintain_some(&mut self, events: &mut u32) -> Option<()> {
        let (now_ms, sim) = (self.now_ms, self.sim.clone());
        while let Some(step) = self.log().maintenance_plan(now_ms) {
            self.log().apply_maintenance(run_some(&sim, step.execute(), events)?).expect("the disk works");
        }
        Some(())
    }

    fn compact_some(&mut self, replicated: Replicated, events: &mut u32) -> Option<()> {
        let (now_ms, sim, pace) = (self.now_ms, self.sim.clone(), async |_| true);
        self.log().on_replicated_everywhere(replicated.everywhere_end);
        self.log().compaction_due(now_ms, replicated.high_watermark);
        let attempt = |_| {
            self.maintain();
            self.log().compaction_plan(now_ms, replicated, 1 << 10, 7)
        };
        let Some(plan) = (0..2).find_map(attempt) else { return Some(()) };
        let mut rest = Some(run_some(&sim, plan.read_keys(&pace), events)?.expect("the disk works"));
        while let Some(compaction) = rest {
            let written = run_some(&sim, compaction.write_next(now_ms, &pace), events)?;
            let installed = self.log().replace(written.expect("the disk works"));
            self.maintain_some(events)?;
            rest = sim_block_on(&sim, installed).expect("it is installed");
        }
        Some(())
    }

    fn offsets_of_files(&self, extension: &str) -> Vec<i64> {
        self.disk_names().iter().filter_map(|name| parse_segment_name(name, extension)).collect()
    }
}

impl Pair {
    fn new(injected: LogFaults) -> Pair {
        let compaction =
            CompactionConfig { lag_min_ms: 0, lag_max_ms: i64::MAX, delete_retention_ms: 1, dirty_ratio_min: 0.0 };
        let config = |segment_bytes| LogConfig {
            segment_bytes,
            index_interval_bytes: 200,
            tail_cache_bytes: 0,
            retention_ms: None,
            compaction: Some(compaction),
            injected,
            ..LogConfig::default()
        };
        Pair { rigs: [Rig::new(1, config(600)), Rig::new(2, config(900))], high_watermark: 0 }
    }

    fn end(&mut self, replica: usize) -> i64 {
        self.rigs[replica].log().offsets().log_end_offset
    }
    fn high_watermark_of(&mut self, replica: usize) -> i64 {
        self.high_watermark.min(self.end(replica))
    }
    fn checkpoint(&mut self, replica: usize) {
        self.rigs[replica].checkpoint();
        self.rigs[replica].known.high_watermark = self.high_watermark_of(replica);
    }
    fn restart(&mut self, replica: usize, seed: u64) {
        self.rigs[replica].restart(seed).expect("it recovers");
        let end = self.end(replica);
        self.rigs[replica].stored.retain(|stored| stored.end_offset <= end);
    }

    /// Flushes, and lets enough time pass for the log to save its state. Returns false if the power has failed.
    fn maintain(&mut self, replica: usize, (mut events, seed): Cut) -> bool {
        self.rigs.iter_mut().for_each(|rig| rig.now_ms += 6_000);
        self.rigs[replica].flush_all();
        let is_done = self.rigs[replica].maintain_some(&mut events).is_some();
        if is_done {
            self.checkpoint(replica)
        } else {
            self.restart(replica, seed)
        }
        is_done
    }

    fn follow(&mut self, percent: i64) {
        let end = between(self.end(FOLLOWER), self.end(LEADER), percent);
        let [leader, follower] = &mut self.rigs;
        leader.flush_all();
        while let offset = follower.log().offsets().log_end_offset
            && offset < end
        {
            let (batches, _) = leader.read(offset, end, 1_000).expect("it can be read");
            follower.log().append_as_follower(&batches, leader.now_ms).expect("they come next");
        }
        follower.flush_all();
    }

    fn truncate(&mut self, replica: usize, to_offset: i64, (mut events, seed): Cut) {
        self.rigs[replica].flush_all();
        let Some(mut plan) =
            self.rigs[replica].log().truncate_plan(to_offset, CutTail::Uncommitted, 0).expect("it is idle")
        else {
            return;
        };
        self.checkpoint(replica);
        let rig = &mut self.rigs[replica];
        if let Some(done) = run_some(&rig.sim, plan.execute(), &mut events) {
            assert_eq!(rig.log().apply_truncate(done.expect("nothing is short")), Ok(to_offset));
            return rig.stored.retain(|stored| stored.end_offset <= to_offset);
        }
        drop(plan);
        self.restart(replica, seed);
        self.truncate(replica, to_offset, NO_CUT);
    }

    /// Damages the batch that holds `offset`, and repairs it from the other replica if that can be done.
    fn repair(&mut self, replica: usize, offset: i64, is_closed: bool, (mut events, seed): Cut) {
        self.rigs[1 - replica].flush_all();
        self.maintain(replica, NO_CUT);
        let [rig, other] = self.rigs.get_disjoint_mut([replica, 1 - replica]).expect("there are two");
        let bases = rig.offsets_of_files("log");
        let Some(&[base_offset, _]) = bases.windows(2).find(|pair| (pair[0]..pair[1]).contains(&offset)) else {
            return;
        };
        let path = rig.segment_path(base_offset);
        let intact = rig.sim.file_bytes(&path).expect("it was listed");
        let before = batches(&intact).flatten().take_while(|(header, _)| header.end_offset() <= offset);
        let position = before.map(|(_, batch)| batch.len() as u64).sum::<u64>() + 30;
        if is_closed {
            rig.log = None;
        }
        assert!(rig.sim.flip_bit(&path, position, 0));
        let damaged = rig.sim.file_bytes(&path);
        let outcome =
            rig.repair_some(base_offset, Sources { donors: &mut [Other(Some(other))], accepted: &[] }, &mut events);
        if outcome.is_none() {
            rig.log = None;
            rig.sim.crash(seed);
        }
        if rig.sim.file_bytes(&path) == damaged {
            assert!(rig.sim.flip_bit(&path, position, 0));
        }
        if rig.log.is_none() {
            self.restart(replica, seed);
        }
    }

    fn apply(&mut self, op: Op) {
        let (start, everywhere_end) =
            (self.rigs[LEADER].log().offsets().log_start_offset, self.high_watermark_of(FOLLOWER));
        match op {
            Op::Write { producer, key } => return self.rigs[LEADER].append_record(producer, key, 20),
            Op::End { producer, commits, raises_epoch } => {
                return self.rigs[LEADER].append_marker(producer, commits, raises_epoch);
            }
            Op::Replicate { percent } => {
                self.rigs[LEADER].flush_all();
                self.high_watermark = between(self.high_watermark, self.end(LEADER), percent);
                return self.rigs[LEADER].log().on_high_watermark(self.high_watermark);
            }
            Op::Follow { percent } => self.follow(percent),
            Op::Maintain(replica, cut) => _ = self.maintain(replica, cut),
            Op::Compact(replica, (mut events, seed)) => {
                self.maintain(replica, NO_CUT);
                let replicated = Replicated { high_watermark: self.high_watermark_of(replica), everywhere_end };
                if self.rigs[replica].compact_some(replicated, &mut events).is_none() {
                    self.restart(replica, seed);
                }
            }
            Op::Truncate { percent, cut } => {
                let to_offset = between(self.high_watermark, self.end(LEADER), percent);
                [FOLLOWER, LEADER].into_iter().for_each(|replica| self.truncate(replica, to_offset, cut));
            }
            Op::Trim { percent } => {
                for replica in [LEADER, FOLLOWER] {
                    self.rigs[replica].log().trim(between(start, everywhere_end, percent));
                    self.checkpoint(replica);
                }
            }
            Op::Spoil { replica, extension, number } => {
                let rig = &mut self.rigs[replica];
                let offsets = rig.offsets_of_files(extension);
                let Some(offset) = offsets.get(number % offsets.len().max(1)) else { return };
                let path = rig.path(&crate::log::file::segment_name(*offset, extension));
                if number < 50 || !rig.sim.flip_bit(&path, 10, 0) {
                    sim_block_on(&rig.sim, rig.disk.remove_if_there(&path)).expect("the disk works");
                    sim_block_on(&rig.sim, rig.disk.sync_dir(&rig.dir)).expect("the disk works");
                }
                self.restart(replica, 0);
            }
            Op::Repair { replica, percent, is_closed, cut } => {
                let offset = between(start, everywhere_end, percent);
                self.repair(replica, offset, is_closed, cut);
            }
        }
        self.check();
    }

    fn check(&mut self) {
        let stored = self.rigs[LEADER].stored.clone();
        let history = Scan::of(stored.iter().map(|stored| &*stored.bytes));
        let stable_offset = history.stable_offset(self.high_watermark);
        let key_at = |offset: i64| {
            let records = Records::of(&stored[offset as usize].bytes, 1 << 10).expect("readable");
            records.iter().flatten().find_map(|record| Some(record.key?[0]))
        };
        let newest: BTreeMap<_, _> = history.committed.range(..stable_offset).map(|it| (key_at(*it), *it)).collect();
        for replica in [LEADER, FOLLOWER] {
            let high_watermark = self.high_watermark_of(replica);
            let read = self.rigs[replica].check_committed(&history, high_watermark);
            let start = self.rigs[replica].log().offsets().log_start_offset;
            let lost = newest.iter().find(|(_, offset)| **offset >= start && !read.contains(offset));
            assert!(lost.is_none() || high_watermark < self.high_watermark, "the newest value is gone: {lost:?}");
        }
    }
}

fn run(ops: Vec<Op>, injected: LogFaults) {
    let mut pair = Pair::new(injected);
    if ops.len() % 2 == 1 {
        pair.rigs = pair.rigs.map(|rig| rig.within(LogBudgets::new(LogLimits::TINY)));
    }
    ops.into_iter().chain([Op::Follow { percent: 100 }]).for_each(|op| pair.apply(op));
    [LEADER, FOLLOWER].into_iter().for_each(|replica| pair.restart(replica, 0));
    pair.check();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases_or(40), max_shrink_iters: 2000, ..ProptestConfig::default() })]
    #[test]
    fn the_committed_view_of_each_replica_equals_a_plain_scan(ops in prop::collection::vec(op(), 1..250)) {
        run(ops, LogFaults::default());
    }
}

/// `PROPTEST_CASES` asks for a longer run.
fn cases_or(cases: u32) -> u32 {
    if std::env::var_os("PROPTEST_CASES").is_some() { ProptestConfig::default().cases } else { cases }
}

#[test]
fn the_model_finds_every_deliberate_fault() {
    let none = LogFaults::default();
    let faults = [
        LogFaults { lose_abort_entries: true.into(), ..none },
        LogFaults { evict_open_transactions: true.into(), ..none },
        LogFaults { keep_transaction_closed: true.into(), ..none },
        LogFaults { let_aborted_supersede: true.into(), ..none },
        LogFaults { remove_markers_early: true.into(), ..none },
    ];
    for injected in faults {
        let (mut runner, ops) = (TestRunner::deterministic(), prop::collection::vec(op(), 150));
        let mut runs =
            std::iter::repeat_with(|| ops.new_tree(&mut runner).expect("it has no filter").current()).take(100);
        assert!(runs.any(|ops| catch_unwind(AssertUnwindSafe(|| run(ops, injected))).is_err()), "{injected:?}");
    }
}
