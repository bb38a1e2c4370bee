//! What the model allows but does not demand, and what it reaches too rarely.

use model::ProducerId;
use model::transaction::Producer;
use records::batch::{BatchBuilder, NewRecord, read_marker};

use super::*;
use crate::log::Aborted;
use crate::log::file::segment_name;

impl Pair {
    /// Appends plain records, which fill some segments, and replicates them.
    fn fill(&mut self) {
        (0..20).for_each(|_| self.apply(Op::Write { producer: 0, key: 255 }));
        self.apply(Op::Replicate { percent: 100 });
        self.apply(Op::Follow { percent: 100 });
    }

    /// Producer 1 aborts offset 0 and commits offset 2. Its third marker is its last.
    fn with_three_markers() -> Pair {
        let mut pair = Pair::new(LogFaults::default());
        for commits in [false, true] {
            pair.apply(Op::Write { producer: 1, key: 1 });
            pair.apply(Op::End { producer: 1, commits, raises_epoch: true });
        }
        pair.apply(Op::End { producer: 1, commits: true, raises_epoch: true });
        pair
    }

    fn markers(&mut self) -> Vec<i64> {
        let bytes = self.rigs[LEADER].read_all(0, 1 << 20).expect("it can be read");
        batches(&bytes).flatten().filter_map(|(header, batch)| read_marker(batch).map(|_| header.base_offset)).collect()
    }
}

#[test]
fn a_log_without_transactions_has_no_file_for_them() {
    let mut pair = Pair::new(LogFaults::default());
    pair.fill();
    pair.apply(Op::Compact(LEADER, NO_CUT));
    let rig = &pair.rigs[LEADER];
    assert_eq!((rig.offsets_of_files("txnindex"), rig.offsets_of_files("snapshot")), (vec![], vec![]));
}

#[test]
fn markers_go_once_all_replicas_have_them_except_the_last_of_a_producer() {
    let mut pair = Pair::with_three_markers();
    for _ in 0..4 {
        (0..10).for_each(|_| pair.apply(Op::Write { producer: 0, key: 255 }));
        pair.apply(Op::Replicate { percent: 100 });
        pair.apply(Op::Compact(LEADER, NO_CUT));
    }
    assert_eq!(pair.markers(), [1, 3, 4], "the follower has nothing yet");
    pair.fill();
    pair.apply(Op::Compact(LEADER, NO_CUT));
    pair.restart(LEADER, 0);
    assert_eq!((pair.markers(), pair.rigs[LEADER].log().aborted(0..i64::MAX)), (vec![4], vec![]));
    assert_eq!(pair.rigs[LEADER].consume(0, 5, 1 << 20), [2]);
    assert_eq!(pair.rigs[FOLLOWER].log().producers().states(), pair.rigs[LEADER].log().producers().states());
}

#[test]
fn only_a_missing_file_makes_a_start_read_the_log() {
    let mut pair = Pair::with_three_markers();
    pair.fill();
    pair.rigs[LEADER].log().start_closing();
    pair.maintain(LEADER, NO_CUT);
    let rig = &mut pair.rigs[LEADER];
    let scan = |rig: &mut Rig| {
        rig.restart(0).expect("it recovers");
        assert_eq!(rig.log().aborted(0..25), [Aborted { producer_id: ProducerId(1), first_offset: 0 }]);
        rig.report.scanned_bytes
    };
    assert!(scan(rig) <= rig.config.segment_bytes);
    let all = ["txnindex", "snapshot", "index", "timeindex"];
    for extensions in [&all[..1], &all[1..2], &all[..2], &all] {
        for extension in extensions {
            for offset in rig.offsets_of_files(extension) {
                sim_block_on(&rig.sim, rig.disk.remove_if_there(&rig.path(&segment_name(offset, extension)))).unwrap();
            }
        }
        sim_block_on(&rig.sim, rig.disk.sync_dir(&rig.dir)).unwrap();
        assert!(scan(rig) > 3 * rig.config.segment_bytes, "without any {extensions:?}");
        assert!(scan(rig) <= rig.config.segment_bytes, "the files are written again");
    }
}

