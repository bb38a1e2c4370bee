//! ElectLeaders (API 43).
//!
//! *Behaviour*: a preferred election makes the preferred replica the leader if it is in sync. An unclean election gives
//! a leader to each partition without one, whatever the topic's config says, because the operator has asked for it
//! (KIP-460): the live replica with the longest log, or an empty one in the place of a replica whose disk was replaced.
//! It waits some seconds for the replicas' reports. The response is sent once this broker has applied the change.
//! *Versions*: 0 to 2. Version 0 has only preferred elections.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{Election, PartitionName};
use metadata::request::ElectLeaders;

use crate::RequestContext;
use crate::broker::timeout;
use crate::wire::error::{self, Code, KafkaCode};

/// The result for one partition; `None`: its leader was elected.
type Outcome = (PartitionName, Option<(Code, String)>);

pub(crate) async fn run(context: &RequestContext, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let (version, partitions) = (context.header.version, partitions_of(&request));
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        other => {
            let code = ResponseError::InvalidRequest.code();
            return refuse(version, partitions, code, &format!("there is no election of type {other}"));
        }
    };
    let change = ElectLeaders { partitions: partitions.clone(), election, reports: Vec::new() };
    match context.broker.change_metadata(change, timeout(request.timeout_ms)).await {
        Ok(outcomes) => {
            let refusals = outcomes
                .into_iter()
                .map(|(name, outcome)| (name, outcome.err().map(|error| (error.code(), error.to_string()))));
            respond(version, error::NONE, &refusals.collect::<Vec<_>>())
        }
        Err(error) => refuse(version, partitions, error.code(), &error.to_string()),
    }
}

/// The partitions that a request names; `None`: all.
pub(crate) fn partitions_of(request: &ElectLeadersRequest) -> Option<Vec<PartitionName>> {
    let topics = request.topic_partitions.as_ref()?.iter();
    Some(topics.flat_map(|of| of.partitions.iter().map(|partition| (of.topic.to_string(), *partition))).collect())
}

pub(crate) fn refuse(
    version: i16,
    partitions: Option<Vec<PartitionName>>,
    code: Code,
    reason: &str,
) -> ElectLeadersResponse {
    let refused = partitions.into_iter().flatten().map(|name| (name, Some((code, reason.to_owned()))));
    respond(version, code, &refused.collect::<Vec<_>>())
}

/// `code` is the error of the whole request; version 0 has no field for it.
fn respond(version: i16, code: Code, outcomes: &[Outcome]) -> ElectLeadersResponse {
    let topics = outcomes.chunk_by(|(a, _), (b, _)| a.0 == b.0).map(|of_topic| {
        let topic = TopicName(StrBytes::from_string(of_topic[0].0.0.clone()));
        ReplicaElectionResult::default().with_topic(topic).with_partition_result(of_topic.iter().map(result).collect())
    });
    ElectLeadersResponse::default()
        .with_error_code(if version >= 1 { code } else { error::NONE })
        .with_replica_election_results(topics.collect())
}

fn result(((_, partition), refusal): &Outcome) -> PartitionResult {
    let result = PartitionResult::default().with_partition_id(*partition).with_error_message(None);
    match refusal {
        Some((code, reason)) => {
            result.with_error_code(*code).with_error_message(Some(StrBytes::from_string(reason.clone())))
        }
        None => result,
    }
}
