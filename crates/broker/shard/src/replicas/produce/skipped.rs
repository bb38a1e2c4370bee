//! Refuses an idempotent producer's batch if an earlier batch was refused with a transient error and has not been
//! resent yet.
//!
//! A producer has up to five requests in flight. The first may be refused because the leadership has not begun, too few
//! replicas are in sync or the disk is full. If the condition has cleared when the second request arrives, the broker
//! sees a gap in the sequence numbers. The usual error for a gap would make librdkafka begin a new producer epoch for
//! all its partitions, and resend its batches with new sequence numbers. That would duplicate any batches that other
//! brokers have already written. And if the log knows nothing of the producer yet, the second batch would be appended
//! before the first. So the second gets the same error as the first, and the producer sends both again in order.
//!
//! The first request may also have gone to a former leader. Java's client does not wait for its answer before it sends
//! the second to the new leader. librdkafka does, but one of its threads may send the second while another has yet to
//! queue the first again. So a new leader asks for a retry before it believes a gap, or a first batch in mid-sequence.
//! Every leader does so for such a first batch if its connection has refused an earlier one, for example as too large,
//! or if its partition has refused a corrupt one.
//!
//! *Invariants*: a batch with the sequence number that the log expects next is never refused here. Refusals are
//! forgotten after some seconds, so that a producer that has really lost a batch gets the error for a gap.
//!
//! A leader counts as new for a minute, and a connection's refusal counts for 10 seconds, because Java's client
//! splits an oversized batch and sends the parts again. A leader asks for retries for 2 seconds. If the missing batch
//! of an unknown producer comes later than that, it is stored after the batch that overtook it.

use std::time::Duration;

use hashbrown::HashMap;
use mesh::message::ProduceError;
use model::transaction::EnlistError;
use model::{Monotonic, PartitionId};
use records::batch::BatchHeader;
use storage::producers::sequence_distance;

/// How long a refusal is remembered: long enough for the batches sent after the refused one to arrive.
const REMEMBERED: Duration = Duration::from_secs(10);
/// How long a request to a former leader may stay unanswered, by the clients' default timeouts.
pub(super) const FORMER_LEADER_WAIT: Duration = Duration::from_secs(60);
/// How long a leader waits for the batch that fills a gap. A client's thread on a busy machine has run by then.
const GAP_WAIT: Duration = Duration::from_secs(2);
/// Minimum interval between purges of expired refusals. A purge runs only when a new refusal is recorded.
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
        if self.next_check.is_none_or(|next| now >= next) {
            self.refused.retain(|_, refused| now < refused.until);
            self.refused.shrink_to_fit();
            self.corrupt_at.retain(|_, at| now.since(*at) < REMEMBERED);
            self.next_check = Some(now.after(CHECK_INTERVAL));
        }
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
        if batch.producer_id.0 < 0 || !passes || self.error_of_skipped(id, batch, now).is_some() {
            return;
        }
        if self.refused.len() >= REFUSED_MAX {
            return;
        }
        let (epoch, base_sequence) = (batch.producer_epoch, batch.base_sequence);
        let since = self.recent(id, batch, now).map_or(now, |earlier| earlier.since);
        let refused = Refused { epoch, base_sequence, error, since, until: now.after(REMEMBERED) };
        self.refused.insert((id, batch.producer_id.0), refused);
    }

    pub(super) fn follows_corrupt(&self, id: PartitionId, now: Monotonic) -> bool {
        self.corrupt_at.get(&id).is_some_and(|at| now.since(*at) < REMEMBERED)
    }

    /// Refuses a batch whose predecessor may be sent again, for [`GAP_WAIT`].
    pub(super) fn ask_for_retry(
        &mut self,
        id: PartitionId,
        batch: &BatchHeader,
        connection_refused_at: Option<Monotonic>,
        now: Monotonic,
    ) -> Option<ProduceError> {
        // The awaited batch may just have been refused again. Other producers must not prolong the wait for ever.
        let refused_at = self.corrupt_at.get(&id).copied().max(connection_refused_at);
        let may_have_come = refused_at.is_some_and(|at| now.since(at) < GAP_WAIT);
        let wait = if may_have_come { REMEMBERED } else { GAP_WAIT };
        if batch.base_sequence == 0 || self.recent(id, batch, now).is_some_and(|it| now.since(it.since) >= wait) {
            return None;
        }
        self.on_refused(id, batch, ProduceError::NotLeader, now);
        // Without room to remember the refusal, every retry would be refused too.
        self.recent(id, batch, now).map(|refused| refused.error)
    }

    /// A batch was appended, so the refused ones before it have been sent again.
    pub(super) fn on_appended(&mut self, id: PartitionId, batch: &BatchHeader) {
        if !self.refused.is_empty() {
            self.refused.remove(&(id, batch.producer_id.0));
        }
    }

    /// If an earlier batch of the same producer was refused and has not been sent again, returns its error.
    pub(super) fn error_of_skipped(
        &self,
        id: PartitionId,
        batch: &BatchHeader,
        now: Monotonic,
    ) -> Option<ProduceError> {
        let refused = self.recent(id, batch, now)?;
        (sequence_distance(refused.base_sequence, batch.base_sequence) > 0).then_some(refused.error)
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
    fn a_batch_that_is_corrupt_again_prolongs_the_wait_for_it_but_not_for_ever() {
        let (mut skipped, id) =
            (Skipped::default(), PartitionId { topic_id: TopicId(Default::default()), partition: 0 });
        let batch = |base_sequence| BatchHeader {
            producer_id: ProducerId(1),
            base_sequence,
            ..BatchHeader::gap(0..1, LeaderEpoch(0))
        };
        let is_refused = [(0, true), (3, true), (9, false), (11, true)].map(|(seconds, by_shard)| {
            let now = Monotonic(0).after(Duration::from_secs(seconds));
            if by_shard {
                skipped.on_refused(id, &batch(0), ProduceError::Corrupt, now);
            }
            skipped.ask_for_retry(id, &batch(1), (!by_shard).then_some(now), now).is_some()
        });
        assert_eq!(is_refused, [true, true, true, false]);
    }
}
