//! Requests about the cluster: its brokers, its metadata quorum, and the leaders and places of replicas.

use bytes::Bytes;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, BrokerId,
    DescribeClusterRequest, DescribeLogDirsRequest, DescribeQuorumRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use uuid::Uuid;

use super::{text, topic_name};

/// The election type of ElectLeaders that may choose a replica outside the ISR.
pub const UNCLEAN_ELECTION: i8 = 1;
/// The topic name under which Kafka's protocol addresses the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// A DescribeCluster request that carries a query which only Chronik understands, in a tagged field. `tag` is the
/// field's number and selects the query, and `question` holds the query's arguments.
pub fn describe_cluster_extension(tag: i32, question: impl Into<Bytes>) -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_unknown_tagged_field(tag, question.into())
}

pub fn unregister_broker(broker: i32) -> UnregisterBrokerRequest {
    UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker))
}

/// Raises a feature of the cluster to `level`.
pub fn update_feature(feature: &str, level: i16) -> UpdateFeaturesRequest {
    let update = FeatureUpdateKey::default().with_feature(text(feature)).with_max_version_level(level);
    UpdateFeaturesRequest::default().with_feature_updates(vec![update])
}

/// Asks for the leader, the voters and the observers of the metadata log.
pub fn describe_quorum() -> DescribeQuorumRequest {
    let topic = TopicData::default()
        .with_topic_name(topic_name(METADATA_TOPIC))
        .with_partitions(vec![PartitionData::default()]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}

/// Makes a node a voter of the metadata quorum. The request has no cluster id, and a timeout of 0.
pub fn add_voter(node: i32, directory_id: Uuid) -> AddRaftVoterRequest {
    AddRaftVoterRequest::default().with_cluster_id(None).with_voter_id(node).with_voter_directory_id(directory_id)
}

/// Takes a node out of the voters of the metadata quorum. The request has no cluster id.
pub fn remove_voter(node: i32, directory_id: Uuid) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(node).with_voter_directory_id(directory_id)
}

/// Elects the preferred leaders of `partitions`, unless the caller sets the type [`UNCLEAN_ELECTION`].
pub fn elect_leaders(topic: &str, partitions: impl IntoIterator<Item = i32>) -> ElectLeadersRequest {
    let partitions = partitions.into_iter().collect();
    let topic = TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(partitions);
    ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]))
}

/// Holds an unclean election in every partition of the cluster that has no leader, from version 1 on.
pub fn elect_unclean_leaders() -> ElectLeadersRequest {
    ElectLeadersRequest::default().with_election_type(UNCLEAN_ELECTION).with_topic_partitions(None)
}

/// Moves a partition's replicas to `brokers`, or cancels its reassignment with `None`.
pub fn reassign(topic: &str, partition: i32, brokers: Option<&[i32]>) -> AlterPartitionReassignmentsRequest {
    let replicas = brokers.map(|brokers| brokers.iter().copied().map(BrokerId).collect());
    let entry = ReassignablePartition::default().with_partition_index(partition).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(vec![entry]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}

/// Asks for the ongoing reassignments of all topics.
pub fn list_reassignments() -> ListPartitionReassignmentsRequest {
    ListPartitionReassignmentsRequest::default().with_topics(None)
}

/// Asks a broker for its log directories, with all replicas in them.
pub fn describe_log_dirs() -> DescribeLogDirsRequest {
    DescribeLogDirsRequest::default().with_topics(None)
}

/// Asks a broker for its log directories, with only the replicas of `partitions`.
pub fn describe_log_dirs_of(topic: &str, partitions: &[i32]) -> DescribeLogDirsRequest {
    let topic = DescribableLogDirTopic::default().with_topic(topic_name(topic)).with_partitions(partitions.to_vec());
    DescribeLogDirsRequest::default().with_topics(Some(vec![topic]))
}

pub fn describe_log_dirs_without_replicas() -> DescribeLogDirsRequest {
    DescribeLogDirsRequest::default().with_topics(Some(Vec::new()))
}

/// Has a broker move its replicas of `partitions` to its log directory `path`.
pub fn move_to_log_dir(path: &str, topic: &str, partitions: &[i32]) -> AlterReplicaLogDirsRequest {
    let topic = AlterReplicaLogDirTopic::default().with_name(topic_name(topic)).with_partitions(partitions.to_vec());
    let directory = AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![topic]);
    AlterReplicaLogDirsRequest::default().with_dirs(vec![directory])
}
