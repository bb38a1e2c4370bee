//! Frames and requests that are truncated, have wrong lengths, or are random bytes.

use std::time::Duration;

use bytes::Bytes;
use harness::requests;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::{ApiVersionsRequest, InitProducerIdRequest};
use rand::{Rng, RngExt, SeedableRng, rngs::SmallRng};

use crate::support::broker::{Broker, Options};
use crate::support::shared;
use crate::support::wire::{PRODUCE_VERSION, Wire, batch, encode, fetch_request, frame};

/// How long a test waits for a connection to be answered or closed.
const PATIENCE: Duration = Duration::from_millis(300);

/// Asserts that the broker still serves clients, which must be true after each of these tests.
fn assert_it_serves(bootstrap: &str) {
    assert_eq!(Wire::connect(bootstrap).ask(&ApiVersionsRequest::default(), 0).error_code, 0);
}

#[test]
fn the_log_names_the_limit_that_a_request_exceeds_or_its_wrong_protocol() {
    let broker = Broker::start_with(Options::with(&["socket.request.max.bytes=2000000"]));
    broker.connect().send_raw(&2_000_001_i32.to_be_bytes()).expect("open");
    broker.await_logged("its request has 2000001 bytes, but socket.request.max.bytes allows 2000000");
    broker.connect().send_raw(b"\x16\x03\x01\x02").expect("open");
    broker.await_logged("it speaks TLS, but this listener does not");
}

#[test]
fn frames_of_impossible_sizes_close_the_connection() {
    let bootstrap = shared::bootstrap();
    for size in [-1, i32::MIN, i32::MAX, 200 << 20] {
        let mut wire = Wire::connect(&bootstrap);
        wire.send_raw(&size.to_be_bytes()).expect("open");
        assert!(wire.is_closed(), "{size}");
    }
    // Only a produce request may be this large; others are refused before they are read.
    if shared::foreign().is_none() {
        let mut wire = Wire::connect(&bootstrap);
        wire.send_raw(&[&(17_i32 << 20).to_be_bytes()[..], b"\x00\x13\x00\x07"].concat()).expect("open");
        assert!(wire.is_closed());
    }
    for body in [&b""[..], b"\x00", b"\x00\x12\x00", b"\x00\x12\x00\x00\x00\x00\x00"] {
        let mut wire = Wire::connect(&bootstrap);
        wire.send_raw(&frame(body)).expect("open");
        assert!(wire.is_closed(), "{body:?}");
    }
    assert_it_serves(&bootstrap);
}

#[test]
fn unknown_requests_close_the_connection() {
    let bootstrap = shared::bootstrap();
    for (key, version) in [(9999_i16, 0_i16), (-1, 0), (0, 99), (1, 99), (3, -1), (0, i16::MIN), (i16::MAX, i16::MAX)] {
        let mut wire = Wire::connect(&bootstrap);
        let request = [&key.to_be_bytes()[..], &version.to_be_bytes(), b"\x00\x00\x00\x01\x00\x01c", &[0; 16]].concat();
        wire.send_raw(&frame(&request)).expect("open");
        assert!(wire.is_closed(), "key {key}, version {version}");
    }
    assert_it_serves(&bootstrap);
}

#[test]
fn other_protocols_close_the_connection() {
    let bootstrap = shared::bootstrap();
    for hello in [
        &b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"[..],
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"SSH-2.0-x\r\n",
    ] {
        let mut wire = Wire::connect(&bootstrap);
        wire.send_raw(hello).expect("open");
        assert!(wire.is_closed(), "{hello:?}");
    }
    assert_it_serves(&bootstrap);
}

#[test]
fn the_broker_survives_requests_with_random_bytes() {
    let bootstrap = shared::bootstrap();
    let mut random = SmallRng::seed_from_u64(7);
    for _ in 0..300 {
        let mut body = vec![0; random.random_range(8..400)];
        random.fill_bytes(&mut body);
        // Most of these API keys exist, so that the broker decodes the rest.
        body[..4].copy_from_slice(&[0, random.random_range(0..40), 0, random.random_range(0..14)]);
        spoil(&bootstrap, &body);
    }
    assert_it_serves(&bootstrap);
}

