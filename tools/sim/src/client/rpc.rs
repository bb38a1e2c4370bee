//! The calls that several kinds of simulated clients make, and requests with the simulator's short timeout.
//!
//! *Not here*: the shapes of the requests, which [`requests`] builds. Responses are read here and not by the product's
//! client, so that the checkers stay independent of it.

use anyhow::{Context, Result, bail, ensure};
use kafka_client::requests;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    CreateTopicsRequest, FetchRequest, MetadataResponse, OffsetFetchRequest, ProduceRequest, ProduceResponse,
};

use crate::mix::Mix;
use crate::wire::Wire;

pub(crate) const PRODUCE_VERSION: i16 = 8;
const OFFSET_FETCH_VERSION: i16 = 5;
pub(crate) const OFFSET_COMMIT_VERSION: i16 = 7;
pub(crate) const TIMEOUT_MS: i32 = 2_000;
pub(crate) const READ_COMMITTED: i8 = 1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_ALREADY_EXISTS: i16 = 36;

/// The metadata of one topic; `None` if the broker does not know it.
pub(crate) async fn metadata(wire: &mut Wire, topic: &str) -> Result<Option<MetadataResponse>> {
    metadata_or_creation(wire, topic, false).await
}

pub(super) async fn metadata_or_creation(
    wire: &mut Wire,
    topic: &str,
    creates: bool,
) -> Result<Option<MetadataResponse>> {
    let request = requests::metadata(topic, creates);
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
    let min_insync_replicas = mix.min_insync_replicas.to_string();
    let mut configs = Vec::from_iter(configs);
    configs.push(("min.insync.replicas", &min_insync_replicas));
    let request =
        requests::create_topic(name, partitions, mix.replication_factor(), &configs).with_timeout_ms(TIMEOUT_MS);
    let answer = wire.ask(&request, 4).await?;
    let created = answer.topics.first().context("no topic")?;
    let code = created.error_code;
    let message = &created.error_message;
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
    requests::create_topic_on(name, partitions, replicas, configs).with_timeout_ms(TIMEOUT_MS)
}

/// The tagged field with which Chronik's extensions mark a request as being about a deleted topic.
pub(crate) const DELETED_TAG: i32 = 17_250;

/// The request that brings back the deleted topic `id` under `name`.
pub(crate) fn undelete(id: model::TopicId, name: &str) -> CreateTopicsRequest {
    requests::create_topic_from(name, 0, DELETED_TAG, id.0.as_bytes().to_vec()).with_timeout_ms(TIMEOUT_MS)
}

/// The request that writes `batch` to one partition, with the timeout [`TIMEOUT_MS`].
pub(crate) fn produce(topic: &str, partition: i32, batch: Vec<u8>, acks: i16) -> ProduceRequest {
    requests::produce(topic, partition, acks, batch).with_timeout_ms(TIMEOUT_MS)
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
    let request = requests::fetch_offsets(group, topic, partitions);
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
