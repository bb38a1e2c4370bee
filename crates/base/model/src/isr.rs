//! What a partition's leader and the controller tell each other about the in-sync replicas (ISR).

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, PartitionId};

/// A replica whose disk has lost records that it had already acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LostReplica {
    pub partition: PartitionId,
    /// The epoch of the leader that noticed the loss.
    pub leader_epoch: LeaderEpoch,
    pub replica: BrokerId,
}

/// A leader gives up its leadership to a replica that has records which the leader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StepDown {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub successor: BrokerId,
}

/// An ISR change that a leader proposes to the controller. The controller commits it only if the leader epoch and
/// partition epoch are current, and each member's broker is alive with the given broker epoch. The commit increments
/// the partition epoch even if the members stay the same, which invalidates the leader's earlier proposals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrProposal {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows.
    pub partition_epoch: PartitionEpoch,
    /// Includes the leader.
    pub isr: ProposedIsr,
}

/// A member of a proposed ISR. The controller checks the broker epoch, so that a replica cannot join if it crashed
/// after the proposal was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrMember {
    pub broker: BrokerId,
    /// The broker's epoch in the leader's metadata.
    pub broker_epoch: Option<BrokerEpoch>,
}

/// Includes the leader.
pub type ProposedIsr = SmallVec<IsrMember, 3>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IsrAnswer {
    /// Committed, with this new partition epoch. Only leaders of earlier builds read the value.
    Committed(PartitionEpoch),
    /// Not committed: a member is fenced, is shutting down or has a different broker epoch, or the controller did not
    /// attempt the change.
    Refused,
    /// Not committed: an epoch in the proposal is old, or the topic is deleted. The newer metadata is on its way to the
    /// leader.
    Superseded,
    /// The answer was missing or inconclusive. The proposal may have been committed, or may be committed later.
    Unknown,
}
