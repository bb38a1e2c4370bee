//! DescribeProducers (API 61).
//!
//! *Behaviour*: lists the producers that this broker's replica knows, each with its open transaction. A follower answers
//! too.
//! *Versions*: 0.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use mesh::message::DescribeProducers;
use metadata::controller::topic_name_fault;
use model::PartitionId;

use crate::RequestContext;
use crate::wire::error::{Code, KafkaCode};

pub(crate) async fn run(context: &RequestContext, mut request: DescribeProducersRequest) -> DescribeProducersResponse {
    let (image, mut topics) = (context.broker.image(), Vec::new());
    // A partition's list may be long, so a request must not multiply it.
    request.topics.sort_by(|one, other| one.name.cmp(&other.name));
    request.topics.dedup_by(|later, earlier| {
        let is_same = later.name == earlier.name;
        earlier.partition_indexes.extend(later.partition_indexes.iter().filter(|_| is_same));
        is_same
    });
    for mut asked in request.topics {
        asked.partition_indexes.sort_unstable();
        asked.partition_indexes.dedup();
        let if_unknown = match topic_name_fault(&asked.name) {
            Some(_) => ResponseError::InvalidTopicException,
            None => ResponseError::UnknownTopicOrPartition,
        };
        let mut topic = refuse(&asked, if_unknown.code());
        if let Some(topic_id) = image.topic_by_name(&asked.name).map(|known| known.id) {
            let ids = asked.partition_indexes.iter().map(|index| PartitionId { topic_id, partition: *index });
            let outcomes = context.broker.ask_each(ids.map(|id| (id, id)).collect(), DescribeProducers).await;
            for (row, outcome) in topic.partitions.iter_mut().zip(outcomes.unwrap_or_default()) {
                row.error_code = outcome.as_ref().map_or_else(KafkaCode::code, |_| 0);
                row.active_producers = outcome.into_iter().flatten().map(describe).collect();
            }
        }
        topics.push(topic);
    }
    DescribeProducersResponse::default().with_topics(topics)
}

pub(crate) fn refuse(topic: &TopicRequest, code: Code) -> TopicResponse {
    let row = |index: &i32| PartitionResponse::default().with_partition_index(*index).with_error_code(code);
    TopicResponse::default()
        .with_name(topic.name.clone())
        .with_partitions(topic.partition_indexes.iter().map(row).collect())
}

fn describe(state: storage::producers::ProducerState) -> ProducerState {
    ProducerState::default()
        .with_producer_id(state.id.0.into())
        .with_producer_epoch(state.epoch.into())
        .with_last_sequence(state.last_sequence)
        .with_last_timestamp(state.last_timestamp_ms)
        .with_coordinator_epoch(state.coordinator_epoch)
        .with_current_txn_start_offset(state.open_since.unwrap_or(-1))
}
