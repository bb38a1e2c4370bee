//! Copies of a broker or of a store, beside their originals.

use std::process::Command;

use super::*;
use crate::restore_topic::restore;
use crate::support::manual::Manual;
use crate::support::pump::audit;
use crate::support::store::{Store, await_reported};

/// Two stopped brokers with the same files. Of their 15 records, the first ten are only in the store.
fn original_and_copy(store: &Store) -> (Broker, Broker) {
    let options = store.attach(prompt(&["remote.log.delete.delay.ms=200"]));
    let (mut original, copy) = (Broker::start_with(options.clone()), Broker::new(options));
    // The records have old timestamps, so a restart would otherwise close and upload the last segment.
    let quiet = [&TIERED[..], &[("segment.ms", "9000000000000")]].concat();
    load::create_topic(&original.bootstrap(), "t", 1, &quiet);
    fill(&original, "t", 15);
    await_local_start(&original, "t", 10);
    original.stop(LIMIT);
    let copied = Command::new("cp").arg("-aT").arg(original.data_dir()).arg(copy.data_dir()).status();
    assert!(copied.expect("cp runs").success());
    (original, copy)
}

#[test]
fn an_old_backup_reads_its_history_and_cannot_remove_the_originals_objects() {
    let store = Store::directory();
    let (mut original, mut copy) = original_and_copy(&store);
    original.launch();
    fill(&original, "t", 10);
    eventually(LIMIT, "the manifest that the backup names is removed", || {
        store.objects().keys().all(|key| !(key.contains("/10-") && key.ends_with(".manifest"))).then_some(())
    });

    copy.launch();
    audit(&copy.bootstrap(), "t", 0, 0, 15);
    assert!(Manual::open(&copy.bootstrap()).shell("chronik topic delete t --yes -b $BROKERS").status.success());
    copy.await_logged("objects of a deleted topic stay in the store");
    audit(&original.bootstrap(), "t", 0, 0, 25);
}

#[test]
fn a_moved_broker_says_how_to_remove_the_objects_of_a_deleted_topic() {
    let store = Store::directory();
    let (_original, mut moved) = original_and_copy(&store);
    moved.launch();
    let run = |command: &str| Manual::open(&moved.bootstrap()).shell(&format!("{command} -b $BROKERS"));
    let is_noticed = || run("chronik health").stdout.contains("objects of a deleted topic stay");
    assert!(run("chronik topic delete t --yes").status.success());
    eventually(LIMIT, "the health has a notice", || is_noticed().then_some(()));
    for words in ["restore t --as old", "alter old --set remote.log.delete.inherited=true", "delete old"] {
        let output = run(&format!("chronik topic {words} --yes"));
        assert!(output.status.success(), "{}", output.stderr);
    }
    eventually(LIMIT, "the objects are gone", || store.objects().keys().all(|key| !key.contains("/0/")).then_some(()));
    eventually(LIMIT, "the notice ends", || (!is_noticed()).then_some(()));
}

#[test]
fn the_inherited_objects_of_a_restored_and_deleted_topic_are_reported_after_a_restart_too() {
    let store = Store::directory();
    drop(original_and_copy(&store));
    let mut other = Broker::start_with(store.attach(prompt(&["remote.log.delete.delay.ms=200"])));
    await_reported(&other);
    restore(&other, "t --yes").expect("it is restored");
    fill(&other, "t", 15);
    eventually(LIMIT, "it has uploads of its own", || (offset(&other, "t", LATEST_TIERED) > 9).then_some(()));
    let manual = Manual::open(&other.bootstrap());
    assert!(manual.shell("chronik topic delete t --yes -b $BROKERS").status.success());
    other.await_logged("objects of a deleted topic stay in the store");
    other.stop(LIMIT);
    other.launch();
    let health = || manual.shell("chronik health -b $BROKERS").stdout;
    eventually(LIMIT, "the health has a notice", || health().find("objects of a deleted topic stay"));
}

