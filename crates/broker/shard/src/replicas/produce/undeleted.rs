//! Lets idempotent producers go on in a topic that was undeleted.
//!
//! A producer counts its sequence numbers by the topic's name. While this topic was hidden, another one of that name may
//! have taken some of them, or the producer may have begun again at 0, as franz-go does for a topic that is gone.

use model::LeaderEpoch;
use records::batch::BatchHeader;
use storage::producers::{ProducerVerdict, SequenceError, sequence_distance};

use crate::replicas::{LocalReplica, Replicas};

type Verdict = Result<ProducerVerdict, SequenceError>;

impl Replicas {
    /// May this batch be appended? Changes nothing.
    pub(super) fn check_sequence(&self, replica: &LocalReplica, batch: &BatchHeader) -> Verdict {
        let verdict = replica.log.producers().check(batch);
        match verdict {
            Ok(ProducerVerdict::Duplicate { .. }) | Err(_) => {
                self.overrule(replica, batch, &verdict).unwrap_or(verdict)
            }
            Ok(_) => verdict,
        }
    }

    /// Takes a producer for a new one if the verdict rests only on batches from before the undeletion.
    #[cold]
    fn overrule(&self, replica: &LocalReplica, batch: &BatchHeader, verdict: &Verdict) -> Option<Verdict> {
        let at = self.undeleted_at(replica).filter(|_| !self.cx.config.injected.undelete_with_old_sequences)?;
        let (producers, producer_id) = (replica.log.producers(), batch.producer_id);
        // Equal timestamps prove nothing, because an application may set them.
        let may_be_new =
            |stored_ms| batch.base_sequence == 0 || !batch.is_log_append_time() && batch.max_timestamp != stored_ms;
        match *verdict {
            Err(SequenceError::OutOfOrderSequence { found, expected, .. }) if producers.seen_end(producer_id) <= at => {
                (found == 0 || sequence_distance(expected, found) > 0).then_some(Ok(ProducerVerdict::First))
            }
            // A duplicate is better than a loss, except within a transaction.
            Ok(ProducerVerdict::Duplicate { base_offset, timestamp, .. })
                if base_offset < at && may_be_new(timestamp) =>
            {
                Some(match producers.state(producer_id)?.open_since {
                    Some(_) => Err(SequenceError::Uncertain { producer_id }),
                    None => Ok(ProducerVerdict::First),
                })
            }
            Ok(_) | Err(_) => None,
        }
    }

    /// The log's end offset when its topic was last undeleted.
    fn undeleted_at(&self, replica: &LocalReplica) -> Option<i64> {
        let hidden_in = LeaderEpoch(self.cx.image().topic(replica.id.topic_id)?.undeleted_in()?.0 - 1);
        Some(replica.log.epochs().end_offset_for(hidden_in, replica.log.offsets().log_end_offset)?.1)
    }
}
