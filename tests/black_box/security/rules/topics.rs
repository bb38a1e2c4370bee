//! The cases of the APIs about topics, their records and their configs.

use harness::requests::{self, TIMEOUT_MS, text};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::*;

use super::case::{Case, LEFT_OUT};
use super::scene::{Call, NODE, Setup};
use crate::support::access::Kind::{Cluster, Topic, TransactionalId};
use crate::support::access::Operation::*;
use crate::support::access::{CLUSTER_DENIED, TOPIC_DENIED, TRANSACTION_DENIED};
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::wire::*;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const LEADER_NOT_AVAILABLE: i16 = 5;

pub(super) fn cases(key: ApiKey) -> Option<Vec<Case>> {
    let on_topic = |name, operation, ask| Case::new(name, ask).needs(&[(operation, Topic)], TOPIC_DENIED);
    let on_cluster = |name, operation, ask| Case::new(name, ask).needs(&[(operation, Cluster)], CLUSTER_DENIED);
    let listing = |ask| Case::new("all topics", ask).needs(&[(Describe, Topic)], LEFT_OUT);
    let creating = |case: Case| case.needs(&[(Create, Cluster), (Create, Topic)], TOPIC_DENIED).setup(Setup::NoTopic);
    let deleting = |name, ask| Case::new(name, ask).needs(&[(Delete, Cluster), (Delete, Topic)], TOPIC_DENIED);
    Some(match key {
        ApiKey::Produce => vec![
            on_topic("a record", Write, |call| produce(call, false)).changes(),
            Case::new("in a transaction", |call| produce(call, true))
                .needs(&[(Write, TransactionalId)], TRANSACTION_DENIED)
                .needs(&[(Write, Topic)], TOPIC_DENIED)
                .setup(Setup::Transaction)
                .changes(),
        ],
        ApiKey::Fetch => vec![
            on_topic("as a consumer", Read, |call| fetch(call, -1)),
            // CVE-2018-1288
            on_topic("as a replica", Read, |call| fetch(call, 2)).only(0..=14),
        ],
        ApiKey::ListOffsets => vec![on_topic("the end", Describe, list_offsets)],
        ApiKey::OffsetForLeaderEpoch => vec![
            Case::new("epoch 0", offset_for_leader_epoch)
                .needs(&[(Describe, Topic), (ClusterAction, Cluster)], TOPIC_DENIED),
        ],
        ApiKey::Metadata => vec![
            on_topic("by name", Describe, |call| metadata(call, call.version < 4)),
            on_topic("by id", Describe, metadata_by_id).since(12),
            listing(metadata_of_all),
            creating(on_topic("automatic creation", Describe, create_automatically)).changes(),
        ],
        ApiKey::DescribeTopicPartitions => vec![
            on_topic("by name", Describe, |call| describe_partitions(call, true)),
            listing(|call| describe_partitions(call, false)),
        ],
        ApiKey::CreateTopics => vec![creating(Case::new("a topic", create_topic)).changes()],
        ApiKey::DeleteTopics => {
            vec![deleting("by name", delete_topic).changes(), deleting("by id", delete_topic_by_id).since(6).changes()]
        }
        ApiKey::DeleteRecords => vec![on_topic("the first", Delete, delete_records).changes()],
        ApiKey::CreatePartitions => vec![
            on_topic("a second", Alter, |call| {
                Some(call.ask(&requests::create_partitions(&call.scene.name, 2))?.results[0].error_code)
            })
            .changes(),
        ],
        ApiKey::DescribeConfigs => vec![
            on_topic("of a topic", DescribeConfigs, |call| describe_configs(call, TOPIC)),
            on_cluster("of a broker", DescribeConfigs, |call| describe_configs(call, BROKER)),
        ],
        ApiKey::AlterConfigs => vec![
            on_topic("of a topic", AlterConfigs, |call| replace_configs(call, TOPIC)).changes(),
            on_cluster("of a broker", AlterConfigs, |call| replace_configs(call, BROKER)).changes(),
        ],
        ApiKey::IncrementalAlterConfigs => vec![
            on_topic("of a topic", AlterConfigs, |call| alter_config(call, TOPIC)).changes(),
            on_cluster("of a broker", AlterConfigs, |call| alter_config(call, BROKER)).changes(),
        ],
        ApiKey::InitProducerId => vec![
            Case::new("idempotent", |call| init_producer_id(call, false))
                .needs(&[(IdempotentWrite, Cluster), (Write, Topic)], CLUSTER_DENIED),
            Case::new("transactional", |call| init_producer_id(call, true))
                .needs(&[(Write, TransactionalId)], TRANSACTION_DENIED)
                .changes(),
        ],
        _ => return None,
    })
}

fn produce(call: &mut Call, is_transactional: bool) -> Option<i16> {
    let mut request = match is_transactional {
        true => call.scene.producer.produce(&call.scene.name, 1, b"value"),
        false => requests::produce(&call.scene.name, 0, -1, batch(&[b"value"])),
    };
    if call.version >= 13 {
        (request.topic_data[0].name, request.topic_data[0].topic_id) = (TopicName::default(), call.scene.id);
    }
    Some(call.ask(&request)?.responses[0].partition_responses[0].error_code)
}

