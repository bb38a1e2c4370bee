//! Many connections whose clients do not finish a request, do not read their responses, or disconnect without notice.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::ApiVersionsRequest;

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{LIMIT, Record, create_topic, produce, read_all};
use crate::support::wire::{Wire, encode, fetch_request, frame, long_poll};

const MIB: u64 = 1 << 20;

#[test]
fn two_thousand_incomplete_requests_use_little_memory_and_block_no_client() {
    let broker = Broker::start();
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    let before = broker.resident_bytes();
    // Each client announces a request of a megabyte, and sends a kilobyte of it.
    let mut half = BytesMut::new();
    half.put_i32(1 << 20);
    half.put_slice(&encode(&ApiVersionsRequest::default(), 0, 1));
    half.put_bytes(0, 1000);
    let connections: Vec<Wire> = (0..2000)
        .map(|_| {
            let mut wire = Wire::connect(&bootstrap);
            wire.send_raw(&half).expect("open");
            wire
        })
        .collect();
    produce(&bootstrap, "t", 0, &[], &[Record::of("served")]);
    let grown = broker.resident_bytes().saturating_sub(before);
    assert!(grown < 200 * MIB, "{grown} bytes for {} connections", connections.len());
    assert_eq!(read_all(&bootstrap, "t", 0).len(), 1);
}

#[test]
fn waiting_small_requests_stay_within_their_memory_limit_and_block_no_client() {
    let broker = Broker::start_with(Options::default().shards(1));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    let before = broker.resident_bytes();
    let fetch = long_poll("t", [0], 5_000).with_rack_id("r".repeat(30_000).into());
    let request = frame(&encode(&fetch, 11, 1));
    let mut connections: Vec<Wire> = (0..300).map(|_| Wire::connect(&bootstrap)).collect();
    for wire in &mut connections {
        for _ in 0..30 {
            wire.send_raw(&request).expect("what the broker does not read the kernel keeps");
        }
    }
    let held = eventually(LIMIT, "it holds what it may", || Some(broker.request_bytes()).filter(|held| *held > 32e6));
    assert!(held <= 34e6, "{held} bytes of small requests");
    let grown = broker.resident_bytes().saturating_sub(before);
    assert!(grown < 100 * MIB, "{grown} bytes for {} connections", connections.len());
    assert_eq!(Wire::connect(&bootstrap).ask(&ApiVersionsRequest::default(), 0).error_code, 0);
    drop(connections);
    eventually(LIMIT, "all of it is given back", || (broker.request_bytes() == 0.0).then_some(()));
}

#[test]
fn clients_that_read_no_responses_use_little_memory_and_block_no_client() {
    let broker = Broker::start();
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    let records: Vec<Record> = (0..100).map(|_| Record::of(vec![7; 100_000])).collect();
    produce(&bootstrap, "t", 0, &[], &records);
    let before = broker.resident_bytes();
    let fetch = fetch_request("t", [0], 0, 10 << 20).with_max_bytes(50 << 20).with_max_wait_ms(500);
    let request = frame(&encode(&fetch, 12, 1));
    let connections: Vec<Wire> = (0..100)
        .map(|_| {
            let mut wire = Wire::connect(&bootstrap);
            for _ in 0..20 {
                wire.send_raw(&request).expect("the requests are small");
            }
            wire
        })
        .collect();
    // All responses together would be 20 GB.
    std::thread::sleep(Duration::from_secs(1));
    let grown = broker.resident_bytes().saturating_sub(before);
    assert!(grown < 1024 * MIB, "{grown} bytes for {} connections", connections.len());
    assert_eq!(read_all(&bootstrap, "t", 0).len(), 100);
}

#[test]
fn closed_connections_use_no_descriptors_and_no_cpu() {
    let broker = Broker::start();
    let bootstrap = broker.bootstrap();
    let descriptors = || broker.descriptors().expect("it runs").len();
    Wire::connect(&bootstrap).ask(&ApiVersionsRequest::default(), 0);
    let before = descriptors();
    for n in 0..2000 {
        let mut wire = Wire::connect(&bootstrap);
        match n % 3 {
            0 => drop(wire.ask(&ApiVersionsRequest::default(), 0)),
            1 => wire.send_raw(b"\x00\x00").expect("open"),
            _ => {}
        }
    }
    eventually(LIMIT, "all are closed", || (descriptors() <= before + 2).then_some(()));
    let ((), used) = broker.cpu_seconds_during(|| std::thread::sleep(Duration::from_secs(1)));
    assert!(used < 0.2, "{used} s of CPU in an idle second");
}
