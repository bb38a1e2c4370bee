//! Samples of the requests about consumer groups and share groups.

use bytes::Bytes;
use kafka_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use super::Samples;

pub(super) fn add(samples: &mut Samples) {
    let text = StrBytes::from_static_str;
    let topic = || TopicName(text("topic"));
    let group = || GroupId(text("group"));
    let member = || text("member");
    let bytes = || Bytes::from_static(&[7; 20]);
    samples.add(|version| match version {
        ..4 => FindCoordinatorRequest::default().with_key(text("group")),
        4.. => FindCoordinatorRequest::default().with_coordinator_keys(vec![text("group"); 3]),
    });
    samples.add(|_| {
        let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(bytes());
        JoinGroupRequest::default()
            .with_group_id(group())
            .with_member_id(member())
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol; 2])
    });
    samples.add(|_| {
        let assignment = SyncGroupRequestAssignment::default().with_member_id(member()).with_assignment(bytes());
        SyncGroupRequest::default()
            .with_group_id(group())
            .with_member_id(member())
            .with_assignments(vec![assignment; 3])
    });
    samples.add(|version| {
        let owned = consumer_group_heartbeat_request::TopicPartitions::default().with_partitions(vec![0, 1]);
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(member())
            .with_subscribed_topic_names(Some(vec![topic(); 2]))
            .with_subscribed_topic_regex((version >= 1).then(|| text("t.*")))
            .with_topic_partitions(Some(vec![owned; 2]))
    });
    samples.add(|_| ConsumerGroupDescribeRequest::default().with_group_ids(vec![group(); 2]));
    samples.add(|_| {
        let request = ShareGroupHeartbeatRequest::default().with_group_id(group()).with_member_id(member());
        request.with_rack_id(Some(text("rack"))).with_subscribed_topic_names(Some(vec![topic(); 2]))
    });
    samples.add(|_| ShareGroupDescribeRequest::default().with_group_ids(vec![group(); 2]));
    samples.add(|_| {
        let topic = DescribeShareGroupOffsetsRequestTopic::default().with_topic_name(topic());
        let of_group = |it| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group()).with_topics(it);
        let groups = [None, Some(vec![topic.with_partitions(vec![1, 2]); 2])].map(of_group);
        DescribeShareGroupOffsetsRequest::default().with_groups(groups.into())
    });
    samples.add(|_| {
        let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic());
        let topic = topic.with_partitions(vec![Default::default(); 3]);
        AlterShareGroupOffsetsRequest::default().with_group_id(group()).with_topics(vec![topic; 2])
    });
    samples.add(|_| {
        let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic());
        DeleteShareGroupOffsetsRequest::default().with_group_id(group()).with_topics(vec![topic; 2])
    });
    samples.add(|_| HeartbeatRequest::default().with_group_id(group()).with_member_id(member()));
    samples.add(|version| {
        let request = LeaveGroupRequest::default().with_group_id(group());
        match version {
            ..3 => request.with_member_id(member()),
            3.. => request.with_members(vec![MemberIdentity::default().with_member_id(member()); 2]),
        }
    });
    samples.add(|_| {
        let partition = OffsetCommitRequestPartition::default().with_committed_metadata(Some(text("metadata")));
        let topic = OffsetCommitRequestTopic::default().with_name(topic()).with_partitions(vec![partition; 3]);
        OffsetCommitRequest::default().with_group_id(group()).with_member_id(member()).with_topics(vec![topic; 2])
    });
    samples.add(|version| match version {
        ..8 => {
            let wanted = OffsetFetchRequestTopic::default().with_name(topic()).with_partition_indexes(vec![1, 2]);
            OffsetFetchRequest::default().with_group_id(group()).with_topics(Some(vec![wanted; 2]))
        }
        8.. => {
            let wanted = OffsetFetchRequestTopics::default().with_name(topic()).with_partition_indexes(vec![1, 2]);
            let of_group = OffsetFetchRequestGroup::default().with_group_id(group()).with_topics(Some(vec![wanted; 2]));
            OffsetFetchRequest::default().with_groups(vec![of_group; 2])
        }
    });
    samples.add(|_| {
        let partitions = vec![OffsetDeleteRequestPartition::default(); 3];
        let topic = OffsetDeleteRequestTopic::default().with_name(topic()).with_partitions(partitions);
        OffsetDeleteRequest::default().with_group_id(group()).with_topics(vec![topic; 2])
    });
    samples.add(|_| DescribeGroupsRequest::default().with_groups(vec![group(); 3]));
    samples.add(|version| {
        ListGroupsRequest::default().with_states_filter(if version < 4 { vec![] } else { vec![text("Stable"); 2] })
    });
    samples.add(|_| DeleteGroupsRequest::default().with_groups_names(vec![group(); 3]));
}
