//! Deleting topics, and undoing that.
//!
//! ```text
//!            hide               purge: on request, after its time, or for its room
//! listed ──────────► hidden ──────────► gone
//!        ◄──────────
//!          undelete
//! ```
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: only a client's request makes a listed topic hidden or gone. An internal topic is never hidden: its
//! coordinators could not go back to an earlier state.
//! *Not here*: the clock and the disks, which the brokers watch (the server's `disks::purge`).

use std::collections::BTreeSet;

use model::{BrokerId, Id, TopicId};
use serde::{Deserialize, Serialize};

use super::capacity::Capacity;
use super::succession::{self, Policy};
use super::topics::check_name;
use super::{CreateTopicError, Decision, MembersError, Rules, duplicates, is_internal_topic};
use crate::change::{Action, Change, DeleteTopics, HideTopics, Reason, UndeleteTopic};
use crate::image::{BrokerList, Image, Partition};

/// A topic keeps every id that it has had, because committed offsets refer to them.
const ALIASES_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TopicRef {
    Name(String),
    Id(TopicId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub id: TopicId,
    pub name: String,
}

/// Why a topic is not deleted. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum DeleteTopicError {
    #[error("This server does not host this topic-partition.")]
    UnknownName,
    #[error("This server does not host this topic ID.")]
    UnknownId,
    /// The request contradicts itself, for example by naming a topic twice.
    #[error("{0}")]
    InvalidRequest(String),
}

/// The result for each topic, in the order of the request; duplicates are listed once.
pub(crate) type DeleteTopicsOutcome = Vec<(TopicRef, Result<DeletedTopic, DeleteTopicError>)>;

/// Deletes topics for good.
pub fn delete_topics(image: &Image, requests: &[TopicRef]) -> Decision<DeleteTopicsOutcome> {
    let (outcome, ids) = choose(image, requests);
    Decision { outcome, changes: Vec::from_iter(removal(ids)) }
}

/// Deletes topics so that they can be undeleted.
pub fn hide_topics(image: &Image, requests: &[TopicRef], at_ms: i64) -> Decision<DeleteTopicsOutcome> {
    let (outcome, ids) = choose(image, requests);
    let can_return = |id: &TopicId| image.topic(*id).is_some_and(|topic| !is_internal_topic(&topic.name));
    let (hidden, gone): (Vec<TopicId>, Vec<TopicId>) = ids.into_iter().partition(can_return);
    let ids: Vec<Id> = hidden.into_iter().map(Into::into).collect();
    let hide = (!ids.is_empty()).then(|| Change::new(Action::HideTopics(HideTopics { ids, at_ms })));
    Decision { outcome, changes: hide.into_iter().chain(removal(gone)).collect() }
}

/// Removes hidden topics for good. A topic that was undeleted meanwhile counts as unknown.
pub fn purge_topics(image: &Image, ids: &[TopicId]) -> Decision<DeleteTopicsOutcome> {
    let hidden = |id: &TopicId| image.topic_known_as(*id).filter(|topic| topic.is_hidden());
    let outcome = ids.iter().map(|id| {
        let purged = hidden(id).map(|topic| DeletedTopic { id: *id, name: topic.name.to_string() });
        (TopicRef::Id(*id), purged.ok_or(DeleteTopicError::UnknownId))
    });
    let purged: BTreeSet<TopicId> = ids.iter().filter_map(hidden).map(|topic| topic.id).collect();
    Decision { outcome: outcome.collect(), changes: Vec::from_iter(removal(purged)) }
}

/// Lists a hidden topic again, under any free name. The request may be repeated. `fresh_id` is for another name.
pub fn undelete_topic(
    image: &Image,
    (id, name): (TopicId, &str),
    fresh_id: TopicId,
    rules: &Rules,
) -> Decision<Result<(), CreateTopicError>> {
    let refuse = |text: String| Decision::nothing(Err(CreateTopicError::InvalidRequest(text)));
    let topic = match image.topic_known_as(id) {
        Some(topic) if topic.is_hidden() => topic,
        Some(topic) if *topic.name == *name => return Decision::nothing(Ok(())),
        Some(topic) => return refuse(format!("The topic exists, as '{}'.", topic.name)),
        None => return refuse("The topic was purged: its records are gone.".to_owned()),
    };
    if let Err(refusal) = check_name(image, name, &mut BTreeSet::new()) {
        return Decision::nothing(Err(refusal));
    }
    let alias = (*topic.name != *name && !rules.injected.undelete_with_old_id.is_on()).then(|| fresh_id.into());
    if alias.is_some() && topic.listing.aliases.len() >= ALIASES_MAX {
        return refuse(format!("The topic has changed its name {ALIASES_MAX} times: undelete it as '{}'.", topic.name));
    }
    let epoch_floor = Some(image.epoch_floor(name));
    let undelete = UndeleteTopic { id: topic.id.into(), name: name.to_owned(), alias, epoch_floor };
    Decision::propose(Ok(()), Action::UndeleteTopic(undelete))
}

