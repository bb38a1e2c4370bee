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
use super::wire::{PartitionOffsets, TopicKey};

pub(super) type Slots = SmallVec<Slot, 4>;

#[derive(Default)]
pub(super) struct SessionPartitions {
    entries: Slab<SessionPartition>,
    slots_by_topic: BTreeMap<Rc<TopicKey>, BTreeMap<i32, Slot>>,
    /// The partitions whose records must be requested from their shards, in the order in which they will be read.
    due_slots: Slots,
    /// The partitions of the latest request, in its order. A partition that the request repeats is listed once, as in
    /// Kafka.
    in_latest_request: Vec<Slot>,
    /// The partitions for which the latest response had all records up to the end of the log.
    served_to_log_end: Slots,
    /// The partitions whose shards must be told to stop delivering records to this session.
    subscriptions_to_cancel: Vec<(ShardId, Slot)>,
    /// The size by which the session's memory is charged to the budget. It counts the most partitions that the session
    /// has ever had, because removing a partition frees no memory in these tables.
    charged_size: SessionSize,
}

/// One partition of a fetch session.
pub(super) struct SessionPartition {
    pub(super) topic: Rc<TopicKey>,
    pub(super) index: i32,
    pub(super) wanted: PartitionRequest,
    /// The log start offset, last stable offset and high watermark that the client was last sent. If this is `None`,
    /// the next response includes the partition even if nothing has changed.
    pub(super) last_sent_offsets: Option<PartitionOffsets>,
    /// The shard from which the partition was last read, and the partition's id in that read. That shard may still be
    /// delivering the partition's records, even if the session now ignores them.
    read_location: Option<(ShardId, PartitionId)>,
    state: ReadState,
    is_in_latest_request: bool,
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
    /// The next fetch must ask the partition's shard for records, because that shard is not delivering records from the
    /// client's offset to this session.
    Due,
    /// The current fetch is reading the partition from its shard. Afterwards the state is `Due` or `Subscribed`.
    InFetch,
    /// The partition's shard delivers the records from `next_offset` on to this session, so no fetch has to ask for
    /// them.
    Subscribed { read_number: u64, next_offset: i64 },
}

/// The number of a session's partitions and the bytes for its topics, from which its memory is estimated.
#[derive(Clone, Copy, Default)]
pub(super) struct SessionSize {
    partitions: usize,
    topic_memory_bytes: usize,
}

impl SessionSize {
    pub(super) fn of(topics: &[FetchTopic]) -> SessionSize {
        SessionSize {
            partitions: topics.iter().map(|topic| topic.partitions.len()).sum(),
            topic_memory_bytes: topics.iter().map(|topic| topic_memory_bytes(&topic.topic)).sum(),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.partitions == 0
    }

    /// The session's total memory, on the connection's shard and on the shards of its partitions.
    pub(super) fn memory_bytes(self, shards: usize) -> usize {
        let of_shards = (1 + shards.min(self.partitions)) * limits::SESSION_SHARD_BYTES;
        of_shards + self.partitions * limits::SESSION_ENTRY_BYTES + self.topic_memory_bytes
    }
}

fn topic_memory_bytes(name: &str) -> usize {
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

    fn to_wire(self, index: i32) -> FetchPartition {
        let number = |epoch: Option<LeaderEpoch>| epoch.map_or(-1, |epoch| epoch.0);
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(self.offset)
            .with_partition_max_bytes(self.bytes_max as i32)
            .with_current_leader_epoch(number(self.current_leader_epoch))
            .with_last_fetched_epoch(number(self.last_fetched_epoch))
    }

    /// Whether the partition's replica must validate this request's leader epochs, although it has validated those of
    /// the `earlier` request.
    fn needs_epoch_check_after(self, earlier: PartitionRequest) -> bool {
        self.current_leader_epoch != earlier.current_leader_epoch
            || self.last_fetched_epoch.is_some() && self != earlier
    }
}

impl SessionPartition {
    /// Whether the partition's shard delivers new records to this session, beginning exactly at the client's fetch
    /// offset.
    fn is_subscribed_at_fetch_offset(&self) -> bool {
        matches!(self.state, ReadState::Subscribed { next_offset, .. } if next_offset == self.wanted.offset)
    }
}

impl SessionPartitions {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn size(&self) -> SessionSize {
        self.charged_size
    }

