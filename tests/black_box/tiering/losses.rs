//! What operators see of a lost or damaged upload, and how they go on without it.

use std::fs;

use super::*;
use crate::restore_topic::{assert_refused, restore, start};
use crate::support::manual::Manual;
use crate::support::store::Store;

/// A broker with three uploads of ten records, which only the store has, and with five local records.
fn with_history(store: &Store, settings: &[&str]) -> Broker {
    let broker = Broker::start_with(store.attach(prompt(settings)));
    load::create_topic(&broker.bootstrap(), "t", 1, &TIERED);
    fill(&broker, "t", 35);
    await_local_start(&broker, "t", 30);
    broker
}

/// Waits until the commands report the offsets 10 to 19 as lost, and gives them up.
fn accept_loss_of_second_upload(broker: &Broker) {
    let manual = Manual::open(&broker.bootstrap());
    let chronik = |line: &str| manual.shell(&format!("chronik {line} -b $BROKERS"));
    let listed = eventually(LIMIT, "the loss is listed", || {
        Some(chronik("partition list")).filter(|it| it.stdout.contains("lost-offsets"))
    });
    assert!(!listed.status.success() && listed.stdout.contains("t-0: offsets 10-19 "), "{}", listed.stdout);
    assert!(!chronik("health").status.success());
    assert_eq!(manual.json("health")["lost_offsets"], 1);
    assert!(chronik("partition accept-loss t-0 10-20").stderr.contains("no broker reports all"));
    let accepted = chronik("partition accept-loss t-0 10-19 --yes");
    assert!(accepted.status.success(), "{}{}", accepted.stdout, accepted.stderr);
    eventually(LIMIT, "the cluster is healthy", || chronik("health").status.success().then_some(()));
}

#[test]
fn a_damaged_upload_is_reported_without_a_consumer_and_costs_only_its_records() {
    let store = Store::directory();
    let broker =
        with_history(&store, &["remote.log.delete.delay.ms=200", "remote.log.scrub.bytes.per.second=50000000"]);
    let part = store.part_file(20);
    fs::write(&part, vec![0; fs::read(&part).unwrap().len()]).unwrap();
    accept_loss_of_second_upload(&broker);
    assert_eq!(committed_offsets(&broker.bootstrap(), "t", 0), Vec::from_iter((0..10).chain(20..35)));
}

#[test]
fn a_restore_does_without_a_missing_object_only_if_it_is_told_to() {
    let store = Store::directory();
    drop(with_history(&store, &[]));
    fs::remove_file(store.part_file(20)).unwrap();
    let broker = start(&store);
    assert_refused(&broker, "t --yes", "--allow-missing");
    let said = restore(&broker, "t --allow-missing --yes").unwrap();
    assert!(said.contains("Partition 0 lacks objects"), "{said}");
    accept_loss_of_second_upload(&broker);
    assert_eq!(committed_offsets(&broker.bootstrap(), "t", 0), Vec::from_iter((0..10).chain(20..30)));
}
