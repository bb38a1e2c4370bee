//! Compaction against a model: a list of all records that were ever appended.

mod changes;
mod repair;
mod tombstones;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use model::ProducerId;
use model::injected::LogFaults;
use model::log::CompactionConfig;
use proptest::prelude::*;
use records::Records;
use records::batch::{BatchBuilder, BatchHeader, Compression, NewRecord, batches};

use super::rig::{Rig, Stored};
use crate::disk::{DiskErrorReason, Fault, FaultOn, SimDisk, SimDiskOptions, sim_block_on};
use crate::epoch_journal::EpochChange;
use crate::log::{
    CompactError, Compaction, CompactionPlan, CutTail, LogConfig, MaintenanceError, Offsets, Replacement, Replicated,
};
use crate::producers::{ProducerTable, ProducerVerdict};

/// Longer than one interval between compactions, and shorter than two.
const DELETE_RETENTION_MS: i64 = 8_000;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Appended {
    timestamp: i64,
    key: u8,
    /// `None`: a tombstone.
    value: Option<Vec<u8>>,
}

/// A log, and every record that it ever had, by offset.
struct Compacted {
    rig: Rig,
    appended: BTreeMap<i64, Appended>,
    /// How far the other replicas have flushed.
    everywhere_end: i64,
    keys_bytes_max: usize,
}

fn config() -> LogConfig {
    let compaction = CompactionConfig {
        lag_min_ms: 0,
        lag_max_ms: i64::MAX,
        delete_retention_ms: DELETE_RETENTION_MS,
        dirty_ratio_min: 0.0,
    };
    LogConfig {
        segment_bytes: 3_000,
        index_interval_bytes: 200,
        tail_cache_bytes: 0,
        retention_ms: None,
        compaction: Some(compaction),
        ..LogConfig::default()
    }
}

/// Runs a future until it ends, or until the disk has handled `left` events.
pub(super) fn run_some<T>(sim: &SimDisk, future: impl Future<Output = T>, left: &mut u32) -> Option<T> {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return Some(output);
        }
        *left = left.checked_sub(1)?;
        sim.run_due(sim.next_due()?);
    }
}

/// The offsets of the records of `key` in these batches.
fn offsets_in(bytes: &[u8], key: u8) -> Vec<i64> {
    let mut offsets = Vec::new();
    for batch in batches(bytes) {
        let records = Records::of(batch.expect("a batch").1, 1 << 20).expect("readable");
        let of_key = records.iter().map(|record| record.expect("a record")).filter(|record| record.key == Some(&[key]));
        offsets.extend(of_key.map(|record| record.offset));
    }
    offsets
}

impl Compacted {
    fn new(seed: u64, config: LogConfig) -> Compacted {
        Compacted {
            rig: Rig::on(SimDisk::new(seed, SimDiskOptions::default()), config),
            appended: BTreeMap::new(),
            everywhere_end: i64::MAX,
            keys_bytes_max: 1 << 20,
        }
    }

    /// Appends one batch with a record for each key: a tombstone if the flag is true, else a new value.
    fn append(&mut self, keys: &[(u8, bool)], codec: Compression, producer: u8) {
        let base_offset = self.rig.log().offsets().log_end_offset;
        let mut batch = BatchBuilder::new(self.rig.now_ms).compression(codec);
        if producer > 0 {
            batch = batch.producer(ProducerId(producer.into()), 0, self.rig.next_sequence(producer));
        }
        for (offset, (key, is_tombstone)) in (base_offset..).zip(keys) {
            let value = (!is_tombstone).then(|| format!("{offset} of {key}").repeat(5).into_bytes());
            let timestamp_delta = offset % 3;
            batch.push(NewRecord {
                timestamp_delta,
                key: Some(&[*key]),
                value: value.as_deref(),
                ..NewRecord::default()
            });
            self.appended.insert(offset, Appended { timestamp: self.rig.now_ms + timestamp_delta, key: *key, value });
        }
        self.rig.append(&batch.build()).expect("appended");
        self.rig.flush_all();
    }

