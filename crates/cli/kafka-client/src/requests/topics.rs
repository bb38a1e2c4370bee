//! Requests that create, grow, delete and look up topics. Those that change a topic allow the broker [`TIMEOUT_MS`].

use bytes::Bytes;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest,
};
use uuid::Uuid;

use super::{TIMEOUT_MS, text, topic_name};

/// Creates a topic. For `partitions` and `replicas`, -1 means the broker's default.
pub fn create_topic(name: &str, partitions: i32, replicas: i16, configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let config = |(name, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(configs.iter().map(config).collect());
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}

/// Creates a topic whose partitions all have their replicas on `brokers`, in that order.
pub fn create_topic_on(name: &str, partitions: i32, brokers: &[i32], configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let assignment = |partition| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition)
            .with_broker_ids(brokers.iter().copied().map(BrokerId).collect())
    };
    let mut request = create_topic(name, -1, -1, configs);
    request.topics[0].assignments = (0..partitions).map(assignment).collect();
    request
}

/// A CreateTopics request that undeletes a deleted topic or restores one, through an extension of Chronik. `tag` is the
/// tagged field that selects which of the two, and `source` identifies the old topic. The request asks for 0
/// partitions, so a broker that ignores the tagged field refuses it instead of creating an empty topic.
pub fn create_topic_from(name: &str, replicas: i16, tag: i32, source: impl Into<Bytes>) -> CreateTopicsRequest {
    let mut request = create_topic(name, 0, replicas, &[]);
    request.topics[0].unknown_tagged_fields.insert(tag, source.into());
    request
}

/// Raises a topic's number of partitions to `count`. The controller places the new replicas.
pub fn create_partitions(topic: &str, count: i32) -> CreatePartitionsRequest {
    let topic = CreatePartitionsTopic::default().with_name(topic_name(topic)).with_count(count).with_assignments(None);
    CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}

/// Deletes a topic by its name, in versions up to 5.
pub fn delete_topic(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]).with_timeout_ms(TIMEOUT_MS)
}

/// Deletes a topic by its id, from version 6 on.
pub fn delete_topic_by_id(id: Uuid) -> DeleteTopicsRequest {
    let topic = DeleteTopicState::default().with_name(None).with_topic_id(id);
    DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}

/// Asks for the metadata of one topic. With `auto_create`, the broker may create the topic if it is missing.
pub fn metadata(topic: &str, auto_create: bool) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(auto_create)
}

/// Asks for the metadata of the topic with this id, from version 12 on.
pub fn metadata_by_id(id: Uuid) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    MetadataRequest::default().with_topics(Some(vec![topic]))
}

/// Asks for the metadata of every topic, from version 1 on.
pub fn metadata_of_all_topics() -> MetadataRequest {
    MetadataRequest::default().with_topics(None)
}
