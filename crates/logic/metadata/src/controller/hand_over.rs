//! Moves leadership away from a broker that answers the controller but cannot serve: its disk does not work, or it cannot
//! reach its followers.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: only replicas with every committed record take over, whatever `unclean.leader.election.enable` says. A
//! partition does not change unless such a replica is better off: the fault may be over in a moment, and a pause that all
//! disks share is no reason to change anything.
//! *Not here*: how the broker's replicas rejoin the ISR (the same way as any lagging replica), and when it leads again
//! (`standing`).

use std::collections::BTreeSet;

use model::{BrokerEpoch, BrokerId, Monotonic, PartitionId};

use super::brokers::incarnation;
use super::directories::with_policy;
use super::succession::{self, Policy};
use super::{Decision, IncarnationError, Rules, Standings};
use crate::change::{Change, Reason};
use crate::image::{BrokerList, Image, Partition};

/// Takes the replicas of a broker that can currently neither write nor read out of the ISR, with their leaderships.
pub fn hand_over(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    standings: (&Standings, Monotonic),
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    let all = image.topics().flat_map(|topic| {
        let policy = Policy::of(&topic.configs, rules);
        let id = |partition| PartitionId { topic_id: topic.id, partition };
        topic.partitions.iter().map(move |(index, partition)| (id(*index), &**partition, policy))
    });
    hand_over_each(image, broker, epoch, all, standings)
}

/// Does for some replicas of a broker what [`hand_over()`] does for all.
pub fn hand_over_replicas(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    partitions: &[PartitionId],
    standings: (&Standings, Monotonic),
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    let some = BTreeSet::from_iter(partitions).into_iter().filter_map(|id| {
        let (partition, policy) = with_policy(image, *id, rules)?;
        Some((*id, partition, policy))
    });
    hand_over_each(image, broker, epoch, some, standings)
}

/// Changes those partitions that have another in-sync replica with a sound disk, even if they fall below their minimum.
/// That replica leads where the broker did.
fn hand_over_each<'a>(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    partitions: impl Iterator<Item = (PartitionId, &'a Partition, Policy)>,
    (standings, now): (&Standings, Monotonic),
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let changed =
        partitions.filter(|(_, before, _)| before.isr.contains(&broker)).filter_map(|(id, before, policy)| {
            let stays = |other: &BrokerId| *other != broker && image.lives(*other) && !before.offline.contains(other);
            let isr: BrokerList = before.isr.iter().copied().filter(stays).collect();
            let is_better_off = |other: &BrokerId| isr.contains(other) && standings.has_sound_disk_for(*other, id, now);
            let successor = before.replicas.iter().copied().find(is_better_off)?;
            let leader = before.leader.filter(stays).unwrap_or(successor);
            Some(succession::change(
                id.topic_id,
                id.partition,
                &succession::successor(before, isr, Some(leader), policy),
            ))
        });
    Decision { outcome: Ok(()), changes: succession::changes(changed.collect(), Reason::DiskFails) }
}

/// Moves each partition whose leader reaches too few followers for acks=-1 to the followers that it cannot reach, if those
/// are enough by themselves. Followers that are merely slow never cause this: they go on acknowledging,
/// or their heartbeats say that they wait for their disks.
///
/// Records with acks=1 that only the leader has are lost, as if it had died.
pub fn relieve_cut_off(image: &Image, standings: &Standings, rules: &Rules, now: Monotonic) -> Vec<Change> {
    let mut stalls = standings.confirmed_stalls(now);
    // A single follower is never enough where a leader alone is not.
    stalls.retain(|_, followers| followers.len() > 1 && !rules.injected.keep_cut_off_leader.is_on());
    let mut elected = Vec::new();
    for topic in image.topics().take_while(|_| !stalls.is_empty()) {
        let policy = Policy::of(&topic.configs, rules);
        for (partition, before) in topic.partitions.iter() {
            let Some(unreached) = before.leader.and_then(|leader| stalls.get(&leader)) else { continue };
            let id = PartitionId { topic_id: topic.id, partition: *partition };
            let works = |broker| {
                image.lives(broker) && !before.offline.contains(&broker) && standings.has_disk_for(broker, id, now)
            };
            let successors = successors(before, unreached, works, standings, policy);
            let successors = successors.into_iter().filter(|broker| !standings.was_cut_off(*broker, now));
            let new_leader = successors.min_by_key(|broker| !policy.suits(image, *broker));
            let after = new_leader.map(|new_leader| led_by(before, new_leader, policy));
            elected.extend(after.map(|after| succession::change(topic.id, *partition, &after)));
        }
    }
    succession::changes(elected, Reason::CutOff)
}

/// The replicas that could serve the partition in the place of its leader, the in-sync ones first. Empty if the leader
/// can serve it.
fn successors(
    partition: &Partition,
    unreached: &BTreeSet<BrokerId>,
    works: impl Fn(BrokerId) -> bool,
    standings: &Standings,
    policy: Policy,
) -> BrokerList {
    let established = partition.established();
    let minimum = policy.minimum(established.len());
    let (others, reached): (BrokerList, BrokerList) =
        established.iter().copied().filter(|broker| works(*broker)).partition(|broker| unreached.contains(broker));
    let reaches_enough = |broker: &BrokerId| {
        others.iter().filter(|other| !standings.is_stalled_between(*broker, **other)).count() >= minimum
    };
    let may_lead = |broker: &BrokerId| reached.len() < minimum && others.contains(broker) && reaches_enough(broker);
    partition.isr.iter().chain(&partition.elr).copied().filter(may_lead).collect()
}

/// The former leader leaves the ISR. An eligible replica may lack uncommitted records of the others, so it begins alone.
fn led_by(before: &Partition, new_leader: BrokerId, policy: Policy) -> Partition {
    let isr = match before.isr.contains(&new_leader) {
        true => before.isr.iter().copied().filter(|broker| Some(*broker) != before.leader).collect(),
        false => [new_leader].into_iter().collect(),
    };
    succession::successor(before, isr, Some(new_leader), policy)
}
