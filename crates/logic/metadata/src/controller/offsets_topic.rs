//! The topic in which the coordinators of consumer groups store committed offsets.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: it is compacted, and nothing else deletes its records: retention would delete offsets that are still
//! needed. Its cleanup policy distinguishes it from an ordinary topic of the same name, so clients cannot change that
//! config. Below level 6 the policy was empty.
//! *Why* there may be an ordinary topic of this name: the first release had no consumer groups, and created any topic
//! that a client named. That topic is renamed, not deleted, because it may hold users' records. The directories of its
//! partitions keep their names, so that no broker has to move files; the directories of the new topic get other names.
//!
//! After such a renaming, the new topic's directories are `partitions/__consumer_offsets+groups-N`.
//!
//! | Request | Result for `__consumer_offsets` |
//! |---|---|
//! | Produce, DeleteRecords | The broker answers INVALID_TOPIC_EXCEPTION. |
//! | CreateTopics, or creation by a Metadata request | The broker refuses, because the first group creates the topic. |
//! | CreatePartitions | The broker answers INVALID_REQUEST, because groups would move to partitions that lack their offsets. |
//! | AlterConfigs, IncrementalAlterConfigs | A `cleanup.policy` with `delete` gets INVALID_CONFIG, and any other policy is ignored. All other configs can be changed. |
//! | DeleteTopics | The topic is deleted, and **every group loses its offsets**. The next group creates the topic again. |

use std::sync::Arc;

use model::TopicId;
use serde::{Deserialize, Serialize};

use super::names::CONSUMER_OFFSETS;
use super::placement::Placer;
use super::topics::create_topic;
use super::{CreateTopicError, Decision, NewTopic, Rules};
use crate::change::{
    Action, Change, ConfigChange, ConfigOwner, ConfigRecord, CreateTopics, RenameTopic, SetConfigs, TopicRecord,
};
use crate::image::{Image, Topic};

pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
const POLICY: &str = "compact";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetsTopic {
    /// Number of partitions. It never changes once the topic exists, because it determines which partition a group
    /// belongs to.
    pub partitions: i32,
    pub replication_factor: i16,
    /// `segment.bytes`.
    pub segment_bytes: i32,
}

/// The topic of committed offsets, if it exists.
pub fn offsets_topic(image: &Image) -> Option<&Arc<Topic>> {
    image.topic_by_name(CONSUMER_OFFSETS).filter(|topic| !is_ordinary(topic))
}

/// Whether the topic has the cleanup policy that it must have. Earlier releases let clients turn retention on.
pub fn keeps_offsets(topic: &Topic) -> bool {
    topic.configs.get(CLEANUP_POLICY).is_some_and(|present| present == POLICY)
}

/// Turns compaction on for a topic that was created at a lower metadata level.
pub(super) fn compact_offsets_topic(image: &Image) -> Option<Change> {
    let topic = offsets_topic(image)?;
    (!keeps_offsets(topic)).then(|| Change::new(keep_offsets(topic)))
}

/// Whether a client created this topic in the first release, which did not compact topics.
fn is_ordinary(topic: &Topic) -> bool {
    topic.configs.get(CLEANUP_POLICY).is_none_or(|policy| !policy.is_empty() && !policy.contains("compact"))
}

/// Creates the topic unless it exists, and renames an ordinary topic that has its name. The budget for partitions does
/// not apply: consumers must work however many topics there are.
pub fn create_offsets_topic(
    image: &Image,
    request: &OffsetsTopic,
    id: TopicId,
    rules: &Rules,
) -> Decision<Result<(), CreateTopicError>> {
    match image.topic_by_name(CONSUMER_OFFSETS) {
        Some(topic) if keeps_offsets(topic) => return Decision::nothing(Ok(())),
        Some(topic) if !is_ordinary(topic) => return Decision::propose(Ok(()), keep_offsets(topic)),
        Some(_) | None => {}
    }
    let configs = [(CLEANUP_POLICY, POLICY.to_owned()), ("segment.bytes", request.segment_bytes.to_string())];
    let request = NewTopic {
        name: CONSUMER_OFFSETS.to_owned(),
        partitions: request.partitions,
        replication_factor: request.replication_factor,
        assignments: Vec::new(),
        restored: None,
        configs: configs.into_iter().map(|(name, value)| (name.to_owned(), Some(value))).collect(),
    };
    create_internal(image, &request, "groups", id, rules)
}

/// Creates the internal topic of a `feature`. An ordinary topic that has its name becomes `NAME-before-FEATURE`.
pub(super) fn create_internal(
    image: &Image,
    request: &NewTopic,
    feature: &str,
    id: TopicId,
    rules: &Rules,
) -> Decision<Result<(), CreateTopicError>> {
    let name = &request.name;
    // An ordinary topic may use the default prefix of directories. With a '+', the other cannot be a topic's name.
    let directory = image.has_directory(name).then(|| format!("{name}+{feature}"));
    let record = match create_topic(image, request, id, rules, &mut Placer::for_coordinators(image)) {
        Ok(record) => TopicRecord { directory, ..record },
        Err(error) => return Decision::nothing(Err(error)),
    };
    let rename = image.topic_by_name(name).map(|topic| {
        let name = free_name(image, &format!("{name}-before-{feature}"));
        Action::RenameTopic(RenameTopic { id: topic.id.into(), name })
    });
    let create = Action::CreateTopics(CreateTopics { topics: vec![record] });
    Decision { outcome: Ok(()), changes: rename.into_iter().chain([create]).map(Change::new).collect() }
}

fn keep_offsets(topic: &Topic) -> Action {
    let policy = ConfigRecord { name: CLEANUP_POLICY.to_owned(), value: Some(POLICY.to_owned()) };
    let change = ConfigChange { owner: Some(ConfigOwner::Topic(topic.id.into())), configs: vec![policy] };
    Action::SetConfigs(SetConfigs { changes: vec![change] })
}

/// Appends a number to `wanted` if that name is taken.
fn free_name(image: &Image, wanted: &str) -> String {
    let numbered = (2..).map(|number| format!("{wanted}-{number}"));
    let mut names = std::iter::once(wanted.to_owned()).chain(numbered);
    names.find(|name| image.topic_like(name).is_none()).expect("there are more numbers than topics")
}
