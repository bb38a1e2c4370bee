//! AddPartitionsToTxn (API 24).
//!
//! *Behaviour*: adds all partitions or none. If one is unknown, the others get OPERATION_NOT_ATTEMPTED, and the producer
//! may abort. While the markers of the previous transaction are being written, the request waits.
//! *Versions*: 0 to 3. Later ones are only for Kafka's brokers; ours call each other on the peer listener.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use metadata::controller::is_internal_topic;
use metadata::image::Image;
use model::PartitionId;
use transactions::{AddPartitions, Error};

use crate::transactions::{add_partitions, ask, partition_of, producer};
use crate::wire::error::{Code, NONE};
use crate::{RequestContext, kind};

pub(crate) const NOT_ATTEMPTED: Code = 55;

pub(crate) async fn run(context: &RequestContext, request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse {
    let (image, topics) = (context.broker.image(), &request.v3_and_below_topics);
    let named = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| find(&image, &topic.name, *index)));
    let transactional_id = request.v3_and_below_transactional_id.to_string();
    let producer = producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
    let Ok(partitions) = named.collect() else {
        let partition = partition_of(&image, &transactional_id);
        let noted =
            ask::<kind::AddPartitions>(&context.broker, partition, move |transactions, _, now, ticket, effects| {
                transactions.refuse_add(now, ticket, &transactional_id, producer, effects);
            });
        // The client must find its coordinator first. As in Kafka, the partitions' errors come before all others.
        if let Err(
            error @ (Error::NotCoordinator
            | Error::CoordinatorNotAvailable
            | Error::CoordinatorLoadInProgress
            | Error::ConcurrentTransactions),
        ) = noted.await
        {
            return respond(topics, |_, _| context.header.code(&error));
        }
        return respond(topics, |name, index| find(&image, name, index).map_or_else(|it| it.code(), |_| NOT_ATTEMPTED));
    };
    let add = AddPartitions { transactional_id, producer, partitions };
    let code = add_partitions(&context.broker, add).await.err().map_or(NONE, |error| context.header.code(&error));
    respond(topics, |_, _| code)
}

fn find(image: &Image, name: &str, partition: i32) -> Result<PartitionId, ResponseError> {
    // As in Kafka. A group's partition is added by AddOffsetsToTxn, which asks for the right to that group.
    if is_internal_topic(name) {
        return Err(ResponseError::TopicAuthorizationFailed);
    }
    let id = image.topic_by_name(name).map(|topic| PartitionId { topic_id: topic.id, partition });
    id.filter(|id| image.partition(*id).is_some()).ok_or(ResponseError::UnknownTopicOrPartition)
}

pub(crate) fn respond(
    topics: &[AddPartitionsToTxnTopic],
    code_of: impl Fn(&str, i32) -> Code,
) -> AddPartitionsToTxnResponse {
    let results = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*index)
                .with_partition_error_code(code_of(&topic.name, *index))
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results.collect())
}
