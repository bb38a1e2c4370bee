//! Requests to the coordinator of a share group, without the retries of a real client.

use std::ops::Range;

use harness::requests::{text, topic_name};
use kafka_protocol::messages::alter_share_group_offsets_request::*;
use kafka_protocol::messages::delete_share_group_offsets_request::*;
use kafka_protocol::messages::describe_share_group_offsets_request::*;
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest};

/// A heartbeat that changes nothing.
pub(crate) fn steady(group: &str, member: &str, epoch: i32) -> ShareGroupHeartbeatRequest {
    let request = ShareGroupHeartbeatRequest::default().with_group_id(GroupId(text(group)));
    request.with_member_id(text(member)).with_member_epoch(epoch)
}

pub(crate) fn join(group: &str, member: &str, topics: &[&str]) -> ShareGroupHeartbeatRequest {
    steady(group, member, 0).with_subscribed_topic_names(Some(topics.iter().map(|topic| topic_name(topic)).collect()))
}

pub(crate) fn describe(group: &str) -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))])
}

/// Asks for the first partition of a topic, or for everything.
pub(crate) fn offsets(group: &str, topic: Option<&str>) -> DescribeShareGroupOffsetsRequest {
    let first = DescribeShareGroupOffsetsRequestTopic::default().with_partitions(vec![0]);
    let topics = topic.map(|topic| vec![first.with_topic_name(topic_name(topic))]);
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(group)));
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group.with_topics(topics)])
}

pub(crate) fn alter(group: &str, topic: &str, partitions: Range<i32>, offset: i64) -> AlterShareGroupOffsetsRequest {
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic));
    let topic = topic.with_partitions(partitions.map(|index| partition.clone().with_partition_index(index)).collect());
    AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic])
}

pub(crate) fn delete(group: &str, topics: &[&str]) -> DeleteShareGroupOffsetsRequest {
    let topics = topics.iter().map(|it| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(it)));
    DeleteShareGroupOffsetsRequest::default().with_group_id(GroupId(text(group))).with_topics(topics.collect())
}
