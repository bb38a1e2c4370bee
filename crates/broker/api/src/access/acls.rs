//! What the APIs for ACLs, users and quotas have in common: reading ACLs and filters, and asking the controller.

use auth::acl::{AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceType};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::protocol::StrBytes;
use metadata::controller::AccessError;
use metadata::request::ControllerCall;

use crate::RequestContext;
use crate::broker::UNTIMED_WAIT;
use crate::cluster::members::{Outcome, refusal};
use crate::wire::error::NONE;

/// In a filter, the code that matches every resource type, pattern, operation or permission.
const ANY: i8 = 1;
/// In a filter, the code for [`PatternFilter::Match`].
const MATCH: i8 = 2;

pub(crate) fn check_authorizer(context: &RequestContext) -> Result<(), Outcome> {
    if context.broker.config.security.authorizer_in(&context.broker.image()).is_some() {
        return Ok(());
    }
    let message = "No Authorizer is configured on the broker: set authorizer.class.name, see docs/operate/security.md.";
    Err(refusal(&ResponseError::SecurityDisabled, message.to_owned()))
}

pub(crate) fn invalid(message: String) -> Outcome {
    refusal(&ResponseError::InvalidRequest, message)
}

/// Reads one of an ACL's codes with `from_code`.
pub(crate) fn coded<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, Outcome> {
    from_code(code).ok_or_else(|| invalid(format!("Invalid {field} {code}")))
}

pub(crate) fn filter(asked: &DeleteAclsFilter) -> Result<AclFilter, Outcome> {
    fn unless_any<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<Option<T>, Outcome> {
        (code != ANY).then(|| coded(field, code, from_code)).transpose()
    }
    let owned = |text: &Option<StrBytes>| text.as_ref().map(StrBytes::to_string);
    Ok(AclFilter {
        resource_type: unless_any("resourceType", asked.resource_type_filter, ResourceType::from_code)?,
        pattern: match asked.pattern_type_filter {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Only(coded("patternType", code, Pattern::from_code)?),
        },
        name: owned(&asked.resource_name_filter),
        principal: owned(&asked.principal_filter),
        host: owned(&asked.host_filter),
        operation: unless_any("operation", asked.operation, Operation::from_code)?,
        permission: unless_any("permissionType", asked.permission_type, Permission::from_code)?,
    })
}

/// Sends the items that are not refused yet to the controller, and returns a result for every item, in order.
pub(crate) async fn change<I: Clone, T, C>(
    context: &RequestContext,
    items: Vec<Result<I, Outcome>>,
    request_of: impl FnOnce(Vec<I>) -> C,
) -> Vec<Result<T, Outcome>>
where
    C: ControllerCall<Reply = Vec<Result<T, AccessError>>>,
{
    let refuse = |error: AccessError| refusal(&error, error.to_string());
    let valid: Vec<I> = items.iter().flatten().cloned().collect();
    let reply = if valid.is_empty() {
        Ok(Vec::new())
    } else {
        let reply = context.broker.change_metadata(request_of(valid), UNTIMED_WAIT).await;
        reply.map_err(|error| refusal(&error, error.to_string()))
    };
    let mut reply = reply.map(Vec::into_iter);
    let unanswered = || refusal(&ResponseError::UnknownServerError, "The controller's reply is incomplete.".to_owned());
    let result = |item: Result<I, Outcome>| {
        item?;
        reply.as_mut().map_err(|failure| failure.clone())?.next().ok_or_else(unanswered)?.map_err(refuse)
    };
    items.into_iter().map(result).collect()
}

pub(crate) fn outcome(result: Result<(), Outcome>) -> Outcome {
    result.err().unwrap_or((NONE, None))
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
