//! The authorization rules of the APIs for the members and offsets of share groups: first the group, then each topic.

use std::collections::BTreeSet;

use auth::acl::Operation;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::*;

use super::groups::check_member;
use super::{Access, Authorize, GROUP_DENIED, TOPIC_DENIED, group, message, take_denied, topic};
use crate::groups::describe_share_group_offsets::{drop_repetitions, without_offset};

impl Authorize for ShareGroupHeartbeatRequest {
    type Answer = ShareGroupHeartbeatResponse;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        match check_member(access, &self.group_id, self.subscribed_topic_names.as_deref()) {
            Ok(()) => serve(self).await,
            Err(code) => Self::Answer::default().with_error_code(code).with_error_message(message()),
        }
    }
}

impl Authorize for ShareGroupDescribeRequest {
    type Answer = ShareGroupDescribeResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        let refuse = |id, code| {
            let refused = share_group_describe_response::DescribedGroup::default().with_group_id(id);
            refused.with_error_code(code).with_error_message(message())
        };
        let denied = take_denied(&mut self.group_ids, |id| access.permits(Operation::Describe, group(id)));
        let mut response = serve(self).await;
        for described in &mut response.groups {
            let assigned = described.members.iter().flat_map(|it| &it.assignment.topic_partitions);
            let names = BTreeSet::from_iter(assigned.map(|it| &it.topic_name));
            if names.into_iter().all(|name| access.permits(Operation::Describe, topic(name))) {
                access.restrict(&mut described.authorized_operations, group(&described.group_id));
            } else {
                *described = refuse(described.group_id.clone(), TOPIC_DENIED);
            }
        }
        response.groups.extend(denied.into_iter().map(|id| refuse(id, GROUP_DENIED)));
        response
    }
}

/// A request for all topics gets those that the client may describe.
impl Authorize for DescribeShareGroupOffsetsRequest {
    type Answer = DescribeShareGroupOffsetsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        // The response then has exactly the request's groups, in their order.
        drop_repetitions(&mut self);
        let denied_groups =
            take_denied(&mut self.groups, |it| access.permits(Operation::Describe, group(&it.group_id)));
        let denied_topics = Vec::from_iter(self.groups.iter_mut().map(|wanted| {
            Some(take_denied(wanted.topics.as_mut()?, |it| access.permits(Operation::Describe, topic(&it.topic_name))))
        }));
        let mut response = serve(self).await;
        for (found, denied) in response.groups.iter_mut().zip(denied_topics) {
            found.topics.retain(|it| access.sees(Operation::Describe, topic(&it.topic_name)));
            found.topics.extend(denied.into_iter().flatten().map(refuse_offsets));
        }
        let refused = DescribeShareGroupOffsetsResponseGroup::default().with_error_code(GROUP_DENIED);
        let refuse = |id| refused.clone().with_group_id(id).with_error_message(message());
        response.groups.extend(denied_groups.into_iter().map(|it| refuse(it.group_id)));
        response
    }
}

fn refuse_offsets(wanted: DescribeShareGroupOffsetsRequestTopic) -> DescribeShareGroupOffsetsResponseTopic {
    let partitions =
        wanted.partitions.iter().map(|index| without_offset(*index).with_error_code(TOPIC_DENIED)).collect();
    DescribeShareGroupOffsetsResponseTopic::default().with_topic_name(wanted.topic_name).with_partitions(partitions)
}

impl Authorize for AlterShareGroupOffsetsRequest {
    type Answer = AlterShareGroupOffsetsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if !access.permits(Operation::Read, group(&self.group_id)) {
            return Self::Answer::default().with_error_code(GROUP_DENIED).with_error_message(message());
        }
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Read, topic(&it.topic_name)));
        let mut response = serve(self).await;
        let refused = AlterShareGroupOffsetsResponsePartition::default().with_error_code(TOPIC_DENIED);
        let refuse = |index| refused.clone().with_partition_index(index).with_error_message(message());
        response.responses.extend(denied.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| refuse(it.partition_index)).collect();
            AlterShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name).with_partitions(partitions)
        }));
        response
    }
}

impl Authorize for DeleteShareGroupOffsetsRequest {
    type Answer = DeleteShareGroupOffsetsResponse;

    async fn guard(mut self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer {
        if !access.permits(Operation::Delete, group(&self.group_id)) {
            return Self::Answer::default().with_error_code(GROUP_DENIED).with_error_message(message());
        }
        let denied = take_denied(&mut self.topics, |it| access.permits(Operation::Read, topic(&it.topic_name)));
        let mut response = serve(self).await;
        let refused = DeleteShareGroupOffsetsResponseTopic::default().with_error_code(TOPIC_DENIED);
        let refuse = |name| refused.clone().with_topic_name(name).with_error_message(message());
        response.responses.extend(denied.into_iter().map(|it| refuse(it.topic_name)));
        response
    }
}
