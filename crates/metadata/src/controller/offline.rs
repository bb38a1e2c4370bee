//! Replicas whose logs have failed on brokers that otherwise work.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a failed log stays offline until its broker restarts. Reports with an old broker epoch are refused (as
//! KIP-903 does for in-sync replicas), and those with an old leader epoch are ignored: they say nothing about the
//! replica's current state.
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
use crate::image::Image;

/// A replica whose log can no longer be written or read.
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
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let go_offline = logs.iter().filter_map(|log| {
        let id = log.partition;
        let topic = image.topic(id.topic_id)?;
        let before = topic.partition(id.partition)?;
        if log.leader_epoch != before.leader_epoch || !before.replicas.contains(&broker) {
            return None;
        }
        let policy = Policy::of(&topic.configs, rules);
        let after = succession::take_offline(before, broker, |other| image.lives(other), policy)?;
        Some((id, succession::change(id.topic_id, id.partition, &after)))
    });
    let changed: BTreeMap<PartitionId, PartitionChange> = go_offline.collect();
    Decision { outcome: Ok(()), changes: succession::changes(changed.into_values().collect(), Reason::LogsFailed) }
}
