//! Objects that the store has lost or damaged.

use remote_store::sim::{Faults, Spoilt};

use super::{restart, set_store_down, with_uploads};
use crate::script::Cluster;
use crate::world::SECOND;

/// Ways for [`spoil`].
const MISSING: u64 = 0;
const FLIPPED: u64 = 1000;
const CUT_OFF: u64 = 2;

/// Spoils the objects whose keys have all of `parts`, until they are put back.
fn spoil(cluster: &Cluster, parts: &[&str], way: u64) {
    let keys = Vec::from_iter(cluster.objects().into_iter().filter(|key| parts.iter().all(|part| key.contains(part))));
    assert!(!keys.is_empty(), "{parts:?}");
    keys.iter().for_each(|key| cluster.world.store.spoil(key, Spoilt::ForNow, way));
}

/// Of ten records, nine are uploaded, and the disks have those from `local_start` on.
fn with_local_uploads(replicas: &[i32], local_bytes: &str, local_start: i64) -> Cluster {
    let mut cluster = Cluster::tiered(replicas.len(), 1, replicas, &[("local.retention.bytes", local_bytes)]);
    cluster.fill(1, 0..10);
    cluster.until("all is uploaded", |it| (it.tier().local_start_offset, it.tier().end_offset) == (local_start, 9));
    cluster
}

#[track_caller]
fn until_lost(cluster: &mut Cluster, offsets: i64) {
    cluster.until("the loss is reported", |it| it.metrics(1).expect("it runs").shards[0].offsets_lost.get() == offsets);
}

#[test]
fn local_retention_waits_until_a_flaw_is_mended() {
    for (part, way) in [("/", MISSING), (".upload/0", FLIPPED), (".upload/0", CUT_OFF), ("/index", MISSING)] {
        let mut cluster = with_local_uploads(&[1], "-2", 0);
        spoil(&cluster, &[part], way);
        cluster.configure(&[("local.retention.bytes", "1")]);
        cluster.until_evicted(9);
        cluster.shorten_deletion_delay();
        cluster.until_swept();
        restart(&mut cluster, 1);
        cluster.assert_has(1, 0..10);
    }
}

#[test]
fn a_new_leader_mends_what_the_scrubber_of_the_old_one_has_found() {
    let mut cluster = with_local_uploads(&[1, 2, 3], "-2", 0);
    cluster.world.store.set_faults(Faults { refused_suffix: Some("/0"), ..Faults::default() });
    spoil(&cluster, &["/6-", ".upload/0"], FLIPPED);
    cluster.shorten_deletion_delay();
    cluster.until("the flaw is recorded", |it| it.tier().holds_local_records());
    cluster.alter(crate::client::reconfigure::ALL_BROKERS, &[("remote.log.delete.delay.ms", "86400000")]);
    cluster.elect(0, 2);
    set_store_down(&cluster, false);
    cluster.until("the flaw is mended", |it| it.tier().flaws.is_empty());
    assert_eq!(cluster.partition_metrics(2, 0).expect("it is open").tier.mended.get(), 1);
}

#[test]
fn an_accepted_loss_gives_up_only_the_damaged_block() {
    let mut cluster = with_uploads(1, &[1], &[]);
    spoil(&cluster, &["/6-", ".upload/0"], FLIPPED);
    assert_ne!(cluster.fetch(1, &[3])[0].error_code, 0);
    until_lost(&mut cluster, 1);
    restart(&mut cluster, 1);
    until_lost(&mut cluster, 1);
    cluster.fill(1, 10..13);
    cluster.until_evicted(12);
    cluster.configure(&[("accepted.loss", "0:0-8")]);
    until_lost(&mut cluster, 0);
    assert_eq!(cluster.consume(1, 0), Vec::from_iter((0..13).filter(|offset| *offset != 3)));
}

#[test]
fn a_loss_is_found_without_a_consumer_and_ends_when_the_objects_are_put_back() {
    let mut cluster = with_uploads(1, &[1], &[]);
    spoil(&cluster, &[".upload/0"], MISSING);
    cluster.shorten_deletion_delay();
    until_lost(&mut cluster, 9);
    cluster.world.store.put_back();
    until_lost(&mut cluster, 0);
    cluster.assert_has(1, 0..10);
}

#[test]
fn an_emptied_folder_costs_only_the_records_that_no_disk_has() {
    let mut cluster = with_local_uploads(&[1], "6000", 3);
    spoil(&cluster, &["/"], MISSING);
    cluster.configure(&[("local.retention.bytes", "1")]);
    until_lost(&mut cluster, 3);
    cluster.until("the other records are safe", |it| it.tier().local_start_offset == 9);
    cluster.configure(&[("accepted.loss", "0:0-2")]);
    cluster.until("the flaws are mended", |it| it.tier().flaws.is_empty());
    cluster.until_evicted(9);
    assert_eq!(cluster.consume(1, 0), Vec::from_iter(3..10));
}

