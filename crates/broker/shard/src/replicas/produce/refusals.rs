//! Remembers the batches that were refused with a transient error, until their producers have sent them again.
//!
//! *Invariants*: no refusal is lost without a trace. If there is no room for one, the time of its request is kept.
//! *Not here*: how a refusal affects the producer's later batches (`sequence`).

use std::time::Duration;

use hashbrown::HashMap;
use mesh::message::{Arrival, ProduceError};
use model::transaction::EnlistError;
use model::{Monotonic, PartitionId, ProducerId};
use records::batch::BatchHeader;
use storage::producers::sequence_distance;

/// The maximum number of refusals that a shard remembers. They then take about 1 MiB.
const REMEMBERED_REFUSALS_MAX: usize = 8_192;
/// A refusal makes room for another only at this age, so that it is still there when the retry comes.
const KEPT_AT_LEAST: Duration = Duration::from_secs(10);
/// Minimum interval between two searches for such refusals.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// A corrupt batch is remembered under this id. It may be any producer's, because its header cannot be trusted.
const ANY_PRODUCER: ProducerId = ProducerId(-1);

/// The earliest refused batch that a producer has yet to send again to a partition.
#[derive(Clone, Copy)]
struct StoredRefusal {
    producer_epoch: i16,
    base_sequence: i32,
    error: ProduceError,
    count: u8,
    /// When the producer's first refused request was received.
    first_received: Monotonic,
    /// When the batch was last received.
    received: Monotonic,
}

/// What the refusals of requests that may be in flight with a batch say about it. Refusals from before the batch was
/// itself refused do not count: its client has seen them, and has sent their batches again before this one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RefusalFacts {
    /// The remembered refusal of the batch's producer, if there is one.
    pub(super) producer_refusal: Option<Refusal>,
    /// The connection has refused a batch, or the partition a corrupt one. Its producer is not known.
    pub(super) follows_anonymous_refusal: bool,
    /// The shard has refused a batch, and has had no room to remember which.
    pub(super) follows_forgotten_refusal: bool,
}

/// A refused batch that its producer has yet to send again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal {
    pub(super) base_sequence: i32,
    pub(super) error: ProduceError,
    /// How often the producer's earliest batch has been refused.
    pub(super) count: u8,
    /// The time since the producer was first refused.
    pub(super) since_first_refusal: Duration,
}

impl Refusal {
    pub(super) fn precedes(&self, batch: &BatchHeader) -> bool {
        sequence_distance(self.base_sequence, batch.base_sequence) > 0
    }
}

/// Refusals by partition and producer.
#[derive(Default)]
pub(super) struct Refusals {
    refused: HashMap<(PartitionId, ProducerId), StoredRefusal, foldhash::fast::FixedState>,
    /// When the latest request was received whose refusal is missing from `refused` for lack of room.
    forgotten_at: Option<Monotonic>,
    next_purge: Option<Monotonic>,
}

impl Refusals {
    /// Remembers that a batch was refused, if its producer will send it again and no earlier batch of it is remembered.
    pub(super) fn on_refused(&mut self, id: PartitionId, batch: &BatchHeader, arrival: Arrival, error: ProduceError) {
        let Arrival { received, .. } = arrival;
        let BatchHeader { producer_id, producer_epoch, base_sequence, .. } = *batch;
        let mut refusal =
            StoredRefusal { producer_epoch, base_sequence, error, count: 1, first_received: received, received };
        if error == ProduceError::Corrupt {
            // The requests of different connections may reach the shard in another order than they were received in.
            refusal.received = self.corrupt_batch_at(id).map_or(received, |earlier| earlier.max(received));
            return self.remember((id, ANY_PRODUCER), refusal);
        }
        if producer_id.0 < 0 || !is_transient(error) {
            return;
        }
        if let Some(earlier) = self.of_producer(id, batch, arrival) {
            if sequence_distance(earlier.base_sequence, base_sequence) > 0 {
                return;
            }
            (refusal.count, refusal.first_received) = (earlier.count.saturating_add(1), earlier.first_received);
        }
        self.remember((id, producer_id), refusal);
    }

