//! What consumers get from both tiers.

use kafka_client::requests::{self, text};
use model::transaction::Producer;
use model::{BrokerId, ProducerId};
use records::batch::{BatchBuilder, NewRecord};
use remote_store::sim::Faults;

use super::restart;
use crate::process::WITH_STORE;
use crate::script::{ALL, Cluster, TOPIC};
use crate::world::{Crash, MS, SECOND};

/// Redpanda 7819.
#[test]
fn an_aborted_record_stays_hidden_whichever_tier_has_its_marker() {
    const ID: &str = "shop";
    let mut cluster = Cluster::tiered(1, 1, &[1], &[]);
    let mut producer = Producer { id: ProducerId(-1), epoch: -1 };
    cluster.until("the producer has an id", |it| {
        it.ask(1, requests::find_transaction_coordinator(ID), 3);
        let answer = it.ask(1, requests::init_transactional_producer(ID, 60_000), 4);
        producer = Producer { id: ProducerId(answer.producer_id.0), epoch: answer.producer_epoch };
        answer.error_code == 0
    });
    let begun = cluster.begin_transaction(1, ID, producer);
    assert_eq!(cluster.finish(begun), Ok(0));
    cluster.fill(1, 1..5);
    cluster.pass(SECOND);
    assert_eq!(cluster.tier().end_offset, 0, "an open transaction is not uploaded");
    assert!(cluster.partition_metrics(1, 0).expect("it is open").tier.backlog.get() > 3000);
    let abort = requests::end_txn(ID, producer.id.0, producer.epoch, false);
    assert_eq!(cluster.ask(1, abort, 5).error_code, 0);
    cluster.until_evicted(4);
    restart(&mut cluster, 1);
    assert_eq!(cluster.consume(1, 0), [1, 2, 3, 4]);
    cluster.fill(1, 6..9);
    cluster.until_evicted(8);
    assert_eq!(cluster.consume(1, 0), [1, 2, 3, 4, 6, 7, 8]);
}

/// KAFKA-15388. Each record is larger than the memory for blocks, but must not evict the emptied block before it.
#[test]
fn a_consumer_passes_the_offsets_that_compaction_has_removed_at_the_end_of_an_upload() {
    let compacted = [
        ("remote.storage.enable", "false"),
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "200000"),
    ];
    let mut cluster = Cluster::tiered(1, 1, &[1], &compacted);
    for (offset, key) in (0..).zip(b"abcdcdefeg".chunks(1)) {
        let value = format!("{offset:<60000}");
        let record = NewRecord { key: Some(key), ..NewRecord::value(value.as_bytes()) };
        let batch = cluster.begin_batch(1, 0, BatchBuilder::new(cluster.world.latest_wall_ms()).with(record), ALL);
        assert_eq!(cluster.finish(batch), Ok(offset));
    }
    let kept = [0, 1, 4, 5, 7, 8, 9];
    cluster.until("the log is compacted", |it| {
        it.pass(500 * MS);
        it.consume(1, 0) == kept
    });
    cluster.configure(&[("cleanup.policy", "delete"), ("remote.storage.enable", "true")]);
    cluster.until_evicted(9);
    for due in 0..10 {
        assert_eq!(cluster.consume(1, due), kept[kept.partition_point(|offset| *offset < due)..]);
    }
}

/// KAFKA-19763.
#[test]
fn a_fetch_with_a_remote_and_a_local_partition_neither_waits_nor_keeps_memory() {
    let mut cluster = Cluster::tiered(1, 2, &[1], &[]);
    cluster.fill(1, 0..10);
    cluster.produce_batch(1, 1, 1);
    cluster.until_evicted(9);
    let mut fetch_often = |is_frozen| {
        cluster.world.store.set_faults(Faults { is_frozen, ..Faults::default() });
        for offset in (0..9).cycle().take(27) {
            let began_ns = cluster.now_ns();
            assert!(cluster.fetch(1, &[offset, 0])[1].records.as_ref().is_some_and(|records| !records.is_empty()));
            assert!(cluster.now_ns() - began_ns < 50 * MS);
        }
        cluster.pass(8 * SECOND);
        cluster.metrics(1).expect("it runs").shards[0].tier_memory.get()
    };
    // The downloads of the first round are still failing in the second.
    let [.., first, _, second] = [true, false, false, false, true, false].map(&mut fetch_often);
    assert!(0 < first && second <= first, "{first} bytes, and then {second}");
    cluster.assert_has(1, 0..10);
}

