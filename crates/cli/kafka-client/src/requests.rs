//! Requests about topics, which both the tests and the tools send.

pub use crate::text;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest, TopicName};

/// How long a broker may take for a request. It is less than a client waits for the response.
pub const TIMEOUT_MS: i32 = 25_000;

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// For `partitions` and `replicas`, -1 means the broker's default.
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

/// For versions up to 5, which name topics without their ids.
pub fn delete_topic(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]).with_timeout_ms(TIMEOUT_MS)
}

pub fn metadata(topic: &str, auto_create: bool) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(auto_create)
}
