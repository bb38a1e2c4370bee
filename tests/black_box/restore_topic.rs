//! `chronik topic restore`, into a broker that has nothing but the store.

use std::fs;

use harness::requests;
use serde_json::Value;

use crate::support::broker::{Broker, Options};
use crate::support::clients::copy_folder;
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

pub(crate) fn start(store: &Store) -> Broker {
    let broker = Broker::start_with(store.attach(Options::with(&["remote.log.manager.task.interval.ms=20"])));
    await_reported(&broker);
    broker
}

/// Returns the standard output, or after a failure the standard error.
pub(crate) fn restore(broker: &Broker, words: &str) -> Result<String, String> {
    let output = Manual::open(&broker.bootstrap()).shell(&format!("chronik topic restore {words} -b $BROKERS"));
    if output.status.success() { Ok(output.stdout) } else { Err(output.stderr) }
}

#[track_caller]
pub(crate) fn assert_refused(broker: &Broker, words: &str, says: &str) {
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
    let find = |kind| store.objects().into_keys().find(|key| key.starts_with(&id.to_string()) && key.ends_with(kind));
    let manifest = eventually(LIMIT, "a segment is uploaded", || find(".head").and(find(".manifest")));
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
    assert!(said.contains("the old topic had 2500000 h"), "{said}");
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

#[test]
fn after_the_rehearsal_of_a_backup_a_restore_asks_for_the_writer_and_never_mixes_records() {
    let store = Store::directory();
    // Each record closes the segment of the one before it, which is then uploaded.
    let write = |broker: &Broker, partition, marks: &[u8]| {
        for mark in marks {
            let before = store.objects();
            let response = broker.connect().produce("orders", partition, -1, batch(&[&[*mark; 3000]]));
            assert_eq!(response.error_code, 0);
            // The test waits for the `.head` object of this very segment, because a copy of a cluster also writes heads
            // for the partitions that it adopts.
            let parts = [format!("/{partition}/"), format!(".{}-", response.base_offset), ".head".to_owned()];
            let is_its_head = |key: &String| parts.iter().all(|part| key.contains(part)) && !before.contains_key(key);
            eventually(LIMIT, "a segment is uploaded", || {
                (response.base_offset == 0 || store.objects().keys().any(is_its_head)).then_some(())
            });
        }
    };
    let mut original = start(&store);
    // The records have old timestamps, so a restart would otherwise close the last segment.
    load::create_topic(
        &original.bootstrap(),
        "orders",
        3,
        &[&CONFIGS[..], &[("segment.ms", "9000000000000")]].concat(),
    );
    write(&original, 0, b"ab");
    write(&original, 1, b"ab");
    eventually(LIMIT, "the uploads are committed", || {
        original.scrape().into_iter().find(|(name, bytes)| name.contains("topic_remote_size_bytes") && *bytes > 6000.0)
    });
    original.stop(LIMIT);
    let mut rehearsal = Broker::new(original.options.clone());
    copy_folder(&original.data_dir(), &rehearsal.data_dir(), "auto");
    original.launch();
    write(&original, 0, b"oo");
    rehearsal.launch();
    write(&rehearsal, 0, b"rrr");
    write(&rehearsal, 2, b"rr");
    drop((original, rehearsal));

    for (is_copy, expected) in [(false, ["abo", "a", ""]), (true, ["abrr", "a", "r"])] {
        let broker = start(&store);
        let listed: Value = serde_json::from_str(&restore(&broker, "--json").unwrap()).unwrap();
        let writers = listed["topics"][0]["writers"].as_array().unwrap();
        let writer = writers.iter().find(|it| it["copy_of"].is_string() == is_copy).unwrap();
        let [id, cluster_id] = ["id", "cluster_id"].map(|field| writer[field].as_str().unwrap());
        assert_refused(&broker, "orders --yes", "--from-cluster");
        assert_refused(&broker, &format!("orders --from-cluster {cluster_id} --yes"), id);
        restore(&broker, &format!("orders --from-cluster {id} --yes")).unwrap();
        let marks = |partition| {
            let records = load::read_all(&broker.bootstrap(), "orders", partition);
            String::from_iter(records.into_iter().map(|record| char::from(record.value.unwrap()[0])))
        };
        assert_eq!([0, 1, 2].map(marks), expected);
    }
}