#[test]
fn a_consumer_of_the_history_needs_fewer_requests_than_blocks() {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[("internal.segment.bytes", "13000")]);
    // Each record is a block.
    cluster.fill(1, 0..25);
    cluster.until_evicted(24);
    let before = cluster.world.store.requests();
    cluster.assert_has(1, 0..25);
    let requests = cluster.world.store.requests() - before;
    assert!(requests < 24, "{requests} requests");
}

#[test]
fn under_a_rate_limit_a_fetch_does_not_queue_behind_read_aheads() {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[]);
    cluster.fill(1, 0..24);
    cluster.until_evicted(21);
    cluster.alter(crate::client::reconfigure::ALL_BROKERS, &[("remote.log.manager.fetch.max.bytes.per.second", "300")]);
    // Each block takes a third of a fetch's time.
    for offset in [0, 20, 12] {
        assert!(cluster.fetch(1, &[offset])[0].records.as_ref().is_some_and(|it| !it.is_empty()), "at {offset}");
    }
}

/// Returns the leader, and a follower that serves consumers but gets no more metadata.
fn with_outdated_follower(is_tiered: &str) -> (Cluster, i32, i32) {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| {
        broker.rack = Some(format!("rack-{}", broker.number));
        broker.settings.extend([
            WITH_STORE,
            ("remote.log.manager.task.interval.ms", "100"),
            ("follower.read.policy", "unsafe"),
            // The follower stays in sync while it gets no metadata.
            ("broker.session.timeout.ms", "60000"),
        ]);
    });
    cluster.until("all brokers have declared their store", |it| {
        it.brokers().into_iter().all(|broker| it.image().declared_settings(BrokerId(broker)).is_some())
    });
    let [controller, leader, follower] = cluster.controller_and_others();
    let configs =
        [("remote.storage.enable", is_tiered), ("internal.segment.bytes", "4000"), ("local.retention.bytes", "1")];
    cluster.create_topic(1, &[leader, follower], &configs);
    cluster.cut(controller, follower);
    cluster.fill(leader, 0..8);
    (cluster, leader, follower)
}

#[test]
fn a_follower_that_has_not_learnt_that_its_topic_is_tiered_drops_no_record() {
    let (mut cluster, leader, follower) = with_outdated_follower("false");
    cluster.configure(&[("remote.storage.enable", "true")]);
    cluster.pass(30 * SECOND);
    cluster.until("the leader has dropped records", |it| it.log(leader, 0).start_offset > 0);
    cluster.pass(3 * SECOND);
    assert_eq!(cluster.offsets(follower, 0).map(|[start, ..]| start), Some(0));
}

#[test]
fn partitions_can_change_in_the_request_that_makes_their_topic_tiered() {
    let (mut cluster, _, follower) = with_outdated_follower("false");
    cluster.configure(&[("min.insync.replicas", "2")]);
    cluster.heal();
    cluster.crash(follower, Crash::Kill);
    cluster.pass(10 * SECOND);
    cluster.until("the follower is out of sync", |it| it.isr(0).len() == 1);
    let before = cluster.partition(0).partition_epoch.0;
    cluster.configure(&[("remote.storage.enable", "true"), ("min.insync.replicas", "1")]);
    cluster.until("both changes are applied", |it| it.partition(0).partition_epoch.0 == before + 2);
}

#[test]
fn a_follower_that_has_not_learnt_of_the_uploads_calls_no_record_deleted() {
    let (mut cluster, _, follower) = with_outdated_follower("true");
    // The first upload takes longer than one wait allows.
    cluster.pass(10 * SECOND);
    cluster
        .until("the follower has dropped records", |it| it.offsets(follower, 0).is_some_and(|[start, ..]| start > 0));
    let request = requests::fetch(TOPIC, 0, 7, 10_000).with_rack_id(text(&format!("rack-{follower}")));
    let part = cluster.ask(follower, request, 11).responses.remove(0).partitions.remove(0);
    assert_eq!((part.error_code, part.log_start_offset), (0, 0));
}

#[test]
fn a_search_by_time_for_an_uploaded_local_record_needs_no_store() {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[("local.retention.bytes", "6000")]);
    cluster.fill(1, 0..7);
    cluster.pass(SECOND);
    let wanted_ms = cluster.world.latest_wall_ms() - 500;
    cluster.fill(1, 7..10);
    cluster.until("all is uploaded", |it| (it.tier().local_start_offset, it.tier().end_offset) == (3, 9));
    super::set_store_down(&cluster, true);
    restart(&mut cluster, 1);
    assert_eq!(cluster.list_offset(1, wanted_ms), Ok(7));
    assert!(cluster.list_offset(1, 1).is_err());
}
