//! Requests about offsets: commit, fetch, delete, and the deletion of a whole group.

use std::sync::Arc;

use model::LeaderEpoch;
use model::transaction::Producer;

use super::Groups;
use crate::classic::Subscriptions;
use crate::context::Purpose;
use crate::effects::Notices;
use crate::offsets::{Tombstones, fetched};
use crate::pending::pending_bytes;
use crate::record::{Key, OffsetValue};
use crate::{
    Budget, CommitOffsets, DeleteOffsets, Effects, Error, FetchOffsets, FetchedTopic, Now, OffsetToCommit,
    PartitionResult, Record, Response, Ticket, TopicOffsets, TopicResult, limits,
};

impl Groups {
    /// Commits offsets. The response comes when they are replicated.
    pub fn commit_offsets(&mut self, now: Now, ticket: Ticket, request: &CommitOffsets<'_>, effects: &mut Effects) {
        let check = self.check_commit(now, request, effects);
        self.commit(now, ticket, (request, None), check, effects);
    }

    /// `check` is the result for the request as a whole.
    pub(super) fn commit(
        &mut self,
        now: Now,
        ticket: Ticket,
        (request, transaction): (&CommitOffsets<'_>, Option<Producer>),
        check: Result<(), Error>,
        effects: &mut Effects,
    ) {
        let (mut records, mut taken, mut pending) = (Vec::new(), 0, 0);
        let contested = self.contested(request.group_id, transaction.map(|producer| producer.id));
        let mut commit = |topic: &TopicOffsets<'_>, asked: &OffsetToCommit<'_>| {
            check?;
            let topic_id = topic.topic_id.ok_or(Error::UnknownTopicOrPartition)?;
            // A position in a topic that was deleted since must not replace the offset that an undeletion has
            // brought back. Clients would repeat a refused commit without reading on.
            if self.topics.has_skipped(topic_id, LeaderEpoch(asked.leader_epoch)) {
                return Ok(());
            }
            if !contested.is_empty() && contested.contains(&(topic.topic.into(), asked.partition)) {
                return Err(Error::CoordinatorLoadInProgress);
            }
            if !self.fits(asked.metadata) {
                return Err(Error::OffsetMetadataTooLarge);
            }
            self.afford_offset(request.group_id, topic.topic, asked, &mut taken)?;
            if transaction.is_some() {
                pending += pending_bytes(request.group_id, asked.metadata);
                self.allowance.lets_pend(pending).then_some(()).ok_or(Error::PolicyViolation)?;
            }
            records.push(record(now, request, topic, asked));
            Ok(())
        };
        let topics = request.topics.iter().map(|topic| TopicResult {
            topic: topic.topic.into(),
            partitions: topic
                .partitions
                .iter()
                .map(|asked| PartitionResult { partition: asked.partition, result: commit(topic, asked) })
                .collect(),
        });
        let topics: Vec<TopicResult> = topics.collect();
        if topics.iter().flat_map(|topic| &topic.partitions).any(|it| it.result == Err(Error::PolicyViolation)) {
            effects.over_budget(request.group_id, Budget::Groups);
        }
        if records.is_empty() {
            effects.answer(ticket, Response::CommitOffsets(topics));
        } else {
            self.make_way(request.group_id, effects);
            self.writes.start_in(transaction, records, Purpose::CommitOffsets { ticket, topics }, effects);
        }
    }

    fn check_commit(&mut self, now: Now, request: &CommitOffsets<'_>, effects: &mut Effects) -> Result<(), Error> {
        self.check_loaded()?;
        if request.group_id.len() > limits::TEXT_BYTES {
            return Err(Error::InvalidGroupId);
        }
        let check = self.touch(request.group_id, now, effects, |group, cx| group.check_commit(cx, request));
        match check {
            Some(check) => check,
            None if self.shares.has(request.group_id) => Err(Error::GroupIdNotFound),
            // The group is created with its first offset.
            None if request.generation < 0 => Ok(()),
            None if request.understands_group_id_not_found => Err(Error::GroupIdNotFound),
            None => Err(Error::IllegalGeneration),
        }
    }

    fn fits(&self, metadata: &str) -> bool {
        let allowed = usize::try_from(self.settings.offset_metadata_max_bytes).unwrap_or(0);
        // Despite its name, Kafka applies the setting to the length of a Java string.
        metadata.len() <= limits::TEXT_BYTES
            && (metadata.len() <= allowed || metadata.encode_utf16().count() <= allowed)
    }

    pub fn fetch_offsets(&self, ticket: Ticket, request: &FetchOffsets<'_>, effects: &mut Effects) {
        let result = self.check_loaded().map(|()| self.mark_unstable(request.group_id, self.fetch(request)));
        effects.answer_after(ticket, Response::FetchOffsets(result), self.read_at(Some(request.group_id)));
    }

    fn mark_unstable(&self, group_id: &str, mut topics: Vec<FetchedTopic>) -> Vec<FetchedTopic> {
        let contested = self.contested(group_id, None);
        for FetchedTopic { topic, partitions } in &mut topics {
            let is_pending =
                |index| self.pending.has(group_id, topic, index) || contested.contains(&(topic.clone(), index));
            partitions.iter_mut().for_each(|it| it.is_unstable = is_pending(it.partition));
        }
        topics
    }

    fn fetch(&self, request: &FetchOffsets<'_>) -> Vec<FetchedTopic> {
        let has_members = self.entries.get(request.group_id).is_some_and(|entry| !entry.group.is_empty());
        let offsets = self.as_listed(self.readable_offsets(request.group_id), has_members && request.topics.is_some());
        let mut fetched_topics: Vec<FetchedTopic> = Vec::new();
        let Some(topics) = &request.topics else {
            for (topic, partition, committed) in offsets.iter() {
                if fetched_topics.last().is_none_or(|last| last.topic != *topic) {
                    fetched_topics.push(FetchedTopic { topic: topic.clone(), partitions: Vec::new() });
                }
                if let Some(last) = fetched_topics.last_mut() {
                    last.partitions.push(fetched(partition, Some(committed)));
                }
            }
            return fetched_topics;
        };
        for asked in topics {
            let topic = self.topic_names.get(asked.topic).cloned().unwrap_or_else(|| Arc::from(asked.topic));
            let partitions = asked.partitions.iter().map(|it| fetched(*it, offsets.get(topic.clone(), *it))).collect();
            fetched_topics.push(FetchedTopic { topic, partitions });
        }
        fetched_topics
    }

    /// Deletes committed offsets. The response comes when the tombstones are replicated.
    pub fn delete_offsets(&mut self, ticket: Ticket, request: &DeleteOffsets<'_>, effects: &mut Effects) {
        let mut records = Vec::new();
        let result = self.check_loaded().and_then(|()| self.delete_each(request, &mut records));
        match result {
            Ok(topics) if !records.is_empty() => {
                self.writes.start(records, Purpose::DeleteOffsets { ticket, topics }, effects);
            }
            result => {
                effects.answer_after(ticket, Response::DeleteOffsets(result), self.shown_at(Some(request.group_id)))
            }
        }
    }

    fn delete_each(&self, request: &DeleteOffsets<'_>, records: &mut Vec<Record>) -> Result<Vec<TopicResult>, Error> {
        let missing = if request.group_id.is_empty() { Error::InvalidGroupId } else { Error::GroupIdNotFound };
        let entry = self.entries.get(request.group_id).ok_or(missing)?;
        let subscriptions = entry.group.subscriptions();
        if subscriptions == Subscriptions::Private {
            return Err(Error::NonEmptyGroup);
        }
        // A name's tombstone might miss the offset, or hit that of another topic.
        if self.has_strays(entry) {
            return Err(Error::CoordinatorLoadInProgress);
        }
        let mut delete = |topic: &str, partition: i32| {
            if subscriptions.include(topic) {
                return Err(Error::GroupSubscribedToTopic);
            }
            let committed = self.topic_names.get(topic).and_then(|topic| entry.offsets.get(topic.clone(), partition));
            let key = Key::Offset { group_id: request.group_id, topic, partition };
            if committed.is_some() || self.pending.has(request.group_id, topic, partition) {
                records.push(Record { key: key.write(), value: None });
            }
            Ok(())
        };
        let topics = request.topics.iter().map(|topic| TopicResult {
            topic: topic.topic.into(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| PartitionResult { partition: *partition, result: delete(topic.topic, *partition) })
                .collect(),
        });
        Ok(topics.collect())
    }

    /// Deletes an empty group with its offsets. The response comes when the tombstones are replicated.
    pub fn delete_group(&mut self, ticket: Ticket, group_id: &str, effects: &mut Effects) {
        if self.shares.has(group_id) {
            return self.delete_share_group(ticket, group_id, effects);
        }
        let result = self.check_loaded().and_then(|()| self.delete_whole(ticket, group_id, effects));
        if let Err(error) = result {
            effects.answer(ticket, Response::DeleteGroup(Err(error)));
        }
    }

    /// Writes tombstones for a group and its offsets. If they do not fit into one batch, the rest follows when that
    /// batch is replicated.
    fn delete_whole(&mut self, ticket: Ticket, group_id: &str, effects: &mut Effects) -> Result<(), Error> {
        let entry = self.entries.get(group_id).ok_or(Error::GroupIdNotFound)?;
        if !entry.group.is_empty() || self.pending.has_group(entry.group.id()) {
            return Err(Error::NonEmptyGroup);
        }
        let mut batch = Tombstones::default();
        let mut offsets = entry.offsets.iter().map(|(topic, partition, _)| Key::Offset { group_id, topic, partition });
        let is_last =
            offsets.try_for_each(|key| batch.add(key)).and_then(|()| entry.group.delete(&mut batch)).is_some();
        let purpose = Purpose::DeleteGroup { ticket, group_id: entry.group.id().clone(), is_last };
        self.writes.start(batch.into_records(), purpose, effects);
        Ok(())
    }

    /// Continues deleting a group after a batch of tombstones. In the meantime members may have joined, or something
    /// else may have deleted the group.
    pub(super) fn delete_rest(&mut self, ticket: Ticket, group_id: &str, effects: &mut Effects) {
        match self.delete_whole(ticket, group_id, effects) {
            Ok(()) => {}
            Err(Error::GroupIdNotFound) => effects.answer(ticket, Response::DeleteGroup(Ok(()))),
            Err(error) => effects.answer(ticket, Response::DeleteGroup(Err(error))),
        }
    }
}

fn record(now: Now, request: &CommitOffsets<'_>, topic: &TopicOffsets<'_>, asked: &OffsetToCommit<'_>) -> Record {
    let value = OffsetValue {
        offset: asked.offset,
        leader_epoch: asked.leader_epoch,
        metadata: asked.metadata,
        commit_timestamp_ms: now.wall_ms,
        expire_timestamp_ms: request.retention_ms.filter(|ms| *ms >= 0).map(|ms| now.wall_ms.saturating_add(ms)),
        topic_id: topic.topic_id,
    };
    let key = Key::Offset { group_id: request.group_id, topic: topic.topic, partition: asked.partition };
    Record { key: key.write(), value: Some(value.write()) }
}