#[test]
fn a_snapshot_of_the_device_cannot_remove_the_objects_of_a_quiet_topic() {
    let store = Store::directory();
    let (mut original, mut copy) = original_and_copy(&store);
    // A hard link keeps a file's time of birth, as a snapshot of the device does.
    let snapshot = r#"cd "$0" && find . -name 'original-*' -exec ln -f {} "$1"/{} \;"#;
    let copied = Command::new("sh").args(["-c", snapshot]).arg(original.data_dir()).arg(copy.data_dir()).status();
    assert!(copied.expect("sh runs").success());
    let before = store.signs();
    original.launch();
    eventually(LIMIT, "the original leaves a sign", || store.signs().into_iter().find(|it| !before.contains(it)));

    copy.launch();
    assert!(Manual::open(&copy.bootstrap()).shell("chronik topic delete t --yes -b $BROKERS").status.success());
    copy.await_logged("cannot remove the objects of a deleted topic: a copy of this cluster, or its original");
    let health = || Manual::open(&copy.bootstrap()).shell("chronik health -b $BROKERS").stdout;
    eventually(LIMIT, "the health names the sign", || health().contains("/signs-").then_some(()));
    audit(&original.bootstrap(), "t", 0, 0, 15);

    original.stop(LIMIT);
    store.signs().iter().for_each(|sign| std::fs::remove_file(sign).expect("it exists"));
    // The original may have stopped while it wrote a sign. That unfinished file is removed only after an hour.
    let is_unfinished = |key: &String| key.starts_with(".chronik-partial-");
    eventually(LIMIT, "the copy removes the objects", || store.objects().keys().all(is_unfinished).then_some(()));
    eventually(LIMIT, "the trouble ends", || (!health().contains("/signs-")).then_some(()));
}

fn restart_with(broker: &mut Broker, from: &Store, to: &Store) {
    broker.stop(LIMIT);
    broker.options.arguments.iter_mut().filter(|it| **it == from.url()).for_each(|it| *it = to.url());
    broker.launch();
}

#[test]
fn a_broker_with_another_store_uploads_nothing_and_a_copy_of_the_store_pauses_all_uploads() {
    let (store, other) = (Store::directory(), Store::directory());
    let mut cluster = Cluster::new(3, &store.attach(prompt(&["balance.mode=off"]))).started();
    await_reported(&cluster[1]);
    cluster[1].connect().create_topic_on("t", &NODES, &TIERED);
    fill(&cluster[1], "t", 15);
    await_local_start(&cluster[1], "t", 10);

    let copy = store.copy();
    restart_with(&mut cluster[2], &store, &copy);
    fill(&cluster[1], "t", 10);
    cluster[1].await_logged(&format!("broker 2 uses {}", copy.url()));
    assert_eq!(offset(&cluster[1], "t", LATEST_TIERED), 9);

    restart_with(&mut cluster[2], &copy, &other);
    await_local_start(&cluster[1], "t", 20);
    let health = || Manual::open(&cluster.bootstrap()).shell("chronik health -b $BROKERS").stdout;
    eventually(LIMIT, "the health names the broker", || health().find("Broker 2 does not use the cluster's store"));
    cluster.await_in_sync(&NODES);
    cluster[1].stop(LIMIT);
    assert_eq!(eventually(LIMIT, "another broker leads", || cluster.leader(3, "t", 0).filter(|it| *it != 1)), 3);
    fill(&cluster[3], "t", 10);
    await_local_start(&cluster[3], "t", 30);
    audit(&cluster[3].bootstrap(), "t", 0, 0, 35);
    assert!(other.objects().is_empty());
}

#[test]
fn a_first_upload_waits_while_a_replica_names_another_store() {
    let (store, other) = (Store::directory(), Store::directory());
    let mut cluster = Cluster::new(3, &store.attach(prompt(&[]))).started();
    await_reported(&cluster[1]);
    load::create_topic(&cluster.bootstrap(), "t", 1, &TIERED);
    let leader = cluster.await_leader("t", 0);
    let follower = leader % 3 + 1;
    restart_with(&mut cluster[follower], &store, &other);
    fill(&cluster[leader], "t", 15);
    cluster[leader].await_logged(&format!("cannot upload: broker {follower} "));
    let health = || Manual::open(&cluster.bootstrap()).shell("chronik health -b $BROKERS").stdout;
    eventually(LIMIT, "the health names the store", || health().find(&other.url()));
    assert_eq!(offset(&cluster[leader], "t", LATEST_TIERED), -1);
    restart_with(&mut cluster[follower], &other, &store);
    await_local_start(&cluster[leader], "t", 10);
}
