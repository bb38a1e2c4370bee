//! Responses come in request order, whatever the requests are.

use std::time::{Duration, Instant};

use bytes::Buf;
use harness::requests;
use kafka_protocol::messages::fetch_request::FetchRequest;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest, ProduceRequest};

use crate::support::shared;
use crate::support::wire::{FETCH_VERSION, PRODUCE_VERSION, Wire, batch, encode, frame, long_poll};

#[test]
fn an_unknown_version_of_api_versions_is_answered_as_version_0_with_the_list() {
    let mut wire = Wire::connect(&shared::bootstrap());
    // Key 18, version 99, correlation id 77, client id "c", no tags; then a body that only version 99 could read.
    wire.send_raw(&frame(b"\x00\x12\x00\x63\x00\x00\x00\x4d\x00\x01c\x00\xde\xad\xbe\xef")).expect("open");
    let mut body = wire.receive_raw().expect("a response");
    assert_eq!(body.get_i32(), 77);
    assert_eq!(body.get_i16(), 35);
    let listed: Vec<(i16, i16, i16)> =
        (0..body.get_i32()).map(|_| (body.get_i16(), body.get_i16(), body.get_i16())).collect();
    assert!(body.is_empty());
    let (_, min, max) = listed.iter().find(|(key, ..)| *key == 18).expect("it lists itself");
    assert!(*min == 0 && *max >= 4);
    // The connection stays open.
    assert_eq!(wire.ask(&ApiVersionsRequest::default(), 0).error_code, 0);
}

#[test]
fn requests_behind_a_long_poll_are_answered_in_order() {
    let (bootstrap, topic) = shared::new_topic("poll", 1, &[]);
    for behind in [3, 10, 100] {
        let mut wire = Wire::connect(&bootstrap);
        let poll = wire.send(&long_poll(&topic, [0], 300), FETCH_VERSION);
        let ids: Vec<i32> = (0..behind)
            .map(|n| {
                if n % 2 == 0 {
                    wire.send(&ApiVersionsRequest::default(), 2)
                } else {
                    wire.send(&MetadataRequest::default(), 9)
                }
            })
            .collect();
        wire.receive::<FetchRequest>(FETCH_VERSION, poll);
        for (n, id) in ids.into_iter().enumerate() {
            if n % 2 == 0 {
                assert_eq!(wire.receive::<ApiVersionsRequest>(2, id).error_code, 0);
            } else {
                wire.receive::<MetadataRequest>(9, id);
            }
        }
    }
}

#[test]
fn produces_sent_at_once_get_their_offsets_in_order() {
    let (bootstrap, topic) = shared::new_topic("pipeline", 1, &[]);
    let mut wire = Wire::connect(&bootstrap);
    let two = batch(&[b"a", b"b"]);
    let ids: Vec<i32> =
        (0..200).map(|_| wire.send(&requests::produce(&topic, 0, -1, two.clone()), PRODUCE_VERSION)).collect();
    for (n, id) in (0..).zip(ids) {
        let response = wire.receive::<ProduceRequest>(PRODUCE_VERSION, id);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, 2 * n));
    }
}

#[test]
fn requests_before_a_malformed_one_are_still_answered() {
    let (bootstrap, topic) = shared::new_topic("before", 1, &[]);
    // The lengths in this request are right, but the name is not valid UTF-8. So the broker notices only when it
    // decodes the request, which happens after it has decoded the preceding requests.
    let mut bad = encode(&long_poll("name", [0], 0), FETCH_VERSION, 99).to_vec();
    let at = bad.windows(4).position(|window| window == b"name").expect("it is there");
    bad[at..at + 4].fill(0xff);
    let one = batch(&[b"a"]);
    let good = |id| frame(&encode(&requests::produce(&topic, 0, -1, one.clone()), PRODUCE_VERSION, id));
    let mut wire = Wire::connect(&bootstrap);
    wire.send_raw(&[&good(1)[..], &good(2), &good(3), &frame(&bad)].concat()).expect("open");
    for id in 1..=3 {
        wire.receive::<ProduceRequest>(PRODUCE_VERSION, id);
    }
    assert!(wire.is_closed());
}

#[test]
fn a_client_id_may_be_null_or_empty_but_must_be_text() {
    let (bootstrap, _) = shared::new_topic("ids", 1, &[]);
    for (id, is_valid) in [(&b"\xff\xff"[..], true), (b"\0\0", true), (b"\0\x02\xc3\xa9", true), (b"\0\x01\xff", false)]
    {
        // ApiVersions 0 with correlation id 7.
        let request = [&[0, 18, 0, 0, 0, 0, 0, 7][..], id].concat();
        let mut wire = Wire::connect(&bootstrap);
        wire.send_raw(&frame(&request)).expect("open");
        if is_valid {
            assert_eq!(wire.receive::<ApiVersionsRequest>(0, 7).error_code, 0);
        } else {
            assert!(wire.is_closed());
        }
    }
}

#[test]
fn acks_0_gets_no_response() {
    let (bootstrap, topic) = shared::new_topic("silent", 1, &[]);
    let mut wire = Wire::connect(&bootstrap);
    let one = batch(&[b"a"]);
    wire.send(&requests::produce(&topic, 0, 0, one.clone()), PRODUCE_VERSION);
    let id = wire.send(&ApiVersionsRequest::default(), 0);
    wire.receive::<ApiVersionsRequest>(0, id);
    assert_eq!(wire.produce(&topic, 0, -1, one).base_offset, 1);
}

#[test]
fn produces_to_a_missing_topic_do_not_each_delay_their_connection() {
    let (bootstrap, topic) = shared::new_topic("beside", 1, &[]);
    let (mut wire, begun) = (Wire::connect(&bootstrap), Instant::now());
    let mut send = |topic| wire.send(&requests::produce(topic, 0, -1, batch(&[b"a"])), PRODUCE_VERSION);
    let ids: Vec<_> = (0..60).flat_map(|_| [(send("never-created"), 3), (send(&topic), 0)]).collect();
    for (id, error_code) in ids {
        let response = wire.receive::<ProduceRequest>(PRODUCE_VERSION, id);
        assert_eq!(response.responses[0].partition_responses[0].error_code, error_code);
    }
    // Only the first may wait half a second for the topic to appear.
    assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", begun.elapsed());
}
