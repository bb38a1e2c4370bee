//! Moves leadership away from a broker that answers the controller but cannot serve: its disk does not work, or it cannot
//! reach its followers.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: only replicas with every committed record take over, whatever `unclean.leader.election.enable` says. A
//! partition without such a replica does not change: the fault may be over in a moment.
//! *Not here*: how the broker's replicas rejoin the ISR (the same way as any lagging replica), and when it leads again
//! (`standing`).

use std::collections::BTreeSet;

use model::{BrokerEpoch, BrokerId, Monotonic, PartitionId};

use super::brokers::incarnation;
use super::succession::{self, Policy};
use super::{Decision, IncarnationError, Rules, Standings};
use crate::change::{Change, PartitionChange, Reason};
use crate::image::{BrokerList, Image, Partition};

/// Moves leadership away from a broker that can currently neither write nor read.
pub fn hand_over(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let works = |other| image.lives(other) && other != broker;
    let mut partitions = succession::recompute_all(image, rules, works, None);
    partitions.retain(|change| leads_in_sync(image, change));
    Decision { outcome: Ok(()), changes: succession::changes(partitions, Reason::DiskFails) }
}

fn leads_in_sync(image: &Image, change: &PartitionChange) -> bool {
    let id = PartitionId { topic_id: change.topic_id.into(), partition: change.partition.partition };
    image.partition(id).is_some_and(|before| before.isr.contains(&BrokerId(change.partition.leader)))
}

/// Moves each partition whose leader reaches too few followers for acks=-1 to the followers that it cannot reach, if those
/// are enough by themselves. Followers that are merely slow never cause this, because they go on acknowledging.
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
