//! The authorization rules of the APIs that concern the cluster as a whole.

use auth::acl::Operation;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::*;

use super::{Access, Authorize, CLUSTER_DENIED, Resource, THE_CLUSTER, message, whole};
use crate::topics::elect_leaders;
use crate::{Close, Pending, tags};

whole! {
    ApiVersionsRequest => ApiVersionsResponse: nothing;
    SaslHandshakeRequest => Result<Pending, Close>: nothing;
    SaslAuthenticateRequest => Result<Pending, Close>: nothing;
}

/// The refusal of a response that has an error and a message of its own.
macro_rules! at_top {
    ($response:ident) => {
        |_, _| $response::default().with_error_code(CLUSTER_DENIED).with_error_message(message())
    };
}

fn cluster<R>(_: &R) -> Resource<'_> {
    THE_CLUSTER
}

whole! {
    DescribeAclsRequest => DescribeAclsResponse: Describe on cluster, else at_top!(DescribeAclsResponse);
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse:
        Describe on cluster, else at_top!(DescribeUserScramCredentialsResponse);
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse:
        Describe on cluster, else at_top!(ListPartitionReassignmentsResponse);
    DescribeLogDirsRequest => DescribeLogDirsResponse: Describe on cluster, else describe_log_dirs;
    DescribeQuorumRequest => DescribeQuorumResponse: Describe on cluster, else describe_quorum;

    DescribeClientQuotasRequest => DescribeClientQuotasResponse:
        DescribeConfigs on cluster, else at_top!(DescribeClientQuotasResponse);
    ListConfigResourcesRequest => ListConfigResourcesResponse:
        DescribeConfigs on cluster, else |_, _| ListConfigResourcesResponse::default().with_error_code(CLUSTER_DENIED);
    AlterClientQuotasRequest => AlterClientQuotasResponse: AlterConfigs on cluster, else alter_client_quotas;

    CreateAclsRequest => CreateAclsResponse: Alter on cluster, else create_acls;
    DeleteAclsRequest => DeleteAclsResponse: Alter on cluster, else delete_acls;
    ElectLeadersRequest => ElectLeadersResponse: Alter on cluster, else elect_leaders;
    AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse: Alter on cluster, else alter_replica_log_dirs;
    AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse:
        Alter on cluster, else at_top!(AlterPartitionReassignmentsResponse);
    AddRaftVoterRequest => AddRaftVoterResponse: Alter on cluster, else at_top!(AddRaftVoterResponse);
    RemoveRaftVoterRequest => RemoveRaftVoterResponse: Alter on cluster, else at_top!(RemoveRaftVoterResponse);
    UnregisterBrokerRequest => UnregisterBrokerResponse: Alter on cluster, else at_top!(UnregisterBrokerResponse);
    UpdateFeaturesRequest => UpdateFeaturesResponse: Alter on cluster, else at_top!(UpdateFeaturesResponse);
}

/// Anyone may learn the brokers.
impl Authorize for DescribeClusterRequest {
    type Answer = DescribeClusterResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if !access.permits_on_cluster(tags::needs(ApiKey::DescribeCluster, &self.unknown_tagged_fields)) {
            return DescribeClusterResponse::default().with_error_code(CLUSTER_DENIED).with_error_message(message());
        }
        let mut response = serve(self).await;
        access.restrict(&mut response.cluster_authorized_operations, THE_CLUSTER);
        response
    }
}

impl Authorize for AlterUserScramCredentialsRequest {
    type Answer = AlterUserScramCredentialsResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let fields = self.upsertions.iter().map(|it| &it.unknown_tagged_fields);
        let is_allowed = access
            .permits_on_cluster(fields.flat_map(|it| tags::needs(ApiKey::AlterUserScramCredentials, it)))
            && access.permits(Operation::Alter, THE_CLUSTER);
        if is_allowed { serve(self).await } else { alter_users(self) }
    }
}

/// Versions before 3 can only leave the list empty.
fn describe_log_dirs(_: DescribeLogDirsRequest, version: i16) -> DescribeLogDirsResponse {
    DescribeLogDirsResponse::default().with_error_code(if version >= 3 { CLUSTER_DENIED } else { 0 })
}

fn describe_quorum(_: DescribeQuorumRequest, version: i16) -> DescribeQuorumResponse {
    let response = DescribeQuorumResponse::default().with_error_code(CLUSTER_DENIED);
    if version >= 2 { response.with_error_message(message()) } else { response }
}

fn alter_client_quotas(request: AlterClientQuotasRequest, _: i16) -> AlterClientQuotasResponse {
    use alter_client_quotas_response::{EntityData, EntryData};
    let entries = request.entries.into_iter().map(|entry| {
        let entity = entry
            .entity
            .into_iter()
            .map(|it| EntityData::default().with_entity_type(it.entity_type).with_entity_name(it.entity_name));
        EntryData::default().with_entity(entity.collect()).with_error_code(CLUSTER_DENIED).with_error_message(message())
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

fn create_acls(request: CreateAclsRequest, _: i16) -> CreateAclsResponse {
    let result = create_acls_response::AclCreationResult::default()
        .with_error_code(CLUSTER_DENIED)
        .with_error_message(message());
    CreateAclsResponse::default().with_results(vec![result; request.creations.len()])
}

fn delete_acls(request: DeleteAclsRequest, _: i16) -> DeleteAclsResponse {
    let result = delete_acls_response::DeleteAclsFilterResult::default()
        .with_error_code(CLUSTER_DENIED)
        .with_error_message(message());
    DeleteAclsResponse::default().with_filter_results(vec![result; request.filters.len()])
}

fn alter_users(request: AlterUserScramCredentialsRequest) -> AlterUserScramCredentialsResponse {
    let names = request.deletions.into_iter().map(|it| it.name).chain(request.upsertions.into_iter().map(|it| it.name));
    let results = std::collections::BTreeSet::from_iter(names).into_iter().map(|name| {
        let result = alter_user_scram_credentials_response::AlterUserScramCredentialsResult::default();
        result.with_user(name).with_error_code(CLUSTER_DENIED).with_error_message(message())
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

fn elect_leaders(request: ElectLeadersRequest, version: i16) -> ElectLeadersResponse {
    elect_leaders::refuse(
        version,
        elect_leaders::partitions_of(&request),
        CLUSTER_DENIED,
        &message().unwrap_or_default(),
    )
}

fn alter_replica_log_dirs(request: AlterReplicaLogDirsRequest, _: i16) -> AlterReplicaLogDirsResponse {
    let refuse = |index| {
        AlterReplicaLogDirPartitionResult::default().with_partition_index(index).with_error_code(CLUSTER_DENIED)
    };
    let topics = request.dirs.into_iter().flat_map(|dir| dir.topics).map(|topic| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name)
            .with_partitions(topic.partitions.into_iter().map(refuse).collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(topics.collect())
}