#[test]
fn aborted_records_that_a_repair_brings_back_stay_aborted() {
    for is_closed in [false, true] {
        let mut pair = Pair::new(LogFaults::default());
        pair.apply(Op::Write { producer: 1, key: 1 });
        pair.fill();
        pair.apply(Op::End { producer: 1, commits: false, raises_epoch: true });
        for _ in 0..2 {
            pair.fill();
            pair.maintain(LEADER, NO_CUT);
            let replicated = Replicated { high_watermark: pair.high_watermark, everywhere_end: 0 };
            pair.rigs[LEADER].compact_some(replicated, &mut { u32::MAX });
        }
        assert_eq!(pair.rigs[LEADER].log().aborted(0..1), []);
        pair.repair(LEADER, 0, is_closed, NO_CUT);
        for _ in 0..2 {
            assert_eq!(
                pair.rigs[LEADER].log().aborted(0..1),
                [Aborted { producer_id: ProducerId(1), first_offset: 0 }]
            );
            pair.check();
            pair.restart(LEADER, 0);
        }
    }
}

#[test]
fn a_transaction_keeps_its_outcome_when_the_loss_of_its_marker_is_accepted() {
    for (commits, kept) in [([false, true], 2), ([true, false], 0)] {
        let mut pair = Pair::new(LogFaults::default());
        for commits in commits {
            pair.apply(Op::Write { producer: 1, key: 1 });
            pair.apply(Op::End { producer: 1, commits, raises_epoch: true });
        }
        pair.fill();
        pair.maintain(LEADER, NO_CUT);
        let rig = &mut pair.rigs[LEADER];
        let first = rig.stored[0].bytes.len() as u64;
        assert!(rig.sim.flip_bit(&rig.segment_path(0), first + 30, 0));
        rig.repair(0, &[], std::slice::from_ref(&(1..2))).expect("the loss is accepted");
        pair.maintain(LEADER, NO_CUT);
        let rig = &mut pair.rigs[LEADER];
        assert_eq!(rig.consume(0, 4, 1 << 20), [kept]);
        rig.log = None;
        rig.open().expect("it opens");
        assert_eq!(rig.consume(0, 4, 1 << 20), [kept]);
    }
}

#[test]
fn the_loss_of_a_marker_is_reported_as_a_risk_unless_the_log_knows_the_outcome() {
    let mut pair = Pair::with_three_markers();
    pair.fill();
    pair.maintain(LEADER, NO_CUT);
    let rig = &mut pair.rigs[LEADER];
    assert!(rig.sim.flip_bit(&rig.segment_path(0), rig.stored[0].bytes.len() as u64 + 30, 0));
    assert!(!rig.loss_risks_outcomes(0));
    rig.log = None;
    for offset in rig.offsets_of_files("txnindex") {
        assert!(rig.loss_risks_outcomes(0));
        assert!(rig.sim.remove_file(&rig.path(&segment_name(offset, "txnindex"))));
    }
    assert!(rig.loss_risks_outcomes(0));
}

/// The deletion may never be confirmed, and the repaired replica may lead. A closed log gives up the deleted records.
#[test]
fn no_outcome_changes_when_the_other_replica_has_deleted_a_damaged_marker() {
    let cases: [(&[bool], bool, &[i64]); 6] = [
        (&[false, true], false, &[2]),
        (&[true, false], false, &[0]),
        (&[true], false, &[0]),
        (&[false, true], true, &[2]),
        (&[true, false], true, &[]),
        (&[true], true, &[]),
    ];
    for (commits, is_closed, visible) in cases {
        let mut pair = Pair::new(LogFaults::default());
        for &commits in commits {
            pair.apply(Op::Write { producer: 1, key: 1 });
            pair.apply(Op::End { producer: 1, commits, raises_epoch: true });
        }
        pair.fill();
        [LEADER, FOLLOWER].into_iter().for_each(|replica| _ = pair.maintain(replica, NO_CUT));
        let [leader, follower] = &mut pair.rigs;
        leader.log().trim(2);
        follower.log.take_if(|_| is_closed);
        assert!(follower.sim.flip_bit(&follower.segment_path(0), leader.stored[0].bytes.len() as u64 + 30, 0));
        assert!(follower.sim.flip_bit(&follower.path(&segment_name(0, "txnindex")), 10, 0));
        follower.repair(0, &[leader], &[]).expect("deleted offsets are not missing");
        for _ in 0..2 {
            if follower.log.is_none() {
                follower.open().expect("it opens");
            }
            assert_eq!(follower.log().producers().open_since(), []);
            assert_eq!(follower.consume(0, 2 * commits.len() as i64, 1 << 20), visible, "{commits:?}, {is_closed}");
            follower.log = None;
        }
    }
}

