//! Requests about share groups (KIP-932): their members, their share sessions and their start offsets.

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};

use super::{group_id, text, topic_name};

/// The heartbeat of a share group's member that leaves its subscription as it is.
pub fn share_group_heartbeat(group: &str, member: &str, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(member))
        .with_member_epoch(member_epoch)
}

/// A member's first heartbeat, which subscribes it to `topics`.
pub fn join_share_group(group: &str, member: &str, topics: &[&str]) -> ShareGroupHeartbeatRequest {
    let topics = topics.iter().copied().map(topic_name).collect();
    share_group_heartbeat(group, member, 0).with_subscribed_topic_names(Some(topics))
}

pub fn describe_share_group(group: &str) -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)])
}

/// A ShareFetch request for the partitions that are already in the member's share session, with `records_max` as both
/// the limit and the batch size. Its `min_bytes` is 1, so if the caller adds a `max_wait_ms`, the broker answers as
/// soon as it has any record.
pub fn share_fetch(group: &str, member: &str, session_epoch: i32, records_max: i32) -> ShareFetchRequest {
    ShareFetchRequest::default()
        .with_group_id(Some(group_id(group)))
        .with_member_id(Some(text(member)))
        .with_share_session_epoch(session_epoch)
        .with_min_bytes(1)
        .with_max_records(records_max)
        .with_batch_size(records_max)
}

/// A ShareAcknowledge request in the member's share session. The caller adds the acknowledgements.
pub fn share_acknowledge(group: &str, member: &str, session_epoch: i32) -> ShareAcknowledgeRequest {
    ShareAcknowledgeRequest::default()
        .with_group_id(Some(group_id(group)))
        .with_member_id(Some(text(member)))
        .with_share_session_epoch(session_epoch)
}

/// Asks for a share group's start offset in one partition.
pub fn describe_share_offset(group: &str, topic: &str, partition: i32) -> DescribeShareGroupOffsetsRequest {
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let mut request = describe_all_share_offsets(group);
    request.groups[0].topics = Some(vec![topic]);
    request
}

/// Asks for all start offsets of a share group.
pub fn describe_all_share_offsets(group: &str) -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group_id(group)).with_topics(None);
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
}

/// Sets a share group's start offsets, given as pairs of a partition and an offset.
pub fn alter_share_offsets(
    group: &str,
    topic: &str,
    offsets: impl IntoIterator<Item = (i32, i64)>,
) -> AlterShareGroupOffsetsRequest {
    let entries = offsets.into_iter().map(|(partition, offset)| {
        AlterShareGroupOffsetsRequestPartition::default().with_partition_index(partition).with_start_offset(offset)
    });
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(topic))
        .with_partitions(entries.collect());
    AlterShareGroupOffsetsRequest::default().with_group_id(group_id(group)).with_topics(vec![topic])
}

/// Deletes a share group's start offsets in all partitions of `topics`.
pub fn delete_share_offsets(group: &str, topics: &[&str]) -> DeleteShareGroupOffsetsRequest {
    let entries =
        topics.iter().map(|topic| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic)));
    DeleteShareGroupOffsetsRequest::default().with_group_id(group_id(group)).with_topics(entries.collect())
}