    /// Lets enough time pass for the log to save its state, and does all maintenance.
    fn settle(&mut self) {
        self.rig.now_ms += 6_000;
        let everywhere_end = self.everywhere_end;
        self.rig.log().on_replicated_everywhere(everywhere_end);
        self.maintain();
        self.rig.checkpoint();
    }
    /// Does the maintenance that is due. Steps that find no space are postponed.
    fn maintain(&mut self) {
        self.maintain_some(&mut { u32::MAX }).expect("it ends");
    }
    /// `None`: the disk has handled `events` events before the maintenance was done.
    fn maintain_some(&mut self, events: &mut u32) -> Option<()> {
        let (now_ms, sim) = (self.rig.now_ms, self.rig.sim.clone());
        while let Some(step) = self.rig.log().maintenance_plan(now_ms) {
            let applied = self.rig.log().apply_maintenance(run_some(&sim, step.execute(), events)?);
            std::assert_matches!(applied, Ok(()) | Err(MaintenanceError::Postponed { .. }));
        }
        Some(())
    }

    fn plan(&mut self) -> Option<CompactionPlan> {
        let (now_ms, high_watermark) = (self.rig.now_ms, self.rig.acknowledged_end);
        self.rig.log().compaction_due(now_ms, high_watermark);
        self.maintain_unless_compacting();
        self.rig.log().compaction_due(now_ms, high_watermark)?;
        let (replicated, bytes_max) =
            (Replicated { high_watermark, everywhere_end: self.everywhere_end }, self.keys_bytes_max);
        self.rig.log().compaction_plan(now_ms, replicated, bytes_max, 7)
    }
    /// Does what the question whether a compaction is due has asked for.
    fn maintain_unless_compacting(&mut self) {
        if !self.rig.log().wants_compaction() {
            self.maintain();
        }
    }
    /// Begins a compaction, and writes its first segment.
    fn write_first(&mut self) -> Replacement {
        let plan = self.plan().expect("a compaction is due");
        let compaction = sim_block_on(&self.rig.sim, plan.read_keys(&async |_| true)).expect("the disk works");
        self.write_next(compaction)
    }
    fn write_next(&self, compaction: Compaction) -> Replacement {
        sim_block_on(&self.rig.sim, compaction.write_next(self.rig.now_ms, &async |_| true)).expect("the disk works")
    }
    fn install(&mut self, replacement: Replacement) -> Result<Option<Compaction>, CompactError> {
        let installed = self.rig.log().replace(replacement);
        self.maintain();
        sim_block_on(&self.rig.sim, installed)
    }
    /// Installs a replacement, and completes its compaction.
    fn install_all(&mut self, mut replacement: Replacement) -> Result<(), CompactError> {
        while let Some(rest) = self.install(replacement)? {
            replacement = self.write_next(rest);
        }
        Ok(())
    }

    /// Does all maintenance and a compaction. The power fails if that takes more than `events` disk events.
    fn compact(&mut self, events: u32, seed: u64) -> bool {
        self.compact_beside(events, seed, &mut |_| {})
    }
    /// As [`Compacted::compact`], and calls `meanwhile` each time a new segment is written but not installed.
    fn compact_beside(&mut self, mut events: u32, seed: u64, meanwhile: &mut dyn FnMut(&mut Compacted)) -> bool {
        self.settle();
        let Some(plan) = self.plan() else { return true };
        let (sim, pace) = (self.rig.sim.clone(), async |_| true);
        let run = || {
            let mut rest = Some(run_some(&sim, plan.read_keys(&pace), &mut events)?.expect("the disk works"));
            while let Some(compaction) = rest {
                let written = run_some(&sim, compaction.write_next(self.rig.now_ms, &pace), &mut events)?;
                meanwhile(self);
                let installed = self.rig.log().replace(written.expect("the disk works"));
                self.maintain_some(&mut events)?;
                rest = sim_block_on(&sim, installed).expect("it is installed");
            }
            Some(())
        };
        run().is_some() || self.crash(seed)
    }
    /// Adds other keys and compacts, until the tombstones that the log had are older than their delete horizon.
    fn compact_until_tombstones_expire(&mut self) {
        for _ in 0..4 {
            (0..30).for_each(|_| self.append(&[(255, false)], Compression::None, 0));
            assert!(self.compact(u32::MAX, 0));
        }
    }

