//! The partitions of a fetch session: what the client wants of each, what it was last told, and which must be read.
//!
//! *Invariants*: when a fetch begins, each partition is either *due*, which means that the fetch reads it, or has a
//! subscription that continues at the client's offset. Only the client moves a fetch offset.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};
use std::rc::Rc;

use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::protocol::StrBytes;
use mesh::message::{Slot, SubscriptionId};
use model::{LeaderEpoch, PartitionId, ShardId};
use slab::Slab;
use smallvec::SmallVec;

use super::epoch;
use super::wire::{Offsets, TopicKey};

pub(super) type Slots = SmallVec<[Slot; 4]>;

#[derive(Default)]
pub(super) struct Partitions {
    entries: Slab<Entry>,
    topics: BTreeMap<Rc<TopicKey>, BTreeMap<i32, Slot>>,
    /// The partitions whose records must be requested from their shards, in the order in which they will be read.
    due: Slots,
    /// The partitions of the latest request, in its order. A partition that the request repeats is listed once, as in
    /// Kafka.
    requested: Vec<Slot>,
    /// The partitions for which the latest response had all records up to the end of the log.
    served: Slots,
    /// The partitions whose shards must be told to stop pushing records to this session.
    abandoned: Vec<(ShardId, Slot)>,
    /// The size by which the session's memory is charged to the budget. It counts the most partitions that the session
    /// has ever had, because removing a partition frees no memory in these tables.
    size: Size,
}

/// One partition of a fetch session.
pub(super) struct Entry {
    pub(super) topic: Rc<TopicKey>,
    pub(super) index: i32,
    pub(super) wanted: PartitionRequest,
    /// The log start offset, last stable offset and high watermark that the client was last sent. If this is `None`,
    /// the next response includes the partition even if nothing has changed.
    pub(super) last_sent: Option<Offsets>,
    /// The shard from which the partition was last read, and the partition's id in that read. That shard may still be
    /// pushing the partition's records, even if the session now ignores them.
    home: Option<(ShardId, PartitionId)>,
    state: ReadState,
    is_requested: bool,
}

/// What the client's latest request asks of one partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PartitionRequest {
    pub(super) offset: i64,
    pub(super) bytes_max: usize,
    pub(super) current_leader_epoch: Option<LeaderEpoch>,
    pub(super) last_fetched_epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadState {
    /// The next fetch must ask the partition's shard for records, because that shard is not pushing records from the
    /// client's offset to this session.
    Due,
    /// The current fetch is reading the partition from its shard. Afterwards the state is `Due` or `Subscribed`.
    InFetch,
    /// The partition's shard pushes the records from `next_offset` on to this session, so no fetch has to ask for them.
    Subscribed {
        read_number: u64,
        next_offset: i64,
    },
}

/// The number of a session's partitions and the bytes for its topics, from which its memory is estimated.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    partitions: usize,
    topic_bytes: usize,
}

impl Size {
    pub(super) fn of(topics: &[FetchTopic]) -> Size {
        Size {
            partitions: topics.iter().map(|topic| topic.partitions.len()).sum(),
            topic_bytes: topics.iter().map(|topic| topic_bytes(&topic.topic)).sum(),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.partitions == 0
    }

    /// The session's total memory, on the connection's shard and on the shards of its partitions.
    pub(super) fn bytes(self, shards: usize) -> usize {
        let of_shards = (1 + shards.min(self.partitions)) * limits::SESSION_SHARD_BYTES;
        of_shards + self.partitions * limits::SESSION_ENTRY_BYTES + self.topic_bytes
    }
}

fn topic_bytes(name: &str) -> usize {
    limits::SESSION_ENTRY_BYTES + name.len()
}

impl PartitionRequest {
    fn of(partition: &FetchPartition) -> PartitionRequest {
        PartitionRequest {
            offset: partition.fetch_offset,
            bytes_max: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
            current_leader_epoch: epoch(partition.current_leader_epoch),
            last_fetched_epoch: epoch(partition.last_fetched_epoch),
        }
    }

    /// Whether the partition's replica must validate this request's leader epochs, although it has validated those of
    /// the `earlier` request.
    fn needs_check_after(self, earlier: PartitionRequest) -> bool {
        self.current_leader_epoch != earlier.current_leader_epoch
            || self.last_fetched_epoch.is_some() && self != earlier
    }
}

impl Entry {
    /// Whether the partition's shard pushes new records to this session, beginning exactly at the client's fetch
    /// offset.
    fn is_subscribed_at_fetch_offset(&self) -> bool {
        matches!(self.state, ReadState::Subscribed { next_offset, .. } if next_offset == self.wanted.offset)
    }
}

impl Partitions {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn size(&self) -> Size {
        self.size
    }

