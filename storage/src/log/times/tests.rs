//! Searches by time in logs that were trimmed, and in logs of an older release.

use records::Records;
use records::batch::{BatchBuilder, CRC_START, Compression, NewRecord, batches};

use crate::disk::sim_block_on;
use crate::log::tests::rig::Rig;
use crate::log::{FoundOffset, LogConfig};

const PER_BATCH: i64 = 5;

/// A batch of five records, 1 ms apart except for the second, which is the newest.
fn batch(number: i64) -> Vec<u8> {
    let codec = if number % 2 == 0 { Compression::None } else { Compression::Lz4 };
    let value = [number as u8; 100];
    let mut builder = BatchBuilder::new(1_000 + number * 10).compression(codec);
    for delta in [0, 7, 2, 3, 4] {
        builder.push(NewRecord { timestamp_delta: delta, ..NewRecord::value(&value) });
    }
    builder.build()
}

/// Like `batch`, but without a max timestamp, as an older release stored it.
fn batch_without_max_timestamp(number: i64) -> Vec<u8> {
    let mut batch = batch(number);
    batch[35..43].fill(0xff);
    let crc = crc32c::crc32c(&batch[CRC_START..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 3_000, index_interval_bytes: 300, tail_cache_bytes: 0, ..LogConfig::default() }
}

/// A log of several segments, of which the last batches are only in memory and in the shard's journal.
fn rig(config: LogConfig, batch: impl Fn(i64) -> Vec<u8>) -> Rig {
    let mut rig = Rig::new(5, config);
    for number in 0..40 {
        rig.append(&batch(number)).expect("appended");
        if number < 35 {
            rig.flush_all();
            rig.maintain();
        }
    }
    let cycle = rig.plan_cycle(true);
    assert!(cycle.is_journalled());
    let barrier = rig.barrier.clone().expect("the log is open");
    let done = sim_block_on(&rig.sim, cycle.execute(barrier));
    rig.apply_cycle(done);
    rig
}

impl Rig {
    fn first_since(&mut self, timestamp: i64, limit: i64) -> Option<(i64, i64)> {
        let plan = self.log().timestamp_plan(timestamp, limit).expect("planned");
        pair(sim_block_on(&self.sim, plan.execute()).expect("read"))
    }
    fn newest(&mut self, limit: i64) -> Option<(i64, i64)> {
        let plan = self.log().max_timestamp_plan(limit).expect("planned");
        pair(sim_block_on(&self.sim, plan.execute()).expect("read"))
    }
    /// Offset and timestamp of all records that are not deleted.
    fn records(&mut self) -> Vec<(i64, i64)> {
        let start = self.log().offsets().log_start_offset;
        let log: Vec<u8> = self.stored.iter().flat_map(|stored| stored.bytes.iter().copied()).collect();
        let of_batch = |batch: &[u8]| -> Vec<(i64, i64)> {
            let records = Records::of(batch, 1 << 20).expect("valid");
            records
                .iter()
                .map(|record| record.expect("valid"))
                .map(|record| (record.offset, record.timestamp))
                .collect()
        };
        let all = batches(&log).flat_map(|batch| of_batch(batch.expect("valid").1));
        all.filter(|(offset, _)| *offset >= start).collect()
    }
    /// Compares every search with a scan of all records.
    fn check_times(&mut self) {
        let records = self.records();
        let end = self.log().offsets().log_end_offset;
        for limit in [end, end - PER_BATCH, 60] {
            let below: Vec<(i64, i64)> = records.iter().copied().filter(|(offset, _)| *offset < limit).collect();
            for timestamp in (990..1_410).step_by(3) {
                let first = below.iter().copied().find(|(_, time)| *time >= timestamp);
                assert_eq!(self.first_since(timestamp, limit), first, "{timestamp} below {limit}");
            }
            let newest = below.iter().copied().reduce(|newest, next| if next.1 > newest.1 { next } else { newest });
            assert_eq!(self.newest(limit), newest, "newest below {limit}");
        }
    }
}

fn pair(found: Option<FoundOffset>) -> Option<(i64, i64)> {
    found.map(|found| (found.offset, found.timestamp))
}

#[test]
fn a_search_by_time_never_finds_deleted_records() {
    // The log start is within a batch on disk, at its last record, at a batch's start, in the active segment, in the
    // tail, at the end.
    for start in [2, 4, 5, 52, 172, 177, 199, 200] {
        let mut rig = rig(config(), batch);
        rig.log().trim(start);
        rig.check_times();
        rig.maintain();
        rig.check_times();
    }
}

#[test]
fn a_search_below_the_log_start_is_a_fault_that_can_be_injected() {
    let mut rig = rig(config(), batch);
    rig.log().trim(3);
    let plan = rig.log().timestamp_plan(1_001, 200).expect("planned").ignoring_log_start();
    assert_eq!(pair(sim_block_on(&rig.sim, plan.execute()).expect("read")), Some((1, 1_007)));
}

#[test]
fn records_are_found_by_time_though_an_older_release_stored_no_max_timestamp() {
    // With `every` = 1, no batch has a max timestamp; with 3, every third batch lacks one.
    for every in [1, 3] {
        let one = |number| if number % every == 0 { batch_without_max_timestamp(number) } else { batch(number) };
        let mut rig = rig(config(), one);
        rig.check_times();
        rig.flush_all();
        rig.log().start_closing();
        rig.maintain();
        rig.checkpoint();
        rig.kill(1);
        rig.check_times();
        rig.log().trim(3);
        rig.check_times();
    }
}

/// The older release left batches without a max timestamp out of the index files, too.
#[test]
fn records_are_found_by_time_though_the_index_of_an_older_release_is_empty() {
    let mut rig = rig(config(), batch_without_max_timestamp);
    rig.flush_all();
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    rig.log = None;
    for name in rig.disk_names().into_iter().filter(|name| name.ends_with(".timeindex")) {
        rig.sim.set_file_bytes(&rig.path(&name), &[]);
    }
    rig.open().expect("it opens");
    rig.check_times();
}
