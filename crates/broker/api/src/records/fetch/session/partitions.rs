//! The partitions of a fetch session: what the client wants of each, what it was last told, and which are due.
//!
//! *Invariants*: only the client moves a fetch offset. A partition with unread records or an error stays due. Those
//! for which a response had no room are read first the next time.

use std::collections::BTreeMap;

use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::protocol::StrBytes;
use mesh::message::{Fetched, Isolation, Readable, Slot};
use model::ShardId;
use model::injected::InjectedFaults;
use slab::Slab;
use uuid::Uuid;

use crate::records::fetch::round::Round;

/// A topic's id and name. A request has only one of the two, depending on its version.
type TopicKey = (Uuid, TopicName);

/// The log start offset, the last stable offset and the high watermark.
type Offsets = [i64; 3];

pub(super) struct Partitions {
    entries: Slab<Entry>,
    topics: BTreeMap<TopicKey, BTreeMap<i32, Slot>>,
    /// The partitions that the next fetch must read, in that order.
    due: Vec<Slot>,
    /// Counts the most partitions that the session ever had, because the tables do not shrink.
    size: Size,
    drops_unread: bool,
}

struct Entry {
    topic: TopicKey,
    wanted: FetchPartition,
    /// The offsets that the client was last sent. `None`: the next response lists the partition in any case.
    told: Option<Offsets>,
    is_due: bool,
    /// The shard that has a subscription, and what it has reported since that was last renewed.
    subscribed: Option<(ShardId, Readable)>,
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

fn offsets(fetched: &Fetched) -> Offsets {
    [fetched.log_start_offset, fetched.last_stable_offset, fetched.high_watermark]
}

impl Partitions {
    pub(super) fn new(injected: InjectedFaults) -> Partitions {
        let (entries, topics, due, size) = Default::default();
        Partitions { entries, topics, due, size, drops_unread: injected.session_drops_unread }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn size(&self) -> Size {
        self.size
    }

    /// Adds or updates partitions, and makes them due.
    pub(super) fn update(&mut self, topics: &[FetchTopic]) {
        for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            // Neither the name nor unknown fields may keep the request's buffer alive.
            let key = match self.topics.get_key_value(&(topic.topic_id, topic.topic.clone())) {
                Some((key, _)) => key.clone(),
                None => {
                    self.size.topic_bytes += topic_bytes(&topic.topic);
                    (topic.topic_id, TopicName(StrBytes::from_string(topic.topic.as_str().to_owned())))
                }
            };
            let slots = self.topics.entry(key.clone()).or_default();
            for partition in &topic.partitions {
                let wanted = partition.clone().with_unknown_tagged_fields(BTreeMap::new());
                let slot = *slots.entry(wanted.partition).or_insert_with(|| {
                    let (topic, wanted) = (key.clone(), FetchPartition::default());
                    Slot(self.entries.insert(Entry { topic, wanted, told: None, is_due: false, subscribed: None }))
                });
                let entry = &mut self.entries[slot.0];
                entry.wanted = wanted;
                self.due.extend((!std::mem::replace(&mut entry.is_due, true)).then_some(slot));
            }
        }
        self.size.partitions = self.size.partitions.max(self.entries.len());
    }

    /// Removes partitions, and calls `unsubscribe` for those that a shard knows.
    pub(super) fn forget(&mut self, topics: &[ForgottenTopic], mut unsubscribe: impl FnMut(ShardId, Slot)) {
        for topic in topics {
            let key = (topic.topic_id, topic.topic.clone());
            let Some(slots) = self.topics.get_mut(&key) else { continue };
            for slot in topic.partitions.iter().filter_map(|index| slots.remove(index)) {
                if let Some((shard, _)) = self.entries.remove(slot.0).subscribed {
                    unsubscribe(shard, slot);
                }
            }
            if slots.is_empty() {
                self.topics.remove(&key);
                self.size.topic_bytes -= topic_bytes(&topic.topic);
            }
        }
        self.due.retain(|slot| self.entries.contains(slot.0));
    }

