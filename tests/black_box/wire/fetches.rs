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

#[test]
fn a_small_response_goes_to_the_first_partitions_whatever_their_shards_from_memory_and_from_disk() {
    let mut broker = Broker::start_with(Options::default().shards(3));
    create_topic(&broker.bootstrap(), "t", PARTITIONS, &[("retention.ms", "-1")]);
    let records = batch(&[&[7; 200_000]]);
    assert_eq!(broker.connect().produce_to_all("t", PARTITIONS, &records), Some(PARTITIONS));
    for is_from_disk in [false, true] {
        if is_from_disk {
            broker.stop(crate::support::load::LIMIT);
            broker.launch();
        }
        for (bytes_max, partition_bytes_max, count) in
            [(1, 1, 1), (900_000, 300_000, 4), (9 << 20, 1, 1), (9 << 20, 1 << 20, 8)]
        {
            let response =
                broker.connect().ask(&fetch("t", 1, partition_bytes_max, 0).with_max_bytes(bytes_max), FETCH_VERSION);
            let is_whole = |found: &bytes::Bytes| found.get(16..) == records.get(16..);
            let filled = response.responses[0].partitions.iter().filter(|it| it.records.as_ref().is_some_and(is_whole));
            assert_eq!(
                Vec::from_iter(filled.map(|it| it.partition_index)),
                Vec::from_iter(0..count),
                "{bytes_max} bytes"
            );
            assert_eq!(bytes_of(&response), count as usize * records.len());
        }
    }
}

#[test]
fn a_first_batch_beyond_its_limit_leaves_the_other_partitions_their_room() {
    let broker = Broker::start_with(Options::default().shards(1));
    create_topic(&broker.bootstrap(), "t", PARTITIONS, &[("retention.ms", "-1")]);
    let (mut wire, large, small) = (broker.connect(), batch(&[&[7; 60_000]]), batch(&[b"value"]));
    for (partition, records) in [(0, &large), (1, &small)] {
        assert_eq!(wire.produce("t", partition, -1, records.clone()).error_code, 0);
    }
    assert_eq!(bytes_of(&wire.ask(&fetch("t", 1, 16_000, 0), FETCH_VERSION)), large.len() + small.len());
}
