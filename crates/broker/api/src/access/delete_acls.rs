//! DeleteAcls (API 31).
//!
//! *Behaviour*: deletes the ACLs that each filter matches, and lists them. The response is sent once no shard of this
//! broker has them any more.
//! *Versions*: 1 to 3.

use auth::acl::Acl;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use metadata::request::DeleteAcls;

use crate::RequestContext;
use crate::access::acls::{change, check_authorizer, filter, text};
use crate::cluster::members::Outcome;

pub(crate) async fn run(context: &RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let filters = request.filters.iter().map(|asked| check_authorizer(context).and_then(|()| filter(asked))).collect();
    let results = change(context, filters, |filters| DeleteAcls { filters }).await;
    DeleteAclsResponse::default().with_filter_results(results.into_iter().map(filter_result).collect())
}

fn filter_result(result: Result<Vec<Acl>, Outcome>) -> DeleteAclsFilterResult {
    let row = DeleteAclsFilterResult::default();
    match result {
        Ok(acls) => row.with_error_message(None).with_matching_acls(acls.iter().map(deleted).collect()),
        Err((code, message)) => row.with_error_code(code).with_error_message(message),
    }
}

fn deleted(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type as i8)
        .with_resource_name(text(&acl.name))
        .with_pattern_type(acl.pattern as i8)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}
