//! Imports into a partition with three replicas.

use std::ops::Range;

use super::*;
use crate::support::cluster::{Cluster, NODES};
use crate::support::damage::Segment;
use crate::support::replicas::segment_files;

fn start() -> (Cluster, Target) {
    let cluster = Cluster::with(&["log.scrub.interval.ms=100"]);
    cluster[1].connect().create_topic_on("t", &NODES, &[IMPORTING]);
    let id = cluster.await_alike(&NODES, 1)[0].topic_id;
    (cluster, Target { name: "t", id })
}

/// Imports as the copier does: it repeats a request until the log ends where the span does.
fn import(leader: &Broker, target: Target, span: Range<i64>, batches: &[Vec<u8>]) {
    let mut wire = leader.connect();
    eventually(LIMIT, "the import is replicated", || {
        wire.import(target, span.clone(), batches);
        (wire.import(target, span.end..span.end, &[]).0 == 0).then_some(())
    });
}

#[test]
fn a_new_leader_goes_on_at_the_same_end_and_forgets_a_transaction_whose_marker_was_lost() {
    let ((mut cluster, target), [lost, open]) = (start(), [0, 1].map(imported_producer));
    import(&cluster[1], target, 0..3, &[transactional_at(0, lost), transactional_at(1, open), record_at(2)]);
    // The source has overtaken the copier.
    let mut wire = cluster[1].connect();
    assert_eq!(wire.trim(target, 3), (0, 3));
    let large = batch_at(FAR, LONG_AGO_MS).with(NewRecord::value(&vec![7; 3 << 20])).build();
    import(&cluster[1], target, 3..FAR + 3, &[large, transactional_at(FAR + 1, open), transactional_at(FAR + 2, open)]);
    assert_eq!(wire.trim(target, FAR), (0, FAR));
    assert_eq!(fetch(&mut wire, "t", FAR).last_stable_offset, FAR + 1);

    cluster.kill(&[1]);
    let leader = eventually(LIMIT, "another broker leads", || cluster.leader(2, "t", 0).filter(|node| *node != 1));
    import(&cluster[leader], target, FAR + 3..2 * FAR, &[record_at(FAR + 3)]);
    let mut wire = cluster[leader].connect();
    assert_eq!(wire.import(target, 0..1, &[]), (OFFSET_OUT_OF_RANGE, 2 * FAR));
    assert_eq!(wire.trim(target, FAR + 2), (0, FAR + 2));
    assert_eq!(fetch(&mut wire, "t", FAR + 2).last_stable_offset, FAR + 2, "one of its batches is left");
    import(&cluster[leader], target, 2 * FAR..2 * FAR + 1, &[marker_at(2 * FAR, open, Abort)]);

    cluster.launch(&[1]);
    cluster.await_in_sync(&NODES);
    cluster.elect_preferred(1, "t");
    assert_eq!(read(&cluster[1], "t", FAR + 2), [FAR + 3]);
    cluster.finish_alike_in(&[("t", std::iter::once(FAR + 2..2 * FAR + 1).collect())]);
}

#[test]
fn a_segment_that_a_gap_has_filled_with_offsets_is_repaired() {
    let (mut cluster, target) = start();
    let last = i64::from(i32::MAX);
    import(&cluster[1], target, 0..last + 2, &[record_at(last), record_at(last + 1)]);
    cluster.finish_alike(&[("t", vec![last + 2])]);
    let damaged = Segment::open(&segment_files(&cluster[2].partition_dir("t", 0))[0]).expect("nothing deletes it");
    damaged.flip_bit_at(30);
    cluster.launch(&NODES);
    eventually(LIMIT, "the segment is replaced", || damaged.is_replaced().then_some(()));
    cluster.finish_alike(&[("t", vec![last + 2])]);
}
