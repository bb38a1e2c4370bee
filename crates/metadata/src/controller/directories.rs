//! Replicas whose data directory is gone or does not work, on a broker that has others.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a replica that has lost its records is neither in sync nor eligible, or else it is offline.
//! *Not here*: which replicas a directory holds: only the broker knows that.
//! *Why* the last replica that may lead goes offline, and is not removed: a disk that is not mounted looks like a new
//! one. When the disk is back, that replica leads again without an unclean election.

use std::collections::BTreeMap;

use model::{BrokerEpoch, BrokerId, PartitionId};
use serde::{Deserialize, Serialize};

use super::brokers::incarnation;
use super::succession::{self, Policy};
use super::{Decision, IncarnationError, Rules};
use crate::change::{Change, Reason};
use crate::image::{Image, Partition};

/// A replica whose data directory its broker has not found at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingLog {
    pub partition: PartitionId,
    /// Whether the directory was replaced or given up. Otherwise it cannot be used now, but may return.
    pub is_lost: bool,
}

impl MissingLog {
    /// Whether the metadata shows the consequence of a report by `broker`.
    pub fn is_known(&self, image: &Image, broker: BrokerId) -> bool {
        let Some(partition) = image.partition(self.partition) else { return true };
        let may_lead = partition.isr.contains(&broker) || partition.elr.contains(&broker);
        !partition.replicas.contains(&broker) || partition.offline.contains(&broker) || self.is_lost && !may_lead
    }
}

/// Lost replicas leave the ISR and the ELR, so that they can be copied again. The others go offline.
pub fn report_missing_logs(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    logs: &[MissingLog],
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let lives = |other| image.lives(other);
    let changed = logs.iter().filter(|log| !log.is_known(image, broker)).filter_map(|log| {
        let (before, policy) = with_policy(image, log.partition, rules)?;
        let has_other = before.isr.iter().chain(&before.elr).any(|other| *other != broker);
        let after = match log.is_lost && (has_other || policy.is_unclean()) {
            true => succession::without(before, &[broker], lives, policy),
            false => succession::take_offline(before, broker, lives, policy),
        };
        Some((log.partition, after?))
    });
    Decision { outcome: Ok(()), changes: changes(changed.collect(), Reason::LogsFailed) }
}

/// Does for some replicas of a broker what [`super::hand_over`] does for all.
pub fn hand_over_replicas(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    partitions: &[PartitionId],
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let changed = partitions.iter().filter_map(|id| {
        let (before, policy) = with_policy(image, *id, rules)?;
        let after = succession::recompute_leader(before, |other| image.lives(other) && other != broker, policy)?;
        after.leader.is_some_and(|leader| before.isr.contains(&leader)).then_some((*id, after))
    });
    Decision { outcome: Ok(()), changes: changes(changed.collect(), Reason::DiskFails) }
}

fn with_policy<'a>(image: &'a Image, id: PartitionId, rules: &Rules) -> Option<(&'a Partition, Policy)> {
    let topic = image.topic(id.topic_id)?;
    Some((topic.partition(id.partition)?, Policy::of(&topic.configs, rules)))
}

fn changes(changed: BTreeMap<PartitionId, Partition>, reason: Reason) -> Vec<Change> {
    let records = changed.iter().map(|(id, after)| succession::change(id.topic_id, id.partition, after));
    succession::changes(records.collect(), reason)
}
