//! The committed offsets of one group, and the names of topics, which all groups share.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::record::{Key, OffsetValue, TopicId};
use crate::{FetchedOffset, Record, limits};

/// A committed offset, as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) topic_id: TopicId,
    pub(crate) commit_timestamp_ms: i64,
    /// For how many seconds before `commit_timestamp_ms` the group has been committing this same offset. No record
    /// stores this. It is derived from the earlier records, so it is too low after loading a log from which compaction
    /// has removed them.
    unchanged_for_seconds: u32,
    /// The offset of its record in `__consumer_offsets`.
    pub(crate) record_offset: i64,
    extras: Option<Box<Extras>>,
}

/// What most clients leave out.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Extras {
    metadata: Arc<str>,
    expire_timestamp_ms: Option<i64>,
}

impl CommittedOffset {
    /// `owner` is asked for the topic if the value has no id.
    pub(crate) fn new(value: &OffsetValue<'_>, record_offset: i64, owner: impl FnOnce() -> TopicId) -> CommittedOffset {
        let OffsetValue { offset, leader_epoch, metadata, commit_timestamp_ms, expire_timestamp_ms, topic_id } = *value;
        let has_extras = !metadata.is_empty() || expire_timestamp_ms.is_some();
        let extras = has_extras.then(|| Box::new(Extras { metadata: metadata.into(), expire_timestamp_ms }));
        let topic_id = topic_id.unwrap_or_else(owner);
        CommittedOffset {
            offset,
            leader_epoch,
            topic_id,
            commit_timestamp_ms,
            unchanged_for_seconds: 0,
            record_offset,
            extras,
        }
    }

    /// When the group first committed this offset, to the second.
    pub(crate) fn first_commit_timestamp_ms(&self) -> i64 {
        self.commit_timestamp_ms.saturating_sub(i64::from(self.unchanged_for_seconds) * 1000)
    }

    /// Replaces this commit with `next`, and returns the old one. If the offset is unchanged, the time of its first
    /// commit is kept.
    fn replace(&mut self, mut next: CommittedOffset) -> CommittedOffset {
        if (next.offset, next.topic_id) == (self.offset, self.topic_id) {
            let seconds = next.commit_timestamp_ms / 1000 - self.first_commit_timestamp_ms() / 1000;
            next.unchanged_for_seconds = seconds.try_into().unwrap_or(0);
        }
        std::mem::replace(self, next)
    }

    pub(crate) fn metadata(&self) -> &str {
        self.extras.as_ref().map_or("", |extras| &extras.metadata)
    }

    /// When the offset expires, if the client set a time.
    pub(crate) fn expire_timestamp_ms(&self) -> Option<i64> {
        self.extras.as_ref()?.expire_timestamp_ms
    }

    pub(crate) fn record(&self, key: Key<'_>) -> Record {
        let value = OffsetValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata(),
            commit_timestamp_ms: self.commit_timestamp_ms,
            expire_timestamp_ms: self.expire_timestamp_ms(),
            topic_id: Some(self.topic_id),
        };
        Record { key: key.write(), value: Some(value.write()) }
    }
}

/// Committed offsets by topic and partition. The topic names are shared with [`TopicNames`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets(BTreeMap<(Arc<str>, i32), CommittedOffset>);

impl Offsets {
    /// Sets the offset of a partition, or removes it. Returns the offset that the partition had.
    pub(crate) fn set(
        &mut self,
        topic: Arc<str>,
        partition: i32,
        offset: Option<CommittedOffset>,
    ) -> Option<CommittedOffset> {
        let Some(offset) = offset else { return self.0.remove(&(topic, partition)) };
        match self.0.entry((topic, partition)) {
            Entry::Occupied(entry) => Some(entry.into_mut().replace(offset)),
            Entry::Vacant(entry) => {
                entry.insert(offset);
                None
            }
        }
    }

    pub(crate) fn get(&self, topic: Arc<str>, partition: i32) -> Option<&CommittedOffset> {
        self.0.get(&(topic, partition))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i32, &CommittedOffset)> {
        self.0.iter().map(|((topic, partition), offset)| (topic, *partition, offset))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Builds the OffsetFetch result for a partition. The offset is -1 if none was committed.
pub(crate) fn fetched(partition: i32, committed: Option<&CommittedOffset>) -> FetchedOffset {
    FetchedOffset {
        partition,
        offset: committed.map_or(-1, |committed| committed.offset),
        leader_epoch: committed.map_or(-1, |committed| committed.leader_epoch),
        metadata: committed.and_then(|it| it.extras.as_ref()).map_or(Arc::default(), |it| it.metadata.clone()),
        is_unstable: false,
    }
}

/// A batch of tombstones, and of offsets that take their places. It is not much larger than [`limits::TOMBSTONE_BYTES`].
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    records: Vec<Record>,
    bytes: usize,
}

impl Tombstones {
    /// Adds a tombstone. Returns `None` if the batch is full, in which case the tombstone must go into a later batch.
    pub(crate) fn add(&mut self, key: Key<'_>) -> Option<()> {
        self.add_key(key.write())
    }

    /// As [`Tombstones::add`], for an encoded key.
    pub(crate) fn add_key(&mut self, key: Bytes) -> Option<()> {
        (!self.is_full()).then(|| self.push(Record { key, value: None }))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= limits::TOMBSTONE_BYTES
    }

    /// Adds a record even to a full batch.
    pub(crate) fn push(&mut self, record: Record) {
        self.bytes += record.key.len() + record.value.as_ref().map_or(0, Bytes::len);
        self.records.push(record);
    }

    pub(crate) fn into_records(self) -> Vec<Record> {
        self.records
    }
}

/// Interned topic names.
#[derive(Debug, Default)]
pub(crate) struct TopicNames(BTreeSet<Arc<str>>);

impl TopicNames {
    pub(crate) fn intern(&mut self, topic: &str) -> Arc<str> {
        if let Some(known) = self.0.get(topic) {
            return known.clone();
        }
        let topic = Arc::<str>::from(topic);
        self.0.insert(topic.clone());
        topic
    }

    /// Returns the interned name. `None` means that no group has an offset for this topic.
    pub(crate) fn get(&self, topic: &str) -> Option<&Arc<str>> {
        self.0.get(topic)
    }

    /// Forgets the names that no group uses.
    pub(crate) fn trim(&mut self) {
        self.0.retain(|topic| Arc::strong_count(topic) > 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committing_the_same_offset_again_does_not_move_it() {
        let mut offsets = Offsets::default();
        let moved_seconds =
            [(5, 1000), (5, 1700), (5, 2400), (5, 9100), (6, 9800)].map(|(offset, commit_timestamp_ms)| {
                let value = OffsetValue {
                    offset,
                    leader_epoch: -1,
                    metadata: "",
                    commit_timestamp_ms,
                    expire_timestamp_ms: None,
                    topic_id: None,
                };
                offsets.set("t".into(), 0, Some(CommittedOffset::new(&value, 0, || TopicId([1; 16]))));
                offsets.get("t".into(), 0).unwrap().first_commit_timestamp_ms() / 1000
            });
        assert_eq!(moved_seconds, [1, 1, 1, 1, 9]);
    }
}