    fn truncate(&mut self, to_offset: i64) {
        let now_ms = self.rig.now_ms;
        let mut plan = self
            .rig
            .log()
            .truncate_plan(to_offset, CutTail::Uncommitted, now_ms)
            .expect("it is idle")
            .expect("there is more");
        let done = sim_block_on(&self.rig.sim, plan.execute()).expect("nothing is short");
        assert_eq!(self.rig.log().apply_truncate(done), Ok(to_offset));
        self.rig.note_change(EpochChange::Truncate { end_offset: to_offset });
        self.appended.split_off(&to_offset);
        self.rig.acknowledged_end = to_offset;
        self.rig.checkpoint();
    }

    /// The offsets of the records of `key` that a reader gets.
    fn offsets_of(&mut self, key: u8) -> Vec<i64> {
        let start = self.rig.log().offsets().log_start_offset;
        offsets_in(&self.rig.read_all(start, 1_000).expect("it can be read"), key)
    }
    fn newest(&mut self, key: u8) -> Option<i64> {
        self.offsets_of(key).pop()
    }

    fn crash(&mut self, seed: u64) -> bool {
        (self.rig.log, self.rig.barrier, self.rig.journal) = (None, None, None);
        self.rig.sim.crash(seed);
        self.rig.open().expect("it recovers");
        false
    }

    /// Checks that the log holds only records that were appended, in order, and the newest record of each key, unless
    /// that is below the log start or a tombstone that may be gone.
    fn check(&mut self) {
        let end = self.rig.log().offsets().log_end_offset;
        assert_eq!(end, self.appended.last_key_value().map_or(0, |(offset, _)| offset + 1));
        let start = self.rig.log().offsets().log_start_offset;
        let bytes = self.rig.read_all(start, 1_000).expect("it can be read");
        let first = BatchHeader::parse(&bytes).map_or(start, |header| header.base_offset);
        assert!(first <= start);
        let (mut expected, mut last_offset, mut found) = (first, -1, BTreeMap::new());
        self.rig.stored.clear();
        for batch in batches(&bytes) {
            let (header, bytes) = batch.expect("a batch");
            assert_eq!(header.base_offset, expected, "no batch is missing");
            expected = header.end_offset();
            for record in Records::of(bytes, 1 << 20).expect("readable").iter().map(|record| record.expect("a record"))
            {
                assert!(record.offset > last_offset, "in order");
                last_offset = record.offset;
                let key = record.key.expect("it has a key")[0];
                let value = record.value.map(<[u8]>::to_vec);
                assert_eq!(self.appended[&record.offset], Appended { timestamp: record.timestamp, key, value });
                found.insert(key, record.offset);
            }
            self.rig.stored.push(Stored { base_offset: header.base_offset, end_offset: expected, bytes: bytes.into() });
        }
        assert_eq!(expected, end);
        let latest: BTreeMap<u8, i64> = self.appended.iter().map(|(offset, record)| (record.key, *offset)).collect();
        for (key, offset) in latest {
            let may_be_gone = self.appended[&offset].value.is_none() || offset < first;
            assert!(
                found.get(&key) == Some(&offset) || may_be_gone && !found.contains_key(&key),
                "key {key} at {offset}"
            );
        }
        self.rig.check();
    }
}

#[derive(Clone, Debug)]
enum Op {
    Append {
        keys: Vec<(u8, bool)>,
        codec: Compression,
        producer: u8,
    },
    Compact {
        events: u32,
        seed: u64,
    },
    /// DeleteRecords removes this percentage of the log while a compaction runs.
    CompactAndTrim {
        percent: i64,
        events: u32,
        seed: u64,
    },
    NewEpoch,
    Restart,
}

