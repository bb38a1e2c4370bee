//! A member with KIP-848's protocol on one connection, without the retries of a real client.

use harness::requests::{text, topic_name};
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, GroupId};

use super::wire::Wire;

/// A heartbeat that changes nothing.
pub(crate) fn steady(group: &str, member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    let request = ConsumerGroupHeartbeatRequest::default().with_group_id(GroupId(text(group)));
    request.with_member_id(text(member)).with_member_epoch(epoch)
}

pub(crate) fn join(group: &str, member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    steady(group, member, 0)
        .with_rebalance_timeout_ms(30_000)
        .with_subscribed_topic_names(Some(topics.iter().map(|topic| topic_name(topic)).collect()))
        .with_topic_partitions(Some(Vec::new()))
}

pub(crate) fn join_by_regex(group: &str, member: &str, regex: &str) -> ConsumerGroupHeartbeatRequest {
    join(group, member, &[]).with_subscribed_topic_regex(Some(text(regex)))
}

pub(crate) fn describe(group: &str) -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))])
}

impl Wire {
    pub(crate) fn describe_consumer_group(&mut self, group: &str) -> DescribedGroup {
        self.ask(&describe(group), 1).groups.remove(0)
    }

    /// Sends a heartbeat for the only member of a group. Returns the names of the topics that it has partitions of.
    pub(crate) fn assigned_topics(&mut self, group: &str, observer: &mut Wire) -> Vec<String> {
        let member = observer.describe_consumer_group(group).members.remove(0);
        assert_eq!(self.ask(&steady(group, &member.member_id, member.member_epoch), 1).error_code, 0);
        let topics = observer.describe_consumer_group(group).members.remove(0).assignment.topic_partitions;
        let mut names = Vec::from_iter(topics.iter().map(|topic| topic.topic_name.to_string()));
        names.sort();
        names
    }
}
