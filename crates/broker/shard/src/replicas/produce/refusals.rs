//! Remembers the batches that were refused with a transient error, until their producers have sent them again.
//!
//! *Invariants*: no refusal is lost without a trace. If one cannot be kept, the time of its request is.
//! *Not here*: how a refusal affects the producer's later batches (`sequence`).

use std::cmp::Ordering;
use std::time::Duration;

use hashbrown::HashMap;
use mesh::message::{Arrival, ConnectionId, ProduceError};
use model::transaction::EnlistError;
use model::{LeaderEpoch, Monotonic, PartitionId, ProducerId};
use records::batch::BatchHeader;
use storage::producers::sequence_distance;

/// The number of refusals that a shard remembers, if it has the memory.
const REFUSALS_MAX: usize = 8_192;
/// What a refusal takes at most, with its part of the free slots and of the room for batches that are sent back.
const REFUSAL_BYTES: usize = 384;
/// A refusal makes room for another only at this age, so that it is still there when the retry comes.
const KEPT_AT_LEAST: Duration = Duration::from_secs(10);
/// The same for a batch that was sent back, while there is room for those. A quota may hold its retry up.
const SENT_BACK_KEPT_AT_LEAST: Duration = Duration::from_secs(300);
/// Minimum interval between two searches for such refusals.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

/// Why a batch was not appended.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    /// The partition could not take it.
    Error,
    /// The leader of this epoch has sent it back, because it may have overtaken another.
    Order(LeaderEpoch),
}

/// The earliest refused batch that a producer has yet to send again to a partition.
#[derive(Clone, Copy)]
struct StoredRefusal {
    producer_epoch: i16,
    base_sequence: i32,
    error: ProduceError,
    sent_back: Option<SentBack>,
    /// When the batch was last received, and from where.
    received: Monotonic,
    connection: ConnectionId,
    /// When the last refused request was received, which may have had a later batch.
    last_received: Monotonic,
}

/// How long a batch has been sent back. Each leadership counts anew, because earlier batches may have gone to another
/// leader in between.
#[derive(Clone, Copy)]
struct SentBack {
    leader_epoch: LeaderEpoch,
    first_at: Monotonic,
    /// See [`RefusalFacts::times_sent_back`].
    times: u8,
}

/// What the refusals of requests that may be in flight with a batch say about it. Refusals from before the batch was
/// itself refused on its connection do not count: its client has seen them, and has sent their batches again first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RefusalFacts {
    /// The error of an earlier batch that the producer has yet to send again.
    pub(super) earlier_batch_error: Option<ProduceError>,
    /// The connection has refused a batch, or the partition a corrupt one. Its producer is not known.
    pub(super) follows_anonymous_refusal: bool,
    /// The shard has refused a batch, and no longer knows which.
    pub(super) follows_forgotten_refusal: bool,
    /// How often this leader has sent the batch back for such refusals.
    pub(super) times_sent_back: u8,
    /// The time since this leader first did so, or else since it first sent the batch back for another reason.
    pub(super) since_sent_back: Duration,
}

/// Refusals by partition and producer.
#[derive(Default)]
pub(super) struct Refusals {
    refused: HashMap<(PartitionId, ProducerId), StoredRefusal, foldhash::fast::FixedState>,
    /// How many entries there is room for, beside half as many for batches that are sent back. Those get through only if
    /// they are remembered, and a fault of other partitions may fill the rest for hours.
    room: usize,
    /// When each partition last got a corrupt batch. It may be any producer's, because its header cannot be trusted.
    corrupt_at: crate::Map<PartitionId, Monotonic>,
    /// When the latest request was received whose refusal could not be kept.
    forgotten_at: Option<Monotonic>,
    /// When the latest refused request was received.
    latest_at: Option<Monotonic>,
    next_purge: Option<Monotonic>,
}