    pub(super) fn requested(&self) -> &[Slot] {
        &self.requested
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = PartitionId> {
        self.entries.iter().filter_map(|(_, entry)| Some(entry.home?.1))
    }

    /// Adds or updates the partitions of a request.
    pub(super) fn update(&mut self, topics: &[FetchTopic]) {
        self.requested.drain(..).for_each(|slot| self.entries[slot.0].is_requested = false);
        self.entries.reserve(Size::of(topics).partitions.saturating_sub(self.entries.len()));
        topics.iter().filter(|topic| !topic.partitions.is_empty()).for_each(|topic| self.update_topic(topic));
        for slot in std::mem::take(&mut self.served) {
            if !self[slot].is_subscribed_at_fetch_offset() {
                self.make_due(slot);
            }
        }
        self.size.partitions = self.size.partitions.max(self.entries.len()).max(self.entries.capacity() / 2);
    }

    fn update_topic(&mut self, topic: &FetchTopic) {
        let key = match self.topics.get_key_value(&(topic.topic_id, topic.topic.clone())) {
            Some((key, _)) => key.clone(),
            None => {
                self.size.topic_bytes += topic_bytes(&topic.topic);
                // Copy the name, so that the session does not keep the request's buffer alive.
                Rc::new((topic.topic_id, TopicName(StrBytes::from_string(topic.topic.as_str().to_owned()))))
            }
        };
        let slots = self.topics.entry(key.clone()).or_default();
        for partition in &topic.partitions {
            let wanted = PartitionRequest::of(partition);
            let slot = *slots.entry(partition.partition).or_insert_with(|| {
                Slot(self.entries.insert(Entry {
                    topic: key.clone(),
                    index: partition.partition,
                    wanted,
                    last_sent: None,
                    home: None,
                    state: ReadState::InFetch,
                    is_requested: false,
                }))
            });
            let entry = &mut self.entries[slot.0];
            let earlier = std::mem::replace(&mut entry.wanted, wanted);
            if !std::mem::replace(&mut entry.is_requested, true) {
                self.requested.push(slot);
            }
            if entry.state != ReadState::Due
                && (!entry.is_subscribed_at_fetch_offset() || wanted.needs_check_after(earlier))
            {
                entry.state = ReadState::Due;
                self.due.push(slot);
            }
        }
    }

    /// Replaces the session's partitions with those of a full request. They are read in the request's order.
    pub(super) fn replace(&mut self, topics: &[FetchTopic]) {
        self.update(topics);
        if self.requested.len() < self.entries.len() {
            let left_out = self.entries.iter().filter(|(_, entry)| !entry.is_requested);
            Slots::from_iter(left_out.map(|(number, _)| Slot(number))).into_iter().for_each(|slot| self.remove(slot));
        }
        if self.has_due() {
            self.due = self.requested.iter().copied().filter(|slot| self[*slot].state == ReadState::Due).collect();
        }
    }

    pub(super) fn forget(&mut self, topics: &[ForgottenTopic]) {
        for topic in topics {
            let key = (topic.topic_id, topic.topic.clone());
            for index in &topic.partitions {
                if let Some(slot) = self.topics.get(&key).and_then(|slots| slots.get(index)) {
                    self.remove(*slot);
                }
            }
        }
        self.due.retain(|slot| self.entries.contains(slot.0));
        self.requested.retain(|slot| self.entries.contains(slot.0));
    }

    fn remove(&mut self, slot: Slot) {
        self.set_home(slot, None);
        let Entry { topic, index, .. } = self.entries.remove(slot.0);
        let slots = self.topics.get_mut(&topic).expect("each entry is listed");
        slots.remove(&index);
        if slots.is_empty() {
            self.topics.remove(&topic);
            self.size.topic_bytes -= topic_bytes(&topic.1);
        }
    }

    /// Records from which shard, and under which id, the partition is read. If it was read from another shard or id
    /// before, this queues the subscription there for cancellation, and returns true. That happens if a topic that is
    /// fetched by name is deleted and created again.
    pub(super) fn set_home(&mut self, slot: Slot, home: Option<(ShardId, PartitionId)>) -> bool {
        let left = std::mem::replace(&mut self[slot].home, home).filter(|earlier| Some(*earlier) != home);
        self.abandoned.extend(left.map(|(shard, _)| (shard, slot)));
        left.is_some()
    }

    /// Takes the partitions whose shards must stop pushing records to this session. The caller must tell those shards
    /// before the next read, because that read may use the same slots for other partitions.
    pub(super) fn take_abandoned(&mut self) -> Vec<(ShardId, Slot)> {
        std::mem::take(&mut self.abandoned)
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Marks a partition as one whose records must be requested from its shard. Until that read, the session ignores
    /// any records that the shard pushes for the partition.
    pub(super) fn make_due(&mut self, slot: Slot) {
        if std::mem::replace(&mut self[slot].state, ReadState::Due) != ReadState::Due {
            self.due.push(slot);
        }
    }

    pub(super) fn make_all_due(&mut self) {
        let all = self.requested.iter().chain(self.topics.values().flat_map(BTreeMap::values));
        Slots::from_iter(all.copied()).into_iter().for_each(|slot| self.make_due(slot));
    }

    pub(super) fn take_due(&mut self) -> Slots {
        self.due.iter().for_each(|slot| self.entries[slot.0].state = ReadState::InFetch);
        std::mem::take(&mut self.due)
    }

    pub(super) fn is_subscribed(&self, id: SubscriptionId) -> bool {
        let state = self.entries.get(id.slot.0).map(|entry| entry.state);
        matches!(state, Some(ReadState::Subscribed { read_number, .. }) if read_number == id.read_number)
    }

    /// Notes that the fetch has the partition's records below `next_offset`, and that the partition's shard will push
    /// the later ones under the subscription `id`.
    pub(super) fn on_subscribed(&mut self, id: SubscriptionId, next_offset: i64) {
        self[id.slot].state = ReadState::Subscribed { read_number: id.read_number, next_offset };
    }

    /// Records that the response has the partition's records up to the log's end. If the client's next request does not
    /// continue there, the partition is read again.
    pub(super) fn on_served(&mut self, slot: Slot) {
        self.served.push(slot);
    }
}

impl Index<Slot> for Partitions {
    type Output = Entry;

    fn index(&self, slot: Slot) -> &Entry {
        &self.entries[slot.0]
    }
}

impl IndexMut<Slot> for Partitions {
    fn index_mut(&mut self, slot: Slot) -> &mut Entry {
        &mut self.entries[slot.0]
    }
}
