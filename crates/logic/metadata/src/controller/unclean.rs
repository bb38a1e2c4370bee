//! Decides unclean elections, from the replicas' reports of what their logs hold.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: among several candidates, none is elected until all have reported their logs. A report counts only in
//! the leader epoch and the broker epoch in which it was made: the log does not grow while the partition has no leader.
//! A lost replica is given up only in an election that an operator has asked for.
//! *Not here*: asking the replicas (`cluster::quorum::control`). The reports come with the request, so the controller
//! keeps no state for an election.
//! *Why* no time limit: the silent replica may have the longest log. Once its broker is stopped, it is no candidate.

use std::collections::BTreeMap;

use model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionId};
use serde::{Deserialize, Serialize};

use super::succession::{self, Policy};
use super::{ElectLeaderError, Election};
use crate::image::{BrokerList, Image, Partition};

/// What a replica holds of a partition without a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaLog {
    /// The broker has not answered, has yet to learn of the leader epoch, or has yet to open the log.
    Unknown,
    Open(LogEnd),
    /// The log cannot be read, but may be again.
    Failed,
    /// The replica's data directory was replaced or given up.
    Lost,
}

/// The greater of two ends belongs to the log that goes further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last record; `None`: the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    pub end_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub log: ReplicaLog,
}

/// The reports of a request that still count.
pub(super) struct Reports(BTreeMap<(PartitionId, BrokerId), ReplicaLog>);

impl Reports {
    pub(super) fn current(image: &Image, reports: &[ReplicaReport]) -> Reports {
        let is_current = |report: &&ReplicaReport| {
            image.partition(report.partition).is_some_and(|it| it.leader_epoch == report.leader_epoch)
                && image.brokers().get(&report.broker).is_some_and(|it| it.epoch == report.broker_epoch)
        };
        Reports(reports.iter().filter(is_current).map(|it| ((it.partition, it.broker), it.log)).collect())
    }
}

/// Holds an election in a partition without a leader. Returns its next record, if that changes, and the result. The
/// record may change without a leader: a lost replica leaves the ISR and the ELR, and its broker then opens an empty
/// log, which can be elected.
pub(super) fn elect(
    image: &Image,
    (id, before): (PartitionId, &Partition),
    (election, policy): (Election, Policy),
    reports: &Reports,
) -> (Option<Partition>, Result<(), ElectLeaderError>) {
    let lives = |broker| image.lives(broker);
    let report = |broker: BrokerId| reports.0.get(&(id, broker)).copied();
    let candidates = succession::unclean_candidates(before, lives, policy);
    if election == Election::Configured && candidates.len() < 2 {
        return (None, Err(ElectLeaderError::NotNeeded));
    }
    let may_be_given_up = |broker: &BrokerId| election == Election::Unclean && lives(*broker);
    let offline: BrokerList = before.offline.iter().copied().filter(may_be_given_up).collect();
    let end_of = |broker: BrokerId| match report(broker)? {
        ReplicaLog::Open(end) => Some(end),
        ReplicaLog::Unknown | ReplicaLog::Failed | ReplicaLog::Lost => None,
    };
    let silent = candidates.iter().filter(|broker| candidates.len() > 1 && end_of(**broker).is_none());
    let may_come_back = offline.iter().filter(|broker| match report(**broker) {
        None => true,
        Some(log) => candidates.is_empty() && log != ReplicaLog::Failed,
    });
    let awaited = silent.chain(may_come_back).next().copied();
    let chosen = match candidates[..] {
        _ if awaited.is_some() => None,
        [only] => Some(only),
        _ => longest(candidates.iter().filter_map(|broker| Some((*broker, end_of(*broker)?))), before.unclean_epoch),
    };
    let mut current = before.clone();
    let is_lost = |broker: &BrokerId| offline.contains(broker) && report(*broker) == Some(ReplicaLog::Lost);
    current.isr.retain(|broker| !is_lost(broker));
    current.elr.retain(|broker| !is_lost(broker));
    let after = succession::recompute_from(before, &current, lives, policy.choosing(chosen));
    let result = match after.as_ref().and_then(|after| after.leader) {
        Some(_) => Ok(()),
        None => Err(awaited.map_or(ElectLeaderError::EligibleLeadersNotAvailable, ElectLeaderError::Unanswered)),
    };
    (after, result)
}

/// The replica whose log goes furthest; of equal ones, the first.
fn longest(logs: impl Iterator<Item = (BrokerId, LogEnd)> + Clone, unclean_epoch: LeaderEpoch) -> Option<BrokerId> {
    let further = |best: (BrokerId, LogEnd), other: (BrokerId, LogEnd)| if other.1 > best.1 { other } else { best };
    let (broker, end) = logs.clone().reduce(further)?;
    // An empty log that ends no lower has deleted all those records, which must not come back. But it has no leader
    // epoch, so it may be from before an unclean election that has given its offsets to other records.
    let may_reuse_offsets = unclean_epoch > LeaderEpoch(0) && end.last_epoch >= Some(unclean_epoch);
    let empty = logs.filter(|(_, it)| it.last_epoch.is_none() && it.end_offset >= end.end_offset && !may_reuse_offsets);
    Some(empty.reduce(further).map_or(broker, |(broker, _)| broker))
}
