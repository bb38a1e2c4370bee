//! Reads from the metadata what a partition's leader must know of its replicas. Pure.

use std::collections::BTreeSet;

use metadata::image::{Delta, Image, Partition, Topic};
use model::{BrokerId, PartitionId, TopicId};
use replication::isr::{AssignedReplica, Assignment};
use replication::replica::Mode;

pub(super) fn assignment(id: PartitionId, partition: &Partition, image: &Image) -> Assignment {
    let placement = image.topic(id.topic_id).and_then(|topic| image.placement(&topic.configs));
    let is_in_other_site = |broker| partition.leader.is_some_and(|leader| !image.share_site(leader, broker));
    let mode = |broker: &BrokerId| {
        if partition.copying.contains(broker) {
            Mode::Copying
        } else if partition.asynchronous.contains(broker) {
            Mode::Asynchronous
        } else if placement.is_some() && is_in_other_site(*broker) {
            Mode::Distant
        } else {
            Mode::Local
        }
    };
    let replicas = partition.replicas.iter().map(|broker| AssignedReplica {
        broker: *broker,
        in_sync: partition.isr.contains(broker),
        is_eligible_leader: partition.elr.contains(broker),
        is_adding: partition.adding.contains(broker),
        is_removing: partition.removing.contains(broker),
        mode: mode(broker),
        fails_with_leader: partition.leader.is_some_and(|leader| image.fail_together(partition, leader, *broker)),
        is_in_other_site: is_in_other_site(*broker),
        live_as: image
            .brokers()
            .get(broker)
            .filter(|registered| registered.is_live() && !partition.offline.contains(broker))
            .map(|registered| registered.epoch),
    });
    let Partition { partition_epoch, reassigned_epoch, .. } = *partition;
    let wants_standby = placement.as_ref().is_some_and(|placement| placement.sites().len() > 1);
    Assignment { partition_epoch, reassigned_epoch, wants_standby, replicas: replicas.collect() }
}

/// The topics whose placement has changed. Their partitions' records may stay as they are for a long time.
pub(super) fn placed_anew(before: &Image, after: &Image, delta: &Delta) -> BTreeSet<TopicId> {
    let has_changed = |topic: &Topic| {
        before.topic(topic.id).is_some_and(|it| before.placement(&it.configs) != after.placement(&topic.configs))
    };
    let all = after.topics().take_while(|_| delta.broker_configs.contains(&None));
    let configured = delta.topics_changed.iter().filter_map(|id| after.topic(*id));
    all.chain(configured).filter(|topic| has_changed(topic)).map(|topic| topic.id).collect()
}
