//! Hidden topics: deleted for clients, but still replicated, so that the deletion can be undone.
//!
//! *Which core*: any. Pure.
//! *Invariants*: a hidden topic keeps its id, directories, configs and partitions. Its name is free, and it counts in no
//! total of the image.
//! *Not here*: when a topic is hidden, undeleted or purged (`controller::deletion`).
//! *Why* its replicas go on: all that keeps them correct then still applies. Markers end its transactions, and the ISR
//! says which replicas are complete, whatever has happened to the brokers meanwhile.
//!
//! If a hidden partition has no leader, its transaction waits until the topic is purged, and `chronik health` reports
//! the partition. When a broker is removed, a hidden topic that has other replicas continues with one replica fewer.

use std::sync::Arc;

use model::{PartitionId, TopicId};

use super::{Delta, Image, Topic, TopicName};
use crate::change::{HideTopics, UndeleteTopic};

impl Image {
    /// The hidden topics, in the order of their deletion.
    pub fn hidden_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.hidden.iter().filter_map(|((_, id), ())| self.topics.get(id))
    }

    /// The new leader epochs end the requests and fetch sessions that wait in the partitions.
    pub(super) fn hide_topics(&mut self, hide: &HideTopics, delta: &mut Delta) -> Result<(), String> {
        hide.ids.iter().map(|id| TopicId::from(*id)).try_for_each(|topic_id| {
            let before = self.listed_topic(topic_id).ok_or_else(|| format!("no topic {topic_id:?} to hide"))?.clone();
            let partitions = before.with_later_epochs(|epoch| epoch.saturating_add(1), delta);
            delta.topics_changed.insert(topic_id);
            self.take_topic(topic_id);
            self.put_topic(Topic { partitions, deleted_at_ms: Some(hide.at_ms), ..Topic::clone(&before) })
        })
    }

    pub(super) fn undelete_topic(&mut self, undelete: &UndeleteTopic, delta: &mut Delta) -> Result<(), String> {
        let id = undelete.id.into();
        let before = self.take_topic(id).filter(|it| it.is_hidden());
        let before = before.ok_or_else(|| format!("no topic {id:?} to undelete"))?;
        delta.topics_changed.insert(id);
        let mut topic = Topic { name: undelete.name.as_str().into(), deleted_at_ms: None, ..Topic::clone(&before) };
        topic.listing.aliases.extend(undelete.alias);
        if let Some(floor) = undelete.epoch_floor {
            let first_epoch = floor.max(before.unused_epoch());
            topic.listing.skip_epochs(before.unused_epoch(), first_epoch);
            topic.partitions = before.with_later_epochs(|_| first_epoch, delta);
        }
        self.put_topic(topic)
    }

    /// Adds a topic, to the indexes and the totals too.
    pub(super) fn put_topic(&mut self, topic: Topic) -> Result<(), String> {
        for (partition, _) in topic.partitions.iter().filter(|(_, partition)| partition.is_moving()) {
            self.moving.insert(PartitionId { topic_id: topic.id, partition: *partition }, ());
        }
        match topic.deleted_at_ms {
            Some(at_ms) => _ = self.hidden.insert((at_ms, topic.id), ()),
            None => {
                self.count_partitions([], topic.partitions_by_id());
                self.name_topic(topic.name.clone(), topic.id)?;
            }
        }
        self.directories.insert((topic.directory.clone(), topic.id), ());
        topic.listing.aliases.iter().for_each(|alias| _ = self.aliases.insert((*alias).into(), topic.id));
        let name = topic.name.clone();
        match self.topics.insert(topic.id, Arc::new(topic)) {
            None => Ok(()),
            Some(other) => Err(format!("topic {name} has the id of topic {}", other.name)),
        }
    }

    /// The reverse of [`Image::put_topic`].
    pub(super) fn take_topic(&mut self, id: TopicId) -> Option<Arc<Topic>> {
        let topic = self.topics.remove(&id)?;
        topic.listing.aliases.iter().for_each(|alias| _ = self.aliases.remove(&(*alias).into()));
        self.directories.remove(&(topic.directory.clone(), id));
        for (partition, _) in topic.partitions.iter().filter(|(_, partition)| partition.is_moving()) {
            self.moving.remove(&PartitionId { topic_id: id, partition: *partition });
        }
        match topic.deleted_at_ms {
            Some(at_ms) => _ = self.hidden.remove(&(at_ms, id)),
            None => {
                self.count_partitions(topic.partitions_by_id(), []);
                self.raise_epoch_floor(&topic);
                self.names.remove(&TopicName(topic.name.clone()));
            }
        }
        Some(topic)
    }
}