    pub(super) fn is_due(&self, slot: Slot) -> bool {
        self.entries[slot.0].is_due
    }

    /// A shard may report a slot that is free by now, or has another partition. That costs at most a read.
    pub(super) fn make_due(&mut self, slot: Slot) {
        if let Some(entry) = self.entries.get_mut(slot.0).filter(|entry| !entry.is_due) {
            entry.is_due = true;
            self.due.push(slot);
        }
    }

    pub(super) fn make_all_due(&mut self) {
        let slots = self.topics.values().flat_map(BTreeMap::values);
        self.due.extend(slots.filter(|slot| !std::mem::replace(&mut self.entries[slot.0].is_due, true)));
    }

    /// Returns the due partitions in order, and the same as a full request would list them. The caller reads them, and
    /// then calls [`Partitions::requeue`].
    pub(super) fn take_due(&mut self) -> (Vec<Slot>, Vec<FetchTopic>) {
        let slots = std::mem::take(&mut self.due);
        slots.iter().for_each(|slot| self.entries[slot.0].is_due = false);
        let runs = slots.chunk_by(|one, next| self.entries[one.0].topic == self.entries[next.0].topic);
        let topics = runs.map(|run| {
            let (id, name) = self.entries[run[0].0].topic.clone();
            let partitions = run.iter().map(|slot| self.entries[slot.0].wanted.clone()).collect();
            FetchTopic::default().with_topic_id(id).with_topic(name).with_partitions(partitions)
        });
        let topics = topics.collect();
        (slots, topics)
    }

    /// Makes the partitions of a round due again, except those that have nothing more for the client. `is_answered`:
    /// the client gets the round's results.
    pub(super) fn requeue(&mut self, slots: &[Slot], round: &Round, isolation: Isolation, is_answered: bool) {
        let mut behind = Vec::new();
        for (slot, result) in slots.iter().zip(round.results()) {
            match result.map(|(_, fetched)| fetched).filter(|it| it.records.is_empty() && !it.redirects()) {
                Some(fetched) if fetched.has_more(isolation) && !self.drops_unread => self.make_due(*slot),
                Some(fetched) if is_answered || self.entries[slot.0].told == Some(offsets(fetched)) => {}
                Some(_) | None => behind.push(*slot),
            }
        }
        behind.into_iter().for_each(|slot| self.make_due(slot));
    }

    /// Says for each partition of a round whether the response lists it, and remembers what the client then knows.
    pub(super) fn tell(&mut self, slots: &[Slot], round: &Round) -> Vec<bool> {
        let each = slots.iter().zip(round.results()).map(|(slot, result)| {
            let fetched = result.map(|(_, fetched)| fetched).filter(|fetched| !fetched.redirects());
            let before = std::mem::replace(&mut self.entries[slot.0].told, fetched.map(offsets));
            fetched.is_none_or(|fetched| !fetched.records.is_empty() || before != Some(offsets(fetched)))
        });
        each.collect()
    }

    /// Returns the shard of an earlier subscription, if that is another one.
    pub(super) fn on_subscribed(&mut self, slot: Slot, shard: ShardId, offset: i64) -> Option<ShardId> {
        let earlier = self.entries[slot.0].subscribed.replace((shard, Readable { offset, bytes: 0 }));
        earlier.map(|(earlier, _)| earlier).filter(|earlier| *earlier != shard)
    }

    /// Returns the number of bytes that a report adds; none if it belongs to an earlier subscription.
    pub(super) fn on_readable(&mut self, slot: Slot, readable: Readable) -> usize {
        match self.entries.get_mut(slot.0).and_then(|entry| entry.subscribed.as_mut()) {
            Some((_, known)) if known.offset == readable.offset => {
                readable.bytes.saturating_sub(std::mem::replace(known, readable).bytes)
            }
            Some(_) | None => 0,
        }
    }
}
