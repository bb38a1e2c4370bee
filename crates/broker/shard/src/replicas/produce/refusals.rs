//! Remembers the batches that were refused with a transient error, until their producers have sent them again.
//!
//! *Invariants*: no refusal is lost without a trace. If one cannot be kept, the time of its request is.
//! *Not here*: how a refusal affects the producer's later batches (`sequence`).

use std::time::Duration;

use hashbrown::HashMap;
use mesh::message::{Arrival, ConnectionId, ProduceError};
use model::transaction::EnlistError;
use model::{Monotonic, PartitionId, ProducerId};
use records::batch::BatchHeader;
use storage::producers::sequence_distance;

/// The number of refusals that a shard remembers.
const REFUSALS_MAX: usize = 8_192;
/// The room beyond that for batches that are sent back, which get through only if they are remembered. A fault of other
/// partitions may fill the rest for hours. All together take about 1.2 MiB.
const SENT_BACK_MAX: usize = 4_096;
/// A refusal makes room for another only at this age, so that it is still there when the retry comes.
const KEPT_AT_LEAST: Duration = Duration::from_secs(10);
/// The same for a batch that was sent back, while there is room for those. A quota may hold its retry up.
const SENT_BACK_KEPT_AT_LEAST: Duration = Duration::from_secs(300);
/// Minimum interval between two searches for such refusals.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// A corrupt batch is remembered under this id. It may be any producer's, because its header cannot be trusted.
const ANY_PRODUCER: ProducerId = ProducerId(-1);

/// Why a batch was not appended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The partition could not take it.
    Error,
    /// It was sent back, because it may have overtaken another.
    Order,
}

/// The earliest refused batch that a producer has yet to send again to a partition.
#[derive(Clone, Copy)]
struct StoredRefusal {
    producer_epoch: i16,
    base_sequence: i32,
    error: ProduceError,
    times_sent_back: u8,
    /// When the producer's first refused request was received.
    first_received: Monotonic,
    /// When the batch was last received, and from where.
    received: Monotonic,
    connection: ConnectionId,
    /// When the last refused request was received, which may have had a later batch.
    last_received: Monotonic,
}

/// What the refusals of requests that may be in flight with a batch say about it. Refusals from before the batch was
/// itself refused on its connection do not count: its client has seen them, and has sent their batches again first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RefusalFacts {
    /// The remembered refusal of the batch's producer, if there is one.
    pub(super) producer_refusal: Option<Refusal>,
    /// The connection has refused a batch, or the partition a corrupt one. Its producer is not known.
    pub(super) follows_anonymous_refusal: bool,
    /// The shard has refused a batch, and no longer knows which.
    pub(super) follows_forgotten_refusal: bool,
}

/// A refused batch that its producer has yet to send again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal {
    pub(super) base_sequence: i32,
    pub(super) error: ProduceError,
    pub(super) times_sent_back: u8,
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
    /// When the latest request was received whose refusal could not be kept in `refused`.
    forgotten_at: Option<Monotonic>,
    next_purge: Option<Monotonic>,
}

impl Refusals {
    /// Remembers that a batch was refused, if its producer will send it again. The producer's earliest such batch is kept.
    pub(super) fn on_refused(
        &mut self,
        id: PartitionId,
        batch: &BatchHeader,
        arrival: Arrival,
        error: ProduceError,
        cause: Cause,
    ) {
        let Arrival { received, connection, .. } = arrival;
        self.purge_if_full(received);
        let mut refusal = StoredRefusal {
            producer_epoch: batch.producer_epoch,
            base_sequence: batch.base_sequence,
            error,
            times_sent_back: (cause == Cause::Order).into(),
            first_received: received,
            received,
            connection,
            last_received: received,
        };
        if error == ProduceError::Corrupt {
            // A partition has at most one such entry, so it always gets room.
            let stored = self.refused.entry((id, ANY_PRODUCER)).or_insert(refusal);
            stored.last_received = stored.last_received.max(received);
            return;
        }
        if batch.producer_id.0 < 0 || !is_transient(error) {
            return;
        }
        let key = (id, batch.producer_id);
        if let Some(earlier) = self.of_producer(id, batch, arrival) {
            match sequence_distance(earlier.base_sequence, batch.base_sequence) {
                1.. => refusal = earlier,
                0 => refusal.times_sent_back = refusal.times_sent_back.saturating_add(earlier.times_sent_back),
                ..0 => {}
            }
            refusal.first_received = earlier.first_received;
            refusal.last_received = earlier.last_received.max(received);
        } else if let Some(replaced) = self.refused.get(&key).filter(|it| it.producer_epoch >= batch.producer_epoch) {
            // It may still matter to another connection of the producer.
            self.forget(replaced.last_received);
        }
        self.remember(key, refusal, cause);
    }

