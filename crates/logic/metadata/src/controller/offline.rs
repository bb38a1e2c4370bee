//! Takes replicas offline whose logs have failed or are damaged, on brokers that otherwise work.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a failed log stays offline until it is repaired or its broker restarts. Reports with an old broker
//! epoch are refused (as KIP-903 does for in-sync replicas), and those with an old leader epoch are ignored: they say
//! nothing about the replica's current state.
//! *Not here*: how leaders change (`succession`), how often a failure is reported (the shard repeats it until the
//! metadata shows it).
//! *Why* per partition: a failed write affects one log, not a whole directory of logs as in KIP-858.

use std::collections::BTreeMap;

use model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionId};
use serde::{Deserialize, Serialize};

use super::brokers::incarnation;
use super::succession::{self, Policy};
use super::{Decision, IncarnationError, Rules};
use crate::change::{PartitionChange, Reason};
use crate::image::{Image, Partition};

/// A replica whose log can, or could, not be written or read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedLog {
    pub partition: PartitionId,
    /// The newest leader epoch of the partition that the reporting broker knows.
    pub leader_epoch: LeaderEpoch,
}

/// Takes the failed logs of a broker offline. A report is ignored if its leader epoch is not the current one, or if the
/// broker has no replica of the partition. The broker then sees that the metadata has not changed, and reports again.
pub fn report_failed_logs(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    logs: &[FailedLog],
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    change_each(image, (broker, epoch), logs, rules, Reason::LogsFailed, |before, policy| {
        succession::take_offline(before, broker, |other| image.lives(other), policy)
    })
}

/// Brings logs back that were offline, as a restart of their broker would.
pub fn report_repaired_logs(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    logs: &[FailedLog],
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    change_each(image, (broker, epoch), logs, rules, Reason::Repaired, |before, policy| {
        let mut current = before.clone();
        current.offline.retain(|id| *id != broker);
        succession::recompute_from(before, &current, |other| image.lives(other), policy)
    })
}

/// Lets the next in-sync replica lead in the place of a damaged one, which stays in sync: it has all other records, and
/// takes new ones. The replicas take turns, so that readers reach an intact one.
pub fn hand_over_damaged(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    logs: &[FailedLog],
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    change_each(image, (broker, epoch), logs, rules, Reason::Damaged, |before, policy| {
        let place = before.replicas.iter().position(|id| before.leader == Some(*id) && *id == broker)?;
        let mut others = before.replicas[place + 1..].iter().chain(&before.replicas[..place]);
        let new_leader = others.find(|id| before.isr.contains(id) && image.lives(**id))?;
        Some(succession::successor(before, before.isr.clone(), Some(*new_leader), policy))
    })
}

/// Applies `change` to the partitions of those `logs` whose reports are current.
fn change_each(
    image: &Image,
    (broker, epoch): (BrokerId, BrokerEpoch),
    logs: &[FailedLog],
    rules: &Rules,
    reason: Reason,
    change: impl Fn(&Partition, Policy) -> Option<Partition>,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let changed = logs.iter().filter_map(|log| {
        let id = log.partition;
        let topic = image.topic(id.topic_id)?;
        let before = topic.partition(id.partition)?;
        if log.leader_epoch != before.leader_epoch || !before.replicas.contains(&broker) {
            return None;
        }
        let after = change(before, Policy::of(&topic.configs, rules))?;
        Some((id, succession::change(id.topic_id, id.partition, &after)))
    });
    let changed: BTreeMap<PartitionId, PartitionChange> = changed.collect();
    Decision { outcome: Ok(()), changes: succession::changes(changed.into_values().collect(), reason) }
}
