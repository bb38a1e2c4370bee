//! Keeps true what running clients remember of a name, while topics give it up and take it.
//!
//! *Which core*: any. Pure.
//! *Invariants*: the leader epochs of a name never fall, and an id that clients have seen
//! never stands for another name.
//! *Why*: librdkafka ignores a lower leader epoch for good, even with a new topic id, and producers address a topic by
//! its id alone. With rising epochs, a consumer's own check of its position (KIP-320) also takes it to the new log's start.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Id, LeaderEpoch, TopicId};

use super::{Image, Topic};

/// The number of epoch floors. An epoch floor is the lowest leader epoch with which a new topic may begin if it reuses
/// the name of a deleted one. Topic names are hashed to this fixed number of floors, so that no floor ever has to be
/// evicted. A collision is harmless: a topic only begins with a higher leader epoch.
const FLOORS: i32 = 1 << 16;
/// The elections that a hidden topic can have before it reaches the leader epochs of its successor.
const EPOCHS_RESERVED: i32 = 100;
/// The limit for the first leader epoch of a topic that reuses a name. The epochs above it are left for the topic's
/// elections and recoveries.
const FLOOR_MAX: i32 = i32::MAX / 2;
/// A topic remembers the skipped epochs of this many undeletions.
const UNDELETIONS_KEPT: usize = 16;

/// What a topic remembers of its creation and its undeletions: its first leader epoch, the leader epochs that it has
/// skipped, and the further ids under which clients have seen it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Listing {
    /// The leader epoch with which the topic was created or last undeleted. Added partitions begin with it too.
    #[prost(int32, tag = "1")]
    pub first_epoch: i32,
    /// For each undeletion, the start and the end of the leader epochs that other topics of the name may have used.
    #[prost(btree_map = "int32, int32", tag = "2")]
    pub skipped_epochs: BTreeMap<i32, i32>,
    /// An id for each time that the topic was undeleted under another name.
    #[prost(message, repeated, tag = "3")]
    pub aliases: Vec<Id>,
}

impl Listing {
    /// The value to store in a topic's record; `None` if it is the default, which need not be stored.
    pub(crate) fn recorded(&self) -> Option<Listing> {
        (*self != Listing::default()).then(|| self.clone())
    }

    pub(super) fn skip_epochs(&mut self, start: i32, end: i32) {
        self.first_epoch = end;
        // The topic has raised the floor this far by itself.
        let had_successor = end - start > EPOCHS_RESERVED;
        self.skipped_epochs.insert(if had_successor { start } else { end }, end);
        if self.skipped_epochs.len() > UNDELETIONS_KEPT {
            self.skipped_epochs.pop_first();
        }
    }
}

impl Topic {
    /// The id that clients see. Logs, objects and brokers go by [`Topic::id`].
    #[inline]
    pub fn public_id(&self) -> TopicId {
        self.listing.aliases.last().map_or(self.id, |alias| (*alias).into())
    }

    /// The leader epoch that began when the topic was last undeleted.
    pub fn undeleted_in(&self) -> Option<LeaderEpoch> {
        (!self.listing.skipped_epochs.is_empty()).then_some(LeaderEpoch(self.listing.first_epoch))
    }

    /// Whether a partition in this leader epoch has had no earlier one.
    pub fn begins_with(&self, epoch: LeaderEpoch) -> bool {
        epoch.0 == self.listing.first_epoch && self.undeleted_in().is_none()
    }

    /// Whether a position with this leader epoch is from a topic that had the name while this one was hidden.
    pub fn has_skipped(&self, epoch: LeaderEpoch) -> bool {
        self.listing.skipped_epochs.range(..=epoch.0).next_back().is_some_and(|(_, end)| epoch.0 < *end)
    }

    /// The lowest leader epoch that none of its partitions has reached.
    pub(crate) fn unused_epoch(&self) -> i32 {
        self.partitions.values().map(|it| it.leader_epoch.0.saturating_add(1)).max().unwrap_or(0)
    }
}

impl Image {
    /// The topic that a client means by this id.
    #[inline]
    pub fn topic_by_public_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topic_known_as(id).filter(|topic| !topic.is_hidden() && topic.public_id() == id)
    }

    /// The listed or hidden topic that has ever had this public id.
    #[inline]
    pub fn topic_known_as(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topic(id).or_else(|| self.topic(*self.aliases.get(&id)?))
    }

    /// The lowest leader epoch for a topic that takes this name.
    pub(crate) fn epoch_floor(&self, name: &str) -> i32 {
        self.epoch_floors.get(&floor_of(name)).copied().unwrap_or(0)
    }

    /// Calls [`Self::raise_epoch_floor`] for each deleted topic that is kept for undeletion. This is needed at the
    /// raise to level 10, because deletions before that level have raised no floor.
    pub(super) fn raise_floors_of_hidden_topics(&mut self) {
        Vec::from_iter(self.hidden_topics().cloned()).iter().for_each(|topic| self.raise_epoch_floor(topic));
    }

    /// Called when `topic` gives up its name. Makes the next topic of that name begin with higher leader epochs.
    pub(super) fn raise_epoch_floor(&mut self, topic: &Topic) {
        if self.has_epoch_floors() {
            let floor = topic.unused_epoch().saturating_add(EPOCHS_RESERVED).min(FLOOR_MAX);
            self.epoch_floors.insert(floor_of(&topic.name), floor.max(self.epoch_floor(&topic.name)));
        }
    }
}

/// Hashes a topic name to the index of its epoch floor, the lowest leader epoch for a new topic of that name. Snapshots
/// store floors by this index, so the hash must never change.
fn floor_of(name: &str) -> i32 {
    model::coordinator::partition_for(name, FLOORS)
}
