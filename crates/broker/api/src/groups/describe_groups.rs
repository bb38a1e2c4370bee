//! DescribeGroups (API 15).
//!
//! *Behaviour*: a group that does not exist has the state "Dead"; from version 6 on it has an error code, too.
//! *Versions*: 0 to 6.

use groups::DescribedMember;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};
use kafka_protocol::protocol::StrBytes;

use crate::access::authorized_operations::{NOT_ASKED, ON_GROUP};
use crate::broker::Broker;
use crate::groups::{ask, each_once, maybe_text, text};
use crate::memory::join_bounded;
use crate::{Header, RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let operations = if request.include_authorized_operations { ON_GROUP } else { NOT_ASKED };
    let groups = join_bounded(
        context,
        each_once(request.groups).map(|group_id| describe(&context.broker, context.header, group_id)),
    )
    .await;
    let groups = groups.into_iter().map(|group| group.with_authorized_operations(operations));
    DescribeGroupsResponse::default().with_groups(groups.collect())
}

async fn describe(broker: &Broker, header: Header, group_id: GroupId) -> DescribedGroup {
    let id = group_id.to_string();
    let described = ask::<kind::DescribeGroup>(broker, &group_id, move |groups, _, ticket, effects| {
        groups.describe_group(ticket, &id, effects)
    });
    let described = match described.await {
        Ok(group) => DescribedGroup::default()
            .with_group_state(StrBytes::from_static_str(group.state.name()))
            .with_protocol_type(text(&group.protocol_type))
            .with_protocol_data(text(&group.protocol))
            .with_members(group.members.iter().map(|member| describe_member(header, member)).collect()),
        Err(error @ groups::Error::GroupIdNotFound) => {
            let dead = DescribedGroup::default().with_group_state(StrBytes::from_static_str("Dead"));
            match header.version {
                ..6 => dead,
                6.. => dead
                    .with_error_code(error.code())
                    .with_error_message(Some(StrBytes::from_string(format!("Group {} not found.", group_id.as_str())))),
            }
        }
        Err(error) => DescribedGroup::default().with_error_code(error.code()),
    };
    described.with_group_id(group_id)
}

fn describe_member(header: Header, member: &DescribedMember) -> DescribedGroupMember {
    DescribedGroupMember::default()
        .with_member_id(text(&member.member_id))
        .with_group_instance_id(maybe_text(&member.instance_id).filter(|_| header.version >= 4))
        .with_client_id(text(&member.client_id))
        .with_client_host(text(&member.client_host))
        .with_member_metadata(member.metadata.clone())
        .with_member_assignment(member.assignment.clone())
}
