//! ISR changes proposed by partition leaders (Kafka's AlterPartition).
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a replica cannot join if its broker is fenced or leaving, if its log is offline, or if its broker has
//! registered again since the leader last heard from it (KIP-903). Every accepted proposal increments the partition
//! epoch, even if the members stay the same: so the leader knows that its earlier proposals can no longer be accepted.
//! An asynchronous replica that a proposal names has caught up, and stays outside the ISR.
//! *Why* the order of the checks is Kafka's: `ReplicationControlManager.validateAlterPartitionData`.

use std::collections::BTreeMap;

use model::{BrokerEpoch, BrokerId, IsrAnswer, IsrProposal, PartitionId};

use super::brokers::incarnation;
use super::succession::{self, Policy};
use super::{Decision, IncarnationError, Rules};
use crate::change::Reason;
use crate::image::{BrokerList, Image, Partition};

/// Whether a replica that has caught up may join the ISR, as far as its broker's registration does not show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Granted,
    /// Only if the other members are too few for acks=-1. Otherwise the rest of the proposal is accepted without it.
    IfNeeded,
    Refused,
}

/// Handles one broker's ISR proposals, and combines the accepted ones into one change.
pub fn alter_isr(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    proposals: &[IsrProposal],
    admission: impl Fn(BrokerId, PartitionId) -> Admission,
    rules: &Rules,
) -> Decision<Result<Vec<IsrAnswer>, IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let mut accepted: BTreeMap<PartitionId, Partition> = BTreeMap::new();
    let answers = proposals.iter().map(|proposal| {
        let id = proposal.partition;
        let before = accepted.get(&id).or_else(|| image.partition(id));
        let (Some(topic), Some(before)) = (image.topic(id.topic_id), before) else { return IsrAnswer::Superseded };
        if let Some(refusal) = refusal(image, broker, before, proposal) {
            return refusal;
        }
        let policy = Policy::of(&topic.configs, rules);
        let Some(named) = admitted(before, proposal, |member| admission(member, id), policy) else {
            return IsrAnswer::Refused;
        };
        let is_named = |id: &BrokerId| named.contains(id);
        let members = before.replicas.iter().copied().filter(|id| is_named(id) && !before.asynchronous.contains(id));
        let mut after = succession::successor(before, members.collect(), before.leader, policy);
        after.copying.retain(|id| !is_named(id));
        let answer = IsrAnswer::Committed(after.partition_epoch);
        accepted.insert(id, after);
        answer
    });
    let answers = answers.collect();
    let changed = accepted.iter().map(|(id, after)| succession::change(id.topic_id, id.partition, after)).collect();
    Decision { outcome: Ok(answers), changes: succession::changes(changed, Reason::Proposed) }
}

/// The replicas of the proposal that are accepted; `None` if the proposal is refused.
fn admitted(
    before: &Partition,
    proposal: &IsrProposal,
    admission: impl Fn(BrokerId) -> Admission,
    policy: Policy,
) -> Option<BrokerList> {
    let named: BrokerList = proposal.isr.iter().map(|member| member.broker).collect();
    let admission = |id: &BrokerId| if before.isr.contains(id) { Admission::Granted } else { admission(*id) };
    if named.iter().any(|id| admission(id) == Admission::Refused) {
        return None;
    }
    let granted: BrokerList = named.iter().copied().filter(|id| admission(id) == Admission::Granted).collect();
    let synchronous = granted.iter().filter(|id| !before.asynchronous.contains(id)).count();
    if granted == named || synchronous < policy.minimum(before.established().len()) {
        return Some(named);
    }
    // After a commit the leader would propose the same again at once, whereas it waits after a refusal.
    let is_unchanged = granted.len() == before.isr.len() && granted.iter().all(|id| before.isr.contains(id));
    (!is_unchanged).then_some(granted)
}

/// Returns the reason to reject a proposal, if there is one.
fn refusal(image: &Image, broker: BrokerId, before: &Partition, proposal: &IsrProposal) -> Option<IsrAnswer> {
    if proposal.leader_epoch > before.leader_epoch || proposal.partition_epoch > before.partition_epoch {
        // The leader has newer metadata than this controller: there may be a newer controller.
        return Some(IsrAnswer::Unknown);
    }
    if proposal.leader_epoch < before.leader_epoch || before.leader != Some(broker) {
        return Some(IsrAnswer::Superseded);
    }
    if proposal.partition_epoch < before.partition_epoch {
        return Some(IsrAnswer::Superseded);
    }
    let members: BrokerList = proposal.isr.iter().map(|member| member.broker).collect();
    let is_one_of_each = members.iter().enumerate().all(|(slot, member)| !members[..slot].contains(member));
    if !members.contains(&broker) || !is_one_of_each || !members.iter().all(|id| before.replicas.contains(id)) {
        return Some(IsrAnswer::Refused);
    }
    let is_eligible = |member: &model::IsrMember| {
        let registered = image.brokers().get(&member.broker).filter(|_| !before.offline.contains(&member.broker));
        registered.is_some_and(|registered| registered.is_live() && member.broker_epoch == Some(registered.epoch))
    };
    (!proposal.isr.iter().all(is_eligible)).then_some(IsrAnswer::Refused)
}