    pub(super) fn facts_about(&self, id: PartitionId, batch: &BatchHeader, arrival: Arrival) -> RefusalFacts {
        let own = self.of_producer(id, batch, arrival);
        let is_retry =
            |own: &StoredRefusal| own.connection == arrival.connection && own.base_sequence == batch.base_sequence;
        let refused_here_at = own.filter(is_retry).map(|own| own.received);
        let is_in_flight = |at: Option<Monotonic>| at.is_some_and(|at| arrival.may_be_in_flight_with(at));
        // If the producer has given up the remembered batch, it may still send one of those behind it again.
        let given_up = self.refused.get(&(id, batch.producer_id)).filter(|_| own.is_none() && batch.producer_id.0 >= 0);
        let forgotten_at = self.forgotten_at.max(given_up.map(|it| it.last_received));
        let anonymous_at = arrival.refused_at.max(self.corrupt_batch_at(id));
        RefusalFacts {
            producer_refusal: own.map(|own| Refusal {
                base_sequence: own.base_sequence,
                error: own.error,
                times_sent_back: own.times_sent_back,
                since_first_refusal: arrival.received.since(own.first_received),
            }),
            follows_anonymous_refusal: is_in_flight(anonymous_at) && refused_here_at <= anonymous_at,
            // If an earlier batch had been refused since, it would have replaced or removed the producer's entry.
            follows_forgotten_refusal: is_in_flight(forgotten_at) && refused_here_at.is_none(),
        }
    }

    /// Whether a refusal of the batch's producer is remembered, or may have been forgotten.
    pub(super) fn may_have_refused(&self, id: PartitionId, batch: &BatchHeader, arrival: &Arrival) -> bool {
        self.has_refused_producer(id, batch) || self.forgotten_at.is_some_and(|at| arrival.may_be_in_flight_with(at))
    }

    fn has_refused_producer(&self, id: PartitionId, batch: &BatchHeader) -> bool {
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
        let key = (id, batch.producer_id);
        if self.has_refused_producer(id, batch) && self.refused[&key].producer_epoch <= batch.producer_epoch {
            self.refused.remove(&key);
        }
    }

    /// The producer's refusal, if it is that of this very batch or of one that may be in flight with it.
    fn of_producer(&self, id: PartitionId, batch: &BatchHeader, arrival: Arrival) -> Option<StoredRefusal> {
        let stored = self.refused.get(&(id, batch.producer_id)).filter(|_| batch.producer_id.0 >= 0)?;
        let counts = stored.base_sequence == batch.base_sequence || arrival.may_be_in_flight_with(stored.received);
        (counts && stored.producer_epoch == batch.producer_epoch).then_some(*stored)
    }

    fn corrupt_batch_at(&self, id: PartitionId) -> Option<Monotonic> {
        self.refused.get(&(id, ANY_PRODUCER)).map(|it| it.last_received)
    }

    fn remember(&mut self, key: (PartitionId, ProducerId), refusal: StoredRefusal, cause: Cause) {
        let room = if cause == Cause::Order { REFUSALS_MAX + SENT_BACK_MAX } else { REFUSALS_MAX };
        // An entry whose batch now meets an error must give up the room of those that are sent back.
        self.refused.remove(&key);
        if self.refused.len() < room {
            self.refused.insert(key, refusal);
        } else {
            self.forget(refusal.last_received);
        }
    }

    fn purge_if_full(&mut self, now: Monotonic) {
        if self.refused.len() < REFUSALS_MAX || self.next_purge.is_some_and(|next| now < next) {
            return;
        }
        let has_room = self.refused.len() < REFUSALS_MAX + SENT_BACK_MAX;
        let is_old = |it: &StoredRefusal| {
            let kept_for = if it.times_sent_back > 0 && has_room { SENT_BACK_KEPT_AT_LEAST } else { KEPT_AT_LEAST };
            now.since(it.last_received) >= kept_for
        };
        if let Some(latest) = self.refused.extract_if(|_, it| is_old(it)).map(|(_, it)| it.last_received).max() {
            self.forget(latest);
        }
        self.refused.shrink_to_fit();
        self.next_purge = Some(now.after(PURGE_INTERVAL));
    }

    fn forget(&mut self, received: Monotonic) {
        self.forgotten_at = self.forgotten_at.max(Some(received));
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