fn fetch(call: &mut Call, replica: i32) -> Option<i16> {
    let mut request = fetch_request(&call.scene.name, [0], 0, 1 << 20).with_replica_id(BrokerId(replica));
    if call.version >= 13 {
        (request.topics[0].topic, request.topics[0].topic_id) = (TopicName::default(), call.scene.id);
    }
    let partition = call.ask(&request)?.responses.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code == 0, partition.records.is_some_and(|records| !records.is_empty()), "{call}");
    Some(partition.error_code)
}

fn list_offsets(call: &mut Call) -> Option<i16> {
    let request = requests::list_offsets(&call.scene.name, 0, requests::LATEST);
    Some(call.ask(&request)?.topics[0].partitions[0].error_code)
}

fn offset_for_leader_epoch(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::offset_for_leader_epoch(&call.scene.name, 0, -1, 0))?.topics[0].partitions[0].error_code)
}

fn metadata(call: &mut Call, may_create: bool) -> Option<i16> {
    Some(call.ask(&requests::metadata(&call.scene.name, may_create))?.topics[0].error_code)
}

fn create_automatically(call: &mut Call) -> Option<i16> {
    eventually(LIMIT, "the topic is created or refused", || {
        Some(metadata(call, true))
            .filter(|code| !matches!(code, Some(UNKNOWN_TOPIC_OR_PARTITION | LEADER_NOT_AVAILABLE)))
    })
}

fn metadata_by_id(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::metadata_by_id(call.scene.id))?.topics[0].error_code)
}

fn metadata_of_all(call: &mut Call) -> Option<i16> {
    let topics = call.ask(&MetadataRequest::default().with_topics((call.version == 0).then(Vec::new)))?.topics;
    Some(only(topics.iter().map(|topic| (topic.name.clone(), topic.error_code)), call))
}

fn describe_partitions(call: &mut Call, is_named: bool) -> Option<i16> {
    let named = is_named.then(|| TopicRequest::default().with_name(call.scene.topic()));
    let topics = call.ask(&DescribeTopicPartitionsRequest::default().with_topics(Vec::from_iter(named)))?.topics;
    Some(only(topics.iter().map(|topic| (topic.name.clone(), topic.error_code)), call))
}

/// The error code of the scene's topic. No other topic may be listed.
fn only(topics: impl Iterator<Item = (Option<TopicName>, i16)>, call: &Call) -> i16 {
    let (names, codes): (Vec<_>, Vec<_>) = topics.unzip();
    assert!(names.is_empty() || names == [Some(call.scene.topic())], "{call}");
    codes.first().copied().unwrap_or(LEFT_OUT)
}

fn create_topic(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::create_topic(&call.scene.name, 1, 1, &[]))?.topics[0].error_code)
}

fn delete_topic(call: &mut Call) -> Option<i16> {
    if call.version >= 6 {
        return delete(call, DeleteTopicState::default().with_name(Some(call.scene.topic())));
    }
    Some(call.ask(&requests::delete_topic(&call.scene.name))?.responses[0].error_code)
}

fn delete_topic_by_id(call: &mut Call) -> Option<i16> {
    delete(call, DeleteTopicState::default().with_name(None).with_topic_id(call.scene.id))
}

fn delete(call: &mut Call, topic: DeleteTopicState) -> Option<i16> {
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    Some(call.ask(&request)?.responses[0].error_code)
}

fn delete_records(call: &mut Call) -> Option<i16> {
    let request = requests::delete_records(&call.scene.name, [(0, 1)]);
    Some(call.ask(&request)?.topics[0].partitions[0].error_code)
}

/// The name of the scene's topic or broker, one of its configs, and a value that no other scene sets.
fn config(call: &Call, kind: i8) -> (String, &'static str, String) {
    let value = format!("1000{}", call.scene.name.rsplit('-').next().expect("a serial number"));
    match kind {
        TOPIC => (call.scene.name.clone(), "retention.ms", format!("{value}000")),
        _ => (NODE.to_string(), "max.connections", value),
    }
}

fn describe_configs(call: &mut Call, kind: i8) -> Option<i16> {
    let (resource, name, _) = config(call, kind);
    let request = requests::describe_configs((kind, &resource), Some(&[name])).with_include_synonyms(true);
    let result = call.ask(&request)?.results.remove(0);
    assert_eq!(result.error_code == 0, !result.configs.is_empty(), "{call}");
    Some(result.error_code)
}

fn replace_configs(call: &mut Call, kind: i8) -> Option<i16> {
    let (resource, name, value) = config(call, kind);
    let mut request = replace_configs_request(&resource, name, &value);
    request.resources[0].resource_type = kind;
    Some(call.ask(&request)?.responses[0].error_code)
}

fn alter_config(call: &mut Call, kind: i8) -> Option<i16> {
    let (resource, name, value) = config(call, kind);
    Some(call.ask(&requests::alter_config((kind, &resource), SET, name, Some(&value)))?.responses[0].error_code)
}

fn init_producer_id(call: &mut Call, is_transactional: bool) -> Option<i16> {
    let id = is_transactional.then(|| text(&call.scene.name).into());
    let request = InitProducerIdRequest::default().with_transactional_id(id).with_transaction_timeout_ms(1000);
    Some(call.ask(&request)?.error_code)
}