fn op() -> impl Strategy<Value = Op> {
    let codecs = [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
    let key = (0..12_u8, prop::bool::weighted(0.1));
    prop_oneof![
        20 => (prop::collection::vec(key, 1..6), prop::sample::select(codecs.to_vec()), 0..3_u8)
            .prop_map(|(keys, codec, producer)| Op::Append { keys, codec, producer }),
        2 => Just(Op::Compact { events: u32::MAX, seed: 0 }),
        1 => (0..120_u32, any::<u64>()).prop_map(|(events, seed)| Op::Compact { events, seed }),
        1 => (0..60_i64, 0..300_u32, any::<u64>()).prop_map(|(percent, events, seed)| Op::CompactAndTrim { percent, events, seed }),
        1 => Just(Op::NewEpoch),
        1 => Just(Op::Restart),
    ]
}

fn run(ops: Vec<Op>, config: LogConfig) {
    let mut log = Compacted { keys_bytes_max: 1 << 8, ..Compacted::new(5, config) };
    for op in ops {
        log.rig.now_ms += 10;
        match op {
            Op::Append { keys, codec, producer } => log.append(&keys, codec, producer),
            Op::Compact { events, seed } => {
                log.compact(events, seed);
                log.check();
            }
            Op::CompactAndTrim { percent, events, seed } => {
                log.compact_beside(events, seed, &mut |log| {
                    let Offsets { log_start_offset: start, log_end_offset: end, .. } = log.rig.log().offsets();
                    log.rig.log().trim(start + (end - start) * percent / 100);
                    log.maintain();
                });
                log.check();
            }
            Op::NewEpoch => log.rig.new_epoch(),
            Op::Restart => {
                log.check();
                log.rig.checkpoint();
                log.rig.kill(3);
            }
        }
    }
    log.compact(u32::MAX, 0);
    log.check();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 50, ..ProptestConfig::default() })]
    #[test]
    fn the_newest_record_of_each_key_stays_where_it_was(ops in prop::collection::vec(op(), 1..150), tail_cache_bytes in 0..30_000_usize) {
        run(ops, LogConfig { tail_cache_bytes, ..config() });
    }
}

/// A segment keeps its trailing zeros if it was active when the recovery point last moved, and was not sealed before
/// the restart.
#[test]
fn zeros_that_follow_the_batches_of_an_old_segment_are_no_damage() {
    let mut log = Compacted::new(5, config());
    let add = |log: &mut Compacted| log.append(&[(0, false), (1, false), (2, false)], Compression::None, 0);
    while log.rig.log().offsets().log_end_offset < 40 {
        add(&mut log);
    }
    log.compact(u32::MAX, 0);
    let segments = |log: &Compacted| log.rig.disk_names().iter().filter(|name| name.ends_with(".log")).count();
    let before = segments(&log);
    while segments(&log) == before {
        add(&mut log);
    }
    log.check();
    log.rig.kill(3);
    log.compact(u32::MAX, 0);
    log.check();
}

/// Three keys, each with a value that changes 100 times, in many small segments.
fn updated() -> Compacted {
    let mut log = Compacted::new(8, config());
    for round in 0..100 {
        log.rig.now_ms += 10;
        log.append(&[(0, false), (1, round == 99), (2, false)], Compression::None, 1);
    }
    log
}

#[test]
fn a_log_shrinks_to_the_newest_records_and_forgets_tombstones_in_time() {
    let mut log = updated();
    let is_segment = |name: &&String| name.starts_with('0') && name.ends_with(".log");
    let segments = |log: &Compacted| log.rig.disk_names().iter().filter(is_segment).count();
    assert!(segments(&log) > 5);
    log.compact(u32::MAX, 0);
    log.check();
    assert_eq!(segments(&log), 2, "one that is compacted, and the active one");
    // Until now the tombstone was in the active segment. The next compaction is the first one that finds it, and keeps
    // it for a while.
    let has_tombstone = |log: &mut Compacted| {
        let bytes = log.rig.read_all(0, 1 << 20).expect("it can be read");
        let of_batch = |bytes: &[u8]| {
            Records::of(bytes, 1 << 20).expect("readable").iter().any(|r| r.expect("a record").value.is_none())
        };
        batches(&bytes).any(|batch| of_batch(batch.expect("a batch").1))
    };
    for expected in [true, true, false] {
        for _ in 0..20 {
            log.append(&[(0, false), (2, false)], Compression::Zstd, 1);
        }
        log.compact(u32::MAX, 0);
        log.check();
        assert_eq!(has_tombstone(&mut log), expected);
    }
}

