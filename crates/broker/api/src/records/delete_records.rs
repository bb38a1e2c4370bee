//! DeleteRecords (API 21).
//!
//! *Behaviour*: raises the log start offset to the given offset, or to the high watermark for -1. Returns the new log
//! start offset once every in-sync replica has deleted the records, or REQUEST_TIMED_OUT. Internal topics and topics
//! that are only compacted are refused: their old records are state that applications still need. An
//! importing topic takes only deletions with [`tags::DELETE_IMPORTED`], also if it is compacted, and no other topic
//! takes those.
//! *Versions*: 0 to 2.

use std::time::Duration;

use config::topic::effective;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use mesh::message::{DeleteRecords, DeleteRecordsPart};
use metadata::controller::is_internal_topic;
use model::PartitionId;

use crate::RequestContext;
use crate::tags;
use crate::wire::error::{Code, KafkaCode};

pub(crate) async fn run(context: &RequestContext, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let broker = &context.broker;
    let image = broker.image();
    let mut refusals: Vec<Option<Code>> = Vec::new();
    let (mut parts, defaults) = (Vec::new(), broker.running(&image).broker());
    for topic in &request.topics {
        let found = image.topic_by_name(topic.name.as_str());
        let imported_id = tags::DELETE_IMPORTED.value(&topic.unknown_tagged_fields);
        let is_forbidden = found.is_some_and(|found| match imported_id {
            Some(id) => id != &found.id.0.as_bytes()[..],
            None => effective(&found.configs, &defaults).is_only_compacted,
        });
        for wanted in &topic.partitions {
            let index = wanted.partition_index;
            let found = found.filter(|found| found.partition(index).is_some());
            refusals.push(match (found, wanted.offset) {
                _ if is_internal_topic(&topic.name) => Some(ResponseError::InvalidTopicException.code()),
                (None, _) => Some(ResponseError::UnknownTopicOrPartition.code()),
                (Some(_), _) if is_forbidden => Some(ResponseError::PolicyViolation.code()),
                (Some(_), ..-1) => Some(ResponseError::OffsetOutOfRange.code()),
                (Some(found), offset) => {
                    let partition = PartitionId { topic_id: found.id, partition: index };
                    let (before_offset, is_import) = ((offset >= 0).then_some(offset), imported_id.is_some());
                    parts.push((partition, DeleteRecordsPart { partition, before_offset, is_import }));
                    None
                }
            });
        }
    }
    drop(image);
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let outcomes = broker.ask_each(parts, |parts| DeleteRecords { parts, timeout });
    let mut outcomes = outcomes.await.unwrap_or_default().into_iter();
    let mut refusals = refusals.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|wanted| {
            let outcome = match refusals.next().flatten() {
                Some(code) => Err(code),
                None => match outcomes.next() {
                    Some(outcome) => outcome.map_err(|error| error.code()),
                    None => Err(ResponseError::NotLeaderOrFollower.code()),
                },
            };
            let result = DeleteRecordsPartitionResult::default().with_partition_index(wanted.partition_index);
            match outcome {
                Ok(low_watermark) => result.with_low_watermark(low_watermark),
                Err(code) => result.with_low_watermark(-1).with_error_code(code),
            }
        });
        topics.push(DeleteRecordsTopicResult::default().with_partitions(partitions.collect()).with_name(topic.name));
    }
    DeleteRecordsResponse::default().with_topics(topics)
}
