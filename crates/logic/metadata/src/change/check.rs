//! Validates a change as far as is possible without the image that it will be applied to.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a change that passes has valid ids and consecutive partition indexes; each leader is an in-sync
//! replica, and each in-sync replica is a replica.

use model::{Id, level};

use super::{
    Action, AllocateProducerIds, CHANGE_FORMAT, Change, ChangeError, ConfigChange, ConfigOwner, MemberStep, NO_LEADER,
    PartitionChange, PartitionRecord, RegisterBroker, RenameTopic, TopicRecord, UndeleteTopic,
};
use crate::image::Tier;

pub(super) fn change(change: &Change) -> Result<(), ChangeError> {
    let Some(action) = change.action.as_ref().filter(|_| change.format == CHANGE_FORMAT) else {
        return Err(ChangeError::Unknown(change.format));
    };
    match action {
        Action::CreateTopics(create) => create.topics.iter().try_for_each(topic),
        Action::DeleteTopics(delete) => delete.ids.iter().try_for_each(id),
        Action::SetTiers(set) => set.tiers.iter().try_for_each(|change| tier(&change.tier)),
        Action::SetStore(_) => Ok(()),
        Action::ForgetTier(topic) => id(topic),
        Action::HideTopics(hide) => hide.ids.iter().try_for_each(id),
        Action::DeclareSettings(declare) => broker_ids("brokers", &[declare.broker]),
        Action::CreatePartitions(create) => create.topics.iter().try_for_each(|new| {
            id(&new.topic_id)?;
            partitions(&new.partitions, new.partitions.first().map_or(0, |first| first.partition))
        }),
        Action::ChangePartitions(changes) => partition_changes(&changes.partitions),
        Action::SetConfigs(set) => set.changes.iter().try_for_each(configs),
        Action::RegisterBroker(register) => broker(register),
        Action::AllocateProducerIds(block) => producer_ids(block),
        Action::SetFeature(feature) => {
            feature_level(&feature.name, feature.level).map(drop).map_err(ChangeError::Invalid)
        }
        Action::DeclareDefaults(declare) => broker_ids("brokers", &[declare.broker]),
        Action::UnregisterBroker(broker) => broker_ids("brokers", &[*broker]),
        Action::SetSeats(set) => broker_ids("seats", &set.seats),
        Action::ChangeMember(member) => {
            ensure(MemberStep::is_valid(member.step) && !member.seats.is_empty(), || format!("{member:?}"))?;
            broker_ids("members", &[member.node])?;
            broker_ids("seats", &member.seats)
        }
        Action::ChangeAccess(access) => access.check().map_err(ChangeError::Invalid),
        Action::HoldBalancer(hold) => hold.unpinned.iter().try_for_each(id),
        Action::BeginTerm(_) | Action::MarkRestored(_) | Action::MarkVotersRestored(_) => Ok(()),
        Action::BindVoter(bind) => id(&bind.directory_id),
        Action::FenceBrokers(fence) => {
            broker_ids("fenced brokers", &fence.brokers)?;
            partition_changes(&fence.partitions)
        }
        Action::RenameTopic(RenameTopic { id: topic, name })
        | Action::UndeleteTopic(UndeleteTopic { id: topic, name, .. }) => {
            id(topic)?;
            ensure(!name.is_empty(), || "a new name for a topic that is none".to_owned())
        }
        Action::BeginLeaving(leave) => {
            broker_ids("leaving brokers", &[leave.broker])?;
            partition_changes(&leave.partitions)
        }
    }
}

fn ensure(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), ChangeError> {
    if holds { Ok(()) } else { Err(ChangeError::Invalid(otherwise())) }
}

fn id(id: &Id) -> Result<(), ChangeError> {
    ensure(*id != Id::default(), || "an id of zeros".to_owned())
}

/// Checks the record of a topic, in a change or in a snapshot.
pub(crate) fn topic(topic: &TopicRecord) -> Result<(), ChangeError> {
    id(&topic.id)?;
    ensure(!topic.name.is_empty() && topic.directory.as_deref() != Some(""), || "a topic without a name".to_owned())?;
    ensure(!topic.partitions.is_empty(), || format!("topic {} without partitions", topic.name))?;
    topic.restored_from.iter().try_for_each(id)?;
    topic.tiers.values().try_for_each(tier)?;
    partitions(&topic.partitions, 0)
}

fn tier(tier: &Tier) -> Result<(), ChangeError> {
    ensure(tier.is_valid(), || format!("{tier:?}"))
}

fn partitions(partitions: &[PartitionRecord], first: i32) -> Result<(), ChangeError> {
    for (expected, record) in (i64::from(first)..).zip(partitions) {
        ensure(i64::from(record.partition) == expected, || {
            format!("partition {} where {expected} should be", record.partition)
        })?;
        partition(record)?;
    }
    Ok(())
}

fn partition_changes(changes: &[PartitionChange]) -> Result<(), ChangeError> {
    changes.iter().try_for_each(|change| {
        id(&change.topic_id)?;
        partition(&change.partition)
    })
}

