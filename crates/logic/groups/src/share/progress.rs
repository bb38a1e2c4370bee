//! A share group's progress in its topics: where each partition begins, who may change it, resets and deletions.
//!
//! *Why* a record for each topic: it counts all partitions at once, however many they are. A partition gets a record of
//! its own when its start offset is chosen, or when a leader first loads it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::share::{ANCESTORS_MAX, Progress, ProgressError, Start, Starts, StateEpoch, StoreProgress};
use model::{PartitionId, TopicId};

use super::{Group, Surroundings};
use crate::memory::{ranges_bytes, share_topic_bytes};
use crate::record::share::{Change, PartitionCounts, PartitionState};
use crate::{Budget, Error, ProgressStatus, Record, Refusal, Settings, Topics, limits};

#[derive(Debug, Default)]
pub(super) struct Topic {
    pub(super) counts: Option<PartitionCounts>,
    /// That of the counts: the state epoch of the partitions that have no record yet.
    pub(super) record_offset: i64,
    pub(super) states: BTreeMap<i32, PartitionState>,
}

impl Topic {
    fn state(&self, partition: i32) -> Option<PartitionState> {
        let counts = self.counts.filter(|counts| (0..counts.present).contains(&partition))?;
        Some(self.states.get(&partition).cloned().unwrap_or_else(|| PartitionState {
            state_epoch: Some(StateEpoch(self.record_offset)),
            progress: (partition >= counts.first).then(|| Progress::starting_at(0).into()),
            ..PartitionState::default()
        }))
    }

    /// The counts come first. Otherwise a deletion that is cut short would let a partition begin again in its old state
    /// epoch.
    pub(super) fn changes(&self, topic_id: TopicId) -> impl Iterator<Item = Change<'_>> {
        let states = self.states.iter().map(move |(&partition, state)| {
            Change::Partition(PartitionId { topic_id, partition }, Some(state.clone()))
        });
        self.counts.map(|counts| Change::Topic(topic_id, Some(counts))).into_iter().chain(states)
    }
}

impl Group {
    pub(crate) fn partition_state(&self, id: PartitionId) -> Option<PartitionState> {
        self.topics.get(&id.topic_id)?.state(id.partition)
    }

    pub(crate) fn has_topic(&self, id: TopicId) -> bool {
        self.topics.contains_key(&id)
    }

    pub(super) fn counts(&self, id: TopicId) -> Option<PartitionCounts> {
        self.topics.get(&id)?.counts
    }

    pub(crate) fn progress(&self, is_wanted: impl Fn(TopicId) -> bool) -> Vec<ProgressStatus> {
        let statuses = self.topics.iter().filter(|(id, _)| is_wanted(**id)).flat_map(|(&topic_id, topic)| {
            (0..).map_while(move |partition| {
                let progress = topic.state(partition)?.progress;
                Some(ProgressStatus { partition: PartitionId { topic_id, partition }, progress })
            })
        });
        statuses.collect()
    }

    /// Plans the record, if one is needed, that gives the group progress in the first `present` partitions of a topic.
    pub(super) fn count_partitions(
        &self,
        around: &mut Surroundings<'_>,
        id: TopicId,
        present: i32,
    ) -> Result<(), Refusal> {
        if let Some((change, bytes)) = self.growth(around.settings, id, present) {
            around.take(Budget::Groups, bytes)?;
            around.records.push(change.write(&self.id));
        }
        Ok(())
    }

    /// The [`Group::growth`] of all the group's topics.
    pub(crate) fn growths(&self, settings: &Settings, topics: &dyn Topics) -> Vec<(Change<'static>, usize)> {
        let counted = self.topics.iter().filter(|(_, topic)| topic.counts.is_some());
        counted.filter_map(|(&id, _)| self.growth(settings, id, topics.partition_count(id.into()))).collect()
    }

    /// The change that counts the partitions that are new to the group, and its charge.
    fn growth(&self, settings: &Settings, id: TopicId, present: i32) -> Option<(Change<'static>, usize)> {
        let before = self.counts(id);
        before.is_none_or(|before| before.present < present).then(|| {
            let first = before
                .filter(|_| !settings.injected.shares.start_added_at_latest.is_on())
                .map_or(present, |it| it.first);
            let counts = Some(PartitionCounts { first, present });
            (Change::Topic(id, counts), share_topic_bytes(&self.id, counts) - share_topic_bytes(&self.id, before))
        })
    }