    pub(super) fn in_latest_request(&self) -> &[Slot] {
        &self.in_latest_request
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = PartitionId> {
        self.entries.iter().filter_map(|(_, entry)| Some(entry.read_location?.1))
    }

    /// The topics of a request that would give a new session these partitions.
    pub(super) fn as_full_request(&self) -> Vec<FetchTopic> {
        let topics = self.slots_by_topic.iter().map(|(key, slots)| {
            let partitions = slots.iter().map(|(index, slot)| self[*slot].wanted.to_wire(*index));
            FetchTopic::default().with_topic_id(key.0).with_topic(key.1.clone()).with_partitions(partitions.collect())
        });
        topics.collect()
    }

    /// Adds or updates the partitions of a request.
    pub(super) fn update(&mut self, topics: &[FetchTopic]) {
        self.in_latest_request.drain(..).for_each(|slot| self.entries[slot.0].is_in_latest_request = false);
        self.entries.reserve(SessionSize::of(topics).partitions.saturating_sub(self.entries.len()));
        topics.iter().filter(|topic| !topic.partitions.is_empty()).for_each(|topic| self.update_topic(topic));
        for slot in std::mem::take(&mut self.served_to_log_end) {
            if !self[slot].is_subscribed_at_fetch_offset() {
                self.mark_due(slot);
            }
        }
        self.charged_size.partitions =
            self.charged_size.partitions.max(self.entries.len()).max(self.entries.capacity() / 2);
    }

    fn update_topic(&mut self, topic: &FetchTopic) {
        let key = match self.slots_by_topic.get_key_value(&(topic.topic_id, topic.topic.clone())) {
            Some((key, _)) => key.clone(),
            None => {
                self.charged_size.topic_memory_bytes += topic_memory_bytes(&topic.topic);
                // Copy the name, so that the session does not keep the request's buffer alive.
                Rc::new((topic.topic_id, TopicName(StrBytes::from_string(topic.topic.as_str().to_owned()))))
            }
        };
        let slots = self.slots_by_topic.entry(key.clone()).or_default();
        for partition in &topic.partitions {
            let wanted = PartitionRequest::of(partition);
            let slot = *slots.entry(partition.partition).or_insert_with(|| {
                Slot(self.entries.insert(SessionPartition {
                    topic: key.clone(),
                    index: partition.partition,
                    wanted,
                    last_sent_offsets: None,
                    read_location: None,
                    state: ReadState::InFetch,
                    is_in_latest_request: false,
                }))
            });
            let entry = &mut self.entries[slot.0];
            let earlier = std::mem::replace(&mut entry.wanted, wanted);
            if !std::mem::replace(&mut entry.is_in_latest_request, true) {
                self.in_latest_request.push(slot);
            }
            if entry.state != ReadState::Due
                && (!entry.is_subscribed_at_fetch_offset() || wanted.needs_epoch_check_after(earlier))
            {
                entry.state = ReadState::Due;
                self.due_slots.push(slot);
            }
        }
    }

    /// Replaces the session's partitions with those of a full request. They are read in the request's order.
    pub(super) fn replace(&mut self, topics: &[FetchTopic]) {
        self.update(topics);
        if self.in_latest_request.len() < self.entries.len() {
            let left_out = self.entries.iter().filter(|(_, entry)| !entry.is_in_latest_request);
            Slots::from_iter(left_out.map(|(number, _)| Slot(number))).into_iter().for_each(|slot| self.remove(slot));
        }
        if self.has_due_slots() {
            self.due_slots =
                self.in_latest_request.iter().copied().filter(|slot| self[*slot].state == ReadState::Due).collect();
        }
    }

    pub(super) fn forget(&mut self, topics: &[ForgottenTopic]) {
        for topic in topics {
            let key = (topic.topic_id, topic.topic.clone());
            for index in &topic.partitions {
                if let Some(slot) = self.slots_by_topic.get(&key).and_then(|slots| slots.get(index)) {
                    self.remove(*slot);
                }
            }
        }
        self.due_slots.retain(|slot| self.entries.contains(slot.0));
        self.in_latest_request.retain(|slot| self.entries.contains(slot.0));
    }

    fn remove(&mut self, slot: Slot) {
        self.set_read_location(slot, None);
        let SessionPartition { topic, index, .. } = self.entries.remove(slot.0);
        let slots = self.slots_by_topic.get_mut(&topic).expect("each entry is listed");
        slots.remove(&index);
        if slots.is_empty() {
            self.slots_by_topic.remove(&topic);
            self.charged_size.topic_memory_bytes -= topic_memory_bytes(&topic.1);
        }
    }

    /// Records from which shard, and under which id, the partition is read. If it was read from another shard or id
    /// before, this queues the subscription there for cancellation, and returns true. That happens if a topic that is
    /// fetched by name is deleted and created again.
    pub(super) fn set_read_location(&mut self, slot: Slot, read_location: Option<(ShardId, PartitionId)>) -> bool {
        let left = std::mem::replace(&mut self[slot].read_location, read_location)
            .filter(|earlier| Some(*earlier) != read_location);
        self.subscriptions_to_cancel.extend(left.map(|(shard, _)| (shard, slot)));
        left.is_some()
    }

    /// Takes the partitions whose shards must stop delivering records to this session. The caller must tell those
    /// shards before the next read, because that read may use the same slots for other partitions.
    pub(super) fn take_subscriptions_to_cancel(&mut self) -> Vec<(ShardId, Slot)> {
        std::mem::take(&mut self.subscriptions_to_cancel)
    }

    pub(super) fn has_due_slots(&self) -> bool {
        !self.due_slots.is_empty()
    }

    /// Until the partition is read, the session ignores its deliveries.
    pub(super) fn mark_due(&mut self, slot: Slot) {
        if std::mem::replace(&mut self[slot].state, ReadState::Due) != ReadState::Due {
            self.due_slots.push(slot);
        }
    }

    pub(super) fn mark_all_due(&mut self) {
        let all = self.in_latest_request.iter().chain(self.slots_by_topic.values().flat_map(BTreeMap::values));
        Slots::from_iter(all.copied()).into_iter().for_each(|slot| self.mark_due(slot));
    }

    pub(super) fn take_due_slots(&mut self) -> Slots {
        for slot in &self.due_slots {
            let before = std::mem::replace(&mut self.entries[slot.0].state, ReadState::InFetch);
            debug_assert!(before == ReadState::Due, "the list has only due partitions, and each only once");
        }
        std::mem::take(&mut self.due_slots)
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
    pub(super) fn on_served_to_end(&mut self, slot: Slot) {
        self.served_to_log_end.push(slot);
    }
}

impl Index<Slot> for SessionPartitions {
    type Output = SessionPartition;

    fn index(&self, slot: Slot) -> &SessionPartition {
        &self.entries[slot.0]
    }
}

impl IndexMut<Slot> for SessionPartitions {
    fn index_mut(&mut self, slot: Slot) -> &mut SessionPartition {
        &mut self.entries[slot.0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_checks_each_leader_epoch_that_it_has_not_seen_at_this_offset() {
        let request = |offset, current: i32, last_fetched: i32| PartitionRequest {
            offset,
            bytes_max: 100,
            current_leader_epoch: epoch(current),
            last_fetched_epoch: epoch(last_fetched),
        };
        for (case, earlier, later, expected) in [
            ("the same request", request(5, 2, 1), request(5, 2, 1), false),
            ("a new offset without a last epoch", request(5, 2, -1), request(9, 2, -1), false),
            ("a new offset with a last epoch", request(5, 2, 1), request(9, 2, 1), true),
            ("a new last epoch", request(5, 2, 1), request(5, 2, 2), true),
            ("a new leader epoch", request(5, 2, -1), request(5, 3, -1), true),
        ] {
            assert_eq!(later.needs_epoch_check_after(earlier), expected, "{case}");
        }
    }
}
