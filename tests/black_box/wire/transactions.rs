//! Transactional requests that no real client sends, and settings that must not stop a coordinator.

use harness::requests::{self, text};
use kafka_protocol::messages::{ProduceRequest, ProducerId};

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::LIMIT;
use crate::support::session::total;
use crate::support::transactional_ids::{self, Instance};
use crate::support::wire::{Wire, batch};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_TOPIC_EXCEPTION: i16 = 17;
const INVALID_GROUP_ID: i16 = 24;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const INVALID_REQUEST: i16 = 42;
const INVALID_RECORD: i16 = 87;
const ONE_PARTITION: [&str; 2] = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];

fn codes(wire: &mut Wire, request: &ProduceRequest) -> Vec<i16> {
    let topics = wire.ask(request, 12).responses;
    topics.iter().map(|topic| topic.partition_responses[0].error_code).collect()
}

#[test]
fn a_request_has_a_valid_id_and_one_producer() {
    let broker = Broker::start_with(Options::with(&ONE_PARTITION));
    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "g");
    wire.create_topic("t", 1, 1);
    let instance = wire.start_instance("id", 60_000);
    for name in [String::new(), "x".repeat(16_001)] {
        let misnamed = Instance { name: text(&name).into(), ..instance.clone() };
        assert_eq!(codes(&mut wire, &misnamed.produce("t", 0, b"value")), [INVALID_REQUEST]);
        let refused = wire.ask(&misnamed.commit_offset("g", "t", 1), 5);
        assert_eq!(refused.topics[0].partitions[0].error_code, INVALID_REQUEST);
    }
    let other = Instance { id: ProducerId(instance.id.0 + 1), ..instance.clone() };
    let mut request = instance.produce("t", 0, b"value");
    request.topic_data.extend(other.produce("t", 0, b"value").topic_data);
    assert_eq!(codes(&mut wire, &request), [0, INVALID_RECORD]);
}

#[test]
fn a_transaction_times_out_though_its_records_exceed_max_message_bytes() {
    let broker = Broker::start_with(Options::with(&[ONE_PARTITION[1], "message.max.bytes=200"]));
    let mut wire = broker.connect();
    wire.create_topic("t", 1, 1);
    let instance = wire.start_instance(&"x".repeat(500), 1);
    assert_eq!(transactional_ids::codes(&wire.ask(&instance.add("t", &[0]), 3)), [0]);
    eventually(LIMIT, "it is aborted", || {
        (wire.transaction_of(&instance).transaction_state.as_str() == "CompleteAbort").then_some(())
    });
    let charged = || total(&broker, "chronik_memory_used_bytes{budget=\"transactions\"");
    eventually(LIMIT, "the id counts in its budget", || (charged() > 500.0).then_some(()));
}

#[test]
fn unusual_requests_are_answered_as_in_kafka() {
    let broker = Broker::start_with(Options::with(&ONE_PARTITION));
    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "g");
    wire.create_topic("t", 1, 1);
    for id in ["", "id"] {
        let ordinary = requests::produce("t", 0, -1, batch(&[b"value"])).with_transactional_id(Some(text(id).into()));
        assert_eq!(codes(&mut wire, &ordinary), [0]);
    }
    let instance = wire.start_instance("id", 60_000);
    for topic in ["__consumer_offsets", "__transaction_state"] {
        assert_eq!(transactional_ids::codes(&wire.ask(&instance.add(topic, &[0]), 3)), [TOPIC_AUTHORIZATION_FAILED]);
    }
    assert_eq!(wire.ask(&instance.commit_offset("", "t", 1), 5).topics[0].partitions[0].error_code, INVALID_GROUP_ID);
    let without_epoch = instance.init(1).with_transactional_id(None).with_producer_id(instance.id);
    assert_eq!(wire.ask(&without_epoch, 4).error_code, INVALID_REQUEST);
    let described = wire.ask(&requests::describe_producers("no name", &[0]), 0);
    assert_eq!(described.topics[0].partitions[0].error_code, INVALID_TOPIC_EXCEPTION);
}

#[test]
fn no_batch_overtakes_a_first_one_that_its_client_must_split() {
    let broker = Broker::start_with(Options::with(&[ONE_PARTITION[1], "message.max.bytes=200"]));
    let mut wire = broker.connect();
    wire.create_topic("t", 1, 1);
    let instance = wire.start_instance("id", 60_000);
    assert_eq!(transactional_ids::codes(&wire.ask(&instance.add("t", &[0]), 3)), [0]);
    let answers = [(0, 300), (1, 1), (0, 1), (1, 1)].map(|(sequence, bytes)| {
        wire.ask(&instance.produce("t", sequence, &vec![0; bytes]), 9).responses[0].partition_responses[0].error_code
    });
    assert_eq!(answers, [MESSAGE_TOO_LARGE, NOT_LEADER_OR_FOLLOWER, 0, 0]);
}
