//! The cases of the APIs about the whole cluster, and of those that need no ACL.

use harness::requests::{TIMEOUT_MS, text, topic_name};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::*;

use super::case::Case;
use super::scene::{BYSTANDER, Call, NODE, Setup};
use crate::security::rig::{password, plain};
use crate::support::access::Kind::{Cluster, Topic};
use crate::support::access::Operation::*;
use crate::support::access::{self, CLUSTER_DENIED};
use crate::support::log_dirs::move_request;
use crate::support::wire::reassign_request;

// What a single broker answers to requests that are meant for several.
const ELECTION_NOT_NEEDED: i16 = 84;
const BROKER_ID_NOT_REGISTERED: i16 = 102;
const DUPLICATE_VOTER: i16 = 126;
const VOTER_NOT_FOUND: i16 = 127;

pub(super) fn cases(key: ApiKey) -> Option<Vec<Case>> {
    let free = |ask| Case::new("without ACLs", ask);
    let needs = |operation, ask| Case::new("on the cluster", ask).needs(&[(operation, Cluster)], CLUSTER_DENIED);
    Some(vec![match key {
        ApiKey::ApiVersions => free(api_versions).login(),
        ApiKey::SaslHandshake => free(|call| Some(call.ask(&plain("", "").0)?.error_code)).login(),
        ApiKey::SaslAuthenticate => free(authenticate).login(),
        ApiKey::DescribeCluster => free(|call| Some(call.ask(&DescribeClusterRequest::default())?.error_code)),
        ApiKey::DescribeAcls => needs(Describe, |call| Some(call.ask(&access::describe_acls(BYSTANDER))?.error_code)),
        ApiKey::CreateAcls => needs(Alter, create_acls).changes(),
        ApiKey::DeleteAcls => needs(Alter, delete_acls).setup(Setup::Acl).changes(),
        ApiKey::DescribeUserScramCredentials => needs(Describe, describe_users),
        ApiKey::AlterUserScramCredentials => needs(Alter, create_user).changes(),
        ApiKey::DescribeClientQuotas => {
            needs(DescribeConfigs, |call| Some(call.ask(&DescribeClientQuotasRequest::default())?.error_code))
        }
        ApiKey::AlterClientQuotas => needs(AlterConfigs, alter_quota).changes(),
        ApiKey::ListConfigResources => {
            needs(DescribeConfigs, |call| Some(call.ask(&ListConfigResourcesRequest::default())?.error_code))
        }
        ApiKey::DescribeLogDirs => needs(Describe, describe_log_dirs),
        ApiKey::AlterReplicaLogDirs => needs(Alter, move_replica),
        ApiKey::ElectLeaders => needs(Alter, elect_leaders).success(ELECTION_NOT_NEEDED),
        ApiKey::AlterPartitionReassignments => needs(Alter, reassign),
        ApiKey::ListPartitionReassignments => needs(Describe, list_reassignments),
        ApiKey::DescribeQuorum => needs(Describe, describe_quorum),
        ApiKey::AddRaftVoter => needs(Alter, add_voter).success(DUPLICATE_VOTER),
        ApiKey::RemoveRaftVoter => needs(Alter, remove_voter).success(VOTER_NOT_FOUND),
        ApiKey::UnregisterBroker => needs(Alter, unregister).success(BROKER_ID_NOT_REGISTERED),
        ApiKey::UpdateFeatures => needs(Alter, update_features),
        _ => return None,
    }])
}

fn api_versions(call: &mut Call) -> Option<i16> {
    let request = ApiVersionsRequest::default().with_client_software_name(text("black-box"));
    Some(call.ask(&request.with_client_software_version(text("1")))?.error_code)
}

fn authenticate(call: &mut Call) -> Option<i16> {
    let (handshake, token) = plain("alice", &password("alice"));
    call.wire.try_ask(&handshake, 1)?;
    Some(call.ask(&token)?.error_code)
}

fn create_acls(call: &mut Call) -> Option<i16> {
    let acl = call.scene.acl(&call.scene.name, (Read, Topic));
    Some(call.ask(&CreateAclsRequest::default().with_creations(vec![acl]))?.results[0].error_code)
}

fn delete_acls(call: &mut Call) -> Option<i16> {
    Some(call.ask(&access::delete_acls(&call.scene.name))?.filter_results[0].error_code)
}

fn describe_users(call: &mut Call) -> Option<i16> {
    Some(call.ask(&DescribeUserScramCredentialsRequest::default().with_users(None))?.error_code)
}

fn create_user(call: &mut Call) -> Option<i16> {
    Some(call.ask(&access::upsert_user(&call.scene.name, "password"))?.results[0].error_code)
}

fn alter_quota(call: &mut Call) -> Option<i16> {
    let request = access::alter_quota(&[("user", Some(&call.scene.name))], "producer_byte_rate", Some(1e6));
    Some(call.ask(&request)?.entries[0].error_code)
}

fn describe_log_dirs(call: &mut Call) -> Option<i16> {
    let response = call.ask(&DescribeLogDirsRequest::default().with_topics(None))?;
    // The first versions have no error code. Java's client takes an empty response for a refusal.
    Some(if call.version < 3 && response.results.is_empty() { CLUSTER_DENIED } else { response.error_code })
}

fn move_replica(call: &mut Call) -> Option<i16> {
    Some(call.ask(&move_request(&call.scene.log_dir, &call.scene.name, &[0]))?.results[0].partitions[0].error_code)
}

fn elect_leaders(call: &mut Call) -> Option<i16> {
    let topic = TopicPartitions::default().with_topic(call.scene.topic()).with_partitions(vec![0]);
    let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic])).with_timeout_ms(TIMEOUT_MS);
    let response = call.ask(&request)?;
    Some(match response.error_code {
        0 => response.replica_election_results[0].partition_result[0].error_code,
        code => code,
    })
}

fn reassign(call: &mut Call) -> Option<i16> {
    let response = call.ask(&reassign_request(&call.scene.name, 0, Some(&[NODE])))?;
    Some(if response.error_code == 0 { response.responses[0].partitions[0].error_code } else { response.error_code })
}

fn list_reassignments(call: &mut Call) -> Option<i16> {
    Some(call.ask(&ListPartitionReassignmentsRequest::default().with_topics(None))?.error_code)
}

fn describe_quorum(call: &mut Call) -> Option<i16> {
    let topic = describe_quorum_request::TopicData::default().with_topic_name(topic_name("__cluster_metadata"));
    let request = DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(vec![Default::default()])]);
    Some(call.ask(&request)?.error_code)
}

fn add_voter(call: &mut Call) -> Option<i16> {
    Some(call.ask(&AddRaftVoterRequest::default().with_cluster_id(None).with_voter_id(NODE))?.error_code)
}

fn remove_voter(call: &mut Call) -> Option<i16> {
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(NODE);
    Some(call.ask(&request.with_voter_directory_id(call.scene.id))?.error_code)
}

fn unregister(call: &mut Call) -> Option<i16> {
    Some(call.ask(&UnregisterBrokerRequest::default().with_broker_id(BrokerId(99)))?.error_code)
}

fn update_features(call: &mut Call) -> Option<i16> {
    let newest = i16::try_from(model::level::NEWEST).expect("a small number");
    let update = FeatureUpdateKey::default().with_feature(model::level::FEATURE.into()).with_max_version_level(newest);
    Some(call.ask(&UpdateFeaturesRequest::default().with_feature_updates(vec![update]))?.error_code)
}
