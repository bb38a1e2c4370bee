//! Keeps a producer's batches in order where the log cannot tell which one comes next.
//!
//! > A batch with an unexpected sequence number is sent back, and marked. The leader believes it only if it comes again on
//! > the same connection, with no earlier batch of its producer in between.
//!
//! A client repeats its batches in their order, and repeats none while an earlier one is in flight to another broker. So
//! no batch is missing before such a repetition. `model` tries every schedule.
//!
//! *Invariants*: a mark is a permission, so forgetting it is safe, and costs one more retry. It ends with its leadership.
//! A producer has marks of one connection only, or those of its closed connections could fill the table.
//! *Not here*: which sequence numbers are unexpected (`sequence`).

#[cfg(test)]
mod model;

use std::collections::BTreeMap;
use std::time::Duration;

use ::model::{LeaderEpoch, Monotonic, PartitionId, ProducerId};
use mesh::message::ConnectionId;
use smallvec::SmallVec;
use storage::producers::sequence_distance;

/// The number of producers whose marks a shard keeps, if it has the memory.
const PRODUCERS_MAX: usize = 8_192;
/// What the marks of one producer take at most, with their part of the tree.
const PRODUCER_BYTES: usize = 256;
/// An idempotent producer has at most this many batches in flight.
const BATCHES_MAX: usize = 5;
/// A full table keeps its marks for this long. If each new one replaced an old one, none might last until its retry.
const FULL_FOR: Duration = Duration::from_secs(10);

/// A producer's batches for a partition on one connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub(super) partition: PartitionId,
    pub(super) connection: ConnectionId,
    pub(super) producer: (ProducerId, i16),
}

impl Sender {
    fn key(&self) -> Key {
        (self.partition, self.producer)
    }
}

type Key = (PartitionId, (ProducerId, i16));

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Marked {
    connection: ConnectionId,
    leader_epoch: LeaderEpoch,
    /// The first sequence number of each marked batch, in their order.
    sequences: SmallVec<i32, BATCHES_MAX>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Marks {
    by_producer: BTreeMap<Key, Marked>,
    room: usize,
    full_since: Option<Monotonic>,
}

impl Marks {
    pub(super) fn new(bytes_max: usize) -> Marks {
        let room = (bytes_max / PRODUCER_BYTES).clamp(2, PRODUCERS_MAX);
        Marks { by_producer: BTreeMap::new(), room, full_since: None }
    }

    /// A batch has come, whatever becomes of it. Voids the marks of later batches.
    #[inline]
    pub(super) fn on_batch(&mut self, sender: &Sender, sequence: i32) {
        let Some(marked) = self.by_producer.get_mut(&sender.key()) else { return };
        marked.sequences.retain(|marked| sequence_distance(*marked, sequence) >= 0);
        if marked.sequences.is_empty() {
            self.by_producer.remove(&sender.key());
        }
    }

    /// A batch has come whose producer is not known.
    pub(super) fn on_unreadable_batch(&mut self, partition: PartitionId, connection: ConnectionId) {
        let all = (partition, (ProducerId(i64::MIN), i16::MIN))..=(partition, (ProducerId(i64::MAX), i16::MAX));
        self.by_producer.extract_if(all, |_, marked| marked.connection == connection).for_each(drop);
    }

    /// Whether an unexpected batch is believed. If it is not, this marks it, and the caller must send it back.
    pub(super) fn believes(
        &mut self,
        sender: Sender,
        sequence: i32,
        leader_epoch: LeaderEpoch,
        now: Monotonic,
    ) -> bool {
        let connection = sender.connection;
        let is_current = |marked: &Marked| marked.connection == connection && marked.leader_epoch == leader_epoch;
        let earlier = self.by_producer.remove(&sender.key()).filter(is_current);
        let mut sequences = earlier.map(|marked| marked.sequences).unwrap_or_default();
        if sequences.contains(&sequence) {
            return true;
        }
        if self.has_room(now) {
            if sequences.len() == BATCHES_MAX {
                sequences.remove(0);
            }
            sequences.push(sequence);
            self.by_producer.insert(sender.key(), Marked { connection, leader_epoch, sequences });
        }
        false
    }

    fn has_room(&mut self, now: Monotonic) -> bool {
        if self.by_producer.len() >= self.room && now.since(*self.full_since.get_or_insert(now)) >= FULL_FOR {
            (self.by_producer, self.full_since) = Default::default();
        }
        self.by_producer.len() < self.room
    }
}
