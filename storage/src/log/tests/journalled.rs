//! Batches that are durable only in the journal, and what waits for their write-back.

use super::rig::{FlushCycle, Rig, batch};
use crate::disk::{DiskErrorReason, Fault, FaultOn, sim_block_on};
use crate::log::LogConfig;

impl Rig {
    fn run(&mut self, cycle: FlushCycle) {
        let done = sim_block_on(&self.sim, cycle.execute(self.barrier.clone().expect("the log is open")));
        self.apply_cycle(done);
    }
    /// Appends a batch, and makes it durable: through the journal if the log allows that, which it returns.
    fn store(&mut self, bytes: usize) -> bool {
        self.append(&batch(1, bytes, self.wall_ms(), 1)).expect("appended");
        let cycle = self.plan_cycle(true);
        let is_journalled = cycle.is_journalled();
        self.run(cycle);
        is_journalled
    }
}

#[test]
fn a_small_batch_is_journalled_while_the_earlier_ones_are_written_back() {
    let mut rig = Rig::new(5, LogConfig::default());
    let barrier = rig.barrier.clone().expect("the log is open");
    let (mut own_writes, mut write_back, mut write_backs) = (0, None, 0);
    for n in 0..200 {
        rig.append(&batch(1, 10_000, 5, n)).expect("appended");
        let cycle = rig.plan_cycle(true);
        own_writes += usize::from(!cycle.is_journalled());
        for cycle in [Some(cycle), write_back.take()].into_iter().flatten() {
            let done = sim_block_on(&rig.sim, cycle.execute(barrier.clone()));
            rig.apply_cycle(done);
        }
        assert_eq!(rig.acknowledged_end, i64::from(n) + 1);
        let is_awaited = rig.journal.as_ref().is_some_and(|journal| journal.awaited().is_some());
        write_back = (is_awaited || is_due(rig.log().unwritten(None))).then(|| rig.plan_write_back());
        write_backs += usize::from(write_back.is_some());
    }
    assert_eq!(own_writes, 1, "only the write that creates the file");
    assert!((4..20).contains(&write_backs), "{write_backs} write-backs");
    rig.crash(1);
}

#[test]
fn a_write_back_that_is_retried_claims_no_batch_that_came_after_it() {
    let mut rig = Rig::new(1, LogConfig::default());
    assert!(!rig.store(100) && rig.store(5_000));
    let write_back = rig.plan_write_back();
    // This batch ends in the last block of the write-back.
    assert!(rig.store(100));
    rig.sim.fail(Fault::next(FaultOn::Write, "topic-0").with(DiskErrorReason::NoSpace));
    rig.run(write_back);
    assert!(rig.log().shortage().is_some());
    rig.flush_all();
    rig.clear_journal();
    rig.crash(1);
    assert_eq!(rig.log().offsets().log_end_offset, 3);
}

#[test]
fn a_trickle_of_small_batches_does_not_stop_retention() {
    let mut rig = Rig::new(1, LogConfig { segment_bytes: 20_000, retention_ms: Some(5_000), ..LogConfig::default() });
    for bytes in [15_000, 15_000, 10_000].into_iter().chain([100; 20]) {
        rig.store(bytes);
        if is_due(rig.log().unwritten(None)) {
            let write_back = rig.plan_write_back();
            rig.run(write_back);
        }
        rig.now_ms += 1_000;
        rig.look_over(rig.acknowledged_end);
        rig.maintain();
    }
    assert_eq!(rig.log().offsets().log_start_offset, 2);
}

#[test]
fn a_log_is_rolled_by_time_before_it_has_written_back() {
    let mut rig = Rig::new(1, LogConfig { segment_ms: 5_000, ..LogConfig::default() });
    assert!(!rig.store(100) && rig.store(100));
    rig.now_ms += 6_000;
    rig.look_over(2);
    assert_eq!(rig.log().segments.active().base_offset, 2);
    // As after a roll for compaction. The next file must wait for the write-back.
    rig.log().retention.wants_active_file = true;
    rig.maintain();
    rig.crash(1);
}

#[test]
fn expired_records_that_are_only_in_the_journal_go_without_a_second_check() {
    let mut rig = Rig::new(1, LogConfig { retention_ms: Some(5_000), ..LogConfig::default() });
    assert!(!rig.store(100) && rig.store(100));
    rig.now_ms += 6_000;
    rig.look_over(2);
    rig.maintain();
    assert!(rig.log().unwritten(None).is_pressing);
    rig.flush_all();
    rig.maintain();
    assert_eq!(rig.log().offsets().log_start_offset, 2);
}

#[test]
fn an_idle_log_is_saved_once_it_has_much_to_scan_or_after_an_hour() {
    let mut rig = Rig::new(1, LogConfig::default());
    for (bytes, idle_ms, recovery_point) in [(100, 300_000, 0), (100_000, 10_000, 2), (100, 3_600_000, 3)] {
        rig.store(bytes);
        rig.flush_all();
        rig.now_ms += idle_ms;
        rig.maintain();
        assert_eq!(rig.log().recovery_point(), recovery_point);
    }
}

#[test]
fn a_small_batch_after_a_large_one_keeps_no_large_memory() {
    let mut rig = Rig::new(1, LogConfig::default());
    assert!(!rig.store(900_000) && rig.store(100));
    rig.log().shrink_tail(10_000);
    assert!(rig.log().tail_bytes() <= 10_000, "{} bytes", rig.log().tail_bytes());
    rig.check();
}

fn is_due(log: crate::log::Unwritten) -> bool {
    log.bytes >= 256 << 10 || log.is_pressing
}
