//! The topic in which the coordinators of transactions store their state.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: it keeps its [`FIXED`] configs, and is never deleted: the leader epochs of its partitions fence earlier
//! coordinators, and a new topic would begin them again. Those configs distinguish it from an ordinary topic of the same
//! name, which is renamed as in `offsets_topic`.
//!
//! The first transactional producer causes it to be created, which needs as many live brokers as it has replicas. It
//! never has automatic unclean elections, and `max.message.bytes` does not apply to it.

use std::sync::Arc;

use model::TopicId;
use serde::{Deserialize, Serialize};

use super::names::TRANSACTION_STATE;
use super::offsets_topic::{CLEANUP_POLICY, create_internal};
use super::{CreateTopicError, Decision, NewTopic, Rules};
use crate::image::{Image, Topic};

/// Retention or an unclean election would lose outcomes whose markers are partly written.
pub(super) const FIXED: [(&str, &str); 2] = [(CLEANUP_POLICY, "compact"), ("unclean.leader.election.enable", "false")];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionsTopic {
    /// Number of partitions. It never changes, because it determines the coordinator of each transactional id.
    pub partitions: i32,
    pub replication_factor: i16,
    /// `segment.bytes`.
    pub segment_bytes: i32,
    /// `min.insync.replicas`; `None`: the cluster's default.
    pub min_insync_replicas: Option<i32>,
}

pub fn transactions_topic(image: &Image) -> Option<&Arc<Topic>> {
    let has = |topic: &Topic, name, value| topic.configs.get(name).is_some_and(|present| present == value);
    let topic = image.topic_by_name(TRANSACTION_STATE)?;
    FIXED.into_iter().all(|(name, value)| has(topic, name, value)).then_some(topic)
}

/// Creates the topic unless it exists. The budget for partitions does not apply.
pub fn create_transactions_topic(
    image: &Image,
    request: &TransactionsTopic,
    id: TopicId,
    rules: &Rules,
) -> Decision<Result<(), CreateTopicError>> {
    if transactions_topic(image).is_some() {
        return Decision::nothing(Ok(()));
    }
    let numbers =
        [("segment.bytes", Some(request.segment_bytes)), ("min.insync.replicas", request.min_insync_replicas)];
    let numbers = numbers.into_iter().filter_map(|(name, number)| Some((name, number?.to_string())));
    let configs = FIXED.into_iter().map(|(name, value)| (name, value.to_owned())).chain(numbers);
    let request = NewTopic {
        name: TRANSACTION_STATE.to_owned(),
        partitions: request.partitions,
        replication_factor: request.replication_factor,
        assignments: Vec::new(),
        restored: None,
        configs: configs.map(|(name, value)| (name.to_owned(), Some(value))).collect(),
    };
    create_internal(image, &request, "transactions", id, rules)
}
