//! Samples of the requests for logins, ACLs, users and quotas.

use bytes::Bytes;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use super::Samples;

pub(super) fn add(samples: &mut Samples) {
    let text = StrBytes::from_static_str;
    let bytes = || Bytes::from_static(&[7; 32]);
    samples.add(|_| SaslHandshakeRequest::default().with_mechanism(text("PLAIN")));
    samples.add(|_| SaslAuthenticateRequest::default().with_auth_bytes(bytes()));
    samples.add(|_| DescribeAclsRequest::default().with_principal_filter(Some(text("User:a"))).with_host_filter(None));
    samples.add(|_| {
        let acl = AclCreation::default().with_resource_name(text("topic")).with_principal(text("User:a"));
        CreateAclsRequest::default().with_creations(vec![acl.with_host(text("*")); 2])
    });
    samples.add(|_| {
        let filter = DeleteAclsFilter::default().with_resource_name_filter(Some(text("topic"))).with_host_filter(None);
        DeleteAclsRequest::default().with_filters(vec![filter; 2])
    });
    samples.add(|_| {
        let user = UserName::default().with_name(text("a"));
        DescribeUserScramCredentialsRequest::default().with_users(Some(vec![user; 2]))
    });
    samples.add(|_| {
        let new = ScramCredentialUpsertion::default().with_name(text("a")).with_salt(bytes());
        AlterUserScramCredentialsRequest::default()
            .with_deletions(vec![Default::default(); 2])
            .with_upsertions(vec![new.with_salted_password(bytes()); 2])
    });
    samples.add(|_| {
        let component = ComponentData::default().with_entity_type(text("user")).with_match(Some(text("a")));
        DescribeClientQuotasRequest::default().with_components(vec![component; 2])
    });
    samples.add(|_| {
        let entity = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
        let change = OpData::default().with_key(text("producer_byte_rate")).with_value(1e6);
        let entry = EntryData::default().with_entity(vec![entity; 2]).with_ops(vec![change; 2]);
        AlterClientQuotasRequest::default().with_entries(vec![entry; 2])
    });
}
