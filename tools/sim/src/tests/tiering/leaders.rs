//! Restarts, moves and elections.

use kafka_protocol::ResponseError::KafkaStorageError;
use remote_store::sim::Faults;

use super::{restart, set_store_down, with_uploads};
use crate::replicas::METADATA_DIR;
use crate::script::{Cluster, LEADER};
use crate::world::{Crash, SECOND};

/// KAFKA-15351.
#[test]
fn the_last_replica_keeps_its_start_in_a_restart_and_only_asks_for_the_stores_id_and_signs() {
    let mut cluster = with_uploads(1, &[1], &[]);
    let requests = cluster.world.store.requests();
    restart(&mut cluster, 1);
    assert_eq!([-2, -4, -5].map(|query| cluster.list_offset(1, query)), [Ok(0), Ok(9), Ok(8)]);
    cluster.pass(5 * SECOND);
    assert_eq!(cluster.world.store.requests(), requests + 2);
    cluster.assert_has(1, 0..10);
}

/// Redpanda 8959.
#[test]
fn an_upload_without_a_manifest_is_repeated_after_a_crash_although_no_record_follows() {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[]);
    cluster.world.store.set_faults(Faults { refused_suffix: Some(".manifest"), ..Faults::default() });
    cluster.fill(1, 0..4);
    cluster.until("the upload is stored", |it| it.objects().iter().any(|key| key.ends_with("/index")));
    restart(&mut cluster, 1);
    assert_eq!(cluster.tier().end_offset, 0);
    set_store_down(&cluster, false);
    cluster.until_evicted(3);
    cluster.shorten_deletion_delay();
    cluster.until_swept();
    cluster.assert_has(1, 0..4);
}

/// KAFKA-16105.
#[test]
fn a_move_copies_only_the_local_records_and_needs_no_store() {
    let mut cluster = with_uploads(3, &[1], &[]);
    set_store_down(&cluster, true);
    cluster.move_to(2);
    assert_eq!(Vec::from_iter(cluster.log(2, 0).records.into_keys()), [9]);
    cluster.fill(2, 10..13);
    assert_eq!(cluster.consume(2, 9), [9, 10, 11, 12]);
}

/// Issue 663 of Aiven's plugin.
#[test]
fn a_lagging_consumer_is_not_out_of_range_after_a_move() {
    let mut cluster = with_uploads(3, &[1], &[]);
    set_store_down(&cluster, true);
    cluster.move_to(2);
    assert_eq!(cluster.fetch(2, &[1])[0].error_code, KafkaStorageError.code());
    set_store_down(&cluster, false);
    cluster.until("the broker tries the store again", |it| it.fetch(2, &[1])[0].error_code == 0);
    cluster.assert_has(2, 0..10);
}

#[test]
fn a_new_replica_recognises_the_retry_of_an_evicted_batch_even_after_a_power_cut() {
    let mut cluster = Cluster::tiered(3, 1, &[1], &[]);
    assert_eq!(cluster.produce_in_sequence(1, 7, 0), Ok(0));
    cluster.fill(1, 1..5);
    cluster.until_evicted(4);
    cluster.move_to(2);
    restart(&mut cluster, 2);
    assert_eq!(cluster.produce_in_sequence(2, 7, 0), Ok(0));
}

#[test]
fn an_unclean_leader_with_other_records_at_the_uploaded_offsets_continues_the_tier() {
    let mut cluster = Cluster::tiered(3, 1, &[1, 2], &[("min.insync.replicas", "1")]);
    cluster.fill(1, 0..1);
    cluster.cut(1, 2);
    let unreplicated = cluster.begin_produce(1, 0, &[&b"other"[..]; 20], LEADER);
    assert_eq!(cluster.finish(unreplicated), Ok(1));
    cluster.until("the records are flushed", |it| it.log(1, 0).end_offset == 21);
    cluster.crash(1, Crash::Power);
    cluster.until_led(2, 0);
    cluster.fill(2, 1..10);
    cluster.until_evicted(9);
    cluster.configure(&[("unclean.leader.election.enable", "true")]);
    cluster.crash(2, Crash::Kill);
    cluster.heal();
    cluster.start(1);
    cluster.until_led(1, 0);
    cluster.fill(1, 9..13);
    cluster.until_evicted(12);
    cluster.start(2);
    cluster.elect(0, 2);
    cluster.assert_has(2, 0..13);
}

#[test]
fn recovered_metadata_whose_tier_ends_below_the_log_finds_the_later_uploads() {
    let mut cluster = with_uploads(3, &[1], &[]);
    let older = cluster.copy(1).into_iter().filter(|(path, _)| path.starts_with(METADATA_DIR));
    cluster.fill(1, 10..19);
    cluster.until_evicted(18);
    cluster.brokers().into_iter().for_each(|broker| cluster.crash(broker, Crash::Power));
    let logs = cluster.copy(1).into_iter().filter(|(path, _)| !path.starts_with(METADATA_DIR));
    cluster.restore(1, &logs.chain(older).collect());
    cluster.recover_metadata(1, &[2, 3]);
    set_store_down(&cluster, true);
    cluster.start(1);
    cluster.until_led(1, 0);
    cluster.pass(SECOND);
    assert_eq!((cluster.tier().start_offset, cluster.tier().end_offset), (0, 9));
    set_store_down(&cluster, false);
    cluster.fill(1, 19..22);
    cluster.until_evicted(21);
    cluster.shorten_deletion_delay();
    cluster.configure(&[("remote.log.delete.inherited", "true")]);
    cluster.until_swept();
    cluster.assert_has(1, 0..22);
}

#[test]
fn a_leader_without_its_follower_still_tells_the_end_after_tiering_is_switched_on() {
    let mut cluster =
        Cluster::tiered(3, 1, &[1, 2], &[("remote.storage.enable", "false"), ("min.insync.replicas", "2")]);
    cluster.fill(1, 0..2);
    cluster.crash(2, Crash::Kill);
    cluster.until("the follower is out", |it| it.isr(0) == [1]);
    assert_eq!(cluster.produce(1, 0, b"uncommitted", LEADER), Ok(2));
    cluster.configure(&[("remote.storage.enable", "true")]);
    cluster.pass(SECOND);
    assert_eq!(cluster.list_offset(1, -1), Ok(2));
}
