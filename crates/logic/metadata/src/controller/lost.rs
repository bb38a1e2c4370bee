//! Handles reports of replicas whose disks have lost records that they had acknowledged.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: such a replica is neither in sync nor eligible to lead until it has caught up; only the current leader
//! can report it, also if the replica is its own.
//! *Why* a separate report: a replica that leaves the in-sync replicas may stay eligible to lead, and a proposal of
//! in-sync replicas cannot say that the replica has lost records.

use std::collections::BTreeMap;

use model::{BrokerEpoch, BrokerId, LostReplica, PartitionId, StepDown};

use super::brokers::incarnation;
use super::succession::{self, Policy};
use super::{Decision, IncarnationError, Rules};
use crate::change::{PartitionChange, Reason};
use crate::image::Image;

/// Removes replicas that have lost records from the ISR and from the eligible leader replicas. Affects only partitions
/// that `broker` leads.
pub fn report_lost_replicas(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    replicas: &[LostReplica],
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let mut by_partition: BTreeMap<PartitionId, Vec<BrokerId>> = BTreeMap::new();
    for lost in replicas.iter().filter(|lost| lost.replica != broker) {
        let is_led = |partition: &crate::image::Partition| {
            partition.leader == Some(broker) && partition.leader_epoch == lost.leader_epoch
        };
        if image.partition(lost.partition).is_some_and(is_led) {
            by_partition.entry(lost.partition).or_default().push(lost.replica);
        }
    }
    let changed = by_partition.into_iter().filter_map(|(id, lost)| -> Option<PartitionChange> {
        let topic = image.topic(id.topic_id)?;
        let before = topic.partition(id.partition)?;
        let after = succession::without(before, &lost, |other| image.lives(other), Policy::of(&topic.configs, rules))?;
        Some(succession::change(id.topic_id, id.partition, &after))
    });
    Decision { outcome: Ok(()), changes: succession::changes(changed.collect(), Reason::Proposed) }
}

/// Replaces `broker` as the leader of partitions in which another replica has records that it lacks.
pub fn step_down(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    partitions: &[StepDown],
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let replaced = partitions.iter().filter_map(|&StepDown { partition: id, leader_epoch, successor }| {
        let topic = image.topic(id.topic_id)?;
        let before = topic.partition(id.partition)?;
        let is_led = before.leader == Some(broker) && before.leader_epoch == leader_epoch;
        if !is_led || successor == broker || !before.replicas.contains(&successor) {
            return None;
        }
        let policy = Policy::of(&topic.configs, rules);
        let after = succession::step_down(before, successor, |other| image.lives(other), policy)?;
        Some((id, succession::change(id.topic_id, id.partition, &after)))
    });
    let changed: BTreeMap<PartitionId, PartitionChange> = replaced.collect();
    Decision { outcome: Ok(()), changes: succession::changes(changed.into_values().collect(), Reason::SteppedDown) }
}
