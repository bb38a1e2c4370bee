//! The partitions of a fetch session: what the client wants of each, what it was last told, and which are due.
//!
//! *Invariants*: when a fetch begins, each partition is *due*, and the fetch reads it, or it has a subscription that
//! continues at the client's offset. Only the client moves a fetch offset.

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
    /// The partitions that must be read, in that order.
    due: Slots,
    /// The partitions of the latest request, in its order. One that it repeats counts once, as in Kafka.
    requested: Vec<Slot>,
    /// The partitions that the latest response has brought to the ends of their logs.
    served: Slots,
    /// Subscriptions that their shards must be told to end.
    abandoned: Vec<(ShardId, Slot)>,
    /// Counts the most partitions that the session ever had, because the tables do not shrink.
    size: Size,
}

pub(super) struct Entry {
    pub(super) topic: Rc<TopicKey>,
    pub(super) index: i32,
    pub(super) wanted: Wanted,
    /// The offsets that the client was last sent. `None`: the next response lists the partition in any case.
    pub(super) told: Option<Offsets>,
    /// Where the partition was last read. That shard may have a subscription, even if the session ignores it.
    home: Option<(ShardId, PartitionId)>,
    state: State,
    is_requested: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) offset: i64,
    pub(super) bytes_max: usize,
    pub(super) current_leader_epoch: Option<LeaderEpoch>,
    pub(super) last_fetched_epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Due,
    /// The present fetch deals with the partition, and leaves it due or subscribed.
    InFetch,
    Subscribed {
        read_number: u64,
        next_offset: i64,
    },
}

/// What the memory of a session depends on.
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

impl Wanted {
    fn of(partition: &FetchPartition) -> Wanted {
        Wanted {
            offset: partition.fetch_offset,
            bytes_max: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
            current_leader_epoch: epoch(partition.current_leader_epoch),
            last_fetched_epoch: epoch(partition.last_fetched_epoch),
        }
    }

    /// Whether the request has a leader epoch that the replica has not checked for `earlier`.
    fn needs_check_after(self, earlier: Wanted) -> bool {
        self.current_leader_epoch != earlier.current_leader_epoch
            || self.last_fetched_epoch.is_some() && self != earlier
    }
}

impl Entry {
    fn follows_client(&self) -> bool {
        matches!(self.state, State::Subscribed { next_offset, .. } if next_offset == self.wanted.offset)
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
            if !self[slot].follows_client() {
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
                // The name must not keep the request's buffer alive.
                Rc::new((topic.topic_id, TopicName(StrBytes::from_string(topic.topic.as_str().to_owned()))))
            }
        };
        let slots = self.topics.entry(key.clone()).or_default();
        for partition in &topic.partitions {
            let wanted = Wanted::of(partition);
            let slot = *slots.entry(partition.partition).or_insert_with(|| {
                Slot(self.entries.insert(Entry {
                    topic: key.clone(),
                    index: partition.partition,
                    wanted,
                    told: None,
                    home: None,
                    state: State::InFetch,
                    is_requested: false,
                }))
            });
            let entry = &mut self.entries[slot.0];
            let earlier = std::mem::replace(&mut entry.wanted, wanted);
            if !std::mem::replace(&mut entry.is_requested, true) {
                self.requested.push(slot);
            }
            if entry.state != State::Due && (!entry.follows_client() || wanted.needs_check_after(earlier)) {
                entry.state = State::Due;
                self.due.push(slot);
            }
        }
    }

    /// Takes the partitions of a full request in place of all others. The client chooses their order.
    pub(super) fn replace(&mut self, topics: &[FetchTopic]) {
        self.update(topics);
        if self.requested.len() < self.entries.len() {
            let left_out = self.entries.iter().filter(|(_, entry)| !entry.is_requested);
            Slots::from_iter(left_out.map(|(number, _)| Slot(number))).into_iter().for_each(|slot| self.remove(slot));
        }
        if self.has_due() {
            self.due = self.requested.iter().copied().filter(|slot| self[*slot].state == State::Due).collect();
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

    /// Returns whether the slot had another home. A topic that is known by its name may have been created anew.
    pub(super) fn set_home(&mut self, slot: Slot, home: Option<(ShardId, PartitionId)>) -> bool {
        let left = std::mem::replace(&mut self[slot].home, home).filter(|earlier| Some(*earlier) != home);
        self.abandoned.extend(left.map(|(shard, _)| (shard, slot)));
        left.is_some()
    }

    /// The shards must get these before the next read, which may use the same slots.
    pub(super) fn take_abandoned(&mut self) -> Vec<(ShardId, Slot)> {
        std::mem::take(&mut self.abandoned)
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// From now on, the session ignores the partition's subscription.
    pub(super) fn make_due(&mut self, slot: Slot) {
        if std::mem::replace(&mut self[slot].state, State::Due) != State::Due {
            self.due.push(slot);
        }
    }

    pub(super) fn make_all_due(&mut self) {
        let all = self.requested.iter().chain(self.topics.values().flat_map(BTreeMap::values));
        Slots::from_iter(all.copied()).into_iter().for_each(|slot| self.make_due(slot));
    }

    pub(super) fn take_due(&mut self) -> Slots {
        self.due.iter().for_each(|slot| self.entries[slot.0].state = State::InFetch);
        std::mem::take(&mut self.due)
    }

    pub(super) fn is_subscribed(&self, id: SubscriptionId) -> bool {
        let state = self.entries.get(id.slot.0).map(|entry| entry.state);
        matches!(state, Some(State::Subscribed { read_number, .. }) if read_number == id.read_number)
    }

    /// The fetch has the partition's records below `next_offset`, and the subscription brings the later ones.
    pub(super) fn on_subscribed(&mut self, id: SubscriptionId, next_offset: i64) {
        self[id.slot].state = State::Subscribed { read_number: id.read_number, next_offset };
    }

    /// The client gets the partition up to its end. If it does not move its offset there, it gets the records again.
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
