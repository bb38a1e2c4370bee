//! Requests that several kinds of clients send.

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, FetchRequest, GroupId, MetadataRequest, MetadataResponse, OffsetCommitRequest,
    OffsetFetchRequest, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::mix::Mix;
use crate::wire::Wire;

pub(crate) const PRODUCE_VERSION: i16 = 8;
const OFFSET_FETCH_VERSION: i16 = 5;
pub(crate) const OFFSET_COMMIT_VERSION: i16 = 7;
pub(crate) const TIMEOUT_MS: i32 = 2_000;
pub(crate) const READ_COMMITTED: i8 = 1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_ALREADY_EXISTS: i16 = 36;

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// The metadata of one topic; `None` if the broker does not know it.
pub(crate) async fn metadata(wire: &mut Wire, topic: &str) -> Result<Option<MetadataResponse>> {
    metadata_or_creation(wire, topic, false).await
}

pub(super) async fn metadata_or_creation(
    wire: &mut Wire,
    topic: &str,
    creates: bool,
) -> Result<Option<MetadataResponse>> {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(creates);
    let answer = wire.ask(&request, 12).await?;
    match answer.topics.first().map_or(-1, |topic| topic.error_code) {
        0 => Ok(Some(answer)),
        UNKNOWN_TOPIC_OR_PARTITION => Ok(None),
        code => bail!("Metadata: error {code}"),
    }
}

/// Creates a topic with the mix's replication, unless it exists.
pub(super) async fn create_topic(
    wire: &mut Wire,
    mix: &Mix,
    name: &str,
    partitions: i32,
    configs: impl IntoIterator<Item = (&str, &str)>,
) -> Result<()> {
    let config =
        |name, value: &str| CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let minimum = config("min.insync.replicas", &mix.min_insync_replicas.to_string());
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(mix.replication_factor())
        .with_configs(configs.into_iter().map(|(name, value)| config(name, value)).chain([minimum]).collect());
    let answer =
        wire.ask(&CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS), 4).await?;
    let created = answer.topics.first().context("no topic")?;
    let (code, message) = (created.error_code, &created.error_message);
    ensure!([0, TOPIC_ALREADY_EXISTS].contains(&code), "CreateTopics: error {code} {message:?}");
    Ok(())
}

/// The request for a topic with all partitions on `replicas`.
pub(crate) fn create_on(
    name: &str,
    partitions: i32,
    replicas: &[i32],
    configs: &[(&str, &str)],
) -> CreateTopicsRequest {
    let assigned =
        CreatableReplicaAssignment::default().with_broker_ids(replicas.iter().map(|it| BrokerId(*it)).collect());
    let config = |(name, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..partitions).map(|index| assigned.clone().with_partition_index(index)).collect())
        .with_configs(configs.iter().map(config).collect());
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}

/// Marks a request as one about a deleted topic.
pub(crate) const DELETED_TAG: i32 = 17_250;

pub(crate) fn undelete(id: model::TopicId, name: &str) -> CreateTopicsRequest {
    let topic = CreatableTopic::default().with_name(topic_name(name));
    let topic = topic.with_unknown_tagged_field(DELETED_TAG, id.0.as_bytes().to_vec().into());
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS)
}

pub(crate) fn produce(topic: &str, partition: i32, batch: Vec<u8>, acks: i16) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.into()));
    let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic])
}

/// The answer for the only partition of a produce.
pub(crate) fn produced(answer: ProduceResponse) -> Result<PartitionProduceResponse> {
    answer.responses.into_iter().flat_map(|topic| topic.partition_responses).next().context("no partition")
}

/// Fetches from one partition. From `version` 13 on, `topic` must have the topic's id; before, its name.
pub(crate) async fn fetch(
    wire: &mut Wire,
    topic: FetchTopic,
    wanted: FetchPartition,
    version: i16,
    isolation_level: i8,
) -> Result<PartitionData> {
    let request = FetchRequest::default()
        .with_isolation_level(isolation_level)
        .with_max_wait_ms(300)
        .with_min_bytes(1)
        .with_max_bytes(wanted.partition_max_bytes)
        .with_topics(vec![topic.with_partitions(vec![wanted])]);
    let answer = wire.ask(&request, version).await?;
    let code = answer.error_code;
    answer
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .next()
        .with_context(|| format!("Fetch: error {code}"))
}

/// A commit of (partition, offset) pairs, from a client that is not a member of the group.
pub(crate) fn commit(group: &str, topic: &str, offsets: &[(i32, i64)]) -> OffsetCommitRequest {
    let partitions = offsets.iter().map(|(partition, offset)| {
        OffsetCommitRequestPartition::default().with_partition_index(*partition).with_committed_offset(*offset)
    });
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions.collect());
    OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic])
}

/// A group's committed offsets, as (partition, offset); -1 if there is none.
pub(crate) async fn committed(
    wire: &mut Wire,
    group: &str,
    topic: &str,
    partitions: &[i32],
) -> Result<Vec<(i32, i64)>> {
    send_offset_fetch(wire, group, topic, partitions).await?;
    receive_committed(wire).await
}

pub(crate) async fn send_offset_fetch(wire: &mut Wire, group: &str, topic: &str, partitions: &[i32]) -> Result<()> {
    let topic =
        OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(partitions.to_vec());
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![topic]));
    wire.send(&request, OFFSET_FETCH_VERSION).await
}

pub(crate) async fn receive_committed(wire: &mut Wire) -> Result<Vec<(i32, i64)>> {
    let answer = wire.receive::<OffsetFetchRequest>(OFFSET_FETCH_VERSION).await?;
    ensure!(answer.error_code == 0, "OffsetFetch: error {}", answer.error_code);
    let fetched = answer.topics.into_iter().flat_map(|topic| topic.partitions).map(|it| {
        ensure!(it.error_code == 0, "OffsetFetch: error {} of partition {}", it.error_code, it.partition_index);
        Ok((it.partition_index, it.committed_offset))
    });
    fetched.collect()
}
