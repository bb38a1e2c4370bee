//! DescribeAcls (API 29).
//!
//! *Behaviour*: lists the ACLs that a filter matches, grouped by resource, as this broker knows them.
//! *Versions*: 1 to 3.

use auth::acl::Acl;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::RequestContext;
use crate::access::acls::{check_authorizer, filter, text};

pub(crate) async fn run(context: &RequestContext, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let response = DescribeAclsResponse::default().with_error_message(None);
    let asked = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter)
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter)
        .with_host_filter(request.host_filter)
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let filter = match check_authorizer(context).and_then(|()| filter(&asked)) {
        Ok(filter) => filter,
        Err((code, message)) => return response.with_error_code(code).with_error_message(message),
    };
    let image = context.broker.image();
    let acls: Vec<&Acl> = image.acls().matching(&filter).collect();
    let by_resource =
        acls.chunk_by(|a, b| (a.resource_type, a.pattern, &a.name) == (b.resource_type, b.pattern, &b.name));
    response.with_resources(by_resource.map(resource).collect())
}

fn resource(acls: &[&Acl]) -> DescribeAclsResource {
    let description = |acl: &&Acl| {
        AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation as i8)
            .with_permission_type(acl.permission as i8)
    };
    DescribeAclsResource::default()
        .with_resource_type(acls[0].resource_type as i8)
        .with_resource_name(text(&acls[0].name))
        .with_pattern_type(acls[0].pattern as i8)
        .with_acls(acls.iter().map(description).collect())
}
