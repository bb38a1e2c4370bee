//! What each API that names a topic does to `__consumer_offsets` and to compacted topics.

use harness::requests::{self, delete_topic, metadata, text, topic_name};
use kafka_protocol::ResponseError::{
    InvalidConfig, InvalidRecord, InvalidRequest, InvalidTopicException, PolicyViolation, UnknownTopicOrPartition,
};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::{GroupId, OffsetDeleteRequest};

use crate::support::broker::{Broker, Options};
use crate::support::commits::{OFFSETS, commit};
use crate::support::load::{LIMIT, Record, create_topic, offsets, produce, read_all};
use crate::support::wire::{APPEND, DELETE, SET, SUBTRACT, TOPIC, Wire, batch, replace_configs_request};

/// A broker on which group `g` has committed offset 7 for topic `t`.
fn start() -> (Broker, Wire) {
    let settings = ["offsets.topic.num.partitions=1", "offsets.topic.segment.bytes=2000000"];
    let broker = Broker::start_with(Options::with(&settings));
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "g");
    assert_eq!(wire.commit(&commit("g", "t", 0..1, 7, "")), 0);
    (broker, wire)
}

fn produce_without_key(wire: &mut Wire, topic: &str) -> i16 {
    wire.produce(topic, 0, -1, batch(&[b"value"])).error_code
}

fn grow(wire: &mut Wire, topic: &str) -> i16 {
    wire.ask(&requests::create_partitions(topic, 2), 3).results[0].error_code
}

fn delete(wire: &mut Wire, topic: &str) -> i16 {
    wire.ask(&delete_topic(topic), 5).responses[0].error_code
}

/// The error code of a Metadata request that may create the topic, and whether the topic is internal.
fn look_up(wire: &mut Wire, topic: &str) -> (i16, bool) {
    let response = wire.ask(&metadata(topic, true), 12);
    (response.topics[0].error_code, response.topics[0].is_internal)
}

fn config(wire: &mut Wire, name: &str) -> String {
    wire.config((TOPIC, OFFSETS), name)
}

fn replace_configs(wire: &mut Wire, config: &str, value: &str) -> i16 {
    wire.ask(&replace_configs_request(OFFSETS, config, value), 2).responses[0].error_code
}

#[test]
fn no_request_damages_the_topic_of_committed_offsets() {
    let (mut broker, mut wire) = start();
    let wire = &mut wire;
    assert_eq!(look_up(wire, OFFSETS), (0, true));
    assert_eq!([config(wire, "cleanup.policy"), config(wire, "segment.bytes")], ["compact", "2000000"]);
    assert_eq!(wire.delete_records(OFFSETS, &[-1]), InvalidTopicException.code());
    assert_eq!(produce_without_key(wire, OFFSETS), InvalidTopicException.code());
    assert_eq!([wire.create_topic(OFFSETS, 1, 1).error_code, grow(wire, OFFSETS)], [InvalidRequest.code(); 2]);
    for (operation, value) in [(SET, "delete"), (SET, "compact, delete"), (APPEND, "delete")] {
        assert_eq!(
            wire.alter_config((TOPIC, OFFSETS), operation, "cleanup.policy", value).0,
            InvalidConfig.code(),
            "{operation} {value}"
        );
    }
    assert_eq!(replace_configs(wire, "cleanup.policy", "delete"), InvalidConfig.code());
    for (operation, value) in [(SET, "compact"), (SET, ""), (DELETE, ""), (SUBTRACT, "compact")] {
        assert_eq!(wire.alter_config((TOPIC, OFFSETS), operation, "cleanup.policy", value).0, 0, "{operation} {value}");
        assert_eq!(config(wire, "cleanup.policy"), "compact", "{operation} {value}");
    }
    assert_eq!(replace_configs(wire, "retention.ms", "1"), 0);
    assert_eq!([config(wire, "cleanup.policy"), config(wire, "retention.ms")], ["compact", "1"]);
    assert_eq!(read_all(&broker.bootstrap(), OFFSETS, 0).len(), 1, "anyone may read it");

    assert!(broker.stop(LIMIT).success());
    broker.launch();
    assert_eq!(Wire::to_coordinator(&broker.bootstrap(), "g").committed("g", "t"), Ok(7));
}

#[test]
fn clients_cannot_create_internal_topics_but_an_operator_can_start_the_groups_anew() {
    let (broker, mut wire) = start();
    assert_eq!(delete(&mut wire, OFFSETS), 0);
    for topic in [OFFSETS, "__transaction_state", "__share_group_state"] {
        assert_eq!(wire.create_topic(topic, 1, 1).error_code, InvalidRequest.code(), "{topic}");
        assert_eq!(look_up(&mut wire, topic), (UnknownTopicOrPartition.code(), true), "{topic}");
    }
    let mut wire = Wire::to_coordinator(&broker.bootstrap(), "g");
    assert_eq!(wire.committed("g", "t"), Ok(-1));
    assert_eq!(config(&mut wire, "cleanup.policy"), "compact");
}

#[test]
fn records_are_deleted_unless_the_topic_is_only_compacted() {
    let (broker, mut wire) = start();
    let bootstrap = broker.bootstrap();
    let keyed = Record { key: Some(b"key".to_vec()), ..Record::of("value") };
    for (topic, policy, deletion, log_start, without_key) in [
        ("table", "compact", PolicyViolation.code(), 0, InvalidRecord.code()),
        ("window", "compact,delete", 0, 1, InvalidRecord.code()),
        ("stream", "delete", 0, 1, 0),
        ("archive", "", 0, 1, 0),
    ] {
        create_topic(&bootstrap, topic, 1, &[("cleanup.policy", policy)]);
        produce(&bootstrap, topic, 0, &[], std::slice::from_ref(&keyed));
        assert_eq!(wire.delete_records(topic, &[-1]), deletion, "{policy}");
        assert_eq!(offsets(&bootstrap, topic, 0), (log_start, 1), "{policy}");
        assert_eq!(produce_without_key(&mut wire, topic), without_key, "{policy}");
        assert_eq!([grow(&mut wire, topic), delete(&mut wire, topic)], [0, 0], "{policy}");
    }
}

#[test]
fn offsets_are_checked_as_kafka_checks_them() {
    let (_broker, mut wire) = start();
    let of_topic = |topic| {
        let partitions = vec![OffsetDeleteRequestPartition::default()];
        OffsetDeleteRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
    };
    let request = OffsetDeleteRequest::default().with_group_id(GroupId(text("g")));
    let response = wire.ask(&request.with_topics(vec![of_topic("unknown"), of_topic("t")]), 0);
    let codes: Vec<i16> = response.topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [UnknownTopicOrPartition.code(), 0]);
    // `offset.metadata.max.bytes` counts characters.
    let too_large = kafka_protocol::ResponseError::OffsetMetadataTooLarge.code();
    let codes = [4_096, 4_097].map(|length| wire.commit(&commit("g", "t", 0..1, 8, &"é".repeat(length))));
    assert_eq!(codes, [0, too_large]);
}
