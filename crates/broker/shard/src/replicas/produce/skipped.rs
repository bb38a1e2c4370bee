//! Remembers the batches that were refused with a transient error, until their producers have sent them again.
//!
//! *Not here*: what follows from that for a producer's later batches (`sequence`).

use std::time::Duration;

use hashbrown::HashMap;
use mesh::message::ProduceError;
use model::transaction::EnlistError;
use model::{Monotonic, PartitionId};
use records::batch::BatchHeader;
use storage::producers::sequence_distance;

/// How long a refusal is remembered: long enough for the batches sent after the refused one to arrive.
pub(super) const REMEMBERED: Duration = Duration::from_secs(10);
/// Minimum interval between purges of expired refusals.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of refusals that are remembered: about 700 KiB.
const REFUSED_MAX: usize = 8_192;

/// The first refused batch of a producer.
struct Refused {
    epoch: i16,
    base_sequence: i32,
    error: ProduceError,
    /// When the producer was first refused.
    since: Monotonic,
    until: Monotonic,
}

/// The recent refusals that concern a batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Refusals {
    pub(super) of_producer: Option<Refusal>,
    /// The time since the partition got a corrupt batch.
    pub(super) since_corrupt: Option<Duration>,
    /// No further refusal can be remembered.
    pub(super) is_full: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal {
    pub(super) base_sequence: i32,
    pub(super) error: ProduceError,
    /// The time since the producer was first refused.
    pub(super) waited: Duration,
}

impl Refusal {
    pub(super) fn precedes(&self, batch: &BatchHeader) -> bool {
        sequence_distance(self.base_sequence, batch.base_sequence) > 0
    }
}

/// Recent refusals, by partition and producer.
#[derive(Default)]
pub(super) struct Skipped {
    refused: HashMap<(PartitionId, i64), Refused, foldhash::fast::FixedState>,
    /// The earliest time for the next purge of expired refusals.
    next_check: Option<Monotonic>,
    /// When a partition last got a corrupt batch. It may be any producer's, because its header proves nothing.
    corrupt_at: crate::Map<PartitionId, Monotonic>,
}

impl Skipped {
    /// A batch was refused; nothing of it was written.
    pub(super) fn on_refused(&mut self, id: PartitionId, batch: &BatchHeader, error: ProduceError, now: Monotonic) {
        let Refusals { of_producer, is_full, .. } = self.recall(id, batch, now);
        if error == ProduceError::Corrupt {
            self.corrupt_at.insert(id, now);
        }
        let passes = match error {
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
        if batch.producer_id.0 < 0 || !passes || is_full || of_producer.is_some_and(|it| it.precedes(batch)) {
            return;
        }
        let (epoch, base_sequence) = (batch.producer_epoch, batch.base_sequence);
        let since = self.recent(id, batch, now).map_or(now, |earlier| earlier.since);
        let refused = Refused { epoch, base_sequence, error, since, until: now.after(REMEMBERED) };
        self.refused.insert((id, batch.producer_id.0), refused);
    }

    pub(super) fn recall(&mut self, id: PartitionId, batch: &BatchHeader, now: Monotonic) -> Refusals {
        self.purge(now);
        let refusal =
            |it: &Refused| Refusal { base_sequence: it.base_sequence, error: it.error, waited: now.since(it.since) };
        Refusals {
            of_producer: self.recent(id, batch, now).map(refusal),
            since_corrupt: self.corrupt_at.get(&id).map(|at| now.since(*at)).filter(|time| *time < REMEMBERED),
            is_full: self.refused.len() >= REFUSED_MAX,
        }
    }

    /// Whether a refusal of the batch's producer is remembered.
    pub(super) fn has_refused(&self, id: PartitionId, batch: &BatchHeader, now: Monotonic) -> bool {
        !self.refused.is_empty() && self.recent(id, batch, now).is_some()
    }

    /// A batch has proved to be in the log already, so later ones need not wait for it.
    pub(super) fn on_found(&mut self, id: PartitionId, batch: &BatchHeader, now: Monotonic) {
        if self.recent(id, batch, now).is_some_and(|it| sequence_distance(it.base_sequence, batch.base_sequence) >= 0) {
            self.refused.remove(&(id, batch.producer_id.0));
        }
    }

    /// A batch was appended, so the refused ones before it have been sent again.
    pub(super) fn on_appended(&mut self, id: PartitionId, batch: &BatchHeader) {
        if !self.refused.is_empty() {
            self.refused.remove(&(id, batch.producer_id.0));
        }
    }

    fn purge(&mut self, now: Monotonic) {
        if self.next_check.is_none_or(|next| now >= next) {
            self.refused.retain(|_, refused| now < refused.until);
            self.refused.shrink_to_fit();
            self.corrupt_at.retain(|_, at| now.since(*at) < REMEMBERED);
            self.next_check = Some(now.after(CHECK_INTERVAL));
        }
    }

    fn recent(&self, id: PartitionId, batch: &BatchHeader, now: Monotonic) -> Option<&Refused> {
        self.refused.get(&(id, batch.producer_id.0)).filter(|it| it.epoch == batch.producer_epoch && now < it.until)
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, ProducerId, TopicId};

    use super::*;

    #[test]
    fn a_producers_wait_counts_from_its_first_refusal_until_it_is_forgotten() {
        let mut skipped = Skipped::default();
        let id = PartitionId { topic_id: TopicId(Default::default()), partition: 0 };
        let batch = |base_sequence| BatchHeader {
            producer_id: ProducerId(1),
            base_sequence,
            ..BatchHeader::gap(0..1, LeaderEpoch(0))
        };
        let waited = [0, 3, 11, 21].map(|seconds| {
            let now = Monotonic(0).after(Duration::from_secs(seconds));
            skipped.on_refused(id, &batch(1), ProduceError::NotLeader, now);
            skipped.recall(id, &batch(2), now).of_producer.unwrap().waited.as_secs()
        });
        assert_eq!(waited, [0, 3, 11, 0]);
    }
}
