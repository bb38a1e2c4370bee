//! Raises metadata from below [`level::OLDEST`], which is either that of an old release or that of a new cluster.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: the controller takes no request before these steps, so no broker registers or opens a log. Each step can
//! be repeated, and the level comes last. A majority of the voters is enough, and `hold-upgrade` does not apply.
//! *Why* through raft, and not in each directory: killed brokers have different tails, so separate rewrites would disagree.
//! *Not here*: the rise from [`level::OLDEST`] on (`upgrade`), the renaming of a user's topic that has an internal name,
//! which waits until that name is needed (`offsets_topic`).

use model::{PartitionEpoch, level};

use super::access::void_subnet_permissions;
use super::offsets_topic::compact_offsets_topic;
use super::succession;
use super::upgrade::set_level;
use crate::change::{Change, Reason};
use crate::image::{Image, Partition};

/// The changes that must precede all others. There are none from [`level::OLDEST`] on.
pub fn raise_old_metadata(image: &Image) -> Vec<Change> {
    if image.level() >= level::OLDEST {
        return Vec::new();
    }
    let mut steps = Vec::from_iter(compact_offsets_topic(image));
    if !image.records_unclean_elections() {
        steps.extend(assume_unclean_elections(image));
    }
    if !image.knows_subnets() {
        steps.extend(void_subnet_permissions(image));
    }
    steps.push(set_level(if image.brokers().is_empty() { level::NEWEST } else { level::OLDEST }));
    steps
}

/// A replica that is not in sync may have yet to truncate after an unclean election. Without a record of one, it would
/// refuse to.
fn assume_unclean_elections(image: &Image) -> Vec<Change> {
    let mut changes = Vec::new();
    for topic in image.topics() {
        for (index, before) in topic.partitions.iter() {
            if before.isr.len() < before.replicas.len() && before.unclean_epoch < before.leader_epoch {
                let partition_epoch = PartitionEpoch(before.partition_epoch.0 + 1);
                let after =
                    Partition { unclean_epoch: before.leader_epoch, partition_epoch, ..Partition::clone(before) };
                changes.push(succession::change(topic.id, *index, &after));
            }
        }
    }
    succession::changes(changes, Reason::Reconfigured)
}

#[cfg(test)]
mod tests {
    use auth::acl::{Acl, Client, Operation, Pattern, Permission, ResourceType, Verdict};
    use model::Id;

    use super::*;
    use crate::change::{AclRecord, Action, ChangeAccess, CreateTopics, PartitionRecord, TopicRecord};
    use crate::controller::tests::{image_of, register_and_unfence};
    use crate::controller::{CONSUMER_OFFSETS, keeps_offsets, offsets_topic};

    fn apply(image: Image, change: Change) -> Image {
        image.apply(image.version() + 1, &change).unwrap().0
    }

    fn old_image(level: u32, action: Action) -> Image {
        [set_level(level), Change::new(action)].into_iter().fold(register_and_unfence(image_of(3), 3), apply)
    }

    /// Each controller commits only its first step, so that the next one begins again.
    fn raised(mut image: Image) -> Image {
        let at_once = raise_old_metadata(&image).into_iter().fold(image.clone(), apply);
        while let Some(step) = raise_old_metadata(&image).into_iter().next() {
            image = apply(image, step);
        }
        assert!(image == at_once && image.level() == level::OLDEST);
        image
    }

    fn topic(name: &str, isrs: &[&[i32]], configs: &[(&str, &str)]) -> Action {
        let partition = |(partition, isr): (i32, &&[i32])| PartitionRecord {
            partition,
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            leader: 1,
            leader_epoch: 4,
            ..PartitionRecord::default()
        };
        let topic = TopicRecord {
            id: Id::from(uuid::Uuid::from_u128(7)),
            name: name.to_owned(),
            partitions: (0..).zip(isrs).map(partition).collect(),
            configs: configs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            ..TopicRecord::default()
        };
        Action::CreateTopics(CreateTopics { topics: vec![topic] })
    }

    #[test]
    fn a_new_cluster_begins_at_the_newest_level() {
        assert_eq!(raise_old_metadata(&image_of(3)), [set_level(level::NEWEST)]);
    }

    #[test]
    fn only_a_replica_that_may_have_missed_an_unrecorded_election_may_truncate() {
        for (level, unclean_epochs) in [(5, [0, 4]), (6, [0, 0])] {
            let image = raised(old_image(level, topic("t", &[&[1, 2], &[1]], &[])));
            let topic = image.topic_by_name("t").unwrap();
            assert_eq!([0, 1].map(|index| topic.partition(index).unwrap().unclean_epoch.0), unclean_epochs);
        }
    }

    #[test]
    fn the_topic_of_offsets_is_compacted() {
        let image = raised(old_image(5, topic(CONSUMER_OFFSETS, &[&[1, 2]], &[("cleanup.policy", "")])));
        assert!(keeps_offsets(offsets_topic(&image).unwrap()));
    }

    #[test]
    fn the_ignored_denials_of_subnets_take_effect_but_none_of_their_permissions() {
        let permission = Acl {
            resource_type: ResourceType::Topic,
            pattern: Pattern::Literal,
            name: "allowed".to_owned(),
            principal: "User:alice".to_owned(),
            host: "10.0.0.0/8".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let denial = Acl { permission: Permission::Deny, name: "denied".to_owned(), ..permission.clone() };
        let stored =
            ChangeAccess { acls_created: [&permission, &denial].map(AclRecord::of).into(), ..Default::default() };
        let client = Client { principal: "User:alice", host: [10, 0, 0, 1].into() };
        for (level, of_permission) in [(9, Verdict::NoMatch), (10, Verdict::Allowed(&permission))] {
            let image = raised(old_image(level, Action::ChangeAccess(stored.clone())));
            let decide = |name| image.acls().decide(client, Operation::Read, ResourceType::Topic, name);
            assert_eq!(["allowed", "denied"].map(decide), [of_permission, Verdict::Denied(&denial)]);
        }
    }
}
