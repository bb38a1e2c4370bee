//! What changed between two images, so that a shard need not compare them itself.
//!
//! *Which core*: created on the metadata core, read on all cores.
//! *Invariants*: a topic is in at most one of created, deleted and changed; changes within a created or deleted topic
//! are not listed separately, except for the tiers of a created one. `between(a, b)` equals the joined deltas of all
//! steps from a to b, except that it omits what changed and changed back.
//! *Not here*: the new values, which are in the newer image.
//! *Why* deltas can be joined: a slow subscriber gets one larger delta instead of a growing queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{BrokerId, PartitionId, TopicId};

use super::{Image, OrderedMap, Topic};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delta {
    /// New topics; all their partitions are new, too.
    pub topics_created: BTreeSet<TopicId>,
    /// Deleted topics, in their last state.
    pub topics_deleted: BTreeMap<TopicId, Arc<Topic>>,
    /// Those of `topics_deleted` that a snapshot merely lacks: their records must not be destroyed.
    pub topics_absent: BTreeSet<TopicId>,
    /// Partitions that were added or changed, in topics that exist in both images.
    pub partitions: BTreeSet<PartitionId>,
    /// Partitions of the newer image whose tiers differ. A tier alone does not put a partition into `partitions`.
    pub tiers: BTreeSet<PartitionId>,
    /// Topics that exist in both images and whose configs or names changed, or that were hidden or undeleted.
    pub topics_changed: BTreeSet<TopicId>,
    /// Brokers that are new or changed.
    pub brokers: BTreeSet<BrokerId>,
    /// Brokers whose dynamic configs changed; `None` stands for the defaults of all brokers.
    pub broker_configs: BTreeSet<Option<BrokerId>>,
    /// Features whose level changed.
    pub features: BTreeSet<String>,
    /// Whether the controller changed, or is no longer known.
    pub controller: bool,
}

impl Delta {
    pub fn is_empty(&self) -> bool {
        *self == Delta::default()
    }

    /// Merges the subsequent delta, `later`, into this one.
    pub fn join(&mut self, later: Delta) {
        for (id, topic) in later.topics_deleted {
            self.partitions.retain(|partition| partition.topic_id != id);
            self.tiers.retain(|partition| partition.topic_id != id);
            self.topics_changed.remove(&id);
            if !self.topics_created.remove(&id) {
                self.topics_deleted.insert(id, topic);
                self.topics_absent.extend(later.topics_absent.get(&id));
            }
        }
        self.topics_created.extend(later.topics_created);
        let created = &self.topics_created;
        self.partitions.extend(later.partitions.into_iter().filter(|id| !created.contains(&id.topic_id)));
        self.topics_changed.extend(later.topics_changed.into_iter().filter(|id| !created.contains(id)));
        self.tiers.extend(later.tiers);
        self.brokers.extend(later.brokers);
        self.broker_configs.extend(later.broker_configs);
        self.features.extend(later.features);
        self.controller |= later.controller;
    }

    pub fn between(older: &Image, newer: &Image) -> Delta {
        let mut delta = Delta { controller: older.controller != newer.controller, ..Delta::default() };
        for (id, before, after) in changes(older.topics.iter(), newer.topics.iter(), Arc::ptr_eq) {
            match (before, after) {
                (None, _) => _ = delta.topics_created.insert(*id),
                (Some(before), None) => _ = delta.topics_deleted.insert(*id, before.clone()),
                (Some(before), Some(after)) => delta.topic_changed(before, after),
            }
        }
        delta.topics_absent.extend(delta.topics_deleted.keys().filter(|id| !newer.was_deleted(**id)));
        let tiers = changes(older.tiers.iter(), newer.tiers.iter(), Arc::ptr_eq).map(|(id, ..)| *id);
        delta.tiers.extend(tiers.filter(|id| newer.partition(*id).is_some()));
        delta.brokers.extend(changes(older.brokers.iter(), newer.brokers.iter(), Arc::ptr_eq).map(|(id, ..)| *id));
        let configs = changes(older.broker_configs.iter(), newer.broker_configs.iter(), Arc::ptr_eq);
        delta.broker_configs.extend(configs.map(|(owner, ..)| *owner));
        let is_declared_anew = older.defaults != newer.defaults || older.declared_settings != newer.declared_settings;
        delta.broker_configs.extend(is_declared_anew.then_some(None));
        let features = changes(older.features.iter(), newer.features.iter(), |a, b| a == b);
        delta.features.extend(features.map(|(name, ..)| name.clone()));
        delta
    }

    fn topic_changed(&mut self, before: &Topic, after: &Topic) {
        if before.configs != after.configs
            || before.name != after.name
            || before.deleted_at_ms != after.deleted_at_ms
            || before.listing != after.listing
        {
            self.topics_changed.insert(after.id);
        }
        if !OrderedMap::same_version(&before.partitions, &after.partitions) {
            let changed = changes(before.partitions.iter(), after.partitions.iter(), Arc::ptr_eq);
            let name = |partition: &i32| PartitionId { topic_id: after.id, partition: *partition };
            self.partitions.extend(changed.map(|(partition, ..)| name(partition)));
        }
    }
}

/// The keys whose values differ, with both values. `surely_equal` is a cheap check that avoids a full comparison.
fn changes<'a, K: Ord + 'a, V: PartialEq + 'a>(
    before: impl Iterator<Item = (&'a K, &'a V)>,
    after: impl Iterator<Item = (&'a K, &'a V)>,
    surely_equal: impl Fn(&V, &V) -> bool,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    let (mut before, mut after) = (before.peekable(), after.peekable());
    std::iter::from_fn(move || {
        loop {
            let order = match (before.peek(), after.peek()) {
                (None, None) => return None,
                (Some((a, _)), Some((b, _))) => a.cmp(b),
                (Some(_), None) => std::cmp::Ordering::Less,
                (None, Some(_)) => std::cmp::Ordering::Greater,
            };
            let old = if order.is_le() { before.next() } else { None };
            let new = if order.is_ge() { after.next() } else { None };
            match (old, new) {
                (Some((_, a)), Some((_, b))) if surely_equal(a, b) || a == b => {}
                (old, new) => {
                    let key = old.or(new).map(|(key, _)| key)?;
                    return Some((key, old.map(|(_, value)| value), new.map(|(_, value)| value)));
                }
            }
        }
    })
}
