//! DeleteGroups (API 42).
//!
//! *Versions*: 0 to 2.

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};

use crate::broker::Broker;
use crate::groups::{ask, code};
use crate::memory::join_bounded;
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let deleted = request.groups_names.into_iter().map(|group_id| delete(&context.broker, group_id));
    DeleteGroupsResponse::default().with_results(join_bounded(context, deleted).await)
}

async fn delete(broker: &Broker, group_id: GroupId) -> DeletableGroupResult {
    let id = group_id.to_string();
    let deleted = ask::<kind::DeleteGroup>(broker, &group_id, move |groups, _, ticket, effects| {
        groups.delete_group(ticket, &id, effects)
    });
    let code = code(&deleted.await);
    DeletableGroupResult::default().with_group_id(group_id).with_error_code(code)
}