impl Refusals {
    pub(super) fn new(bytes_max: usize) -> Refusals {
        Refusals { room: (bytes_max / REFUSAL_BYTES).clamp(2, REFUSALS_MAX), ..Refusals::default() }
    }

    /// Whether any refusal may concern the batches of this request. Mostly none does.
    pub(super) fn may_concern(&self, arrival: &Arrival) -> bool {
        self.latest_at.max(arrival.refused_at).is_some_and(|at| arrival.may_be_in_flight_with(at))
    }

    /// Remembers that a batch was refused, if its producer will send it again. The producer's earliest such batch is kept.
    pub(super) fn on_refused(
        &mut self,
        id: PartitionId,
        batch: &BatchHeader,
        arrival: Arrival,
        error: ProduceError,
        cause: Cause,
    ) {
        let is_corrupt = error == ProduceError::Corrupt;
        if !is_transient(error) || (batch.producer_id.0 < 0 && !is_corrupt) {
            return;
        }
        self.latest_at = self.latest_at.max(Some(arrival.received));
        self.purge_if_full(arrival.received);
        if is_corrupt {
            let at = self.corrupt_at.entry(id).or_insert(arrival.received);
            *at = arrival.received.max(*at);
            return;
        }
        let sent_back = match cause {
            Cause::Error => None,
            Cause::Order(leader_epoch) => {
                let facts = self.facts_about(id, batch, arrival, leader_epoch);
                let times = (facts.follows_anonymous_refusal || facts.follows_forgotten_refusal).into();
                Some(SentBack { leader_epoch, first_at: arrival.received, times })
            }
        };
        let key = (id, batch.producer_id);
        // It is taken out, so that a batch that now meets an error gives up the room of those that are sent back.
        let stored = self.refused.remove(&key);
        let mut refusal = StoredRefusal::new(batch, arrival, error, sent_back);
        match stored {
            Some(stored) if stored.concerns(batch, arrival) => refusal = stored.followed_by(refusal),
            // It may still matter to another connection of the producer.
            Some(stored) if stored.producer_epoch >= batch.producer_epoch => self.forget(stored.last_received),
            Some(_) | None => {}
        }
        let room = match cause {
            Cause::Error => self.room,
            Cause::Order(_) => self.room_with_sent_back(),
        };
        if self.refused.len() < room {
            self.refused.insert(key, refusal);
        } else {
            self.forget(refusal.last_received);
        }
    }

    pub(super) fn facts_about(
        &self,
        id: PartitionId,
        batch: &BatchHeader,
        arrival: Arrival,
        leader_epoch: LeaderEpoch,
    ) -> RefusalFacts {
        let stored = self.refused.get(&(id, batch.producer_id));
        let own = stored.filter(|it| it.concerns(batch, arrival));
        let same_batch = own.filter(|it| it.base_sequence == batch.base_sequence);
        let sent_back = same_batch.and_then(|it| it.sent_back).filter(|it| it.leader_epoch == leader_epoch);
        let refused_here_at = same_batch.filter(|it| it.connection == arrival.connection).map(|it| it.received);

        let anonymous_at = arrival.refused_at.max(self.corrupt_at.get(&id).copied());
        // If the producer has given up the remembered batch, it may still send one of those behind it again.
        let forgotten_at = self.forgotten_at.max(stored.filter(|_| own.is_none()).map(|it| it.last_received));
        let is_in_flight = |at: Option<Monotonic>| at.is_some_and(|at| arrival.may_be_in_flight_with(at));
        RefusalFacts {
            earlier_batch_error: own.filter(|it| it.distance_to(batch.base_sequence) > 0).map(|it| it.error),
            follows_anonymous_refusal: is_in_flight(anonymous_at) && refused_here_at <= anonymous_at,
            // If an earlier batch had been refused since, it would have replaced or removed the producer's entry.
            follows_forgotten_refusal: is_in_flight(forgotten_at) && refused_here_at.is_none(),
            times_sent_back: sent_back.map_or(0, |it| it.times),
            since_sent_back: sent_back.map_or(Duration::ZERO, |it| arrival.received.since(it.first_at)),
        }
    }

