//! JoinGroup (API 11).
//!
//! *Behaviour*: the response is sent when the rebalance completes; see `groups`. Later responses on the connection wait
//! behind it.
//! *Versions*: 0 to 9.

use groups::{Error, Join, JoinRefused, Joined, Protocol};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::groups::catalog::Topics;
use crate::groups::{ask_with_image, maybe_text, text};
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: JoinGroupRequest) -> JoinGroupResponse {
    let version = context.header.version;
    let joined = match join(context, request.clone()).await {
        // librdkafka would pass this error on to the application.
        Err(JoinRefused { error: Error::Converted, .. }) => join(context, request).await,
        joined => joined,
    };
    match joined {
        Ok(joined) => respond(version, joined),
        Err(JoinRefused { error, member_id }) => JoinGroupResponse::default()
            .with_error_code(error.code())
            .with_generation_id(-1)
            // Before version 7, the name must not be null: clients would treat the broker as broken.
            .with_protocol_name((version < 7).then(StrBytes::default))
            .with_member_id(text(&member_id)),
    }
}

async fn join(context: &RequestContext, request: JoinGroupRequest) -> Result<Joined, JoinRefused> {
    let broker = &context.broker;
    let version = context.header.version;
    let client_id = context.client_id().unwrap_or_default();
    let client_host = format!("/{}", context.session.ip());
    let fresh_uuid = broker.rt.random_uuid().to_string();
    let group_id = request.group_id.to_string();
    let joined = ask_with_image::<kind::Join>(broker, &group_id, move |groups, image, now, ticket, effects| {
        let protocols = request.protocols.iter();
        let join = Join {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            client_id: &client_id,
            client_host: &client_host,
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms: if version == 0 { -1 } else { request.rebalance_timeout_ms },
            protocol_type: &request.protocol_type,
            protocols: protocols.map(|known| Protocol { name: &known.name, metadata: &known.metadata }).collect(),
            fresh_uuid: &fresh_uuid,
            can_require_member_id: version >= 4,
            supports_skip_assignment: version >= 9,
        };
        groups.join_with_catalog(now, ticket, &join, &Topics::of(image), effects);
    });
    joined.await
}

fn respond(version: i16, joined: Joined) -> JoinGroupResponse {
    let members = joined.members.into_iter().map(|member| {
        let instance_id = maybe_text(&member.instance_id).filter(|_| version >= 5);
        JoinGroupResponseMember::default()
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(instance_id)
            .with_metadata(member.metadata)
    });
    JoinGroupResponse::default()
        .with_generation_id(joined.generation)
        .with_protocol_type((version >= 7).then(|| text(&joined.protocol_type)))
        .with_protocol_name(Some(text(&joined.protocol)))
        .with_leader(text(&joined.leader))
        .with_skip_assignment(version >= 9 && joined.skip_assignment)
        .with_member_id(text(&joined.member_id))
        .with_members(members.collect())
}
