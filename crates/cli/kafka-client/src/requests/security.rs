//! Requests about logins, SCRAM credentials, ACLs and quotas.

use bytes::Bytes;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest,
};

use super::text;

/// The code with which an ACL filter matches every resource type, pattern type, operation or permission.
const ACL_FILTER_ANY: i8 = 1;

/// Whom a quota applies to: `user`, `client-id` or both, each with a name, or with `None` for the default.
pub type QuotaEntity<'a> = &'a [(&'a str, Option<&'a str>)];

pub fn sasl_handshake(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(text(mechanism))
}

/// Carries one message of the SASL mechanism that the handshake has chosen.
pub fn sasl_authenticate(message: impl Into<Bytes>) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(message.into())
}

/// Creates or replaces a user's credential for a SCRAM `mechanism`, which is given as Kafka's code.
pub fn upsert_scram_credential(
    user: &str,
    mechanism: i8,
    iterations: i32,
    salt: &[u8],
    salted_password: &[u8],
) -> AlterUserScramCredentialsRequest {
    let upsertion = ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(mechanism)
        .with_iterations(iterations)
        .with_salt(Bytes::copy_from_slice(salt))
        .with_salted_password(Bytes::copy_from_slice(salted_password));
    AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion])
}

/// Deletes a user's credential for a SCRAM `mechanism`, which is given as Kafka's code.
pub fn delete_scram_credential(user: &str, mechanism: i8) -> AlterUserScramCredentialsRequest {
    let deletion = ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(mechanism);
    AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion])
}

pub fn create_acls(acls: impl IntoIterator<Item = AclCreation>) -> CreateAclsRequest {
    CreateAclsRequest::default().with_creations(acls.into_iter().collect())
}

/// Deletes every ACL whose principal is `User:` followed by `user`.
pub fn delete_acls_of_user(user: &str) -> DeleteAclsRequest {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(ACL_FILTER_ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ACL_FILTER_ANY)
        .with_principal_filter(Some(format!("User:{user}").into()))
        .with_host_filter(None)
        .with_operation(ACL_FILTER_ANY)
        .with_permission_type(ACL_FILTER_ANY);
    DeleteAclsRequest::default().with_filters(vec![filter])
}

/// Sets the quota `key` of an entity to `value`, or removes that quota with `None`.
pub fn alter_quota(entity: QuotaEntity, key: &str, value: Option<f64>) -> AlterClientQuotasRequest {
    let parts = entity
        .iter()
        .map(|(kind, name)| EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text)));
    let change = OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(vec![change]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}
