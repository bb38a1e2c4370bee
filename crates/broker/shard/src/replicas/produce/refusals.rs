//! Remembers the batches that were refused with a transient error, until their producers have sent them again.
//!
//! *Not here*: how a remembered refusal affects the producer's later batches (`sequence`).

use std::time::Duration;

use hashbrown::HashMap;
use mesh::message::ProduceError;
use model::transaction::EnlistError;
use model::{Monotonic, PartitionId};
use records::batch::BatchHeader;
use storage::producers::sequence_distance;

/// How long a refusal is remembered: long enough for the batches sent after the refused one to arrive, unless their
/// connection is held up.
pub(super) const REFUSAL_KEPT_FOR: Duration = Duration::from_secs(10);
/// The same for a connection that has been held up for longer than that. Its retry will be as late, and would otherwise
/// be asked for again and again. By default, Java's producer gives a batch up after this time.
const LATE_REFUSAL_KEPT_FOR: Duration = Duration::from_secs(120);
/// Minimum interval between purges of expired refusals.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of refusals that a shard remembers. They then take about 700 KiB.
const REMEMBERED_REFUSALS_MAX: usize = 8_192;

/// The earliest refused batch that a producer has yet to send again to a partition.
struct StoredRefusal {
    producer_epoch: i16,
    base_sequence: i32,
    error: ProduceError,
    /// When the producer was first refused.
    first_refused_at: Monotonic,
    /// When the refusal is forgotten.
    expires_at: Monotonic,
}

/// What the recent refusals in a partition say about an incoming batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RefusalFacts {
    /// The remembered refusal of the batch's producer, if there is one.
    pub(super) producer_refusal: Option<Refusal>,
    /// The time since the partition got a corrupt batch, if it got one lately.
    pub(super) since_corrupt_batch: Option<Duration>,
    /// Whether the shard remembers so many refusals that it has no room for another.
    pub(super) is_at_capacity: bool,
}

/// A refused batch that its producer has yet to send again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal {
    pub(super) base_sequence: i32,
    pub(super) error: ProduceError,
    /// The time since the producer was first refused.
    pub(super) since_first_refusal: Duration,
}

impl Refusal {
    pub(super) fn precedes(&self, batch: &BatchHeader) -> bool {
        sequence_distance(self.base_sequence, batch.base_sequence) > 0
    }
}

/// Recent refusals, by partition and producer.
#[derive(Default)]
pub(super) struct RecentRefusals {
    refused: HashMap<(PartitionId, i64), StoredRefusal, foldhash::fast::FixedState>,
    /// The earliest time for the next purge of expired refusals.
    next_purge: Option<Monotonic>,
    /// When each partition last got a corrupt batch. Such a batch may be any producer's, because its header cannot be
    /// trusted.
    last_corrupt_batch_at: crate::Map<PartitionId, Monotonic>,
}

impl RecentRefusals {
    /// Remembers that a batch was refused, if the error is transient and no earlier batch of its producer is
    /// remembered. `is_late`: its connection has been held up.
    pub(super) fn on_refused(
        &mut self,
        id: PartitionId,
        batch: &BatchHeader,
        error: ProduceError,
        now: Monotonic,
        is_late: bool,
    ) {
        let RefusalFacts { producer_refusal, is_at_capacity, .. } = self.facts_about(id, batch, now);
        if error == ProduceError::Corrupt {
            self.last_corrupt_batch_at.insert(id, now);
        }
        let is_transient = match error {
            ProduceError::NotLeader
            | ProduceError::UnknownPartition
            | ProduceError::NotEnoughReplicas
            | ProduceError::NotEnlisted(EnlistError::Unavailable | EnlistError::Ending)
            | ProduceError::Importing
            | ProduceError::Storage => true,
            ProduceError::NotEnoughReplicasAfterAppend
            | ProduceError::TimedOut
            | ProduceError::Corrupt
            | ProduceError::NotEnlisted(_)
            | ProduceError::TooManyTransactions
            | ProduceError::CoordinatorFenced
            | ProduceError::OutOfOrderSequence
            | ProduceError::UncertainSequence
            | ProduceError::InvalidProducerEpoch
            | ProduceError::InvalidTransactionState => false,
        };
        if batch.producer_id.0 < 0
            || !is_transient
            || is_at_capacity
            || producer_refusal.is_some_and(|it| it.precedes(batch))
        {
            return;
        }
        let producer_epoch = batch.producer_epoch;
        let base_sequence = batch.base_sequence;
        let first_refused_at = self.unexpired_refusal(id, batch, now).map_or(now, |earlier| earlier.first_refused_at);
        // Long-lived entries must leave room for the usual ones.
        let has_room = self.refused.len() < REMEMBERED_REFUSALS_MAX / 2;
        let kept_for = if is_late && has_room { LATE_REFUSAL_KEPT_FOR } else { REFUSAL_KEPT_FOR };
        let refused =
            StoredRefusal { producer_epoch, base_sequence, error, first_refused_at, expires_at: now.after(kept_for) };
        self.refused.insert((id, batch.producer_id.0), refused);
    }