#[test]
fn a_crash_at_any_step_of_a_compaction_loses_no_records() {
    let mut crashes = 0;
    for events in 0.. {
        let mut log = updated();
        let is_done = log.compact(events, u64::from(events));
        log.check();
        if is_done {
            break;
        }
        crashes += 1;
        log.compact(u32::MAX, 0);
        log.check();
    }
    println!("{crashes} crashes");
    assert!(crashes > 20, "each of many steps was the last one");
}

#[test]
fn the_log_uses_the_new_segment_even_without_space_for_the_checkpoint() {
    let (mut log, mut healthy) = (updated(), updated());
    log.rig.sim.fail(Fault::every(FaultOn::Write, "compacted-to").with(DiskErrorReason::NoSpace));
    assert!(log.compact(u32::MAX, 0) && healthy.compact(u32::MAX, 0));
    assert!(log.rig.sim.error_count() > 0);
    assert_eq!(log.rig.read_all(0, 1_000), healthy.rig.read_all(0, 1_000));
    log.crash(1);
    log.check();
}

#[test]
fn a_reader_goes_on_in_a_segment_that_is_replaced() {
    let mut log = updated();
    log.rig.maintain();
    let (sim, end) = (log.rig.sim.clone(), log.rig.log().offsets().log_end_offset);
    let plan = log.rig.log().read_plan(3, end, 500, true).expect("planned");
    log.compact(u32::MAX, 0);
    let read = sim_block_on(&sim, plan.execute()).expect("the old file is still there for it");
    let records = read.records.joined();
    let (header, batch) = batches(&records).next().expect("a batch").expect("a good one");
    assert_eq!((header.base_offset, header.record_count), (3, 3), "as it was");
    assert_eq!(Records::of(batch, 1 << 20).expect("readable").iter().count(), 3);
}

#[test]
fn the_model_finds_a_compaction_that_removes_the_newest_record() {
    let mut config = config();
    config.injected = LogFaults { compact_latest: true.into(), ..LogFaults::default() };
    let append = |key| Op::Append { keys: vec![(key, false); 5], codec: Compression::None, producer: 0 };
    let ops: Vec<Op> = (0..50).map(append).collect();
    assert!(catch_unwind(AssertUnwindSafe(|| run(ops, config))).is_err());
}

/// Compaction itself writes such segments, when it removes all their records.
#[test]
fn segments_without_timestamps_are_compacted_after_the_minimum_lag_also_with_a_wrong_clock() {
    const LAG_MS: i64 = 60_000;
    let compaction = config().compaction.map(|compaction| CompactionConfig { lag_min_ms: LAG_MS, ..compaction });
    let mut log = Compacted::new(1, LogConfig { compaction, ..config() });
    let batch = BatchBuilder::new(-1).with(NewRecord { key: Some(b"key"), ..NewRecord::value(&[0; 500]) }).build();
    for _ in 0..30 {
        log.rig.append(&batch).expect("appended");
        log.rig.flush_all();
    }
    // The clock shows 1970 at first, and is then corrected.
    for now_ms in [log.rig.now_ms, 1_790_000_000_000] {
        log.rig.now_ms = now_ms;
        log.settle();
        assert!(log.plan().is_none(), "the records may be new at {now_ms}");
        log.rig.now_ms += LAG_MS;
        assert!(log.plan().is_some(), "the lag has passed since {now_ms}");
    }
}

#[test]
fn a_replica_that_copies_a_compacted_log_recognises_a_retry_of_every_batch_that_may_be_in_flight() {
    let mut log = Compacted::new(1, config());
    (0..7).for_each(|_| log.append(&[(1, false)], Compression::None, 1));
    let sent = Vec::from_iter(log.rig.stored.iter().map(|it| BatchHeader::parse(&it.bytes).expect("a batch")));
    log.compact_until_tombstones_expire();
    assert_eq!(log.offsets_of(1), [6]);
    let (copied, mut producers) = (log.rig.read_all(0, 1_000).expect("it can be read"), ProducerTable::default());
    batches(&copied).flatten().for_each(|(header, _)| producers.advance(&header, 0));
    let answers = sent.iter().filter_map(|retry| match producers.check(retry) {
        Ok(ProducerVerdict::Duplicate { base_offset, .. }) => Some(base_offset),
        _ => None,
    });
    assert_eq!(Vec::from_iter(answers), [2, 3, 4, 5, 6]);
}
