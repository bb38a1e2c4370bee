//! OffsetCommit (API 8).
//!
//! *Behaviour*: the response is sent once the offsets are replicated. A partition that does not exist gets its own
//! error code, regardless of the result for the group.
//! *Versions*: 2 to 9. The codec does not have version 10, which names topics by id.

use groups::{CommitOffsets, OffsetToCommit, TopicOffsets};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use metadata::image::Image;

use crate::groups::{ask_with_image, code};
use crate::wire::error::{self, Code};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, mut request: OffsetCommitRequest) -> OffsetCommitResponse {
    let image = context.broker.image();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &mut request.topics {
        let known = image.topic_by_name(topic.name.as_str());
        let is_there = |one: &OffsetCommitRequestPartition| {
            known.is_some_and(|known| known.partition(one.partition_index).is_some())
        };
        let partitions = topic.partitions.iter().map(|one| {
            let code = if is_there(one) { error::NONE } else { ResponseError::UnknownTopicOrPartition.code() };
            OffsetCommitResponsePartition::default().with_partition_index(one.partition_index).with_error_code(code)
        });
        let response = OffsetCommitResponseTopic::default().with_partitions(partitions.collect());
        topics.push(response.with_name(topic.name.clone()));
        topic.partitions.retain(is_there);
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    let mut committed = commit(context, request).await.into_iter();
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for partition in partitions.filter(|partition| partition.error_code == error::NONE) {
        partition.error_code = committed.next().unwrap_or(ResponseError::NotCoordinator.code());
    }
    OffsetCommitResponse::default().with_topics(topics)
}

/// Commits the offsets and returns the error code of each partition, in request order.
async fn commit(context: &RequestContext, request: OffsetCommitRequest) -> Vec<Code> {
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    if count == 0 {
        return Vec::new();
    }
    let broker = &context.broker;
    let version = context.header.version;
    let group_id = request.group_id.to_string();
    let committed =
        ask_with_image::<kind::CommitOffsets>(broker, &group_id, move |groups, image, now, ticket, effects| {
            let commit = CommitOffsets {
                group_id: &request.group_id,
                member_id: &request.member_id,
                instance_id: request.group_instance_id.as_deref(),
                generation: request.generation_id_or_member_epoch,
                retention_ms: (version <= 4).then_some(request.retention_time_ms),
                understands_group_id_not_found: version >= 9,
                topics: request.topics.iter().map(|topic| topic_offsets(image, topic)).collect(),
            };
            groups.commit_offsets(now, ticket, &commit, effects);
        });
    context.let_next_request_start();
    match committed.await {
        Ok(topics) => {
            topics.iter().flat_map(|topic| &topic.partitions).map(|partition| code(&partition.result)).collect()
        }
        Err(error) => vec![error.code(); count],
    }
}

fn topic_offsets<'a>(image: &Image, topic: &'a OffsetCommitRequestTopic) -> TopicOffsets<'a> {
    let partitions = topic.partitions.iter().map(|partition| OffsetToCommit {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.as_deref().unwrap_or_default(),
    });
    let topic_id = image.topic_by_name(&topic.name).map(|known| known.public_id().into());
    TopicOffsets { topic: &topic.name, topic_id, partitions: partitions.collect() }
}
