//! AlterPartitionReassignments (API 45).
//!
//! *Behaviour*: gives each partition a new list of replicas, or cancels its reassignment if the list is null (KIP-455).
//! The response is sent once this broker knows that the reassignments have begun; it does not wait for the copies.
//! *Versions*: 0 and 1. From version 1 on, a client can forbid changes of the replication factor.

use kafka_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::Reassignment;
use metadata::request::ReassignPartitions;
use model::BrokerId;

use crate::RequestContext;
use crate::broker::timeout;
use crate::wire::error::{self, KafkaCode};

pub(crate) async fn run(
    context: &RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let may_change_count = request.allow_replication_factor_change;
    let response =
        AlterPartitionReassignmentsResponse::default().with_allow_replication_factor_change(may_change_count);
    let partitions: Vec<Reassignment> = request.topics.iter().flat_map(reassignments).collect();
    let change = ReassignPartitions { partitions, may_change_count };
    let outcomes = context.broker.change_metadata(change, timeout(request.timeout_ms)).await;
    let mut outcomes = match outcomes {
        Ok(outcomes) => outcomes.into_iter(),
        Err(error) => return response.with_error_code(error.code()).with_error_message(Some(text(&error))),
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut outcomes).map(|(asked, outcome)| {
            ReassignablePartitionResponse::default()
                .with_partition_index(asked.partition_index)
                .with_error_code(outcome.as_ref().err().map_or(error::NONE, KafkaCode::code))
                .with_error_message(outcome.as_ref().err().map(text))
        });
        ReassignableTopicResponse::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    response.with_error_message(None).with_responses(topics.collect())
}

fn reassignments(topic: &ReassignableTopic) -> impl Iterator<Item = Reassignment> {
    topic.partitions.iter().map(|asked| Reassignment {
        partition: (topic.name.to_string(), asked.partition_index),
        target: asked.replicas.as_ref().map(|replicas| replicas.iter().map(|id| BrokerId(id.0)).collect()),
    })
}

fn text(error: &impl ToString) -> StrBytes {
    StrBytes::from_string(error.to_string())
}