    /// Plans new starts, each in a new state epoch. The offset -1 leaves a start undecided.
    pub(crate) fn reset_start_offsets(
        &self,
        around: &mut Surroundings<'_>,
        offsets: &[(PartitionId, i64)],
        starts: &Starts,
    ) -> Result<(), Refusal> {
        self.check_empty()?;
        // A request with only misspelt or denied topics must not leave a new group behind.
        if self.epoch.is_none() && !offsets.is_empty() {
            around.records.push(self.raise_epoch());
        }
        let mut counted = BTreeSet::new();
        for (id, offset) in offsets.iter().copied().collect::<BTreeMap<_, _>>() {
            if offset < -1 {
                return Err(Refusal::new(Error::InvalidRequest, "a start offset is below -1"));
            }
            let topic = around.topics.find(id.topic_id.into()).filter(|topic| !topic.is_hidden);
            let count = topic.and_then(|topic| around.catalog.topic(&topic.name)).map_or(0, |(_, count)| count);
            let leader_epoch = around.catalog.leader_epoch(id).filter(|_| (0..count).contains(&id.partition));
            let leader_epoch = leader_epoch.ok_or(Error::UnknownTopicOrPartition)?;
            if counted.insert(id.topic_id) {
                self.count_partitions(around, id.topic_id, count)?;
            }
            let progress = match starts.get(&id) {
                Some(Start::Found(found)) if found.leader_epoch() == Some(leader_epoch) && is_well_formed(found) => {
                    found.clone()
                }
                _ => Progress::reset_to(offset, leader_epoch),
            };
            let progress = (offset >= 0).then(|| progress.into());
            // This fences earlier leaders, which would lower the start to fit their logs.
            let state = PartitionState { progress, leader_epoch: Some(leader_epoch), ..PartitionState::default() };
            around.records.push(Change::Partition(id, Some(state)).write(&self.id));
        }
        Ok(())
    }

    pub(crate) fn check_empty(&self) -> Result<(), Refusal> {
        let refusal = || Refusal::new(Error::NonEmptyGroup, "the share group has members: stop them first");
        self.is_empty().then_some(()).ok_or_else(refusal)
    }

    /// The tombstones of the progress in some topics.
    pub(crate) fn delete_topics(&self, is_deleted: impl Fn(TopicId) -> bool) -> Vec<Record> {
        let topics = self.topics.iter().filter(|(id, _)| is_deleted(**id));
        topics.flat_map(|(id, topic)| topic.changes(*id)).map(|change| change.tombstone(&self.id)).collect()
    }
}

/// The state that a leader's write leads to, unless the write is fenced.
pub(crate) fn after_store(
    before: &PartitionState,
    write: StoreProgress,
    settings: &Settings,
) -> Result<PartitionState, ProgressError> {
    // A leader drops a state that is fenced, so it does not repeat an unsound write for ever.
    if before.state_epoch != Some(write.state_epoch) || !is_well_formed(&write.progress) {
        return Err(ProgressError::Fenced);
    }
    let leader_epoch = Some(write.leader_epoch);
    let progress = Some(Arc::new(write.progress));
    let is_replaced = leader_epoch < before.leader_epoch;
    if is_replaced && settings.injected.shares.accept_old_leader.is_on() {
        return Ok(PartitionState { progress, ..*before });
    }
    if is_replaced || write.number <= before.number {
        return Err(ProgressError::Fenced);
    }
    Ok(PartitionState { leader_epoch, number: write.number, progress, ..*before })
}

pub(super) fn is_well_formed(progress: &Progress) -> bool {
    progress.unfinished.len() <= limits::UNFINISHED_RANGES_MAX
        && progress.lineage.len() <= ANCESTORS_MAX
        && progress.start_offset >= 0
        && progress.has_ordered_ranges()
}

impl PartitionState {
    /// The charge beyond what the topic's record has paid for.
    pub(crate) fn bytes(&self) -> usize {
        self.progress.as_ref().map_or(0, |progress| ranges_bytes(progress.unfinished.len()))
    }
}
