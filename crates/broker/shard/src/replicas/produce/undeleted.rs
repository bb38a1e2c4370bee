//! Lets idempotent producers go on in a topic that was undeleted.
//!
//! A producer counts its sequence numbers by the topic's name. While this topic was hidden, another one of that name may
//! have taken some of them.

use model::LeaderEpoch;
use storage::producers::{ProducerVerdict, SequenceError, sequence_distance};

use crate::replicas::{LocalReplica, Replicas};

impl Replicas {
    /// Takes a producer for a new one if its first batch since the undeletion leaves a gap.
    #[cold]
    pub(super) fn excuse_gap(
        &self,
        replica: &LocalReplica,
        error: SequenceError,
    ) -> Result<ProducerVerdict, SequenceError> {
        let SequenceError::OutOfOrderSequence { producer_id, found, expected } = error else { return Err(error) };
        let is_first = self.undeleted_at(replica).is_some_and(|at| replica.log.producers().seen_end(producer_id) <= at);
        let is_excused = is_first && sequence_distance(expected, found) > 0;
        if is_excused && !self.cx.config.injected.undelete_with_old_sequences {
            Ok(ProducerVerdict::First)
        } else {
            Err(error)
        }
    }

    /// The log's end offset when its topic was last undeleted.
    fn undeleted_at(&self, replica: &LocalReplica) -> Option<i64> {
        let hidden_in = LeaderEpoch(self.cx.image().topic(replica.id.topic_id)?.undeleted_in()?.0 - 1);
        Some(replica.log.epochs().end_offset_for(hidden_in, replica.log.offsets().log_end_offset)?.1)
    }
}
