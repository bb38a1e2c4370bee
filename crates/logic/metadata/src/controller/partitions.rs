//! Adding partitions to topics.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a topic never loses partitions.

use std::collections::BTreeSet;

use model::BrokerId;
use serde::{Deserialize, Serialize};

use super::capacity::Capacity;
use super::placement::{AllowedChanges, Placer};
use super::{Decision, PARTITIONS_PER_REQUEST_MAX, Rules, duplicates, names, placement};
use crate::change::{Action, CreatePartitions, NewPartitions, PartitionRecord};
use crate::image::{Image, Topic};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionIncrease {
    pub name: String,
    /// The topic's new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition, in order; `None`: the controller chooses them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// Why a topic gets no new partitions. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum CreatePartitionsError {
    #[error("This server does not host this topic-partition.")]
    UnknownTopic,
    #[error("{0}")]
    InvalidPartitions(String),
    #[error("{0}")]
    InvalidReplicaAssignment(String),
    /// There are too few brokers for the topic's replication factor, or none is live.
    #[error("{0}")]
    InvalidReplicationFactor(String),
    /// The request names a topic twice.
    #[error("{0}")]
    InvalidRequest(String),
    /// More than [`PARTITIONS_PER_REQUEST_MAX`] partitions in the request.
    #[error("Excessively large number of partitions per request.")]
    TooManyPartitions,
    /// The partitions exceed a broker's memory budget.
    #[error("{0}")]
    OverBudget(String),
}

/// The result for each topic, in the order of the request; duplicates are listed once.
pub(crate) type CreatePartitionsOutcome = Vec<(String, Result<(), CreatePartitionsError>)>;

pub fn create_partitions(
    image: &Image,
    requests: &[PartitionIncrease],
    rules: &Rules,
) -> Decision<CreatePartitionsOutcome> {
    let twice = duplicates(requests.iter().map(|request| &request.name));
    let (mut answered, mut topics) = (BTreeSet::new(), Vec::new());
    let (mut room, mut placer) = (PARTITIONS_PER_REQUEST_MAX, Placer::new(image));
    let mut capacity = Capacity::new(image, rules.memory_bytes);
    let mut outcome = Vec::with_capacity(requests.len());
    for request in requests.iter().filter(|request| answered.insert(&request.name)) {
        let result = if twice.contains(&&request.name) {
            Err(CreatePartitionsError::InvalidRequest("Duplicate topic name.".to_owned()))
        } else {
            increase(image, request, room, &mut placer)
        };
        let result = result.and_then(|new| {
            // Refused partitions count too: the room bounds the work of placing them.
            room -= new.partitions.len();
            capacity.take(&new.partitions).map_err(CreatePartitionsError::OverBudget)?;
            topics.push(new);
            Ok(())
        });
        outcome.push((request.name.clone(), result));
    }
    if topics.is_empty() {
        return Decision::nothing(outcome);
    }
    Decision::propose(outcome, Action::CreatePartitions(CreatePartitions { topics }))
}

fn increase(
    image: &Image,
    request: &PartitionIncrease,
    room: usize,
    placer: &mut Placer,
) -> Result<NewPartitions, CreatePartitionsError> {
    let topic = image.topic_by_name(&request.name).ok_or(CreatePartitionsError::UnknownTopic)?;
    if names::has_coordinators(&request.name) {
        let what = if request.name == names::CONSUMER_OFFSETS { "group" } else { "transaction" };
        let text =
            format!("The number of its partitions decides which broker coordinates a {what}, and never changes.");
        return Err(CreatePartitionsError::InvalidRequest(text));
    }
    let present = topic.partition_count();
    if request.count == present {
        let text = format!("Topic already has {present} partition(s).");
        return Err(CreatePartitionsError::InvalidPartitions(text));
    }
    if request.count < present {
        let text = format!(
            "The topic {} currently has {present} partition(s); {} would not be an increase.",
            request.name, request.count
        );
        return Err(CreatePartitionsError::InvalidPartitions(text));
    }
    let additional = request.count - present;
    let mut partitions = match &request.assignments {
        Some(assignments) => take_assignments(image, topic, additional, assignments)?,
        None if usize::try_from(additional).is_ok_and(|additional| additional <= room) => {
            choose_replicas(image, placer, topic, additional)?
        }
        None => return Err(CreatePartitionsError::TooManyPartitions),
    };
    if partitions.len() > room {
        return Err(CreatePartitionsError::TooManyPartitions);
    }
    let allowed = AllowedChanges { may_change_topic_id: false, may_rotate_replicas: request.assignments.is_none() };
    placer.shard_spreader.spread(topic.id, &mut partitions, allowed);
    partitions.iter_mut().for_each(|partition| partition.leader_epoch = topic.listing.first_epoch);
    let pins = request.assignments.is_some();
    Ok(NewPartitions { topic_id: topic.id.into(), partitions, pins })
}

fn replication_factor(topic: &Topic) -> usize {
    topic.partition(0).expect("a topic has partitions").target().len()
}

fn choose_replicas(
    image: &Image,
    placer: &mut Placer,
    topic: &Topic,
    additional: i32,
) -> Result<Vec<PartitionRecord>, CreatePartitionsError> {
    if let Some(placement) = image.placement(&topic.configs) {
        let partitions = topic.partition_count()..topic.partition_count() + additional;
        let placed = placer.place_in_sites((topic.id, &placement), partitions);
        return placed.map_err(CreatePartitionsError::InvalidReplicationFactor);
    }
    let factor = i16::try_from(replication_factor(topic)).unwrap_or(i16::MAX);
    placer.place(topic.id, topic.partition_count(), additional, factor).map_err(|reason| {
        let text = format!("Unable to replicate the partition {factor} time(s): {reason}");
        CreatePartitionsError::InvalidReplicationFactor(text)
    })
}

fn take_assignments(
    image: &Image,
    topic: &Topic,
    additional: i32,
    assignments: &[Vec<BrokerId>],
) -> Result<Vec<PartitionRecord>, CreatePartitionsError> {
    let invalid = CreatePartitionsError::InvalidReplicaAssignment;
    if usize::try_from(additional) != Ok(assignments.len()) {
        return Err(invalid(format!(
            "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
            assignments.len()
        )));
    }
    let (factor, sites) = (Some(replication_factor(topic)), image.placement(&topic.configs));
    (topic.partition_count()..)
        .zip(assignments)
        .map(|(partition, brokers)| {
            placement::assigned(image, partition, brokers, factor, sites.as_ref()).map_err(invalid)
        })
        .collect()
}
