//! Share groups on logs whose records are compacted, aborted, deleted, damaged or uploaded.

use std::path::Path;

use kafka_client::requests;
use records::batch::{BatchBuilder, NewRecord};
use remote_store::sim::{Faults, Spoilt};

use super::{ONE_COORDINATOR, alone, holding, join_at_earliest, nth};
use crate::client::queue::protocol::Ack::{Accept, Release};
use crate::client::queue::protocol::acquired;
use crate::script::{ALL, Cluster};
use crate::tests::transactions::init_producer;
use crate::tests::undeletion::{delete, undelete};
use crate::world::{Crash, MS, SECOND};

const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "4000");

#[test]
fn records_that_compaction_has_removed_are_finished_even_if_they_were_released() {
    let mut cluster = alone(&[SMALL_SEGMENTS, ("min.cleanable.dirty.ratio", "0")]);
    for (offset, key) in (0..).zip(b"abcdcdefeg".chunks(1)) {
        let value = format!("{offset:<1000}");
        let record = NewRecord { key: Some(key), ..NewRecord::value(value.as_bytes()) };
        let batch = cluster.begin_batch(1, 0, BatchBuilder::new(cluster.world.latest_wall_ms()).with(record), ALL);
        assert_eq!(cluster.finish(batch), Ok(offset));
        // Later, the leader would read ahead, and deliver what it has read.
        if offset == 2 {
            let worker = holding(&mut cluster, 1, 0..3);
            assert_eq!(cluster.ack(&worker, 0..3, Release), Ok(()));
        }
    }
    cluster.configure(&[("cleanup.policy", "compact")]);
    cluster.until("the log is compacted", |it| {
        it.pass(500 * MS);
        it.consume(1, 0) == [0, 1, 4, 5, 7, 8, 9]
    });
    assert_eq!(cluster.drain(1, 0), [nth(2, 0..2), nth(1, [4, 5, 7, 8, 9])].concat());
}

#[test]
fn read_committed_waits_for_the_marker_and_no_level_delivers_it() {
    let cases = [("read_committed", true, 0..2), ("read_committed", false, 1..2), ("read_uncommitted", false, 0..2)];
    for (level, commits, expected) in cases {
        let mut cluster = alone(&[]);
        cluster.configure_group(&[("share.isolation.level", level)]);
        let (producer, worker) = (init_producer(&mut cluster, "id", 60_000).0, cluster.worker(1, 0));
        assert_eq!(cluster.finish(cluster.begin_transaction(1, "id", producer)), Ok(0));
        cluster.produce_batch(1, 0, 1);
        let waiting = cluster.begin_take(&worker, 10, 20_000);
        cluster.pass(SECOND);
        assert_eq!(waiting.is_done(), level == "read_uncommitted");
        let end = requests::end_txn("id", producer.id.0, producer.epoch, commits);
        assert_eq!(cluster.ask(1, end, 5).error_code, 0);
        cluster.pass(SECOND);
        let part = waiting.take().expect("the marker wakes the fetch");
        assert_eq!(Vec::from_iter(acquired(&part)), nth(1, expected.clone()));
        assert_eq!(cluster.ack(&worker, expected, Accept), Ok(()));
        assert_eq!((cluster.drain(1, 0), cluster.progress(0)), (vec![], Ok((3, 0))));
    }
}

#[test]
fn the_start_follows_the_log_and_a_deleted_record_can_still_be_acknowledged() {
    let mut cluster = alone(&[]);
    cluster.produce_batch(1, 0, 10);
    let worker = holding(&mut cluster, 1, 0..4);
    assert_eq!(cluster.delete_records(1, 0, 7), Ok(7));
    assert_eq!(cluster.take(&worker, 1), Ok(nth(1, [7])));
    assert_eq!(cluster.ack(&worker, [0, 1, 7], Accept), Ok(()));
    assert_eq!(cluster.ack(&worker, 2..4, Release), Ok(()));
    assert_eq!((cluster.drain(1, 0), cluster.progress(0)), (nth(1, 8..10), Ok((10, 0))));
}