    /// Returns what the recent refusals say about an incoming batch.
    pub(super) fn facts_about(&mut self, id: PartitionId, batch: &BatchHeader, now: Monotonic) -> RefusalFacts {
        self.purge(now);
        let refusal = |it: &StoredRefusal| Refusal {
            base_sequence: it.base_sequence,
            error: it.error,
            since_first_refusal: now.since(it.first_refused_at),
        };
        RefusalFacts {
            producer_refusal: self.unexpired_refusal(id, batch, now).map(refusal),
            since_corrupt_batch: self
                .last_corrupt_batch_at
                .get(&id)
                .map(|at| now.since(*at))
                .filter(|time| *time < REFUSAL_KEPT_FOR),
            is_at_capacity: self.refused.len() >= REMEMBERED_REFUSALS_MAX,
        }
    }

    /// Whether a refusal of the batch's producer is remembered.
    pub(super) fn has_refused_producer(&self, id: PartitionId, batch: &BatchHeader, now: Monotonic) -> bool {
        !self.refused.is_empty() && self.unexpired_refusal(id, batch, now).is_some()
    }

    /// Forgets the producer's refusal because this batch, which is the refused one or a later one, is in the log
    /// already.
    pub(super) fn on_duplicate_found(&mut self, id: PartitionId, batch: &BatchHeader, now: Monotonic) {
        if self
            .unexpired_refusal(id, batch, now)
            .is_some_and(|it| sequence_distance(it.base_sequence, batch.base_sequence) >= 0)
        {
            self.refused.remove(&(id, batch.producer_id.0));
        }
    }

    /// Forgets the producer's refusal because this batch was appended, so all batches before it have been sent again.
    pub(super) fn on_appended(&mut self, id: PartitionId, batch: &BatchHeader) {
        if !self.refused.is_empty() {
            self.refused.remove(&(id, batch.producer_id.0));
        }
    }

    fn purge(&mut self, now: Monotonic) {
        if self.next_purge.is_none_or(|next| now >= next) {
            self.refused.retain(|_, refused| now < refused.expires_at);
            self.refused.shrink_to_fit();
            self.last_corrupt_batch_at.retain(|_, at| now.since(*at) < REFUSAL_KEPT_FOR);
            self.next_purge = Some(now.after(PURGE_INTERVAL));
        }
    }

    fn unexpired_refusal(&self, id: PartitionId, batch: &BatchHeader, now: Monotonic) -> Option<&StoredRefusal> {
        self.refused
            .get(&(id, batch.producer_id.0))
            .filter(|it| it.producer_epoch == batch.producer_epoch && now < it.expires_at)
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, ProducerId, TopicId};

    use super::*;

    #[test]
    fn a_producers_wait_counts_from_its_first_refusal_until_it_is_forgotten() {
        let mut refusals = RecentRefusals::default();
        let id = PartitionId { topic_id: TopicId(Default::default()), partition: 0 };
        let batch = |base_sequence| BatchHeader {
            producer_id: ProducerId(1),
            base_sequence,
            ..BatchHeader::gap(0..1, LeaderEpoch(0))
        };
        let since_first_refusal = [0, 3, 11, 21].map(|seconds| {
            let now = Monotonic(0).after(Duration::from_secs(seconds));
            refusals.on_refused(id, &batch(1), ProduceError::NotLeader, now, false);
            refusals.facts_about(id, &batch(2), now).producer_refusal.unwrap().since_first_refusal.as_secs()
        });
        assert_eq!(since_first_refusal, [0, 3, 11, 0]);
    }

    #[test]
    fn late_refusals_are_kept_longer_but_take_at_most_half_of_the_room() {
        let mut refusals = RecentRefusals::default();
        let id = PartitionId { topic_id: TopicId(Default::default()), partition: 0 };
        let batch =
            |producer| BatchHeader { producer_id: ProducerId(producer), ..BatchHeader::gap(0..1, LeaderEpoch(0)) };
        for producer in 0..REMEMBERED_REFUSALS_MAX as i64 {
            refusals.on_refused(id, &batch(producer), ProduceError::NotLeader, Monotonic(0), true);
        }
        for (time, left) in [(REFUSAL_KEPT_FOR, REMEMBERED_REFUSALS_MAX / 2), (LATE_REFUSAL_KEPT_FOR, 0)] {
            refusals.purge(Monotonic(0).after(time));
            assert_eq!(refusals.refused.len(), left);
        }
    }
}
