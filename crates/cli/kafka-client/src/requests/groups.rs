//! Requests about consumer groups: their coordinators, their members and their committed offsets.

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DescribeGroupsRequest,
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest,
    OffsetFetchRequest, SyncGroupRequest,
};

use super::{group_id, text, topic_name};

/// Asks for the coordinator of one group, in versions up to 3.
pub fn find_group_coordinator(group: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest::default().with_key(text(group))
}

/// Asks for the coordinator of each of `groups`, from version 4 on.
pub fn find_group_coordinators(groups: &[&str]) -> FindCoordinatorRequest {
    FindCoordinatorRequest::default().with_coordinator_keys(groups.iter().copied().map(text).collect())
}

/// Describes a group of the classic protocol.
pub fn describe_group(group: &str) -> DescribeGroupsRequest {
    DescribeGroupsRequest::default().with_groups(vec![group_id(group)])
}

/// Describes a group of the consumer protocol (KIP-848).
pub fn describe_consumer_group(group: &str) -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)])
}

pub fn delete_group(group: &str) -> DeleteGroupsRequest {
    DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)])
}

/// Joins a classic group as a new member that supports one `protocol`, such as the assignor `range`. The caller must
/// set the session timeout.
pub fn join_group(group: &str, protocol_type: &str, protocol: &str, metadata: Bytes) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name(text(protocol)).with_metadata(metadata);
    JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_protocol_type(text(protocol_type))
        .with_protocols(vec![protocol])
}

/// Asks for a member's assignment in a classic group. The group's leader adds the assignments of all members.
pub fn sync_group(group: &str, member: &str, generation: i32) -> SyncGroupRequest {
    SyncGroupRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(member))
        .with_generation_id(generation)
}

/// The heartbeat of a member of a classic group.
pub fn heartbeat(group: &str, member: &str, generation: i32) -> HeartbeatRequest {
    HeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(member))
        .with_generation_id(generation)
}

/// Takes a member out of a classic group, from version 3 on.
pub fn leave_group(group: &str, member: &str) -> LeaveGroupRequest {
    let member = MemberIdentity::default().with_member_id(text(member));
    LeaveGroupRequest::default().with_group_id(group_id(group)).with_members(vec![member])
}

/// Like [`leave_group`], for the versions that have a member id in place of a list of members.
pub fn leave_group_up_to_v2(group: &str, member: &str) -> LeaveGroupRequest {
    LeaveGroupRequest::default().with_group_id(group_id(group)).with_member_id(text(member))
}

/// A heartbeat of the consumer protocol (KIP-848) that changes neither the subscription nor the owned partitions.
pub fn consumer_group_heartbeat(group: &str, member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(text(member))
        .with_member_epoch(member_epoch)
}

/// Commits pairs of a partition and an offset, as a client that is not a member of the group. For versions up to 9.
pub fn commit_offsets(group: &str, topic: &str, offsets: impl IntoIterator<Item = (i32, i64)>) -> OffsetCommitRequest {
    let entries = offsets.into_iter().map(|(partition, offset)| {
        OffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(offset)
    });
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(entries.collect());
    OffsetCommitRequest::default().with_group_id(group_id(group)).with_topics(vec![topic])
}

/// Asks for the offsets that a group has committed for `partitions`, in versions up to 7.
pub fn fetch_offsets(group: &str, topic: &str, partitions: &[i32]) -> OffsetFetchRequest {
    let topic =
        OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(partitions.to_vec());
    OffsetFetchRequest::default().with_group_id(group_id(group)).with_topics(Some(vec![topic]))
}

/// Asks for all offsets that a group has committed, in versions 2 to 7.
pub fn fetch_all_offsets(group: &str) -> OffsetFetchRequest {
    OffsetFetchRequest::default().with_group_id(group_id(group)).with_topics(None)
}
