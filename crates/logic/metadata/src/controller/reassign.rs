//! Moves the replicas of a partition to other brokers (KIP-455).
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the partition's record holds all state of its reassignment, so any controller can continue it. The
//! original replicas stay until the end. A replica that is in sync or eligible goes only while enough replicas of the
//! target are in sync. The leader's replica never goes, and only a change of the leader raises the leader epoch.
//! Replicas become synchronous once they have caught up, and asynchronous when the reassignment completes.
//! *Not here*: copying and deleting records (the shards follow the metadata), which replicas should move.
//! *Why* a cancellation is a reassignment to the original replicas: an added replica may be the leader by then, or one
//! of the few with all acknowledged records, and must leave as carefully as any other.
//!
//! ```text
//!                 replicas   adding  removing  isr       leader
//! before          1,2,3                        1,2,3     1
//! begin           4,2,3,1    4       1         1,2,3     1       an operator or the balancer
//! caught up       4,2,3,1    4       1         4,2,3,1   1       the leader proposes the ISR, as usual
//! leader moves    4,2,3,1    4       1         4,2,3,1   4       the controller's next tick
//! complete        4,2,3                        4,2,3     4       the tick after that
//! ```
//!
//! * A cancellation restores the original replicas in their original order. If an added replica is already in sync,
//!   the cancellation waits for enough in-sync replicas, as a move does. The controller refuses a cancellation while
//!   only added replicas are in sync.
//! * After a restart, a copy continues where it stopped. The copy of a compacted topic may begin again.
//! * `unclean.leader.election.enable` never elects an added replica that is out of sync. An operator's unclean election
//!   does elect such a replica if it has the longest log.
//! * When `__consumer_offsets` moves, groups find their new coordinator without a rebalance.

use model::{BrokerId, PartitionEpoch};
use serde::{Deserialize, Serialize};

use super::capacity::Capacity;
use super::succession::{self, Policy};
use super::{Decision, PartitionName, Rules, duplicates, placement};
use crate::change::{Change, PartitionChange, PartitionRecord, Reason};
use crate::image::{BrokerList, Image, Partition, Topic};

/// Maximum number of reassignments that advance in one tick. Each new leader interrupts clients for a moment, and in
/// `__consumer_offsets` it loads its groups.
const STEPS_AT_ONCE_MAX: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: PartitionName,
    /// The replicas that the partition shall have, the preferred leader first; `None` cancels its reassignment.
    pub target: Option<Vec<BrokerId>>,
}

/// Why a partition is not reassigned. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ReassignError {
    #[error("The topic or the partition does not exist.")]
    UnknownPartition,
    #[error("{0}")]
    InvalidReplicaAssignment(String),
    #[error("No partition reassignment is in progress.")]
    NotInProgress,
    #[error("The replication factor would change from {from} to {to}, which the request does not allow.")]
    CountChanges { from: u32, to: u32 },
    #[error("The request names the partition more than once.")]
    Duplicate,
    /// The added replicas exceed a broker's memory budget.
    #[error("{0}")]
    OverBudget(String),
}

/// Begins, replaces or cancels reassignments. A target with the present replicas in another order takes effect at once.
/// The results are in the order of the requests.
pub fn reassign_partitions(
    image: &Image,
    requests: &[Reassignment],
    may_change_count: bool,
    rules: &Rules,
) -> Decision<Vec<Result<(), ReassignError>>> {
    let twice = duplicates(requests.iter().map(|request| &request.partition));
    let (mut capacity, mut changed) = (Capacity::new(image, rules.memory_bytes), Vec::new());
    let mut decide = |Reassignment { partition: name, target }: &Reassignment| {
        let topic = image.topic_by_name(&name.0).ok_or(ReassignError::UnknownPartition)?;
        let before = topic.partition(name.1).ok_or(ReassignError::UnknownPartition)?;
        if twice.contains(name) {
            return Err(ReassignError::Duplicate);
        }
        let target = match target {
            Some(target) => check_target(image, topic, before, target, may_change_count).map(|()| &target[..])?,
            None => check_cancel(before).map(|()| &before.original[..])?,
        };
        let added = target.iter().filter(|broker| !before.replicas.contains(broker));
        let added = PartitionRecord { replicas: added.map(|broker| broker.0).collect(), ..PartitionRecord::default() };
        capacity.take(&[added]).map_err(ReassignError::OverBudget)?;
        let after = retarget(image, topic, before, target, Policy::of(&topic.configs, rules));
        changed.extend(after.map(|after| succession::change(topic.id, name.1, &after)));
        Ok(())
    };
    let outcome = requests.iter().map(&mut decide).collect();
    Decision { outcome, changes: succession::changes(changed, Reason::Reassigned) }
}

