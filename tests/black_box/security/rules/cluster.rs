//! The cases of the APIs about the whole cluster, and of those that need no ACL.

use harness::requests::{self, TIMEOUT_MS, text};
use kafka_protocol::messages::*;

use super::case::Case;
use super::scene::{BYSTANDER, Call, NODE, Setup};
use crate::security::rig::{password, plain};
use crate::support::access::Kind::{Cluster, Topic};
use crate::support::access::Operation::*;
use crate::support::access::{self, CLUSTER_DENIED};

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
    Some(call.ask(&requests::create_acls([acl]))?.results[0].error_code)
}

fn delete_acls(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::delete_acls_of_user(&call.scene.name))?.filter_results[0].error_code)
}

fn describe_users(call: &mut Call) -> Option<i16> {
    Some(call.ask(&DescribeUserScramCredentialsRequest::default().with_users(None))?.error_code)
}

fn create_user(call: &mut Call) -> Option<i16> {
    Some(call.ask(&access::upsert_user(&call.scene.name, "password"))?.results[0].error_code)
}

fn alter_quota(call: &mut Call) -> Option<i16> {
    let request = requests::alter_quota(&[("user", Some(&call.scene.name))], "producer_byte_rate", Some(1e6));
    Some(call.ask(&request)?.entries[0].error_code)
}

fn describe_log_dirs(call: &mut Call) -> Option<i16> {
    let response = call.ask(&requests::describe_log_dirs())?;
    // The first versions have no error code. Java's client takes an empty response for a refusal.
    Some(if call.version < 3 && response.results.is_empty() { CLUSTER_DENIED } else { response.error_code })
}

fn move_replica(call: &mut Call) -> Option<i16> {
    let request = requests::move_to_log_dir(&call.scene.log_dir.to_string_lossy(), &call.scene.name, &[0]);
    Some(call.ask(&request)?.results[0].partitions[0].error_code)
}

fn elect_leaders(call: &mut Call) -> Option<i16> {
    let request = requests::elect_leaders(&call.scene.name, [0]).with_timeout_ms(TIMEOUT_MS);
    let response = call.ask(&request)?;
    Some(match response.error_code {
        0 => response.replica_election_results[0].partition_result[0].error_code,
        code => code,
    })
}

fn reassign(call: &mut Call) -> Option<i16> {
    let response = call.ask(&requests::reassign(&call.scene.name, 0, Some(&[NODE])).with_timeout_ms(TIMEOUT_MS))?;
    Some(if response.error_code == 0 { response.responses[0].partitions[0].error_code } else { response.error_code })
}

fn list_reassignments(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::list_reassignments())?.error_code)
}

fn describe_quorum(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::describe_quorum())?.error_code)
}

fn add_voter(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::add_voter(NODE, uuid::Uuid::nil()))?.error_code)
}

fn remove_voter(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::remove_voter(NODE, call.scene.id))?.error_code)
}

fn unregister(call: &mut Call) -> Option<i16> {
    Some(call.ask(&requests::unregister_broker(99))?.error_code)
}

fn update_features(call: &mut Call) -> Option<i16> {
    let newest = i16::try_from(model::level::NEWEST).expect("a small number");
    Some(call.ask(&requests::update_feature(model::level::FEATURE, newest))?.error_code)
}
