//! ShareGroupDescribe (API 77, KIP-932).
//!
//! *Behaviour*: a group of another type gets GROUP_ID_NOT_FOUND, like one that does not exist.
//! *Versions*: 1.

use groups::{AssignedTopic, DescribedShareMember, Error};
use kafka_protocol::messages::share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicName};

use crate::access::authorized_operations::{NOT_ASKED, ON_GROUP};
use crate::broker::Broker;
use crate::groups::catalog::Topics;
use crate::groups::{ask_with_image, each_once, maybe_text, text};
use crate::memory::join_bounded;
use crate::{RequestContext, kind};

pub(crate) async fn run(context: &RequestContext, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let operations = if request.include_authorized_operations { ON_GROUP } else { NOT_ASKED };
    let groups = each_once(request.group_ids).map(|id| describe(&context.broker, id, operations));
    ShareGroupDescribeResponse::default().with_groups(join_bounded(context, groups).await)
}

async fn describe(broker: &Broker, group_id: GroupId, operations: i32) -> DescribedGroup {
    let id = group_id.clone();
    let found =
        ask_with_image::<kind::DescribeShareGroup>(broker, &group_id, move |groups, image, _, ticket, effects| {
            groups.describe_share_group(ticket, &id, &Topics::of(image), effects);
        });
    let described = match found.await {
        Ok(group) => DescribedGroup::default()
            .with_authorized_operations(operations)
            .with_group_state(group.state.name().into())
            .with_group_epoch(group.group_epoch)
            .with_assignment_epoch(group.assignment_epoch)
            .with_assignor_name(group.assignor.into())
            .with_members(group.members.into_iter().map(describe_member).collect()),
        Err(error) => {
            let why = || {
                format!(
                    "Group {} not found, or it is not a share group: list the groups to see their types.",
                    group_id.as_str()
                )
                .into()
            };
            let message = (error == Error::GroupIdNotFound).then(why);
            DescribedGroup::default().with_error_code(error.code()).with_error_message(message)
        }
    };
    described.with_group_id(group_id)
}

fn describe_member(member: DescribedShareMember) -> Member {
    let profile = &member.profile;
    let assigned = member.assignment.into_iter().map(|AssignedTopic { topic_id, topic, partitions }| {
        let named = TopicPartitions::default().with_topic_id(topic_id.0).with_topic_name(TopicName(text(&topic)));
        named.with_partitions(partitions)
    });
    Member::default()
        .with_member_id(text(&member.member_id))
        .with_rack_id(maybe_text(&profile.rack_id))
        .with_member_epoch(member.member_epoch)
        .with_client_id(text(&profile.client_id))
        .with_client_host(text(&profile.client_host))
        .with_subscribed_topic_names(profile.topics.iter().map(|name| TopicName(text(name))).collect())
        .with_assignment(Assignment::default().with_topic_partitions(assigned.collect()))
}