#[test]
fn the_progress_belongs_to_the_topics_id_and_comes_back_with_it() {
    let mut cluster = alone(&[]);
    cluster.produce_batch(1, 0, 6);
    let worker = holding(&mut cluster, 1, 0..4);
    assert_eq!(cluster.ack(&worker, [0, 1, 3], Accept), Ok(()));
    let id = delete(&mut cluster);
    assert!(cluster.take(&worker, 1).is_err());
    cluster.create_topic(1, &[1], &[]);
    cluster.produce_batch(1, 0, 5);
    cluster.join(0);
    assert_eq!(cluster.drain(1, 0), nth(1, 0..5));
    delete(&mut cluster);
    cluster.restart_with(1, &[]);
    undelete(&mut cluster, id);
    cluster.join(0);
    assert_eq!(cluster.drain(1, 0), nth(1, [2, 4, 5]));
}

#[test]
fn the_progress_of_an_empty_group_does_not_expire() {
    let mut cluster = alone(&[]);
    cluster.produce_batch(1, 0, 3);
    assert_eq!(cluster.drain(1, 0), nth(1, 0..3));
    cluster.restart_with(1, &[("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "1000")]);
    cluster.pass(150 * SECOND);
    assert_eq!(cluster.progress(0), Ok((3, 0)));
}

#[test]
fn reads_of_a_damaged_segment_count_no_delivery() {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.settings.push(ONE_COORDINATOR));
    cluster.create_topic(1, &[1, 2], &[SMALL_SEGMENTS]);
    cluster.fill(1, 0..10);
    cluster.pass(5 * SECOND);
    cluster.crash(1, Crash::Power);
    let oldest = Path::new("/data/partitions/topic-0/00000000000000000000.log");
    let mut bytes = cluster.disk(1).file_bytes(oldest).expect("it exists");
    bytes[1_500] ^= 1;
    cluster.disk(1).set_file_bytes(oldest, &bytes);
    cluster.start(1);
    cluster.until_ready(&[1]);
    cluster.elect(0, 1);
    join_at_earliest(&mut cluster);
    // The fetch finds the damaged batch in its second read. Another broker then leads until the log is repaired.
    let worker = cluster.worker(1, 0);
    assert_eq!(cluster.take(&worker, 10), Ok(nth(1, [0])));
    cluster.until_led(2, 0);
    assert_eq!(cluster.drain(1, 0), nth(1, 0..10));
}

/// Of ten records, nine are only in the store.
pub(super) fn tiered() -> Cluster {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[]);
    cluster.fill(1, 0..10);
    cluster.until_evicted(9);
    join_at_earliest(&mut cluster);
    cluster
}

#[test]
fn fetches_lock_nothing_while_the_store_does_not_answer() {
    for faults in [Faults { is_frozen: true, ..Faults::default() }, Faults { is_down: true, ..Faults::default() }] {
        let mut cluster = tiered();
        cluster.world.store.set_faults(faults);
        for _ in 0..6 {
            let (worker, sent_ns) = (cluster.worker(1, 0), cluster.now_ns());
            assert_eq!(cluster.take(&worker, 10).unwrap_or_default(), []);
            assert!(cluster.now_ns() - sent_ns < 2 * SECOND);
        }
        cluster.world.store.set_faults(Faults::default());
        assert_eq!(cluster.drain(1, 0), nth(1, 0..10));
    }
}

#[test]
fn a_lost_record_stops_the_group_until_the_loss_is_accepted() {
    let mut cluster = tiered();
    let key = cluster.objects().into_iter().find(|key| key.contains("/6-") && key.contains(".upload/0"));
    cluster.world.store.spoil(&key.expect("it is uploaded"), Spoilt::ForNow, 1000);
    let worker = cluster.worker(1, 0);
    assert_eq!(Vec::from_iter((0..8).flat_map(|_| cluster.take(&worker, 10).unwrap_or_default())), nth(1, 0..3));
    assert_eq!(cluster.ack(&worker, 0..3, Accept), Ok(()));
    cluster.until("the loss is reported", |it| it.metrics(1).expect("it runs").shards[0].offsets_lost.get() == 1);
    cluster.configure(&[("accepted.loss", "0:0-8")]);
    assert_eq!(cluster.drain(1, 0), nth(1, 4..10));
}