fn check_target(
    image: &Image,
    topic: &Topic,
    before: &Partition,
    target: &[BrokerId],
    may_change_count: bool,
) -> Result<(), ReassignError> {
    placement::check_brokers(image, target, &before.replicas, image.placement(&topic.configs).as_ref())
        .map_err(ReassignError::InvalidReplicaAssignment)?;
    let [from, to] = [before.target(), target].map(|replicas| u32::try_from(replicas.len()).unwrap_or(u32::MAX));
    if may_change_count || from == to { Ok(()) } else { Err(ReassignError::CountChanges { from, to }) }
}

fn check_cancel(before: &Partition) -> Result<(), ReassignError> {
    if !before.is_moving() {
        return Err(ReassignError::NotInProgress);
    }
    if !before.isr.is_empty() && before.isr.iter().all(|broker| before.adding.contains(broker)) {
        let text = "The reassignment cannot be cancelled while only added replicas are in sync.";
        return Err(ReassignError::InvalidReplicaAssignment(text.to_owned()));
    }
    Ok(())
}

/// The partition's next record, on its way to `target`; `None`: nothing changes. If nothing needs to be waited for, the
/// reassignment is complete in that record.
pub(super) fn retarget(
    image: &Image,
    topic: &Topic,
    before: &Partition,
    target: &[BrokerId],
    policy: Policy,
) -> Option<Partition> {
    let (original, meant) = (BrokerList::from(before.holders()), meant_asynchronous(image, topic, before, target));
    let is_needed = |id: &BrokerId| original.contains(id) || before.isr.contains(id) || before.elr.contains(id);
    let removing: BrokerList =
        before.replicas.iter().copied().filter(|id| !target.contains(id) && is_needed(id)).collect();
    let replicas: BrokerList = target.iter().chain(&removing).copied().collect();
    let gains_replicas = target.iter().any(|id| !before.replicas.contains(id));
    let next_epoch = PartitionEpoch(before.partition_epoch.0 + 1);
    let fresh = meant.iter().filter(|id| !before.replicas.contains(id));
    let with_fresh =
        |brokers: &BrokerList| within(&[brokers.to_vec(), fresh.clone().copied().collect()].concat(), &replicas);
    let promoting = without(&meant, &within(target, &before.asynchronous));
    let moving = Partition {
        asynchronous: with_fresh(&before.asynchronous),
        copying: with_fresh(&before.copying.iter().chain(&promoting).copied().collect()),
        adding: replicas.iter().copied().filter(|id| !original.contains(id)).collect(),
        offline: within(&replicas, &before.offline),
        reassigned_epoch: if gains_replicas { next_epoch } else { before.reassigned_epoch },
        replicas,
        removing,
        original,
        ..before.clone()
    };
    let only_reorders = moving.adding.is_empty() && moving.removing.is_empty() && moving.asynchronous == meant;
    let is_done = only_reorders || next_step(&moving, &meant, policy) == Some(Step::Complete);
    let after = if is_done { completed(&moving, &meant) } else { moving };
    succession::recompute_from(before, &after, |broker| image.lives(broker), policy)
}

/// Those of `target` that the topic's placement makes asynchronous. If the target does not meet the placement, as after a
/// cancellation, the present replicas keep their roles: the placement's could leave too few synchronous ones.
pub(super) fn meant_asynchronous(image: &Image, topic: &Topic, now: &Partition, target: &[BrokerId]) -> BrokerList {
    let Some(placement) = image.placement(&topic.configs) else { return BrokerList::new() };
    let (placed, is_met) = (placement.asynchronous(image, target), placement.is_met_by(image, target));
    let roles = |id: &BrokerId| if is_met || !now.replicas.contains(id) { &placed } else { &now.asynchronous };
    let meant: BrokerList = target.iter().copied().filter(|id| roles(id).contains(id)).collect();
    // One replica must be able to lead.
    if meant.len() == target.len() { BrokerList::new() } else { meant }
}

