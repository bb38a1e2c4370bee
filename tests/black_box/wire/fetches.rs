//! Fetches that find fewer bytes than they ask for: which of them wait, what ends the wait, and how much CPU time it
//! costs.

use std::time::{Duration, Instant};

use kafka_protocol::messages::{FetchRequest, FetchResponse};

use crate::support::broker::{Broker, Options};
use crate::support::load::create_topic;
use crate::support::shared;
use crate::support::wire::{FETCH_VERSION, Wire, batch, fetch_request};

/// Enough partitions for both shards to have some.
const PARTITIONS: i32 = 8;

/// A fetch of all partitions, from the first offset.
fn fetch(topic: &str, bytes_min: i32, partition_bytes_max: i32, wait_ms: i32) -> FetchRequest {
    let fetch = fetch_request(topic, 0..PARTITIONS, 0, partition_bytes_max).with_max_bytes(1 << 20);
    fetch.with_max_wait_ms(wait_ms).with_min_bytes(bytes_min)
}

fn bytes_of(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| partition.records.as_ref()).map(bytes::Bytes::len).sum()
}

/// Appends a small batch to each partition.
fn produce_to_all(bootstrap: &str, topic: &str) {
    let mut wire = Wire::connect(bootstrap);
    for partition in 0..PARTITIONS {
        assert_eq!(wire.produce(topic, partition, -1, batch(&[b"value"])).error_code, 0);
    }
}

#[test]
fn a_fetch_below_min_bytes_waits_without_using_cpu() {
    let broker = Broker::start_with(Options::default().shards(2));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", PARTITIONS, &[]);
    produce_to_all(&bootstrap, "t");
    let mut wire = Wire::connect(&bootstrap);
    let there = i32::try_from(bytes_of(&wire.ask(&fetch("t", 1, 1 << 20, 0), FETCH_VERSION))).expect("small");
    // The fetch asks for one byte more than there is. It must wait: the broker must not count existing records twice.
    let begun = Instant::now();
    let (found, used) = broker.cpu_seconds_during(|| wire.ask(&fetch("t", there + 1, 1 << 20, 2000), FETCH_VERSION));
    assert!(begun.elapsed() >= Duration::from_secs(2));
    assert!(bytes_of(&found) > 0);
    assert!(used < 0.5, "{used} s of CPU in two seconds of waiting");

    // The new records are spread over both shards, so neither shard reaches the fetch's minimum bytes on its own.
    let waiting = wire.send(&fetch("t", 2 * there, 1 << 20, 60_000), FETCH_VERSION);
    produce_to_all(&bootstrap, "t");
    let found = wire.receive::<FetchRequest>(FETCH_VERSION, waiting);
    assert_eq!(i32::try_from(bytes_of(&found)), Ok(2 * there));
}

#[test]
fn a_fetch_that_reaches_its_partition_max_bytes_is_answered_at_once() {
    let (bootstrap, topic) = shared::new_topic("bound", PARTITIONS, &[]);
    for _ in 0..3 {
        produce_to_all(&bootstrap, &topic);
    }
    // If this fetch waited for records, reading the response would fail after 10 s.
    let found = Wire::connect(&bootstrap).ask(&fetch(&topic, 1 << 20, 100, 60_000), FETCH_VERSION);
    assert!(bytes_of(&found) > 0);
}
