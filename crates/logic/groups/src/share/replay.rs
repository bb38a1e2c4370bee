//! Applies the records of a share group in any order, and keeps its charges.

use std::collections::BTreeSet;

use model::TopicId;
use model::share::StateEpoch;

use super::progress::Topic;
use super::{Group, Member};
use crate::memory::{NAME_BYTES, assignment_bytes, member_bytes, share_topic_bytes};
use crate::record::share::{Change, Current, PartitionState, Profile};

impl Group {
    pub(crate) fn replay(&mut self, offset: i64, change: Change<'_>) {
        if !matches!(change, Change::Partition(..)) {
            self.members_end_offset = offset + 1;
        }
        match change {
            Change::Epoch(epoch) => self.epoch = epoch,
            Change::Member(id, profile) => {
                let before = self.members.remove(id);
                self.memory.members -= before.as_ref().map_or(0, |member| member.profile.bytes(id));
                if let Some(profile) = profile {
                    self.memory.members += profile.bytes(id);
                    let session = before.map(|member| member.session).unwrap_or_default();
                    self.members.insert(id.into(), Member { profile, target: None, session });
                }
                self.assigned_version = None;
            }
            Change::Current(id, current) => {
                self.memory.members -= self.currents.remove(id).as_ref().map_or(0, Current::bytes);
                self.memory.members += current.as_ref().map_or(0, Current::bytes);
                self.currents.extend(current.map(|current| (id.into(), current)));
            }
            Change::Topic(id, counts) => {
                let before = self.change_topic(id, |topic| {
                    topic.record_offset = offset;
                    std::mem::replace(&mut topic.counts, counts)
                });
                self.memory.groups += share_topic_bytes(&self.id, counts);
                self.memory.groups -= share_topic_bytes(&self.id, before);
            }
            Change::Partition(id, state) => {
                self.ranges_bytes += state.as_ref().map_or(0, PartitionState::bytes);
                let before = self.change_topic(id.topic_id, |topic| match state {
                    Some(mut state) => {
                        state.state_epoch.get_or_insert(StateEpoch(offset));
                        topic.states.insert(id.partition, state)
                    }
                    None => topic.states.remove(&id.partition),
                });
                self.ranges_bytes -= before.as_ref().map_or(0, PartitionState::bytes);
            }
        }
    }

    fn change_topic<T>(&mut self, id: TopicId, change: impl FnOnce(&mut Topic) -> T) -> T {
        let topic = self.topics.entry(id).or_default();
        let result = change(topic);
        if topic.counts.is_none() && topic.states.is_empty() {
            self.topics.remove(&id);
        }
        result
    }

    /// The group's newest records in the log, rebuilt from its state.
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        let currents = self.currents.iter().map(|(id, current)| Change::Current(id, Some(current.clone())));
        let members = self.members.iter().map(|(id, member)| Change::Member(id, Some(member.profile.clone())));
        let topics = self.topics.iter().flat_map(|(id, topic)| topic.changes(*id));
        currents.chain(members).chain(topics).chain(self.epoch.map(|epoch| Change::Epoch(Some(epoch))))
    }
}

impl Profile {
    pub(super) fn bytes(&self, member_id: &str) -> usize {
        let texts = self.client_id.len() + self.client_host.len() + self.rack_id.as_deref().map_or(0, str::len);
        let topics: usize = self.topics.iter().map(|name| NAME_BYTES + name.len()).sum();
        member_bytes(2 * member_id.len() + texts + topics)
    }
}

impl Current {
    fn bytes(&self) -> usize {
        assignment_bytes(self.assigned.len(), self.assigned.values().map(BTreeSet::len).sum())
    }
}