/// Moves the leaders of reassigned partitions, and completes reassignments, as far as the in-sync replicas allow.
/// Cancels the reassignments of deleted topics: no API lists them, and they would delay other moves.
pub fn advance_reassignments(image: &Image, rules: &Rules) -> Vec<Change> {
    let advanced = image.moving().filter_map(|(topic, index, before)| -> Option<PartitionChange> {
        let (policy, meant) =
            (Policy::of(&topic.configs, rules), meant_asynchronous(image, topic, before, before.target()));
        if topic.is_hidden()
            && before.target() != &before.original[..]
            && check_cancel(before).is_ok()
            && let Some(cancelled) = retarget(image, topic, before, &before.original, policy)
        {
            return Some(succession::change(topic.id, index, &cancelled));
        }
        let (current, leader) = match next_step(before, &meant, policy)? {
            Step::Promote => (promoted(before, &meant), before.leader),
            Step::MoveLeader(to) => (before.clone(), Some(to)),
            Step::Complete => (completed(before, &meant), before.leader),
        };
        Some(succession::change(topic.id, index, &succession::successor(&current, current.isr.clone(), leader, policy)))
    });
    succession::changes(advanced.take(STEPS_AT_ONCE_MAX).collect(), Reason::Reassigned)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Asynchronous replicas that are meant to be synchronous have caught up.
    Promote,
    MoveLeader(BrokerId),
    Complete,
}

/// `None`: the reassignment waits. It needs all added replicas of its target to have caught up. Another replica that is
/// out of sync holds it up only if the target has too few in sync for acks=-1, or fewer than the original replicas have.
/// The replicas `meant` to be asynchronous do not count as in sync.
fn next_step(moving: &Partition, meant: &[BrokerId], policy: Policy) -> Option<Step> {
    let synchronous = without(meant, moving.target());
    let (leader, count, in_sync) = (moving.leader?, synchronous.len(), within(&moving.isr, &synchronous));
    if !promotable(moving, meant).is_empty() {
        return Some(Step::Promote);
    }
    let needed = within(&moving.isr, &moving.original).len().min(count).max(policy.minimum(count));
    let have_joined = moving.target().iter().all(|id| !moving.is_behind_on(*id) || !moving.adding.contains(id));
    let step = if synchronous.contains(&leader) { Step::Complete } else { Step::MoveLeader(*in_sync.first()?) };
    (have_joined && in_sync.len() >= needed || policy.injected.complete_reassignment_early.is_on()).then_some(step)
}

/// The replicas that can become synchronous now. One that lags must wait: it would raise the minimum for acks=-1, and an
/// unclean election could choose it.
fn promotable(moving: &Partition, meant: &[BrokerId]) -> BrokerList {
    without(&moving.copying, &without(meant, &within(moving.target(), &moving.asynchronous)))
}

fn promoted(moving: &Partition, meant: &[BrokerId]) -> Partition {
    Partition { asynchronous: without(&promotable(moving, meant), &moving.asynchronous), ..moving.clone() }
}

/// The partition with only the replicas of its target, in their final roles.
fn completed(moving: &Partition, meant: &[BrokerId]) -> Partition {
    let (target, synchronous) = (moving.target(), without(meant, moving.target()));
    Partition {
        replicas: BrokerList::from(target),
        isr: within(&synchronous, &moving.isr),
        elr: within(&synchronous, &moving.elr),
        offline: within(target, &moving.offline),
        asynchronous: BrokerList::from(meant),
        original: BrokerList::new(),
        adding: BrokerList::new(),
        removing: BrokerList::new(),
        copying: BrokerList::new(),
        ..moving.clone()
    }
}

/// Those of `brokers` that are not in `set`, in their order.
fn without(set: &[BrokerId], brokers: &[BrokerId]) -> BrokerList {
    brokers.iter().copied().filter(|id| !set.contains(id)).collect()
}

/// Those of `brokers` that are in `set`, in their order.
fn within(set: &[BrokerId], brokers: &[BrokerId]) -> BrokerList {
    brokers.iter().copied().filter(|id| set.contains(id)).collect()
}
