//! SyncGroup (API 14).
//!
//! *Behaviour*: returns the member's assignment, once the group's leader has sent all assignments and they are
//! replicated.
//! *Versions*: 0 to 5.

use groups::{MemberAssignment, Sync};
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use crate::groups::catalog::Topics;
use crate::groups::{ask_with_image, text};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: SyncGroupRequest) -> SyncGroupResponse {
    let version = context.header.version;
    let group_id = request.group_id.to_string();
    let synced =
        ask_with_image::<kind::Sync>(&context.broker, &group_id, move |groups, image, now, ticket, effects| {
            let assignments = request.assignments.iter();
            let sync = Sync {
                group_id: &request.group_id,
                member_id: &request.member_id,
                instance_id: request.group_instance_id.as_deref(),
                generation: request.generation_id,
                protocol_type: request.protocol_type.as_deref(),
                protocol: request.protocol_name.as_deref(),
                must_name_protocol: version >= 5,
                assignments: assignments
                    .map(|to| MemberAssignment { member_id: &to.member_id, assignment: &to.assignment })
                    .collect(),
            };
            groups.sync_with_catalog(now, ticket, &sync, &Topics::of(image), effects);
        });
    match synced.await {
        Ok(synced) => SyncGroupResponse::default()
            .with_protocol_type((version >= 5).then(|| text(&synced.protocol_type)))
            .with_protocol_name((version >= 5).then(|| text(&synced.protocol)))
            .with_assignment(synced.assignment),
        Err(error) => SyncGroupResponse::default().with_error_code(error.code()),
    }
}
