//! `chronik topic restore`, into a broker that has nothing but the store.

use std::fs;

use harness::requests;
use serde_json::Value;

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{self, LIMIT};
use crate::support::manual::Manual;
use crate::support::store::{Store, await_reported};
use crate::support::wire::{TOPIC, batch};

const CONFIGS: [(&str, &str); 6] = [
    ("remote.storage.enable", "true"),
    ("internal.segment.bytes", "4096"),
    ("retention.ms", "9000000000000"),
    ("max.message.bytes", "5000"),
    ("remote.log.delete.inherited", "true"),
    ("leader.replication.throttled.replicas", "0:1"),
];

fn start(store: &Store) -> Broker {
    let broker = Broker::start_with(store.attach(Options::with(&["remote.log.manager.task.interval.ms=20"])));
    await_reported(&broker);
    broker
}

/// Returns the standard output, or after a failure the standard error.
fn restore(broker: &Broker, words: &str) -> Result<String, String> {
    let output = Manual::open(&broker.bootstrap()).shell(&format!("chronik topic restore {words} -b $BROKERS"));
    if output.status.success() { Ok(output.stdout) } else { Err(output.stderr) }
}

#[track_caller]
fn assert_refused(broker: &Broker, words: &str, says: &str) {
    let why = restore(broker, words).expect_err(words);
    assert!(why.contains(says), "{why}");
}

/// Runs a broker until it has uploaded `value` to partition 1 of `orders`. Returns the topic's id and the manifest's key.
fn leave_topic(store: &Store, value: &[u8]) -> (String, String) {
    let broker = start(store);
    let mut wire = broker.connect();
    let id = wire.ask(&requests::create_topic("orders", 3, 1, &CONFIGS), 7).topics[0].topic_id;
    // The second record closes the segment of the first, and is never uploaded.
    for _ in 0..2 {
        assert_eq!(wire.produce("orders", 1, -1, batch(&[value])).error_code, 0);
    }
    let is_manifest = |key: &String| key.starts_with(&id.to_string()) && key.ends_with(".manifest");
    let manifest = eventually(LIMIT, "a segment is uploaded", || store.objects().into_keys().find(is_manifest));
    (model::kafka_id::to_text(id), manifest)
}

#[test]
fn a_topic_returns_from_the_store_alone_and_goes_on() {
    let mut store = Store::directory();
    let ((id, _), (_, other_manifest)) = (leave_topic(&store, &[1; 3000]), leave_topic(&store, &[2; 3000]));
    store.stop();
    let mut broker = start(&store);
    assert_refused(&broker, "", "mount it");
    store.start();

    assert_refused(&broker, "others --yes", "no topic others");
    assert_refused(&broker, "orders --yes", "2 topics had the name orders");
    fs::write(format!("{}/{other_manifest}", store.url().trim_start_matches("file://")), "damaged").expect("written");
    assert_refused(&broker, "orders --yes", &other_manifest);
    assert_refused(&broker, &format!("orders --id {id}"), "records of 1 of 3 partitions");
    let said = restore(&broker, &format!("orders --id {id} --as back --yes")).expect("it is restored");
    assert!(said.contains("the old topic had 9000000000000"), "{said}");
    assert_refused(&broker, &format!("orders --id {id} --yes"), "belong to the topic 'back'");
    let listed: Value = serde_json::from_str(&restore(&broker, "--json").expect("a list")).expect("JSON");
    assert_eq!(listed["topics"][0]["used_by"], "back");

    let mut wire = broker.connect();
    let configs = CONFIGS[2..].iter().map(|(name, _)| wire.config((TOPIC, "back"), name));
    assert_eq!(Vec::from_iter(configs), ["-1", "5000", "false", ""]);
    assert_eq!([0, 1, 2].map(|partition| wire.produce("back", partition, -1, batch(&[b"new"])).base_offset), [0, 1, 0]);
    broker.kill();
    broker.launch();
    let values = load::read_all(&broker.bootstrap(), "back", 1).into_iter().filter_map(|record| record.value);
    assert_eq!(Vec::from_iter(values), [&[1; 3000][..], b"new"]);
}
