//! Moves leadership away from a broker whose disk does not work, until the disk works again.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: only in-sync replicas take over, whatever `unclean.leader.election.enable` says. A partition without
//! another in-sync replica does not change: the disk may work again in a moment.
//! *Not here*: how the broker's replicas rejoin the ISR (the same way as any lagging replica).

use model::{BrokerEpoch, BrokerId, PartitionId};

use super::brokers::incarnation;
use super::{Decision, IncarnationError, Rules, succession};
use crate::change::{PartitionChange, Reason};
use crate::image::Image;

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
