//! Makes offsets follow their topics. An offset is a *stray* while it is stored under a name that is not its topic's.
//!
//! ```text
//!                  the topic has lost the name                the topic is listed
//! under a name ───────────────────────────────► parked ───────────────────────────► under its name
//! ```
//!
//! *Invariants*: an offset applies only to the topic that it was committed for, and stays until that topic is gone for good.
//! A parked offset is older than one of the same topic under a name.
//! Reads show the outcome of all moves at once, so no client depends on when they are written.
//! *Why* every move goes through parking: that place is always free, even if two topics have swapped their names.
//!
//! Clients find no offsets for a deleted topic, with one exception. A member may learn of an undeletion before its
//! coordinator does, and must not skip its backlog then. So a group with members still gets a parked offset that it
//! asks for by name, if no topic has that name and the offset has a leader epoch.
//!
//! An open transaction's offset moves after its marker, and other commits for that partition are retried until then.
//! If one transaction commits for both a topic and its successor, the first topic keeps its earlier offset.
//! OffsetDelete is retried until all offsets of its group have moved.
//!
//! Some stored offsets have no topic id, such as those committed with their own retention time (OffsetCommit versions
//! 2 to 4). If their topic is deleted while the group has no working coordinator, they go to the topic that has the
//! name by then, or are deleted.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use model::ProducerId;

use super::{Entry, Groups};
use crate::context::Purpose;
use crate::offsets::{CommittedOffset, Offsets, Tombstones};
use crate::record::Key;
use crate::topics::is_parked;
use crate::{Effects, Record};

impl Groups {
    pub(super) fn is_stray(&self, name: &str, committed: &CommittedOffset) -> bool {
        self.topics.find(committed.topic_id).is_none_or(|topic| !topic.is_at_home(name))
    }

    /// Whether the group or one of its open transactions has a stray of a topic that still exists.
    pub(super) fn has_strays(&self, entry: &Entry) -> bool {
        let is_away =
            |name: &str, it: &CommittedOffset| self.topics.find(it.topic_id).is_some_and(|it| !it.is_at_home(name));
        self.cleanup.may_have_strays()
            && (entry.offsets.iter().any(|(name, _, it)| is_away(name, it))
                || !self.contested(entry.group.id(), None).is_empty())
    }

    /// Adds a stray's next step to `batch`, unless it must wait. Returns whether that step is its last, or `None`
    /// if the batch is full.
    pub(super) fn move_stray(
        &self,
        entry: &Entry,
        (name, partition, stray): (&Arc<str>, i32, &CommittedOffset),
        batch: &mut Tombstones,
    ) -> Option<bool> {
        let group_id = entry.group.id();
        // Any record for its place would undo the offset of an open transaction.
        let is_pending = |name: &str| self.pending.has(group_id, name, partition);
        let destination = match self.topics.find(stray.topic_id) {
            _ if is_pending(name) => return Some(false),
            None => None,
            Some(topic) if !is_parked(name) => Some(topic.parking()),
            Some(topic) => match entry.offsets.get(topic.name.clone(), partition) {
                Some(newer) if !self.is_stray(&topic.name, newer) => None,
                None if !is_pending(&topic.name) => Some(topic.name),
                _ => return Some(false),
            },
        };
        let is_last = destination.as_ref().is_none_or(|name| !self.is_stray(name, stray));
        if batch.is_full() {
            return None;
        }
        // The copy comes first, or a group without members would vanish in between.
        destination.iter().for_each(|topic| batch.push(stray.record(Key::Offset { group_id, topic, partition })));
        batch.push(Record { key: Key::Offset { group_id, topic: name, partition }.write(), value: None });
        Some(is_last)
    }

    /// The names and partitions under which a group's open transactions have strays, and those where the strays belong.
    /// A later commit at either place would undo the transaction's offset, which cannot move before its marker.
    pub(super) fn contested(&self, group_id: &str, except: Option<ProducerId>) -> BTreeSet<(Arc<str>, i32)> {
        let mut places = BTreeSet::new();
        for (((_, name, partition), producer), offset) in
            self.cleanup.may_have_strays().then(|| self.pending.of_group(group_id)).into_iter().flatten()
        {
            if let Some(topic) =
                self.topics.find(offset.topic_id).filter(|it| !it.is_at_home(name) && Some(*producer) != except)
            {
                places.extend([(name.clone(), *partition), (topic.name, *partition)]);
            }
        }
        places
    }

    /// Parks a group's strays before a commit, which might overwrite one, or be overwritten by one later.
    pub(super) fn make_way(&mut self, group_id: &str, effects: &mut Effects) {
        let Some(entry) = self.cleanup.may_have_strays().then(|| self.entries.get(group_id)).flatten() else { return };
        let mut batch = Tombstones::default();
        for (name, partition, stray) in entry.offsets.iter().filter(|(name, ..)| !is_parked(name)) {
            let Some(topic) = self.topics.find(stray.topic_id).filter(|it| !it.is_at_home(name)) else { continue };
            if batch.is_full() {
                self.writes.start(std::mem::take(&mut batch).into_records(), Purpose::Parking, effects);
            }
            batch.push(stray.record(Key::Offset { group_id, topic: &topic.parking(), partition }));
            if !self.pending.has(group_id, name, partition) {
                batch.push(Record { key: Key::Offset { group_id, topic: name, partition }.write(), value: None });
            }
        }
        let records = batch.into_records();
        if !records.is_empty() {
            self.cleanup.look_for_strays();
            self.writes.start(records, Purpose::Parking, effects);
        }
    }

    /// The offsets by the names that clients see.
    ///
    /// A group's member may learn of an undeletion before this broker does, and would skip its backlog if it found no offset.
    /// So `for_members` shows a hidden topic's offsets while its name is free. Their leader epochs tell a consumer that
    /// they do not apply to any other topic.
    pub(super) fn as_listed<'a>(&self, offsets: Cow<'a, Offsets>, for_members: bool) -> Cow<'a, Offsets> {
        if !self.cleanup.may_have_strays() && offsets.iter().next().is_none_or(|(name, ..)| !is_parked(name)) {
            return offsets;
        }
        let mut listed = Offsets::default();
        // Older offsets come first: those that are parked, then other strays.
        let (older, newer): (Vec<_>, Vec<_>) =
            offsets.iter().partition(|(name, _, it)| is_parked(name) || self.is_stray(name, it));
        for (_, partition, committed) in older.into_iter().chain(newer) {
            if let Some(topic) = self.topics.find(committed.topic_id)
                && (!topic.is_hidden
                    || for_members && committed.leader_epoch >= 0 && self.topics.id_of(&topic.name).is_none())
            {
                listed.set(topic.name, partition, Some(committed.clone()));
            }
        }
        Cow::Owned(listed)
    }
}
