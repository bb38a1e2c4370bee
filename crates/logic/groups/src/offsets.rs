//! The committed offsets of one group, and the names of topics, which all groups share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::record::{Key, OffsetValue};
use crate::{FetchedOffset, Record, limits};

/// A committed offset, as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Arc<str>,
    pub(crate) commit_timestamp_ms: i64,
    /// -1 if the client set no expiry time: an `Option` would take 8 bytes more.
    expire_timestamp_ms: i64,
    /// The offset of its record in `__consumer_offsets`.
    pub(crate) record_offset: i64,
}

impl CommittedOffset {
    pub(crate) fn new(value: &OffsetValue<'_>, record_offset: i64) -> CommittedOffset {
        CommittedOffset {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: if value.metadata.is_empty() { Arc::default() } else { value.metadata.into() },
            commit_timestamp_ms: value.commit_timestamp_ms,
            expire_timestamp_ms: value.expire_timestamp_ms.unwrap_or(-1),
            record_offset,
        }
    }

    /// When the offset expires, if the client set a time.
    pub(crate) fn expire_timestamp_ms(&self) -> Option<i64> {
        Some(self.expire_timestamp_ms).filter(|at| *at >= 0)
    }

    /// The value of the offset's record, without the topic's id.
    pub(crate) fn value(&self) -> OffsetValue<'_> {
        OffsetValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: &self.metadata,
            commit_timestamp_ms: self.commit_timestamp_ms,
            expire_timestamp_ms: self.expire_timestamp_ms(),
            topic_id: None,
        }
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
        match offset {
            Some(offset) => self.0.insert((topic, partition), offset),
            None => self.0.remove(&(topic, partition)),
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
        metadata: committed.map_or(Arc::default(), |committed| committed.metadata.clone()),
        is_unstable: false,
    }
}

/// A batch of tombstones, not much larger than [`limits::TOMBSTONE_BYTES`].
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
        if self.bytes >= limits::TOMBSTONE_BYTES {
            return None;
        }
        self.bytes += key.len();
        self.records.push(Record { key, value: None });
        Some(())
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

    /// All names that are in use, and possibly some that no group uses any more.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter()
    }

    /// Forgets the names that no group uses.
    pub(crate) fn trim(&mut self) {
        self.0.retain(|topic| Arc::strong_count(topic) > 1);
    }
}
