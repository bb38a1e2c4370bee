//! ConsumerGroupDescribe (API 69, KIP-848).
//!
//! *Behaviour*: a classic group gets GROUP_ID_NOT_FOUND, like one that does not exist; tools then send DescribeGroups.
//! *Versions*: 0 and 1.

use groups::{AssignedTopic, DescribedConsumer, Error};
use kafka_protocol::messages::consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::access::authorized_operations::{NOT_ASKED, ON_GROUP};
use crate::groups::catalog::Topics;
use crate::groups::{ask_with_image, each_once, maybe_text, text};
use crate::memory::join_bounded;
use crate::{RequestContext, kind};

/// The protocol that a member speaks.
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

pub(crate) async fn run(
    context: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let operations = if request.include_authorized_operations { ON_GROUP } else { NOT_ASKED };
    let groups = join_bounded(context, each_once(request.group_ids).map(|group_id| describe(context, group_id))).await;
    let groups = groups.into_iter().map(|group| group.with_authorized_operations(operations));
    ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
}

async fn describe(context: &RequestContext, group_id: GroupId) -> DescribedGroup {
    let id = group_id.clone();
    let described = ask_with_image::<kind::DescribeConsumerGroup>(
        &context.broker,
        &group_id,
        move |groups, image, _, ticket, effects| {
            groups.describe_consumer_group(ticket, &id, &Topics::of(image), effects);
        },
    );
    let described = match described.await {
        Ok(group) => DescribedGroup::default()
            .with_group_state(StrBytes::from_static_str(group.state.name()))
            .with_group_epoch(group.group_epoch)
            .with_assignment_epoch(group.assignment_epoch)
            .with_assignor_name(StrBytes::from_static_str(group.assignor.name()))
            .with_members(group.members.into_iter().map(describe_member).collect()),
        Err(error) => {
            let why = || format!("Group {} not found, or it is not a consumer group.", group_id.as_str()).into();
            let message = (error == Error::GroupIdNotFound).then(why);
            DescribedGroup::default().with_error_code(error.code()).with_error_message(message)
        }
    };
    described.with_group_id(group_id)
}

fn describe_member(member: DescribedConsumer) -> Member {
    let profile = &member.profile;
    Member::default()
        .with_member_id(text(&member.member_id))
        .with_instance_id(maybe_text(&profile.instance_id))
        .with_rack_id(maybe_text(&profile.rack_id))
        .with_member_epoch(member.member_epoch)
        .with_client_id(text(&profile.client_id))
        .with_client_host(text(&profile.client_host))
        .with_subscribed_topic_names(profile.topics.iter().map(|name| TopicName(text(name))).collect())
        .with_subscribed_topic_regex(Some(maybe_text(&profile.regex).unwrap_or_default()))
        .with_member_type(if profile.classic.is_some() { CLASSIC } else { CONSUMER })
        .with_assignment(assignment(member.assignment))
        .with_target_assignment(assignment(member.target))
}

fn assignment(topics: Vec<AssignedTopic>) -> Assignment {
    let topics = topics.into_iter().map(|AssignedTopic { topic_id, topic, partitions }| {
        let named = TopicPartitions::default().with_topic_id(topic_id.0).with_topic_name(TopicName(text(&topic)));
        named.with_partitions(partitions)
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