    /// Forgets the producer's refusal if this batch, which is in the log now, is the refused one or a later one.
    #[inline]
    pub(super) fn on_stored(&mut self, id: PartitionId, batch: &BatchHeader) {
        let key = (id, batch.producer_id);
        let Some(stored) = self.refused.get_mut(&key) else { return };
        match stored.producer_epoch.cmp(&batch.producer_epoch) {
            Ordering::Greater => {}
            // The gap before the refused batch is being filled, so the wait for the rest begins anew.
            Ordering::Equal if stored.distance_to(batch.base_sequence) < 0 => stored.sent_back = None,
            Ordering::Equal | Ordering::Less => _ = self.refused.remove(&key),
        }
    }

    fn room_with_sent_back(&self) -> usize {
        self.room + self.room / 2
    }

    fn purge_if_full(&mut self, now: Monotonic) {
        let is_full = self.refused.len().max(self.corrupt_at.len()) >= self.room;
        if !is_full || self.next_purge.is_some_and(|next| now < next) {
            return;
        }
        let has_room = self.refused.len() < self.room_with_sent_back();
        let is_old = |it: &StoredRefusal| {
            let kept_for = if it.sent_back.is_some() && has_room { SENT_BACK_KEPT_AT_LEAST } else { KEPT_AT_LEAST };
            now.since(it.last_received) >= kept_for
        };
        let refused = self.refused.extract_if(|_, it| is_old(it)).map(|(_, it)| it.last_received);
        let corrupt = self.corrupt_at.extract_if(|_, at| now.since(*at) >= KEPT_AT_LEAST).map(|(_, at)| at);
        self.forgotten_at = self.forgotten_at.max(refused.chain(corrupt).max());
        self.refused.shrink_to_fit();
        self.next_purge = Some(now.after(PURGE_INTERVAL));
    }

    fn forget(&mut self, received: Monotonic) {
        self.forgotten_at = self.forgotten_at.max(Some(received));
    }
}

impl StoredRefusal {
    fn new(batch: &BatchHeader, arrival: Arrival, error: ProduceError, sent_back: Option<SentBack>) -> StoredRefusal {
        let Arrival { received, connection, .. } = arrival;
        let BatchHeader { producer_epoch, base_sequence, .. } = *batch;
        StoredRefusal { producer_epoch, base_sequence, error, sent_back, received, connection, last_received: received }
    }

    /// Whether this is the refusal of that very batch, or of one that may be in flight with it.
    fn concerns(&self, batch: &BatchHeader, arrival: Arrival) -> bool {
        self.producer_epoch == batch.producer_epoch
            && (self.base_sequence == batch.base_sequence || arrival.may_be_in_flight_with(self.received))
    }

    /// Positive if a batch with this sequence number is a later one.
    fn distance_to(&self, base_sequence: i32) -> i32 {
        sequence_distance(self.base_sequence, base_sequence)
    }

    /// What to remember after the producer's `next` refusal.
    fn followed_by(self, next: StoredRefusal) -> StoredRefusal {
        let last_received = self.last_received.max(next.received);
        match self.distance_to(next.base_sequence) {
            1.. => StoredRefusal { last_received, ..self },
            ..0 => StoredRefusal { last_received, ..next },
            0 => {
                let sent_back = match (self.sent_back, next.sent_back) {
                    // The wait behind a refusal begins anew, however long a new leader has waited.
                    (Some(before), Some(now)) if before.times == 0 && now.times > 0 => Some(now),
                    (Some(before), Some(now)) if before.leader_epoch == now.leader_epoch => {
                        Some(SentBack { times: before.times.saturating_add(now.times), ..before })
                    }
                    (before, now) => now.or(before),
                };
                StoredRefusal { last_received, sent_back, ..next }
            }
        }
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
