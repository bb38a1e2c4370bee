//! When tombstones go, and when an idle log is compacted.

use records::batch::HEADER_BYTES;

use super::*;

const VICTIM: u8 = 200;

/// A log that begins with a value of `VICTIM` and its tombstone.
fn with_a_tombstone(config: LogConfig) -> Compacted {
    let mut log = Compacted::new(8, config);
    log.append(&[(VICTIM, false)], Compression::None, 0);
    log.append(&[(VICTIM, true)], Compression::None, 0);
    log
}

#[test]
fn a_tombstone_stays_until_all_replicas_have_it() {
    let mut log = with_a_tombstone(config());
    log.everywhere_end = 1;
    log.compact_until_tombstones_expire();
    assert_eq!((log.offsets_of(VICTIM), log.rig.log().tombstones_complete_from()), (vec![1], 1));
    log.everywhere_end = 2;
    log.compact_until_tombstones_expire();
    log.crash(1);
    assert_eq!((log.offsets_of(VICTIM), log.rig.log().tombstones_complete_from()), (vec![], 2));
}

#[test]
fn a_tombstone_stays_while_the_log_cannot_store_that_it_may_be_gone() {
    let mut log = with_a_tombstone(config());
    log.rig.sim.fail(Fault::every(FaultOn::Write, "tombstones-replicated-to").with(DiskErrorReason::NoSpace));
    log.compact_until_tombstones_expire();
    assert_eq!(log.offsets_of(VICTIM), [1]);
}

/// The first two releases stored compressed batches without reading them. Such a batch may hold a value of any key.
#[test]
fn a_batch_that_cannot_be_decoded_stays_with_all_later_tombstones() {
    let mut log = Compacted::new(8, config());
    let record = NewRecord { key: Some(&[VICTIM]), ..NewRecord::value(b"hidden") };
    let whole = BatchBuilder::new(log.rig.now_ms).compression(Compression::Lz4).with(record).build();
    let without_end_mark = &whole[HEADER_BYTES..whole.len() - 4];
    let mut undecodable = Vec::new();
    BatchHeader::parse(&whole).unwrap().write(without_end_mark, &mut undecodable);
    log.rig.append(&undecodable).unwrap();
    log.append(&[(VICTIM, false)], Compression::None, 0);
    log.append(&[(VICTIM, true)], Compression::None, 0);
    log.compact_until_tombstones_expire();

    let bytes = log.rig.read_all(0, 1_000).unwrap();
    let (first, later) = bytes.split_at(undecodable.len());
    assert_eq!(&first[HEADER_BYTES..], without_end_mark);
    assert_eq!(offsets_in(later, VICTIM), [2]);
}

#[test]
fn a_follower_inherits_the_gaps_of_its_leader_until_it_leads_or_truncates() {
    let mut log = with_a_tombstone(config());
    log.rig.log().inherit_missing_tombstones(1_000);
    log.settle();
    log.crash(1);
    assert_eq!(log.rig.log().tombstones_complete_from(), 1_000);
    log.rig.new_epoch();
    assert_eq!(log.rig.log().tombstones_complete_from(), 2);
    log.truncate(1);
    log.crash(2);
    assert_eq!(log.rig.log().tombstones_complete_from(), 1);
}

#[test]
fn the_delete_horizon_counts_from_when_the_old_values_are_removed() {
    let mut log = Compacted::new(8, config());
    // The key table has room for 28 keys, so the first compaction does not reach the second tombstone.
    (0..60).for_each(|key| log.append(&[(key, key == 0 || key == 29)], Compression::None, 0));
    log.settle();
    log.keys_bytes_max = 1 << 10;
    let (sim, plan) = (log.rig.sim.clone(), log.plan().expect("it is due"));
    let compaction = sim_block_on(&sim, plan.read_keys(&async |_| true)).expect("the disk works");
    assert_eq!(compaction.known_end(), 28);
    log.rig.now_ms += 60_000;
    let replacement = log.write_next(compaction);
    log.install_all(replacement).expect("the disk works");
    let bytes = log.rig.read_all(0, 1 << 20).expect("it can be read");
    let horizon = |batch: Result<(BatchHeader, _), _>| batch.expect("a batch").0.delete_horizon_ms();
    let horizons: Vec<Option<i64>> = batches(&bytes).map(horizon).collect();
    assert_eq!((horizons[0], horizons[29]), (Some(log.rig.now_ms + DELETE_RETENTION_MS), None));
}

#[test]
fn an_idle_log_is_compacted_after_the_maximum_lag_also_across_restarts() {
    const LAG_MS: i64 = 60_000;
    // Restarts before the roll, between the roll and the compaction, or not at all.
    for restart_at in 0..3 {
        let compaction =
            config().compaction.map(|all| CompactionConfig { lag_max_ms: LAG_MS, dirty_ratio_min: 1.0, ..all });
        let mut log = with_a_tombstone(LogConfig { compaction, tail_cache_bytes: 1 << 20, ..config() });
        let written_ms = log.rig.now_ms;
        // A younger record must not make the older ones wait longer.
        log.rig.now_ms += LAG_MS / 2;
        log.append(&[(1, false)], Compression::None, 0);
        if restart_at == 0 {
            log.crash(1);
        }
        assert!(!log.rig.log().roll_for_compaction(written_ms + LAG_MS));
        log.rig.now_ms = written_ms + LAG_MS + 10;
        assert!(log.rig.log().roll_for_compaction(written_ms + LAG_MS + 10));
        log.settle();
        if restart_at == 1 {
            log.crash(1);
        }
        log.compact(u32::MAX, 0);
        assert_eq!(log.offsets_of(VICTIM), [1], "restart at {restart_at}");
    }
}

#[test]
fn a_log_that_an_earlier_release_has_counted_as_compacted_is_compacted_again() {
    let mut log = with_a_tombstone(config());
    let path = log.rig.path("compacted-to");
    sim_block_on(&log.rig.sim, log.rig.disk.replace_small(&path, b"0\n2\n")).expect("the disk works");
    log.crash(1);
    log.compact_until_tombstones_expire();
    assert_eq!(log.newest(VICTIM), None);
}
