//! Creates a topic for a log that a broker has set aside, so that clients can read its records again.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the request can be repeated. The topic keeps its records whatever their age and size, because they were
//! brought back to be read.

use std::collections::BTreeSet;

use model::{BrokerId, LeaderEpoch, TopicId};
use serde::{Deserialize, Serialize};

use super::capacity::Capacity;
use super::topics::check_name;
use super::{CreateTopicError, Decision, Rules, placement};
use crate::change::{Action, CreateTopics, PartitionRecord, TopicRecord};
use crate::image::{Image, Topic};

const POLICY: &str = "cleanup.policy";
/// Without the policy `delete`, a disk at its limit spares the records too. They are often its oldest.
const CONFIGS: [(&str, &str); 3] = [(POLICY, ""), ("retention.bytes", "-1"), ("retention.ms", "-1")];
/// What a directory's prefix keeps of the topic's name, so that the id fits behind it.
const STEM_CHARS_MAX: usize = 200;

/// A log that becomes a new topic, with one partition and one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptedLog {
    pub broker: BrokerId,
    pub topic_id: TopicId,
    pub name: String,
    /// The leader epoch of the log's last batch.
    pub last_epoch: LeaderEpoch,
}

impl AdoptedLog {
    /// The prefix of its directory. The broker moves the files there first, so no other topic may ever have it.
    pub fn directory(&self) -> String {
        format!("{}+{}", String::from_iter(self.name.chars().take(STEM_CHARS_MAX)), self.topic_id.0.simple())
    }
}

/// Whether the topic was made for an adopted log, and has not been given a cleanup policy since.
pub fn is_kept_as_adopted(topic: &Topic) -> bool {
    topic.configs.get(POLICY).is_some_and(String::is_empty)
        && topic.directory.ends_with(&topic.id.0.simple().to_string())
}

pub fn adopt_log(image: &Image, log: &AdoptedLog, rules: &Rules) -> Decision<Result<(), CreateTopicError>> {
    if image.topic(log.topic_id).is_some() {
        return Decision::nothing(Ok(()));
    }
    match record(image, log, rules) {
        Ok(topic) => Decision::propose(Ok(()), Action::CreateTopics(CreateTopics { topics: vec![topic] })),
        Err(error) => Decision::nothing(Err(error)),
    }
}

fn record(image: &Image, log: &AdoptedLog, rules: &Rules) -> Result<TopicRecord, CreateTopicError> {
    check_name(image, &log.name, &mut BTreeSet::new())?;
    // Later elections and recoveries need room above it.
    if log.topic_id.0.is_nil() || !(0..i32::MAX / 2).contains(&log.last_epoch.0) {
        return Err(CreateTopicError::InvalidRequest("The log's id or leader epoch is invalid.".to_owned()));
    }
    let assigned = placement::assigned(image, 0, &[log.broker], None, None);
    let assigned = assigned.map_err(CreateTopicError::InvalidReplicaAssignment)?;
    let leader_epoch = image.epoch_floor(&log.name).max(log.last_epoch.0 + 1);
    let partitions = vec![PartitionRecord { leader_epoch, ..assigned }];
    Capacity::new(image, rules.memory_bytes).take(&partitions).map_err(CreateTopicError::OverBudget)?;
    let configs = CONFIGS.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok(TopicRecord {
        id: log.topic_id.into(),
        name: log.name.clone(),
        partitions,
        configs,
        directory: Some(log.directory()),
        ..Default::default()
    })
}