#[test]
fn a_lost_commit_marker_is_written_again_for_replicas_that_read_the_whole_log() {
    for goes_on in [false, true] {
        let mut pair = Pair::new(LogFaults::default());
        let end = |producer, commits| Op::End { producer, commits, raises_epoch: true };
        // Three transactions are open at offset 3, which has the marker of one.
        (1..=3).for_each(|producer| pair.apply(Op::Write { producer, key: producer }));
        [end(3, true), end(2, true), end(1, false)].into_iter().for_each(|op| pair.apply(op));
        if goes_on {
            [Op::Write { producer: 3, key: 4 }, end(3, false)].into_iter().for_each(|op| pair.apply(op));
        }
        pair.fill();
        pair.maintain(LEADER, NO_CUT);
        let rig = &mut pair.rigs[LEADER];
        let before: usize = rig.stored[..3].iter().map(|batch| batch.bytes.len()).sum();
        assert!(rig.sim.flip_bit(&rig.segment_path(0), before as u64 + 30, 0));
        rig.repair(0, &[], std::slice::from_ref(&(3..4))).expect("the loss is accepted");
        pair.maintain(LEADER, NO_CUT);
        let rig = &mut pair.rigs[LEADER];
        rig.log = None;
        // Without this file, recovery learns the transactions from the records, as a new replica does.
        let aborts = rig.dir.join(segment_name(0, "txnindex"));
        sim_block_on(&rig.sim, rig.disk.remove_if_there(&aborts)).expect("the disk works");
        rig.open().expect("it opens");
        assert_eq!(rig.log().producers().open_since(), []);
        assert_eq!(rig.consume(0, 6, 1 << 20), [1, 2]);
    }
}

#[test]
fn a_transaction_stays_open_when_its_records_are_deleted_and_its_producer_is_idle() {
    let mut pair = Pair::new(LogFaults::default());
    pair.apply(Op::Write { producer: 1, key: 1 });
    pair.fill();
    pair.apply(Op::Trim { percent: 90 });
    for _ in 0..4 {
        pair.rigs[LEADER].now_ms += pair.rigs[LEADER].config.producer_expiration_ms;
        pair.rigs[LEADER].look_over(21);
        pair.maintain(LEADER, NO_CUT);
    }
    pair.restart(LEADER, 0);
    let log = pair.rigs[LEADER].log();
    assert_eq!((log.producers().open_since(), log.last_stable_offset(21)), (vec![(ProducerId(1), 0)], 18));
}

#[test]
fn an_imported_transaction_ends_only_when_the_deletion_of_its_records_is_durable() {
    let mut pair = Pair::new(LogFaults::default());
    let producer = Producer { id: ProducerId(ProducerId::IMPORTED + 1), epoch: 0 };
    let rig = &mut pair.rigs[LEADER];
    let batch = BatchBuilder::new(rig.now_ms).in_transaction(producer).with(NewRecord::value(b"aborted")).build();
    rig.append(&batch).expect("appended");
    rig.append_record(0, 1, 20);
    rig.flush_all();

    // The log saves its producers, but the checkpoint with the new start is never written.
    rig.log().trim(1);
    rig.log().start_closing();
    rig.maintain_some(&mut { u32::MAX }).expect("the power stays on");
    rig.known.recovery_point = rig.log().recovery_point();
    assert_eq!(rig.known.recovery_point, 2);
    rig.restart(0).expect("it recovers");
    assert_eq!((rig.log().offsets().log_start_offset, rig.log().last_stable_offset(2)), (0, 0));

    rig.log().trim(1);
    assert!(rig.log().has_trimmed_open_transaction());
    rig.log().on_start_saved(1);
    assert_eq!(rig.log().last_stable_offset(2), 2);
}
