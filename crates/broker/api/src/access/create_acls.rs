//! CreateAcls (API 30).
//!
//! *Behaviour*: the response is sent once every shard of this broker enforces the ACLs. Other brokers follow as they
//! apply the metadata log.
//! *Versions*: 1 to 3.

use auth::acl::{Acl, Operation, Pattern, Permission, ResourceType};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use metadata::request::CreateAcls;

use crate::RequestContext;
use crate::access::acls::{change, check_authorizer, coded, outcome};
use crate::cluster::members::Outcome;

pub(crate) async fn run(context: &RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    let acls = request.creations.iter().map(|asked| check_authorizer(context).and_then(|()| acl(asked))).collect();
    let outcomes = change(context, acls, |acls| CreateAcls { acls }).await.into_iter().map(outcome);
    let result = |(code, message)| AclCreationResult::default().with_error_code(code).with_error_message(message);
    CreateAclsResponse::default().with_results(outcomes.map(result).collect())
}

fn acl(asked: &AclCreation) -> Result<Acl, Outcome> {
    let acl = Acl {
        resource_type: coded("resourceType", asked.resource_type, ResourceType::from_code)?,
        pattern: coded("patternType", asked.resource_pattern_type, Pattern::from_code)?,
        name: asked.resource_name.to_string(),
        principal: asked.principal.to_string(),
        host: asked.host.to_string(),
        operation: coded("operation", asked.operation, Operation::from_code)?,
        permission: coded("permissionType", asked.permission_type, Permission::from_code)?,
    };
    Ok(acl)
}
