//! What KIP-848 groups and share groups must know of the cluster: its topics, and the group's config.

use model::{LeaderEpoch, PartitionId, TopicId};

use crate::AssignedTopic;
use crate::assignor::Assignment;

/// The topics of the cluster, at the time of one request.
pub trait Catalog {
    /// Differs whenever the topics, their partition counts or the ACLs differ. It may change more often, at the cost of
    /// one look at its topics for each group.
    fn version(&self) -> i64;

    /// The id and the partition count of a topic.
    fn topic(&self, name: &str) -> Option<(TopicId, i32)>;

    fn name_of(&self, id: TopicId) -> Option<&str>;

    /// The topic goes by its first id.
    fn leader_epoch(&self, id: PartitionId) -> Option<LeaderEpoch>;

    /// The names of all topics, in any order.
    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_>;

    /// Whether the sender of the request may describe the topic. Asked only for names that a regular expression matches.
    fn may_describe(&self, name: &str) -> bool;
}

/// The config of one KIP-848 group, with the broker's settings for what the group does not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `consumer.session.timeout.ms`
    pub session_timeout_ms: i32,
    /// `consumer.heartbeat.interval.ms`
    pub heartbeat_interval_ms: i32,
}

impl Default for GroupConfig {
    /// Kafka's defaults.
    fn default() -> GroupConfig {
        GroupConfig { session_timeout_ms: 45_000, heartbeat_interval_ms: 5_000 }
    }
}

/// Leaves out the topics that have been deleted.
pub(crate) fn named(catalog: &dyn Catalog, assignment: &Assignment) -> Vec<AssignedTopic> {
    let topics = assignment.iter().filter_map(|(id, partitions)| {
        let partitions = partitions.iter().copied().collect();
        Some(AssignedTopic { topic_id: *id, topic: catalog.name_of(*id)?.into(), partitions })
    });
    topics.collect()
}
