//! Requests about ACLs, users and quotas, with the codes of Kafka's protocol.
//!
//! Invariants: a change returns once the connection that has made it sees it. Other shards and brokers may lag.

use std::num::NonZeroU32;

use harness::requests::{self, QuotaEntity, text};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::*;
use ring::pbkdf2;

use super::cluster::LIMIT;
use super::eventually;
use super::wire::Wire;

pub(crate) const TOPIC_DENIED: i16 = 29;
pub(crate) const GROUP_DENIED: i16 = 30;
pub(crate) const CLUSTER_DENIED: i16 = 31;
pub(crate) const TRANSACTION_DENIED: i16 = 53;
pub(crate) const LOGIN_FAILED: i16 = 58;

/// The name of the resource [`Kind::Cluster`].
pub(crate) const CLUSTER: &str = "kafka-cluster";
/// A permission type.
pub(crate) const DENY: i8 = 2;
/// A pattern type.
pub(crate) const PREFIXED: i8 = 4;
/// In a filter.
const ANY: i8 = 1;
pub(crate) const SCRAM_SHA_256: i8 = 1;

/// A resource type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
}

/// Allows a user, on any host, an operation on the resource of exactly this name.
pub(crate) fn allow(user: &str, operation: Operation, kind: Kind, name: &str) -> AclCreation {
    const LITERAL: i8 = 3;
    const ALLOW: i8 = 3;
    AclCreation::default()
        .with_resource_type(kind as i8)
        .with_resource_name(text(name))
        .with_resource_pattern_type(LITERAL)
        .with_principal(format!("User:{user}").into())
        .with_host(text("*"))
        .with_operation(operation as i8)
        .with_permission_type(ALLOW)
}

pub(crate) fn describe_acls(user: &str) -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(Some(format!("User:{user}").into()))
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

/// Gives a user a password for SCRAM-SHA-256.
pub(crate) fn upsert_user(user: &str, password: &str) -> AlterUserScramCredentialsRequest {
    const ITERATIONS: u16 = 4096;
    let salt = format!("salt of {user}");
    let mut salted = [0; 32];
    let iterations = NonZeroU32::new(ITERATIONS.into()).expect("not zero");
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt.as_bytes(), password.as_bytes(), &mut salted);
    requests::upsert_scram_credential(user, SCRAM_SHA_256, ITERATIONS.into(), salt.as_bytes(), &salted)
}

pub(crate) fn describe_user(user: &str) -> DescribeUserScramCredentialsRequest {
    DescribeUserScramCredentialsRequest::default().with_users(Some(vec![UserName::default().with_name(text(user))]))
}

pub(crate) fn describe_quotas(entity: QuotaEntity) -> DescribeClientQuotasRequest {
    let part = |(kind, name): &(&str, Option<&str>)| {
        let component = ComponentData::default().with_entity_type(text(kind));
        component.with_match_type(i8::from(name.is_none())).with_match(name.map(text))
    };
    DescribeClientQuotasRequest::default().with_components(entity.iter().map(part).collect()).with_strict(true)
}

impl Wire {
    /// Replaces all ACLs of a user.
    pub(crate) fn set_acls(&mut self, user: &str, acls: &[AclCreation]) {
        if self.acl_count(user) > 0 {
            assert_eq!(self.ask(&requests::delete_acls_of_user(user), 3).filter_results[0].error_code, 0);
            eventually(LIMIT, "the ACLs are gone", || (self.acl_count(user) == 0).then_some(()));
        }
        if !acls.is_empty() {
            let results = self.ask(&requests::create_acls(acls.to_vec()), 3).results;
            assert!(results.iter().all(|result| result.error_code == 0), "{results:?}");
            eventually(LIMIT, "the ACLs are there", || (self.acl_count(user) == acls.len()).then_some(()));
        }
    }

    pub(crate) fn acl_count(&mut self, user: &str) -> usize {
        let response = self.ask(&describe_acls(user), 3);
        assert_eq!(response.error_code, 0, "{response:?}");
        response.resources.iter().map(|resource| resource.acls.len()).sum()
    }

    pub(crate) fn create_user(&mut self, user: &str, password: &str) {
        let result = self.ask(&upsert_user(user, password), 0).results.remove(0);
        assert_eq!(result.error_code, 0, "{result:?}");
        eventually(LIMIT, "the user is there", || {
            (self.ask(&describe_user(user), 0).results[0].error_code == 0).then_some(())
        });
    }

    pub(crate) fn set_quota(&mut self, entity: QuotaEntity, key: &str, value: Option<f64>) {
        let result = self.ask(&requests::alter_quota(entity, key, value), 1).entries.remove(0);
        assert_eq!(result.error_code, 0, "{result:?}");
        self.await_quota(entity, key, value);
    }

    pub(crate) fn await_quota(&mut self, entity: QuotaEntity, key: &str, value: Option<f64>) {
        eventually(LIMIT, &format!("{key} of {entity:?} is {value:?}"), || {
            let entries = self.ask(&describe_quotas(entity), 1).entries.unwrap_or_default();
            let found = entries.iter().flat_map(|entry| &entry.values).find(|found| found.key.as_str() == key);
            (found.map(|found| found.value) == value).then_some(())
        });
    }
}
