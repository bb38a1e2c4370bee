//! The tiers of all tiered partitions, and the folders that purged topics have left in the remote store.
//!
//! *Which core*: any. Pure.
//! *Invariants*: a partition keeps its tier until its topic is purged. Only a tiered topic has records in the store. No
//! topic uses the folder of a purged tier.
//! *Not here*: which broker may commit a tier (`controller::tiers`).
//! *Why* a map of their own: tiers change with every upload, and that must not look like a change of the partition.

use std::sync::Arc;

use model::{PartitionId, TopicId};

use super::{Configs, Delta, Image, Tier, Topic, is_true};
use crate::change::{ConfigChange, ConfigOwner, ConfigRecord, TopicRecord};

pub const TIERED: &str = "remote.storage.enable";
pub const DELETE_INHERITED: &str = "remote.log.delete.inherited";

pub fn is_tiered(configs: &Configs) -> bool {
    configs.get(TIERED).is_some_and(|value| is_true(value))
}

pub fn deletes_inherited(configs: &Configs) -> bool {
    configs.get(DELETE_INHERITED).is_some_and(|value| is_true(value))
}

/// A purged topic whose objects are yet to be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgedTier {
    pub topic_id: TopicId,
    pub folder: TopicId,
    pub partitions: i32,
    /// The time of the purge, by the controller's clock.
    pub at_ms: i64,
    pub deletes_inherited: bool,
}

impl Topic {
    /// The topic's folder in the store.
    pub fn tier_folder(&self) -> TopicId {
        self.restored_from.unwrap_or(self.id)
    }
}

impl Image {
    /// Whether the cluster has objects in a store, or a broker that could write some.
    pub fn may_use_store(&self) -> bool {
        self.declared_settings.values().any(|settings| settings.contains_key(crate::controller::STORE))
            || self.tiers().next().is_some()
            || self.purged_tiers().next().is_some()
    }

    /// Whether another cluster may have written to the topic's folder before this one.
    pub fn may_have_inherited(&self, topic: TopicId) -> bool {
        self.history().lineage() != 0 || self.topic(topic).is_some_and(|topic| topic.restored_from.is_some())
    }

    pub fn tier(&self, id: PartitionId) -> Option<&Arc<Tier>> {
        self.tiers.get(&id)
    }

    pub fn tiers(&self) -> impl Iterator<Item = (PartitionId, &Arc<Tier>)> {
        self.tiers.iter().map(|(id, tier)| (*id, tier))
    }

    pub fn tiers_of(&self, topic_id: TopicId) -> impl Iterator<Item = (PartitionId, &Arc<Tier>)> {
        self.tiers.equal_range(move |id| id.topic_id.cmp(&topic_id)).filter_map(|id| Some((*id, self.tier(*id)?)))
    }

    pub fn purged_tiers(&self) -> impl Iterator<Item = &PurgedTier> {
        self.purged_tiers.values()
    }

    pub fn purged_tier(&self, topic_id: TopicId) -> Option<&PurgedTier> {
        self.purged_tiers.get(&topic_id)
    }

    /// Removes [`DELETE_INHERITED`] from all topics, for a copy of this cluster. The config says that this cluster's
    /// predecessors are gone, and not that this cluster is.
    pub(crate) fn adoptions_ended(&self) -> Vec<ConfigChange> {
        let adopting = self.topics().filter(|topic| deletes_inherited(&topic.configs));
        let changes = adopting.map(|topic| ConfigChange {
            owner: Some(ConfigOwner::Topic(topic.id.into())),
            configs: vec![ConfigRecord { name: DELETE_INHERITED.to_owned(), value: None }],
        });
        changes.collect()
    }

    /// The same for purged topics, which the original may have restored since.
    pub(super) fn end_adoptions_of_purged(&mut self) {
        let purged = self.purged_tiers().map(|it| (it.topic_id, PurgedTier { deletes_inherited: false, ..*it }));
        self.purged_tiers = purged.collect();
    }

    /// How many more tiers the image may hold.
    pub(crate) fn room_for_tiers(&self) -> usize {
        crate::limits::TIERS_MAX.saturating_sub(self.tiers.len() + self.purged_tiers.len())
    }

    /// A tiered topic without a tier counts too, because objects are written before they are committed.
    pub(crate) fn may_have_objects(&self, topic: &Topic) -> bool {
        is_tiered(&topic.configs) || self.tiers_of(topic.id).next().is_some()
    }

    pub(super) fn set_tier(&mut self, id: PartitionId, tier: &Tier, delta: &mut Delta) -> Result<(), String> {
        self.partition(id).ok_or_else(|| format!("no partition {id:?} for a tier"))?;
        delta.tiers.insert(id);
        match self.tiers.insert(id, Arc::new(tier.clone())) {
            Some(before) if !tier.follows(&before) => {
                Err(format!("the tier of {id:?} goes from {before:?} to {tier:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Adds the tiers of a topic that was just added, and keeps its folder from being emptied.
    pub(super) fn put_tiers(&mut self, record: &TopicRecord, delta: &mut Delta) -> Result<(), String> {
        if let Some(folder) = record.restored_from.map(TopicId::from) {
            for purged in self.purged_tiers.clone().values().filter(|purged| purged.folder == folder) {
                self.purged_tiers.remove(&purged.topic_id);
            }
        }
        let id = |partition| PartitionId { topic_id: record.id.into(), partition };
        record.tiers.iter().try_for_each(|(partition, tier)| self.set_tier(id(*partition), tier, delta))
    }

    pub(super) fn switch_tiers_off(&mut self, topic_id: TopicId, delta: &mut Delta) {
        for (id, tier) in Vec::from_iter(self.tiers_of(topic_id).map(|(id, tier)| (id, tier.switched_off()))) {
            self.tiers.insert(id, Arc::new(tier));
            delta.tiers.insert(id);
        }
    }

    pub(super) fn purge_tiers(&mut self, topic: &Topic, at_ms: i64) {
        if !self.may_have_objects(topic) {
            return;
        }
        let (topic_id, partitions) = (topic.id, topic.partition_count());
        for partition in 0..partitions {
            self.tiers.remove(&PartitionId { topic_id, partition });
        }
        let (folder, deletes_inherited) = (topic.tier_folder(), deletes_inherited(&topic.configs));
        self.purged_tiers.insert(topic_id, PurgedTier { topic_id, folder, partitions, at_ms, deletes_inherited });
    }
}
