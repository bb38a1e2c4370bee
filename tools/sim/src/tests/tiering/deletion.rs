//! What leaves the disks and the store, and what stays.

use kafka_client::requests;
use records::batch::{BatchBuilder, NewRecord};

use super::{restart, set_store_down, with_uploads};
use crate::client::rpc::TIMEOUT_MS;
use crate::script::{ALL, Cluster, TOPIC};
use crate::world::{Crash, SECOND};

/// KAFKA-20732.
#[test]
fn a_new_leader_counts_uploaded_segments_once_for_retention_by_size() {
    let mut cluster = Cluster::tiered(3, 1, &[1, 2], &[("retention.bytes", "10000"), ("local.retention.bytes", "-2")]);
    for (offsets, end) in [(0..4, 3), (4..7, 6), (7..10, 9)] {
        cluster.fill(1, offsets);
        cluster.until("the segment is uploaded", |it| it.tier().end_offset == end);
    }
    cluster.elect(0, 2);
    cluster.pass(2 * SECOND);
    cluster.assert_has(2, 0..10);
    cluster.fill(2, 10..13);
    cluster.until("retention deletes", |it| it.list_offset(2, -2) != Ok(0));
    cluster.assert_has(2, 3..13);
}

#[test]
fn records_that_are_deleted_while_the_store_is_down_stay_deleted() {
    let mut cluster = with_uploads(1, &[1], &[]);
    set_store_down(&cluster, true);
    assert_eq!(cluster.delete_records(1, 0, 4), Ok(4));
    restart(&mut cluster, 1);
    assert_eq!(cluster.list_offset(1, -2), Ok(4));
    set_store_down(&cluster, false);
    cluster.fill(1, 10..13);
    cluster.until_evicted(12);
    cluster.assert_has(1, 4..13);
}

/// Redpanda 26052.
#[test]
fn uploads_go_on_after_a_trim_inside_a_segment_and_a_batch() {
    let mut cluster = with_uploads(1, &[1], &[]);
    let batch = cluster.begin_produce(1, 0, &[b"10", b"11"], ALL);
    assert_eq!(cluster.finish(batch), Ok(10));
    assert_eq!(cluster.delete_records(1, 0, 11), Ok(11));
    cluster.fill(1, 12..15);
    cluster.until_evicted(14);
    cluster.assert_has(1, 11..15);
}

/// Redpanda 8945 and KAFKA-16511.
#[test]
fn expired_objects_leave_the_store_and_uploads_go_on() {
    let mut cluster = with_uploads(1, &[1], &[]);
    cluster.shorten_deletion_delay();
    cluster.configure(&[("retention.ms", "1000")]);
    cluster.until("all has expired", |it| it.tier().start_offset == 10 && it.objects().is_empty());
    cluster.configure(&[("retention.ms", "-1")]);
    cluster.fill(1, 10..14);
    cluster.until_evicted(13);
    cluster.assert_has(1, 10..14);
}

/// Redpanda 6683.
#[test]
fn the_objects_of_a_deleted_topic_go_although_the_store_was_down_and_the_broker_has_restarted() {
    let mut cluster = with_uploads(1, &[1], &[]);
    cluster.shorten_deletion_delay();
    set_store_down(&cluster, true);
    let request = requests::delete_topic(TOPIC);
    assert_eq!(cluster.ask(1, request.with_timeout_ms(TIMEOUT_MS), 4).responses[0].error_code, 0);
    cluster.until("the topic is purged", |it| it.image().purged_tiers().count() == 1);
    cluster.pass(3 * SECOND);
    cluster.crash(1, Crash::Power);
    cluster.start(1);
    cluster.until_ready(&[1]);
    set_store_down(&cluster, false);
    cluster.until("the folder is forgotten", |it| it.image().purged_tiers().count() == 0);
    assert_eq!(cluster.objects(), [""; 0]);
}

#[test]
fn a_copy_reports_the_inherited_objects_of_a_deleted_topic_until_they_are_gone() {
    let mut cluster = with_uploads(1, &[1], &[]);
    cluster.crash(1, Crash::Power);
    cluster.restore(1, &cluster.copy(1));
    cluster.start(1);
    cluster.until_led(1, 0);
    cluster.shorten_deletion_delay();
    let originals = cluster.objects();
    let request = requests::delete_topic(TOPIC);
    assert_eq!(cluster.ask(1, request.with_timeout_ms(TIMEOUT_MS), 4).responses[0].error_code, 0);
    let reports = |it: &mut Cluster| it.metrics(1).is_some_and(|it| it.shards[0].inherited_leftovers.get().is_some());
    cluster.until("the objects are reported", reports);
    cluster.crash(1, Crash::Power);
    cluster.start(1);
    cluster.until_ready(&[1]);
    cluster.until("they are reported again", reports);

    let requests = cluster.world.store.requests();
    cluster.pass(5 * SECOND);
    assert!(cluster.world.store.requests() - requests <= 10, "the purge is repeated");
    assert_eq!(cluster.objects(), originals);
    originals.iter().for_each(|key| _ = cluster.world.store.set_object(key, None));
    cluster.until("the folder is forgotten", |it| it.image().purged_tiers().count() == 0 && !reports(it));
}

/// KAFKA-20609.
#[test]
fn a_timestamp_in_the_future_keeps_no_uploaded_segment_on_the_disk() {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[("local.retention.bytes", "-2"), ("local.retention.ms", "1000")]);
    let future_ms = cluster.world.latest_wall_ms() + 1_800_000;
    let batch = cluster.begin_batch(1, 0, BatchBuilder::new(future_ms).with(NewRecord::value(b"0")), ALL);
    assert_eq!(cluster.finish(batch), Ok(0));
    cluster.fill(1, 1..5);
    cluster.until_evicted(4);
    assert_eq!(cluster.list_offset(1, future_ms), Ok(0));
    cluster.assert_has(1, 0..5);
}
