//! OffsetForLeaderEpoch (API 23).
//!
//! *Behaviour*: returns the end offset of the requested leader epoch, or of the largest one below it, so that a client
//! can find where its log diverged (KIP-320).
//! *Versions*: 2 to 4.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use mesh::message::{EpochEndOutcome, EpochEndPart, EpochEnds};
use model::{LeaderEpoch, PartitionId};

use crate::RequestContext;
use crate::records::fetch::epoch;
use crate::wire::error::KafkaCode;

pub(crate) async fn run(
    context: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let broker = &context.broker;
    let image = broker.image();
    let mut pauses = broker.rt.pauses();
    let mut known = Vec::new();
    let mut parts = Vec::new();
    for topic in &request.topics {
        let found = image.topic_by_name(topic.topic.as_str());
        for wanted in &topic.partitions {
            pauses.count().await;
            let found = found.filter(|found| found.partition(wanted.partition).is_some());
            known.push(found.is_some());
            if let Some(found) = found {
                let partition = PartitionId { topic_id: found.id, partition: wanted.partition };
                let current_leader_epoch = epoch(wanted.current_leader_epoch);
                let leader_epoch = LeaderEpoch(wanted.leader_epoch);
                parts.push((partition, EpochEndPart { partition, current_leader_epoch, leader_epoch }));
            }
        }
    }
    drop(image);
    let mut outcomes = broker.ask_each(parts, EpochEnds).await.unwrap_or_default().into_iter();
    let mut known = known.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|wanted| {
            let end =
                EpochEndOffset::default().with_partition(wanted.partition).with_leader_epoch(-1).with_end_offset(-1);
            if known.next() == Some(true) {
                fill(end, outcomes.next())
            } else {
                end.with_error_code(ResponseError::UnknownTopicOrPartition.code())
            }
        });
        topics.push(
            OffsetForLeaderTopicResult::default()
                .with_partitions(pauses.collect(partitions).await)
                .with_topic(topic.topic),
        );
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}

fn fill(end: EpochEndOffset, outcome: Option<EpochEndOutcome>) -> EpochEndOffset {
    match outcome {
        None => end.with_error_code(ResponseError::NotLeaderOrFollower.code()),
        Some(Err(error)) => end.with_error_code(error.code()),
        Some(Ok(None)) => end,
        Some(Ok(Some((LeaderEpoch(epoch), offset)))) => end.with_leader_epoch(epoch).with_end_offset(offset),
    }
}
