//! Creating topics.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a request produces one change, however many topics it creates. No two topics, be they
//! hidden or not, have the same directories.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeFrom;

use model::{BrokerId, TopicId};
use serde::{Deserialize, Serialize};

use super::capacity::Capacity;
use super::placement::{AllowedChanges, Placer};
use super::{Decision, PARTITIONS_PER_REQUEST_MAX, Restored, Rules, duplicates, names, placement, tier_configs};
use crate::change::{Action, CreateTopics, PartitionRecord, TopicRecord};
use crate::image::{Configs, Image, Listing, PLACEMENT, Placement};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: String,
    /// Number of partitions; -1: the default, or as many as `assignments` has.
    pub partitions: i32,
    /// Replicas per partition; -1: the default, or as many as `assignments` has.
    pub replication_factor: i16,
    /// The brokers of each partition; empty: the controller chooses them.
    pub assignments: Vec<ManualAssignment>,
    /// A config without a value is refused.
    pub configs: Vec<(String, Option<String>)>,
    /// The records in the store with which the topic begins.
    pub restored: Option<Restored>,
}

/// The brokers for one partition, the preferred leader first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualAssignment {
    pub partition: i32,
    pub brokers: Vec<BrokerId>,
}

/// A created topic; for a request that only validates, the topic that it would create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedTopic {
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The configs from the request.
    pub configs: Configs,
}

/// Why a topic is not created. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum CreateTopicError {
    #[error("Topic '{0}' already exists.")]
    AlreadyExists(String),
    /// The name is invalid, or differs from another topic's only in '.' and '_'.
    #[error("{0}")]
    InvalidName(String),
    #[error("Number of partitions was set to an invalid non-positive value.")]
    InvalidPartitions,
    /// The replication factor is below 1 or above the number of brokers, or no broker is live.
    #[error("{0}")]
    InvalidReplicationFactor(String),
    #[error("{0}")]
    InvalidReplicaAssignment(String),
    #[error("{0}")]
    InvalidConfig(String),
    /// The request contradicts itself, for example by naming a topic twice.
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
pub(crate) type CreateTopicsOutcome = Vec<(String, Result<CreatedTopic, CreateTopicError>)>;

/// Creates topics. `ids` are new random ids, at least as many as `requests`. A few bits of an id may be changed, to put
/// the topic on less crowded shards.
pub fn create_topics(
    image: &Image,
    requests: &[NewTopic],
    ids: &[TopicId],
    rules: &Rules,
) -> Decision<CreateTopicsOutcome> {
    assert!(ids.len() >= requests.len());
    let twice = duplicates(requests.iter().map(|request| &request.name));
    let too_many = total_partitions(requests, rules) > PARTITIONS_PER_REQUEST_MAX;
    let (mut outcome, mut topics) = (Vec::with_capacity(requests.len()), Vec::new());
    let (mut answered, mut taken, mut numbers) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    let (mut placer, mut capacity) = (Placer::new(image), Capacity::new(image, rules.memory_bytes));
    for (request, id) in requests.iter().zip(ids) {
        if !answered.insert(&request.name) {
            continue;
        }
        let result = if twice.contains(&&request.name) {
            Err(CreateTopicError::InvalidRequest("Duplicate topic name.".to_owned()))
        } else if too_many {
            Err(CreateTopicError::TooManyPartitions)
        } else {
            check_name(image, &request.name, &mut taken)
                .and_then(|()| create_topic(image, request, *id, rules, &mut placer))
        };
        let result = result.and_then(|mut record| {
            if let Some(restored) = &request.restored {
                restored.add_to(&mut record, image, &topics).map_err(CreateTopicError::InvalidRequest)?;
            }
            capacity.take(&record.partitions).map_err(CreateTopicError::OverBudget)?;
            let created = CreatedTopic::of(&record);
            let directory = other_directory(&record.name, image, &mut numbers);
            topics.push(TopicRecord { directory, ..record });
            Ok(created)
        });
        outcome.push((request.name.clone(), result));
    }
    if topics.is_empty() {
        return Decision::nothing(outcome);
    }
    Decision::propose(outcome, Action::CreateTopics(CreateTopics { topics }))
}