#[test]
fn a_store_that_is_down_proves_no_loss_and_no_upload() {
    let mut cluster = with_local_uploads(&[1], "-2", 0);
    set_store_down(&cluster, true);
    cluster.shorten_deletion_delay();
    cluster.configure(&[("local.retention.bytes", "1")]);
    let before = cluster.tier();
    cluster.pass(15 * SECOND);
    assert_eq!((cluster.tier(), cluster.image().store().map(|it| it.strangers.len())), (before, Some(0)));
}

#[test]
fn a_failed_part_does_not_restart_its_upload() {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[("internal.segment.bytes", "13000")]);
    cluster.world.store.set_faults(Faults { refused_suffix: Some(".upload/3"), ..Faults::default() });
    cluster.fill(1, 0..13);
    cluster
        .until("the part has failed often", |it| it.partition_metrics(1, 0).is_some_and(|it| it.tier.errors.get() > 4));
    set_store_down(&cluster, false);
    cluster.until_evicted(12);
    assert_eq!(cluster.objects().iter().filter(|key| key.ends_with(".upload/0")).count(), 1);
}

#[test]
fn uploads_go_on_beside_a_hole_and_the_hole_closes_when_its_objects_are_put_back() {
    let mut cluster = with_uploads(1, &[1], &[]);
    cluster.shorten_deletion_delay();
    cluster.until_swept();
    ["/6-", "/9-"].into_iter().for_each(|end| spoil(&cluster, &[end], MISSING));
    restart(&mut cluster, 1);
    until_lost(&mut cluster, 6);
    cluster.fill(1, 10..13);
    cluster.until("a new segment is uploaded", |it| it.tier().local_start_offset == 12);
    assert_eq!(cluster.fetch(1, &[0])[0].error_code, 0);
    cluster.pass(10 * SECOND);
    cluster.world.store.put_back();
    until_lost(&mut cluster, 0);
    cluster.pass(3 * SECOND);
    cluster.assert_has(1, 0..13);
}

#[test]
fn an_upload_whose_reads_always_fail_is_replaced() {
    let mut cluster = with_local_uploads(&[1], "-2", 0);
    let part = cluster.objects().into_iter().find(|key| key.ends_with(".upload/0")).expect("it is uploaded");
    cluster.world.store.set_faults(Faults { unreadable: Some(part.leak()), ..Faults::default() });
    cluster.configure(&[("local.retention.bytes", "1")]);
    cluster.until_evicted(9);
    cluster.assert_has(1, 0..10);
}

#[test]
fn a_lost_index_costs_no_record() {
    let mut cluster = with_uploads(1, &[1], &[]);
    spoil(&cluster, &["/index"], MISSING);
    cluster.shorten_deletion_delay();
    cluster.until("all are replaced", |it| it.partition_metrics(1, 0).is_some_and(|it| it.tier.mended.get() == 3));
    cluster.until_swept();
    cluster.assert_has(1, 0..10);
}

#[test]
fn an_unreadable_upload_holds_up_no_accepted_loss() {
    let mut cluster = with_uploads(1, &[1], &[]);
    cluster.world.store.set_faults(Faults { unreadable: Some("/6-"), ..Faults::default() });
    spoil(&cluster, &["/3-", ".upload/"], MISSING);
    assert_ne!(cluster.fetch(1, &[0])[0].error_code, 0);
    until_lost(&mut cluster, 3);
    cluster.configure(&[("accepted.loss", "0:0-2")]);
    until_lost(&mut cluster, 0);
}

#[test]
fn a_full_disk_drops_unchecked_uploads_only_if_the_operator_allows_it_to_delete() {
    use crate::client::reconfigure::ALL_BROKERS;
    let mut cluster = with_local_uploads(&[1], "-2", 0);
    set_store_down(&cluster, true);
    cluster.disk(1).set_capacity_bytes(Some(cluster.disk(1).used_bytes() * 4));
    cluster.alter(ALL_BROKERS, &[("log.dir.usage.max.percent", "10")]);
    cluster.pass(30 * SECOND);
    assert_eq!(cluster.tier().local_start_offset, 0);
    cluster.alter(ALL_BROKERS, &[("log.dir.usage.policy", "delete-oldest")]);
    cluster.until("the uploads leave the disk", |it| it.tier().local_start_offset > 0);
}