fn partition(record: &PartitionRecord) -> Result<(), ChangeError> {
    let PartitionRecord { partition, replicas, isr, leader, leader_epoch, partition_epoch, elr, offline, .. } = record;
    ensure(*partition >= 0 && *leader_epoch >= 0 && *partition_epoch >= 0, || {
        format!("partition {partition} at leader epoch {leader_epoch}, partition epoch {partition_epoch}")
    })?;
    ensure((0..=*leader_epoch).contains(&record.unclean_epoch), || {
        format!("partition {partition} at leader epoch {leader_epoch}, elected uncleanly in {}", record.unclean_epoch)
    })?;
    ensure(!replicas.is_empty(), || format!("partition {partition} without replicas"))?;
    broker_ids("replicas", replicas)?;
    broker_ids("in-sync replicas", isr)?;
    ensure(isr.iter().all(|broker| replicas.contains(broker)), || format!("isr {isr:?} not within {replicas:?}"))?;
    broker_ids("eligible leaders", elr)?;
    ensure(elr.iter().all(|broker| replicas.contains(broker) && !isr.contains(broker)), || {
        format!("eligible leaders {elr:?} within isr {isr:?}, or not within {replicas:?}")
    })?;
    broker_ids("offline replicas", offline)?;
    ensure(offline.iter().all(|broker| replicas.contains(broker) && broker != leader), || {
        format!("offline replicas {offline:?} under leader {leader}, or not within {replicas:?}")
    })?;
    ensure(*leader == NO_LEADER || isr.contains(leader), || format!("leader {leader} not in isr {isr:?}"))?;
    let PartitionRecord { asynchronous, copying, .. } = record;
    let is_outside = |broker| replicas.contains(broker) && !isr.contains(broker) && !elr.contains(broker);
    ensure(asynchronous.iter().all(is_outside) && copying.iter().all(|broker| asynchronous.contains(broker)), || {
        format!("asynchronous replicas {asynchronous:?} of {replicas:?}, with isr {isr:?} and copying {copying:?}")
    })?;
    reassignment(record)
}

fn reassignment(record: &PartitionRecord) -> Result<(), ChangeError> {
    let PartitionRecord { replicas, removing, original, reassigned_epoch, partition_epoch, .. } = record;
    broker_ids("original replicas", original)?;
    let good = original.iter().all(|broker| replicas.contains(broker))
        && removing.len() < replicas.len()
        && replicas.ends_with(removing)
        && (removing.is_empty() || !original.is_empty())
        && (0..=*partition_epoch).contains(reassigned_epoch);
    ensure(good, || format!("replicas {replicas:?} from {original:?} in {reassigned_epoch}, removing {removing:?}"))
}

fn broker_ids(what: &str, brokers: &[i32]) -> Result<(), ChangeError> {
    let good = brokers.iter().enumerate().all(|(slot, broker)| *broker >= 0 && !brokers[..slot].contains(broker));
    ensure(good, || format!("{what} {brokers:?}"))
}

fn configs(change: &ConfigChange) -> Result<(), ChangeError> {
    match &change.owner {
        Some(ConfigOwner::Topic(topic)) => id(topic)?,
        Some(ConfigOwner::Broker(broker)) => ensure(*broker >= 0, || format!("configs of broker {broker}"))?,
        Some(ConfigOwner::AllBrokers(all)) => ensure(*all, || "configs of not all brokers".to_owned())?,
        Some(ConfigOwner::Group(id)) => ensure(!id.is_empty(), || "configs of a group without id".to_owned())?,
        None => return Err(ChangeError::Invalid("configs of nobody".to_owned())),
    }
    ensure(change.configs.iter().all(|config| !config.name.is_empty()), || "a config without a name".to_owned())
}

/// Checks the record of a broker, in a change or in a snapshot.
pub(crate) fn broker(register: &RegisterBroker) -> Result<(), ChangeError> {
    ensure(register.broker >= 0, || format!("broker {}", register.broker))?;
    id(&register.directory_id)?;
    partition_changes(&register.partitions)?;
    let endpoint_good = |port: u32, host: &str| (1..=u32::from(u16::MAX)).contains(&port) && !host.is_empty();
    ensure(register.endpoints.iter().all(|end| endpoint_good(end.port, &end.host)), || {
        format!("endpoints {:?} of broker {}", register.endpoints, register.broker)
    })?;
    ensure(register.peer.iter().all(|peer| endpoint_good(peer.port, &peer.host)), || {
        format!("peer address {:?} of broker {}", register.peer, register.broker)
    })
}

fn producer_ids(block: &AllocateProducerIds) -> Result<(), ChangeError> {
    let good =
        block.broker >= 0 && block.first >= 0 && block.count > 0 && block.first.checked_add(block.count).is_some();
    ensure(good, || format!("{} producer ids from {} for broker {}", block.count, block.first, block.broker))
}

/// A build must not work on metadata above its own level, even if it can read every field: the level may have changed
/// what the fields or the logs mean.
pub(crate) fn feature_level(name: &str, level: u32) -> Result<i16, String> {
    match i16::try_from(level) {
        Ok(_) if name == level::FEATURE && level > level::NEWEST => Err(format!(
            "the metadata is at level {level}, and this build supports {}: start a later build",
            level::NEWEST
        )),
        Ok(level) if !name.is_empty() => Ok(level),
        _ => Err(format!("feature {name:?} at level {level}")),
    }
}