/// The prefix of a new topic's directories, if its name is the prefix of another topic's. No name has a '+'.
/// `numbers` has the unused numbers of each stem in this request.
fn other_directory(name: &str, image: &Image, numbers: &mut BTreeMap<String, RangeFrom<u32>>) -> Option<String> {
    const NUMBER_BYTES_MAX: usize = 11;
    let stem = &name[..name.len().min(names::TOPIC_NAME_BYTES_MAX - NUMBER_BYTES_MAX)];
    let numbers = image.has_directory(name).then(|| numbers.entry(stem.to_owned()).or_insert(2..))?;
    numbers.map(|number| format!("{stem}+{number}")).find(|prefix| !image.has_directory(prefix))
}

fn total_partitions(requests: &[NewTopic], rules: &Rules) -> usize {
    let partitions = |request: &NewTopic| match (request.assignments.len(), request.partitions) {
        (0, -1) => usize::try_from(rules.partitions_default).unwrap_or(0),
        (0, partitions) => usize::try_from(partitions).unwrap_or(0),
        (assigned, _) => assigned,
    };
    // An invalid topic counts too: the limit bounds the work of checking it.
    requests.iter().map(|request| partitions(request).max(1)).fold(0, usize::saturating_add)
}

/// `taken` has the names that were accepted so far in this request, with '.' replaced by '_': metric names do not
/// distinguish the two.
pub(super) fn check_name(image: &Image, name: &str, taken: &mut BTreeSet<String>) -> Result<(), CreateTopicError> {
    if names::is_reserved(name) {
        return Err(CreateTopicError::InvalidRequest(format!("Creation of internal topic {name} is prohibited.")));
    }
    if let Some(fault) = names::topic_name_fault(name) {
        return Err(CreateTopicError::InvalidName(fault));
    }
    if let Some(other) = image.topic_like(name) {
        let collision = format!("Topic '{name}' collides with existing topic: {}", other.name);
        let exists = *other.name == *name;
        return Err(if exists {
            CreateTopicError::AlreadyExists(name.to_owned())
        } else {
            CreateTopicError::InvalidName(collision)
        });
    }
    if !taken.insert(name.replace('.', "_")) {
        let collision = format!("Topic '{name}' collides with another topic of the same request.");
        return Err(CreateTopicError::InvalidName(collision));
    }
    Ok(())
}

pub(super) fn create_topic(
    image: &Image,
    request: &NewTopic,
    id: TopicId,
    rules: &Rules,
    placer: &mut Placer,
) -> Result<TopicRecord, CreateTopicError> {
    let configs = check_configs(&request.configs, rules)?;
    tier_configs::check_topic(image, &request.name, &Configs::new(), &configs)
        .map_err(CreateTopicError::InvalidConfig)?;
    let placement = image.placement(&configs);
    let mut partitions = match &placement {
        _ if !request.assignments.is_empty() => take_assignments(image, request, placement.as_ref())?,
        None => choose_replicas(placer, request, id, rules)?,
        Some(placement) => {
            // The cluster's default overrides a replication factor: many applications have a fixed one.
            let factor = usize::try_from(request.replication_factor).ok().filter(|_| configs.contains_key(PLACEMENT));
            if let Some(factor) = factor.filter(|factor| !placement.counts().contains(factor)) {
                let text =
                    format!("The replication factor {factor} contradicts {PLACEMENT}={placement}: leave it out.");
                return Err(CreateTopicError::InvalidReplicationFactor(text));
            }
            let placed = placer.place_in_sites((id, placement), 0..partition_count(request, rules)?);
            placed.map_err(CreateTopicError::InvalidReplicationFactor)?
        }
    };
    let allowed = AllowedChanges { may_change_topic_id: true, may_rotate_replicas: request.assignments.is_empty() };
    let id = placer.shard_spreader.spread(id, &mut partitions, allowed);
    let first_epoch = if rules.injected.restart_leader_epochs.is_on() { 0 } else { image.epoch_floor(&request.name) };
    partitions.iter_mut().for_each(|partition| partition.leader_epoch = first_epoch);
    let listing = Listing { first_epoch, ..Listing::default() }.recorded();
    let (name, is_pinned) = (request.name.clone(), !request.assignments.is_empty());
    Ok(TopicRecord { id: id.into(), name, partitions, configs, listing, is_pinned, ..Default::default() })
}

