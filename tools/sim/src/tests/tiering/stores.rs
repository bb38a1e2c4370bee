//! Brokers with the wrong store, a store that moves, and copies of a cluster.

use std::time::Duration;

use bytes::Bytes;
use extensions::RESTORE_TAG;
use metadata::image::{DELETE_INHERITED, deletes_inherited};
use model::kafka_id;
use remote_store::sim::Faults;
use tier::identity;

use super::{restart, with_uploads};
use crate::client::rpc;
use crate::script::{Cluster, TOPIC};
use crate::world::{Crash, MS, SECOND};

const NONE: &[(&str, &str)] = &[("remote-storage", "")];
const MISTYPED: &[(&str, &str)] = &[("remote-storage", "file:///mistyped")];
/// Another URL for the same objects.
const MOVED: &[(&str, &str)] = &[("remote-storage", "file:///simulated-copy")];

fn has_wrong_store(cluster: &Cluster, broker: i32) -> bool {
    cluster.metrics(broker).is_some_and(|it| it.shards[0].wrong_store.get().is_some())
}

#[test]
fn a_broker_without_the_store_hands_its_tiered_partitions_over_and_stops_no_other() {
    for settings in [NONE, MISTYPED] {
        let mut cluster = with_uploads(3, &[1, 2, 3], &[]);
        cluster.restart_with(2, settings);
        cluster.until("the broker is back", |it| has_wrong_store(it, 2) && it.isr(0).len() == 3);
        cluster.crash(1, Crash::Kill);
        cluster.until_led(3, 0);
        cluster.fill(3, 10..13);
        cluster.until_evicted(12);
        cluster.assert_has(3, 0..13);
        cluster.start(1);
        cluster.restart_with(2, &[]);
        cluster.elect(0, 2);
        cluster.assert_has(2, 0..13);
    }
}

#[test]
fn the_only_broker_uploads_nothing_to_a_mistyped_store_and_declares_no_loss() {
    let mut cluster = with_uploads(1, &[1], &[]);
    cluster.restart_with(1, MISTYPED);
    cluster.fill(1, 10..13);
    assert_ne!(cluster.fetch(1, &[0])[0].error_code, 0);
    cluster.pass(3 * SECOND);
    assert!(has_wrong_store(&cluster, 1));
    assert_eq!((cluster.tier().end_offset, cluster.metrics(1).expect("it runs").shards[0].offsets_lost.get()), (9, 0));
    cluster.restart_with(1, MOVED);
    cluster.until_evicted(12);
    cluster.assert_has(1, 0..13);
}

#[test]
fn a_copy_of_the_store_that_lacks_the_newest_uploads_needs_the_operators_consent() {
    let mut cluster = with_uploads(1, &[1], &[]);
    for key in cluster.objects().iter().filter(|key| key.contains("/9-")) {
        cluster.world.store.set_object(key, None);
    }
    cluster.restart_with(1, MOVED);
    cluster.until("the store is refused", |it| has_wrong_store(it, 1));
    cluster.world.store.set_object(&identity::consent_key(&cluster.image()), Some(Bytes::new()));
    cluster.until("it is accepted", |it| {
        it.image().store().is_some_and(|it| it.url == MOVED[0].1) && !has_wrong_store(it, 1)
    });
}

#[test]
fn a_backup_does_not_inherit_the_right_to_remove_objects_and_says_that_they_stay() {
    let mut cluster = with_uploads(1, &[1], &[(DELETE_INHERITED, "true")]);
    let backup = cluster.copy(1);
    cluster.fill(1, 10..13);
    cluster.until_evicted(12);
    cluster.crash(1, Crash::Power);
    let originals = cluster.objects();
    cluster.restore(1, &backup);
    cluster.start(1);
    cluster.until_led(1, 0);
    assert!(!cluster.image().topics().any(|topic| deletes_inherited(&topic.configs)));
    cluster.shorten_deletion_delay();
    cluster
        .until("a sweep has run", |it| it.partition_metrics(1, 0).is_some_and(|it| it.tier.keeps_inherited.get() > 0));
    assert_eq!(cluster.objects(), originals);
}

#[test]
fn a_loop_of_crashes_does_not_make_a_cluster_take_its_own_sign_for_that_of_a_copy() {
    let mut cluster = with_uploads(1, &[1], &[]);
    cluster.pass(60 * SECOND);
    cluster.until("there is a sign", |it| it.world.store.objects().keys().any(|key| key.contains("/signs-")));
    for _ in 0..70 {
        restart(&mut cluster, 1);
        cluster.pass(300 * MS);
    }
    cluster.fill(1, 10..13);
    cluster.until_evicted(12);
    cluster.shorten_deletion_delay();
    cluster.until_swept();
}

#[test]
fn a_restore_from_a_slow_store_is_not_taken_for_an_idle_connection() {
    let mut cluster = Cluster::tiered(1, 1, &[1], &[]);
    cluster.fill(1, 0..10);
    cluster.until_evicted(9);
    cluster.restart_with(1, &[("connections.max.idle.ms", "500")]);
    cluster.pass(5 * SECOND);
    cluster.world.store.set_faults(Faults { slow_by: Duration::from_secs(3), ..Faults::default() });
    let id = kafka_id::to_text(cluster.image().topic_by_name(TOPIC).expect("it exists").id.0);
    let mut request = rpc::create_on("restored", 1, &[1], &[]).with_validate_only(true);
    request.topics[0].unknown_tagged_fields.insert(RESTORE_TAG, id.into());
    let began_ns = cluster.now_ns();
    cluster.run(async move |console| console.connect(1).await?.ask(&request, 7).await).expect("it stays open");
    assert!(cluster.now_ns() - began_ns > SECOND);
}