    pub(super) fn facts_about(&self, id: PartitionId, batch: &BatchHeader, arrival: Arrival) -> RefusalFacts {
        let own = self.of_producer(id, batch, arrival);
        let counts = |at: Monotonic| arrival.may_be_in_flight_with(at) && own.is_none_or(|own| own.received <= at);
        RefusalFacts {
            producer_refusal: own.map(|own| Refusal {
                base_sequence: own.base_sequence,
                error: own.error,
                count: own.count,
                since_first_refusal: arrival.received.since(own.first_received),
            }),
            follows_anonymous_refusal: arrival.refused_at.max(self.corrupt_batch_at(id)).is_some_and(counts),
            follows_forgotten_refusal: self.forgotten_at.is_some_and(counts),
        }
    }

    /// Whether a refusal of the batch's producer is remembered.
    pub(super) fn has_refused_producer(&self, id: PartitionId, batch: &BatchHeader) -> bool {
        !self.refused.is_empty() && batch.producer_id.0 >= 0 && self.refused.contains_key(&(id, batch.producer_id))
    }

    /// Forgets the producer's refusal because this batch, which is the refused one or a later one, is in the log
    /// already.
    pub(super) fn on_duplicate_found(&mut self, id: PartitionId, batch: &BatchHeader) {
        let is_answered = |it: &StoredRefusal| {
            it.producer_epoch == batch.producer_epoch && sequence_distance(it.base_sequence, batch.base_sequence) >= 0
        };
        if self.refused.get(&(id, batch.producer_id)).is_some_and(is_answered) {
            self.on_appended(id, batch);
        }
    }

    /// Forgets the producer's refusal because this batch was appended, so all batches before it have been sent again.
    pub(super) fn on_appended(&mut self, id: PartitionId, batch: &BatchHeader) {
        if !self.refused.is_empty() && batch.producer_id.0 >= 0 {
            self.refused.remove(&(id, batch.producer_id));
        }
    }

    fn of_producer(&self, id: PartitionId, batch: &BatchHeader, arrival: Arrival) -> Option<StoredRefusal> {
        let stored = self.refused.get(&(id, batch.producer_id)).filter(|_| batch.producer_id.0 >= 0)?;
        (stored.producer_epoch == batch.producer_epoch && arrival.may_be_in_flight_with(stored.received))
            .then_some(*stored)
    }

    fn corrupt_batch_at(&self, id: PartitionId) -> Option<Monotonic> {
        self.refused.get(&(id, ANY_PRODUCER)).map(|it| it.received)
    }

    fn remember(&mut self, key: (PartitionId, ProducerId), refusal: StoredRefusal) {
        if self.refused.contains_key(&key) || self.make_room(refusal.received) {
            self.refused.insert(key, refusal);
        } else {
            self.forgotten_at = self.forgotten_at.max(Some(refusal.received));
        }
    }

    /// Returns whether there is room for another refusal.
    fn make_room(&mut self, now: Monotonic) -> bool {
        if self.refused.len() >= REMEMBERED_REFUSALS_MAX && self.next_purge.is_none_or(|next| now >= next) {
            let old = self.refused.extract_if(|_, refusal| now.since(refusal.received) >= KEPT_AT_LEAST);
            self.forgotten_at = self.forgotten_at.max(old.map(|(_, refusal)| refusal.received).max());
            self.refused.shrink_to_fit();
            self.next_purge = Some(now.after(PURGE_INTERVAL));
        }
        self.refused.len() < REMEMBERED_REFUSALS_MAX
    }
}

/// Whether the batch was not appended, and its producer will send it again.
fn is_transient(error: ProduceError) -> bool {
    match error {
        ProduceError::NotLeader
        | ProduceError::UnknownPartition
        | ProduceError::NotEnoughReplicas
        | ProduceError::NotEnlisted(EnlistError::Unavailable | EnlistError::Ending)
        | ProduceError::Importing
        | ProduceError::Corrupt
        | ProduceError::Storage => true,
        ProduceError::NotEnoughReplicasAfterAppend
        | ProduceError::TimedOut
        | ProduceError::NotEnlisted(_)
        | ProduceError::TooManyTransactions
        | ProduceError::CoordinatorFenced
        | ProduceError::OutOfOrderSequence
        | ProduceError::UncertainSequence
        | ProduceError::InvalidProducerEpoch
        | ProduceError::InvalidTransactionState => false,
    }
}

#[cfg(test)]
mod tests;