fn check_configs(configs: &[(String, Option<String>)], rules: &Rules) -> Result<Configs, CreateTopicError> {
    let mut accepted = BTreeMap::new();
    for (name, value) in configs {
        let Some(value) = value else {
            let text = format!("Null value not supported for topic configs: {name}");
            return Err(CreateTopicError::InvalidConfig(text));
        };
        (rules.check_topic_config)(name, value).map_err(CreateTopicError::InvalidConfig)?;
        accepted.insert(name.clone(), value.clone());
    }
    (rules.check_topic_configs)(&accepted).map_err(CreateTopicError::InvalidConfig)?;
    Ok(accepted)
}

fn choose_replicas(
    placer: &mut Placer,
    request: &NewTopic,
    id: TopicId,
    rules: &Rules,
) -> Result<Vec<PartitionRecord>, CreateTopicError> {
    let replication_factor = match request.replication_factor {
        -1 => rules.replication_factor_default,
        factor if factor > 0 => factor,
        _ => {
            let text = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(CreateTopicError::InvalidReplicationFactor(text.to_owned()));
        }
    };
    placer.place(id, 0, partition_count(request, rules)?, replication_factor).map_err(|reason| {
        let text = format!("Unable to replicate the partition {replication_factor} time(s): {reason}");
        CreateTopicError::InvalidReplicationFactor(text)
    })
}

fn partition_count(request: &NewTopic, rules: &Rules) -> Result<i32, CreateTopicError> {
    match request.partitions {
        -1 => Ok(rules.partitions_default),
        partitions if partitions > 0 => Ok(partitions),
        _ => Err(CreateTopicError::InvalidPartitions),
    }
}

fn take_assignments(
    image: &Image,
    request: &NewTopic,
    placement: Option<&Placement>,
) -> Result<Vec<PartitionRecord>, CreateTopicError> {
    let contradiction = |what| {
        CreateTopicError::InvalidRequest(format!(
            "A manual partition assignment was specified, but {what} was not set to -1."
        ))
    };
    if request.replication_factor != -1 {
        return Err(contradiction("replication factor"));
    }
    if request.partitions != -1 {
        return Err(contradiction("numPartitions"));
    }
    let invalid = CreateTopicError::InvalidReplicaAssignment;
    let (mut records, mut replication_factor) = (BTreeMap::new(), None);
    for ManualAssignment { partition, brokers } in &request.assignments {
        if records.contains_key(partition) {
            return Err(invalid(format!("Found multiple manual partition assignments for partition {partition}")));
        }
        let record = placement::assigned(image, *partition, brokers, replication_factor, placement).map_err(invalid)?;
        replication_factor = Some(brokers.len());
        records.insert(*partition, record);
    }
    if (0..).zip(records.keys()).any(|(expected, partition)| expected != *partition) {
        return Err(invalid("partitions should be a consecutive 0-based integer sequence".to_owned()));
    }
    Ok(records.into_values().collect())
}

impl CreatedTopic {
    fn of(record: &TopicRecord) -> CreatedTopic {
        CreatedTopic {
            id: record.id.into(),
            partitions: i32::try_from(record.partitions.len()).expect("bounded by the request's limit"),
            replication_factor: i16::try_from(record.partitions[0].replicas.len()).unwrap_or(i16::MAX),
            configs: record.configs.clone(),
        }
    }
}
