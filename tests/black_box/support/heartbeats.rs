//! A member with KIP-848's protocol on one connection, without the retries of a real client.

use harness::requests::{self, text, topic_name};
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;

use super::wire::Wire;

pub(crate) fn join(group: &str, member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    requests::consumer_group_heartbeat(group, member, 0)
        .with_rebalance_timeout_ms(30_000)
        .with_subscribed_topic_names(Some(topics.iter().map(|topic| topic_name(topic)).collect()))
        .with_topic_partitions(Some(Vec::new()))
}

pub(crate) fn join_by_regex(group: &str, member: &str, regex: &str) -> ConsumerGroupHeartbeatRequest {
    join(group, member, &[]).with_subscribed_topic_regex(Some(text(regex)))
}

impl Wire {
    pub(crate) fn describe_consumer_group(&mut self, group: &str) -> DescribedGroup {
        self.ask(&requests::describe_consumer_group(group), 1).groups.remove(0)
    }

    /// Sends a heartbeat for the only member of a group. Returns the names of the topics that it has partitions of.
    pub(crate) fn assigned_topics(&mut self, group: &str, observer: &mut Wire) -> Vec<String> {
        let member = observer.describe_consumer_group(group).members.remove(0);
        let heartbeat = requests::consumer_group_heartbeat(group, &member.member_id, member.member_epoch);
        assert_eq!(self.ask(&heartbeat, 1).error_code, 0);
        let topics = observer.describe_consumer_group(group).members.remove(0).assignment.topic_partitions;
        let mut names = Vec::from_iter(topics.iter().map(|topic| topic.topic_name.to_string()));
        names.sort();
        names
    }
}
