//! Handles replicas whose data directory is gone, has failed or is to change, on a broker that has other directories.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: a replica that has lost its records is neither in sync nor eligible, or else it is offline.
//! *Not here*: which replicas a directory holds: only the broker knows that.
//! *Why* the last replica that may lead goes offline, and is not removed: a disk that is not mounted looks like a new
//! one. When the disk is back, that replica leads again without an unclean election.

use std::collections::BTreeMap;

use model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionId};
use serde::{Deserialize, Serialize};

use super::brokers::incarnation;
use super::succession::{self, Policy};
use super::{Decision, ElectionConfigs, IncarnationError, Rules};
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
        // An unclean election could only choose the same replica again.
        let goes_on_empty = partition.replicas.len() == 1 && self.may_lose_records(image);
        let is_settled = self.is_lost && (!may_lead || goes_on_empty);
        !partition.replicas.contains(&broker) || partition.offline.contains(&broker) || is_settled
    }

    fn may_lose_records(&self, image: &Image) -> bool {
        image
            .topic(self.partition.topic_id)
            .is_some_and(|topic| ElectionConfigs::of(&topic.configs).unclean == Some(true))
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
        let after = match log.is_lost && (has_other || log.may_lose_records(image)) {
            true => succession::without(before, &[broker], lives, policy),
            false => succession::take_offline(before, broker, lives, policy),
        };
        Some((log.partition, after?))
    });
    Decision { outcome: Ok(()), changes: changes(changed.collect(), Reason::LogsFailed) }
}

/// Whether the broker's replica is still on its first copy, or else all other synchronous replicas are in sync, and are
/// enough for acks=-1.
pub fn can_do_without(partition: &Partition, broker: BrokerId, min_insync_replicas: usize) -> bool {
    let established = partition.established();
    let mut others = established.iter().filter(|other| **other != broker);
    let has_enough = others.clone().count() >= min_insync_replicas && partition.replicas.contains(&broker);
    let is_spare = has_enough && !partition.is_moving() && others.all(|it| partition.isr.contains(it));
    partition.leader.is_some() && (is_spare || partition.is_new_on(broker) && partition.is_behind_on(broker))
}

/// Takes a replica out of the ISR if the partition [`can_do_without`] it. A new leader epoch begins, so that nothing
/// which the replica has acknowledged before can bring it back.
pub fn release_replica(
    image: &Image,
    broker: BrokerId,
    epoch: BrokerEpoch,
    id: PartitionId,
    rules: &Rules,
) -> Decision<Result<(), IncarnationError>> {
    if let Err(error) = incarnation(image, broker, epoch) {
        return Decision::nothing(Err(error));
    }
    let is_spare =
        |(before, policy): &(&Partition, Policy)| can_do_without(before, broker, policy.minimum(before.replicas.len()));
    let released = with_policy(image, id, rules).filter(is_spare).map(|(before, policy)| {
        let after = succession::without(before, &[broker], |other| image.lives(other), policy);
        let after = after.unwrap_or_else(|| succession::successor(before, before.isr.clone(), before.leader, policy));
        (id, Partition { leader_epoch: LeaderEpoch(before.leader_epoch.0 + 1), ..after })
    });
    Decision { outcome: Ok(()), changes: changes(released.into_iter().collect(), Reason::Asked) }
}

pub(super) fn with_policy<'a>(image: &'a Image, id: PartitionId, rules: &Rules) -> Option<(&'a Partition, Policy)> {
    let topic = image.topic(id.topic_id)?;
    Some((topic.partition(id.partition)?, Policy::of(&topic.configs, rules)))
}

fn changes(changed: BTreeMap<PartitionId, Partition>, reason: Reason) -> Vec<Change> {
    let records = changed.iter().map(|(id, after)| succession::change(id.topic_id, id.partition, after));
    succession::changes(records.collect(), reason)
}

#[cfg(test)]
mod tests {
    use model::{Id, Monotonic};

    use super::super::tests::{image_of, register_and_unfence, rules};
    use super::super::{DiskPace, Standings, hand_over_replicas};
    use super::*;
    use crate::change::{Action, CreateTopics, PartitionRecord, TopicRecord};

    const TOPIC: Id = Id { high: 1, low: 1 };
    const ME: BrokerId = BrokerId(1);

    /// The leader, its epoch, and the replicas that are in sync, eligible and offline.
    type State = (Option<i32>, i32, [Vec<i32>; 3]);

