//! Heartbeat (API 12).
//!
//! *Versions*: 0 to 4.

use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::groups::{ask, code};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    let group_id = request.group_id.to_string();
    let heard = ask::<kind::Heartbeat>(&context.broker, &group_id, move |groups, now, ticket, effects| {
        let heartbeat = groups::Heartbeat {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        groups.heartbeat(now, ticket, &heartbeat, effects);
    });
    context.let_next_request_start();
    HeartbeatResponse::default().with_error_code(code(&heard.await))
}
