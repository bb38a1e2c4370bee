//! A member of a KIP-848 group, and the memory that it is charged for.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::TopicId;

use crate::Missed;
use crate::assignor::Assignment;
use crate::membership::Session;
use crate::memory::{NAME_BYTES, assignment_bytes, member_bytes};
use crate::record::consumer::{Current, Held, Profile};

/// Cheap to clone: a request changes a copy, and writes the parts that differ.
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub(super) id: Arc<str>,
    pub(super) profile: Arc<Profile>,
    pub(super) target: Arc<Assignment>,
    pub(super) current: Arc<Current>,
    /// The member exists while the log has any of its three records.
    pub(super) recorded: Recorded,

    pub(super) session: Session,
    /// When the member must have revoked its partitions, or rejoined.
    pub(super) due: Option<(u64, Missed)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Recorded {
    pub(super) profile: bool,
    pub(super) target: bool,
    pub(super) current: bool,
}

impl Member {
    pub(super) fn new(id: &str) -> Member {
        Member { id: id.into(), ..Member::default() }
    }

    pub(super) fn is_classic(&self) -> bool {
        self.profile.classic.is_some()
    }

    pub(super) fn bytes(&self) -> usize {
        let Current { assigned, revoking, .. } = &*self.current;
        let held = assignment_bytes(assigned.len() + revoking.len(), self.current.held().count());
        self.profile_bytes() + held.max(target_bytes(&self.target))
    }

    pub(super) fn profile_bytes(&self) -> usize {
        let Profile { instance_id, rack_id, client_id, client_host, topics, regex, assignor, classic, .. } =
            &*self.profile;
        let texts = [instance_id, rack_id, regex, assignor].into_iter().flatten().chain([client_id, client_host]);
        let texts = self.id.len() + texts.map(|text| text.len()).sum::<usize>();
        let protocols = classic.iter().flat_map(|classic| &classic.protocols);
        let protocols: usize = protocols.map(|(name, metadata)| NAME_BYTES + name.len() + metadata.len()).sum();
        member_bytes(texts + names_bytes(topics) + protocols)
    }
}

impl Current {
    /// The partitions that the member may be consuming.
    pub(super) fn held(&self) -> impl Iterator<Item = (TopicId, i32)> {
        each(&self.assigned).chain(each(&self.revoking)).map(|(place, _)| place)
    }

    /// As [`Current::held`]. Tools must see what a member has yet to give up, because that holds up the rebalance.
    pub(super) fn held_by_topic(&self) -> Assignment {
        let mut held = Assignment::new();
        for (topic, partition) in self.held() {
            held.entry(topic).or_default().insert(partition);
        }
        held
    }

    /// The member epoch in which the member got a partition that it holds.
    pub(super) fn held_since(&self, (topic, partition): (TopicId, i32)) -> Option<i32> {
        [&self.assigned, &self.revoking].into_iter().find_map(|held| held.get(&topic)?.get(&partition)).copied()
    }
}

/// Each partition, with the member epoch in which it was assigned.
pub(super) fn each(held: &Held) -> impl Iterator<Item = ((TopicId, i32), i32)> {
    held.iter().flat_map(|(topic, partitions)| partitions.iter().map(|(index, since)| ((*topic, *index), *since)))
}

pub(super) fn hold(held: &mut Held, (topic, partition): (TopicId, i32), since: i32) {
    held.entry(topic).or_default().insert(partition, since);
}

pub(super) fn without_epochs(held: &Held) -> Assignment {
    held.iter().map(|(topic, partitions)| (*topic, partitions.keys().copied().collect())).collect()
}

pub(super) fn places(assignment: &Assignment) -> impl Iterator<Item = (TopicId, i32)> {
    assignment.iter().flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)))
}

pub(super) fn includes(assignment: &Assignment, (topic, partition): (TopicId, i32)) -> bool {
    assignment.get(&topic).is_some_and(|partitions| partitions.contains(&partition))
}

pub(super) fn target_bytes(target: &Assignment) -> usize {
    assignment_bytes(target.len(), target.values().map(BTreeSet::len).sum())
}

pub(super) fn names_bytes(names: &BTreeSet<Arc<str>>) -> usize {
    names.iter().map(|name| NAME_BYTES + name.len()).sum()
}
