//! LeaveGroup (API 13).
//!
//! *Versions*: 0 to 5. Before version 3, a request names one member and the response has one error code.

use groups::{Leave, LeavingMember};
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use crate::groups::{ask, code, maybe_text, text};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let version = context.header.version;
    let group_id = request.group_id.to_string();
    let left = ask::<kind::Leave>(&context.broker, &group_id, move |groups, now, ticket, effects| {
        let members = match version {
            ..3 => vec![LeavingMember { member_id: &request.member_id, instance_id: None }],
            3.. => request.members.iter().map(leaving).collect(),
        };
        groups.leave(now, ticket, &Leave { group_id: &request.group_id, members }, effects);
    });
    match left.await {
        Ok(members) if version >= 3 => {
            let members = members.iter().map(|member| {
                MemberResponse::default()
                    .with_member_id(text(&member.member_id))
                    .with_group_instance_id(maybe_text(&member.instance_id))
                    .with_error_code(code(&member.result))
            });
            LeaveGroupResponse::default().with_members(members.collect())
        }
        Ok(members) => {
            LeaveGroupResponse::default().with_error_code(members.first().map_or(0, |one| code(&one.result)))
        }
        Err(error) => LeaveGroupResponse::default().with_error_code(error.code()),
    }
}

fn leaving(member: &kafka_protocol::messages::leave_group_request::MemberIdentity) -> LeavingMember<'_> {
    LeavingMember { member_id: &member.member_id, instance_id: member.group_instance_id.as_deref() }
}
