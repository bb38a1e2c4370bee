//! OffsetDelete (API 47).
//!
//! *Behaviour*: a partition that does not exist gets UNKNOWN_TOPIC_OR_PARTITION.
//! *Versions*: 0.

use groups::{DeleteOffsets, TopicPartitions, TopicResult};
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};
use metadata::image::Image;

use crate::groups::{ask, code, text};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let broker = &context.broker;
    let group_id = request.group_id.to_string();
    let deleted = ask::<kind::DeleteOffsets>(broker, &group_id, move |groups, _, ticket, effects| {
        let topics = request.topics.iter().map(|topic| TopicPartitions {
            topic: &topic.name,
            partitions: topic.partitions.iter().map(|partition| partition.partition_index).collect(),
        });
        let delete = DeleteOffsets { group_id: &request.group_id, topics: topics.collect() };
        groups.delete_offsets(ticket, &delete, effects);
    });
    match deleted.await {
        Ok(topics) => OffsetDeleteResponse::default()
            .with_topics(topics.iter().map(|deleted| topic(&broker.image(), deleted)).collect()),
        Err(error) => OffsetDeleteResponse::default().with_error_code(error.code()),
    }
}

fn topic(image: &Image, deleted: &TopicResult) -> OffsetDeleteResponseTopic {
    let known = image.topic_by_name(&deleted.topic);
    let partitions = deleted.partitions.iter().map(|partition| {
        let exists = known.is_some_and(|known| known.partition(partition.partition).is_some());
        let result = if exists { partition.result } else { Err(groups::Error::UnknownTopicOrPartition) };
        OffsetDeleteResponsePartition::default()
            .with_partition_index(partition.partition)
            .with_error_code(code(&result))
    });
    OffsetDeleteResponseTopic::default()
        .with_partitions(partitions.collect())
        .with_name(TopicName(text(&deleted.topic)))
}