#[test]
fn the_broker_survives_requests_truncated_at_any_byte() {
    let (bootstrap, topic) = shared::new_topic("cut", 1, &[]);
    for request in requests(&topic) {
        for end in 8..request.len() {
            spoil(&bootstrap, &request[..end]);
        }
    }
    assert_it_serves(&bootstrap);
}

#[test]
fn a_request_with_a_false_length_allocates_little_memory() {
    let (bootstrap, topic) = shared::new_topic("inflated", 1, &[]);
    let resident = || if shared::foreign().is_none() { shared::with_ours(Broker::resident_bytes) } else { 0 };
    let before = resident();
    for request in requests(&topic) {
        for at in 8..request.len() {
            for lie in [
                &i32::MAX.to_be_bytes()[..],
                &(-2_i32).to_be_bytes(),
                b"\xff\xff\xff\xff\x0f",
                b"\xff\xff\xff\xff\xff\xff",
                b"\x00",
            ] {
                let mut spoiled = request.to_vec();
                let end = (at + lie.len()).min(spoiled.len());
                spoiled[at..end].copy_from_slice(&lie[..end - at]);
                spoil(&bootstrap, &spoiled);
            }
        }
    }
    assert_it_serves(&bootstrap);
    let grown = resident().saturating_sub(before);
    assert!(grown < 256 << 20, "{grown} bytes more than before");
}

#[test]
fn a_produce_request_with_too_many_partitions_closes_the_connection() {
    let bootstrap = shared::bootstrap();
    let none = PartitionProduceData::default().with_records(None);
    let topic = TopicProduceData::default().with_partition_data(vec![none; (1 << 20) + 1]);
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic]);
    let mut wire = Wire::connect(&bootstrap);
    // The broker may refuse the request before all of it is sent.
    let _ = wire.send_raw(&frame(&encode(&request, 3, 1)));
    assert!(wire.is_closed());
    assert_it_serves(&bootstrap);
}

/// Sends a body on a new connection. The broker may answer, close the connection or stay silent: it only has to
/// survive.
fn spoil(bootstrap: &str, body: &[u8]) {
    let mut wire = Wire::connect(bootstrap);
    // A good request follows the damaged one. A broker that answers the first must answer the second too, and that
    // answer ends the wait.
    let then = frame(&encode(&ApiVersionsRequest::default(), 0, i32::MAX));
    if wire.send_raw(&[&frame(body)[..], &then].concat()).is_ok() {
        wire.set_limit(PATIENCE);
        while wire.receive_raw().is_ok_and(|response| !response.starts_with(&i32::MAX.to_be_bytes())) {}
    }
}

/// Returns one valid request of each kind that has length fields.
fn requests(topic: &str) -> Vec<Bytes> {
    let list = requests::list_offsets(topic, 0, 0);
    let (fetch, metadata) = (fetch_request(topic, [0], 0, 0), requests::metadata(topic, true));
    let create = requests::create_topic(topic, 1, 1, &[]).with_validate_only(true);
    let produce = requests::produce(topic, 0, -1, batch(&[b"value"]));
    vec![
        encode(&produce, PRODUCE_VERSION, 1),
        encode(&produce, 3, 1),
        encode(&fetch, 12, 1),
        encode(&fetch, 4, 1),
        encode(&list, 7, 1),
        encode(&list, 1, 1),
        encode(&metadata, 12, 1),
        encode(&metadata, 1, 1),
        encode(&create, 7, 1),
        encode(&create, 2, 1),
        encode(&InitProducerIdRequest::default(), 4, 1),
        encode(&ApiVersionsRequest::default(), 3, 1),
    ]
}