/// Precedes a decision that adds replicas by purging the oldest hidden topics for which no memory is left then.
pub fn make_room<T>(image: &Image, rules: &Rules, mut decision: Decision<T>) -> Decision<T> {
    if image.hidden_topics().next().is_none() || decision.changes.is_empty() {
        return decision;
    }
    let Some(after) = after(image, &decision.changes) else { return decision };
    let mut capacity = Capacity::new(&after, rules.memory_bytes);
    let hidden: Vec<_> = after.hidden_topics().collect();
    let without_room = hidden.into_iter().rev().filter(|topic| !capacity.keep(topic)).map(|topic| topic.id);
    decision.changes.splice(..0, removal(without_room));
    decision
}

/// Decides as if no hidden topic had a replica on this broker, and makes that so if the decision changes anything. The
/// balancer does not move such replicas. A topic is purged only if this broker has the only replica of a partition.
pub fn without_hidden_replicas(
    image: &Image,
    broker: BrokerId,
    rules: &Rules,
    decide: impl FnOnce(&Image) -> Decision<Result<(), MembersError>>,
) -> Decision<Result<(), MembersError>> {
    let (mut shrunk, mut purged) = (Vec::new(), Vec::new());
    for topic in image.hidden_topics() {
        let here = || topic.partitions.iter().filter(|(_, partition)| partition.replicas.contains(&broker));
        if here().any(|(_, partition)| partition.replicas.len() == 1) {
            purged.push(topic.id);
            continue;
        }
        for (index, before) in here() {
            let Some(after) = without_replica(image, before, broker, Policy::of(&topic.configs, rules)) else {
                return Decision::nothing(Err(MembersError::Later(format!(
                    "partition {index} of the deleted topic '{}' is being moved, or has no other running replica in \
                     sync: start its brokers, or give the topic up with `chronik topic purge`",
                    topic.name
                ))));
            };
            shrunk.push(succession::change(topic.id, *index, &after));
        }
    }
    let first = Vec::from_iter(succession::changes(shrunk, Reason::Reassigned).into_iter().chain(removal(purged)));
    let mut decision = decide(&after(image, &first).unwrap_or_else(|| image.clone()));
    if !decision.changes.is_empty() {
        decision.changes.splice(..0, first);
    }
    decision
}

/// `None` unless another broker runs that is in sync.
fn without_replica(image: &Image, before: &Partition, broker: BrokerId, policy: Policy) -> Option<Partition> {
    let others = |brokers: &BrokerList| BrokerList::from_iter(brokers.iter().copied().filter(|id| *id != broker));
    let new_leader = others(&before.isr).into_iter().find(|id| image.lives(*id) && !before.is_moving())?;
    let leader = before.leader.filter(|leader| *leader != broker).unwrap_or(new_leader);
    let [replicas, offline, asynchronous, copying] =
        [&before.replicas, &before.offline, &before.asynchronous, &before.copying].map(others);
    let shrunk = Partition { replicas, offline, asynchronous, copying, ..before.clone() };
    Some(succession::successor(&shrunk, others(&before.isr), Some(leader), policy))
}

fn after(image: &Image, changes: &[Change]) -> Option<Image> {
    changes.iter().try_fold(image.clone(), |image, change| Some(image.apply(image.version() + 1, change).ok()?.0))
}

fn removal(topics: impl IntoIterator<Item = TopicId>) -> Option<Change> {
    let ids: Vec<Id> = topics.into_iter().map(Into::into).collect();
    (!ids.is_empty()).then(|| Change::new(Action::DeleteTopics(DeleteTopics { ids, at_ms: 0 })))
}

/// The answer to a client that deletes topics, and their ids.
fn choose(image: &Image, requests: &[TopicRef]) -> (DeleteTopicsOutcome, BTreeSet<TopicId>) {
    let twice = duplicates(requests.iter());
    let (mut answered, mut ids) = (BTreeSet::new(), BTreeSet::new());
    let mut outcome = Vec::with_capacity(requests.len());
    for request in requests.iter().filter(|request| answered.insert(*request)) {
        let result = if twice.contains(&request) {
            let what = if matches!(request, TopicRef::Name(_)) { "name" } else { "id" };
            Err(DeleteTopicError::InvalidRequest(format!("Duplicate topic {what}.")))
        } else {
            delete_topic(image, request, &mut ids)
        };
        outcome.push((request.clone(), result));
    }
    (outcome, ids)
}

fn delete_topic(
    image: &Image,
    request: &TopicRef,
    ids: &mut BTreeSet<TopicId>,
) -> Result<DeletedTopic, DeleteTopicError> {
    let topic = match request {
        TopicRef::Name(name) => image.topic_by_name(name).ok_or(DeleteTopicError::UnknownName)?,
        TopicRef::Id(id) => image.topic_by_public_id(*id).ok_or(DeleteTopicError::UnknownId)?,
    };
    if super::transactions_topic(image).is_some_and(|internal| internal.id == topic.id) {
        let text = "This topic cannot be deleted: partitions would refuse the markers of its successor.";
        return Err(DeleteTopicError::InvalidRequest(text.to_owned()));
    }
    if !ids.insert(topic.id) {
        let text = "The provided topic name maps to an ID that was already supplied.";
        return Err(DeleteTopicError::InvalidRequest(text.to_owned()));
    }
    Ok(DeletedTopic { id: topic.public_id(), name: topic.name.to_string() })
}

#[cfg(test)]
mod tests;