    /// The state of a partition on three brokers with this ISR and ELR, after a request of broker 1.
    fn after(
        (isr, elr): (&[i32], &[i32]),
        decide: impl Fn(&Image, BrokerEpoch, PartitionId) -> Decision<Result<(), IncarnationError>>,
    ) -> State {
        let (isr, elr, replicas) = (isr.to_vec(), elr.to_vec(), vec![1, 2, 3]);
        let partitions = vec![PartitionRecord { leader: isr[0], replicas, isr, elr, ..PartitionRecord::default() }];
        let configs = [("min.insync.replicas".to_owned(), "2".to_owned())].into();
        let topics = vec![TopicRecord { id: TOPIC, name: "topic".into(), partitions, configs, ..Default::default() }];
        let apply = |image: Image, change: &Change| image.apply(image.version() + 1, change).unwrap().0;
        let image = register_and_unfence(image_of(3), 3);
        let image = apply(image, &Change::new(Action::CreateTopics(CreateTopics { topics })));
        let id = PartitionId { topic_id: TOPIC.into(), partition: 0 };
        let image = decide(&image, image.brokers()[&ME].epoch, id).changes.iter().fold(image, apply);
        let it = image.partition(id).unwrap();
        let lists = [&it.isr, &it.elr, &it.offline].map(|list| list.iter().map(|broker| broker.0).collect());
        (it.leader.map(|leader| leader.0), it.leader_epoch.0, lists)
    }

    #[test]
    fn a_lost_replica_may_not_lead_and_the_last_one_waits_for_its_disk() {
        let missing = |state, is_lost| {
            after(state, |image, epoch, partition| {
                report_missing_logs(image, ME, epoch, &[MissingLog { partition, is_lost }], &rules())
            })
        };
        assert_eq!(missing((&[2], &[1]), true), (Some(2), 0, [vec![2], vec![], vec![]]));
        assert_eq!(missing((&[2], &[1]), false), (Some(2), 0, [vec![2], vec![1], vec![1]]));
        assert_eq!(missing((&[1], &[3]), true), (Some(3), 1, [vec![3], vec![], vec![]]));
        assert_eq!(missing((&[1], &[]), true), (None, 1, [vec![1], vec![], vec![1]]));
    }

    #[test]
    fn a_replica_is_released_only_while_all_others_are_in_sync_and_always_in_a_new_epoch() {
        let released = |isr| after((isr, &[]), |image, epoch, id| release_replica(image, ME, epoch, id, &rules()));
        for isr in [&[1, 2, 3][..], &[2, 1, 3], &[2, 3]] {
            assert_eq!(released(isr), (Some(2), 1, [vec![2, 3], vec![], vec![]]), "{isr:?}");
        }
        assert_eq!(released(&[1, 2]), (Some(1), 0, [vec![1, 2], vec![], vec![]]));
    }

    /// The state after a hand-over, while the disks of these brokers stall.
    fn handed_over(state: (&[i32], &[i32]), stalled: &[i32]) -> State {
        let (mut standings, now) = (Standings::new(&rules()), Monotonic(0));
        stalled.iter().for_each(|broker| standings.on_disk_pace(BrokerId(*broker), DiskPace::Stalled, now));
        after(state, |image, epoch, id| hand_over_replicas(image, ME, epoch, &[id], (&standings, now), &rules()))
    }

    #[test]
    fn only_a_replica_with_a_sound_disk_takes_over() {
        assert_eq!(handed_over((&[1, 2, 3], &[]), &[2]), (Some(3), 1, [vec![2, 3], vec![], vec![]]));
        assert_eq!(handed_over((&[1, 2], &[]), &[3]), (Some(2), 1, [vec![2], vec![1], vec![]]), "below the minimum");
        assert_eq!(handed_over((&[1, 2, 3], &[]), &[2, 3]), (Some(1), 0, [vec![1, 2, 3], vec![], vec![]]));
        assert_eq!(handed_over((&[2, 1], &[]), &[2]), (Some(2), 0, [vec![2, 1], vec![], vec![]]), "as a follower");
    }

    #[test]
    fn only_an_in_sync_replica_takes_over() {
        let handed = |state| handed_over(state, &[]);
        assert_eq!(handed((&[1, 2, 3], &[])), (Some(2), 1, [vec![2, 3], vec![], vec![]]));
        assert_eq!(handed((&[1], &[2])), (Some(1), 0, [vec![1], vec![2], vec![]]));
    }
}
