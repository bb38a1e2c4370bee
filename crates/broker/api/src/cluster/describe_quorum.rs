//! DescribeQuorum (API 55).
//!
//! *Behaviour*: returns the leader of the metadata group, and how far each voter has flushed, as the leader sees it;
//! any broker can be asked. The group appears under Kafka's name, `__cluster_metadata`, with one partition. The
//! brokers without a vote are its observers.
//! *Versions*: 0 to 2.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_request::TopicData as AskedTopic;
use kafka_protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::CLUSTER_METADATA;
use metadata::image::Image;
use metadata::request::{DescribeQuorum, Quorum, QuorumVoter};
use uuid::Uuid;

use crate::broker::UNTIMED_WAIT;
use crate::topics::metadata::wire;
use crate::wire::error::KafkaCode;
use crate::{Header, RequestContext};

/// First version whose response includes directory ids, node endpoints and error messages.
const DIRECTORIES_FROM: i16 = 2;
/// First version whose response includes timestamps for each replica.
const TIMES_FROM: i16 = 1;
const UNKNOWN_TIME: i64 = -1;

pub(crate) async fn run(context: &RequestContext, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let (broker, header) = (&context.broker, context.header);
    if !is_known(&request.topics) {
        return DescribeQuorumResponse::default().with_topics(request.topics.into_iter().map(unknown).collect());
    }
    let error = match broker.change_metadata(DescribeQuorum {}, UNTIMED_WAIT).await {
        Ok(quorum) => return describe(header, &quorum, &broker.image(), broker.rt.wall_ms()),
        Err(error) => error,
    };
    let response = DescribeQuorumResponse::default().with_error_code(error.code());
    if header.version < DIRECTORIES_FROM {
        return response;
    }
    response.with_error_message(Some(StrBytes::from_string(error.to_string())))
}

fn is_known(topics: &[AskedTopic]) -> bool {
    let [topic] = topics else { return false };
    topic.topic_name.as_str() == CLUSTER_METADATA && matches!(&topic.partitions[..], [one] if one.partition_index == 0)
}

fn unknown(topic: AskedTopic) -> TopicData {
    let code = ResponseError::UnknownTopicOrPartition.code();
    let partitions = topic
        .partitions
        .into_iter()
        .map(|asked| PartitionData::default().with_partition_index(asked.partition_index).with_error_code(code));
    TopicData::default().with_topic_name(topic.topic_name).with_partitions(partitions.collect())
}

fn describe(header: Header, quorum: &Quorum, image: &Image, now_ms: i64) -> DescribeQuorumResponse {
    let states = |members: &[QuorumVoter]| members.iter().map(|member| state(header, member, now_ms)).collect();
    let partition = PartitionData::default()
        .with_leader_id(wire(quorum.leader))
        .with_leader_epoch(i32::try_from(quorum.term).unwrap_or(i32::MAX))
        .with_high_watermark(end_offset(quorum.committed_index))
        .with_current_voters(states(&quorum.voters))
        .with_observers(states(&quorum.learners));
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str(CLUSTER_METADATA)))
        .with_partitions(vec![partition]);
    let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
    if header.version < DIRECTORIES_FROM {
        return response;
    }
    response.with_nodes(quorum.voters.iter().filter_map(|voter| node(voter, image)).collect())
}

fn state(header: Header, voter: &QuorumVoter, now_ms: i64) -> ReplicaState {
    let time = |ms_ago: Option<u64>| match ms_ago.and_then(|ms| i64::try_from(ms).ok()) {
        Some(ms_ago) if header.version >= TIMES_FROM => now_ms - ms_ago,
        _ => UNKNOWN_TIME,
    };
    let directory_id = voter.directory_id.filter(|_| header.version >= DIRECTORIES_FROM);
    ReplicaState::default()
        .with_replica_id(wire(voter.node))
        .with_replica_directory_id(directory_id.unwrap_or(Uuid::nil()))
        .with_log_end_offset(end_offset(voter.durable_index))
        .with_last_fetch_timestamp(time(voter.heard_ms_ago))
        .with_last_caught_up_timestamp(time(voter.caught_up_ms_ago))
}

/// Returns the address of the voter's client listener, which also serves this API.
fn node(voter: &QuorumVoter, image: &Image) -> Option<Node> {
    let listeners = image.brokers().get(&voter.node)?.endpoints.iter().map(|endpoint| {
        Listener::default()
            .with_name(StrBytes::from_string(endpoint.listener.clone()))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(endpoint.port)
    });
    Some(Node::default().with_node_id(wire(voter.node)).with_listeners(listeners.collect()))
}

/// Converts the index of the last raft entry to an end offset: the first offset that is not included.
fn end_offset(last_index: u64) -> i64 {
    i64::try_from(last_index).map_or(i64::MAX, |index| index.saturating_add(1))
}
