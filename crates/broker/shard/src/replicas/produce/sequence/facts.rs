//! Gathers what a leader knows about a producer's batch, as the input for [`decide`].

use mesh::message::ProducePart;
use metadata::image::Image;
use model::{LeaderEpoch, ProducerId};
use storage::producers::ProducerVerdict;

use super::{Judgement, SequenceFacts, UndeletionFacts, decide};
use crate::replicas::produce::{AppendOptions, EnlistRequest, Produces};
use crate::replicas::{LocalReplica, Role};

impl LocalReplica {
    /// The end offset that the log had when its topic was last undeleted. If the log start has moved beyond that offset
    /// since, this is the log start.
    pub(crate) fn end_at_undeletion(&self, image: &Image) -> Option<i64> {
        let hidden_in = LeaderEpoch(image.topic(self.id.topic_id)?.undeleted_in()?.0 - 1);
        let (_, end_offset) = self.log.epochs().end_offset_for(hidden_in, self.log.offsets().log_end_offset)?;
        Some(end_offset)
    }
}

impl Produces {
    /// Decides what the leader does with a producer's batch. `confirmed` is the request that a transaction's
    /// coordinator has just confirmed, if the batch has waited for that answer.
    pub(in crate::replicas::produce) fn check_sequence(
        &self,
        replica: &LocalReplica,
        part: &ProducePart,
        options: AppendOptions,
        confirmed: Option<&EnlistRequest>,
    ) -> Judgement {
        let verdict = replica.log.producers().check(&part.header);
        let mut facts =
            SequenceFacts { needs_enlisting: replica.needs_enlisting(part, confirmed), ..SequenceFacts::default() };
        // Nearly every batch is in order, and its decision needs none of these lookups.
        let is_in_order = matches!(verdict, Ok(ProducerVerdict::Append | ProducerVerdict::NotIdempotent));
        if !is_in_order || matches!(&replica.role, Role::Leader(leading) if leading.end_at_undeletion.is_some()) {
            facts.is_transaction_v2 = part.transaction.as_ref().is_some_and(|transaction| transaction.is_v2);
            facts.is_log_trimmed = replica.log.offsets().log_start_offset != 0;
            facts.undeletion = self.undeletion_facts(replica, part.header.producer_id, options);
        }
        decide(&part.header, verdict, &facts)
    }

    /// Returns `None` unless the replica leads, its topic has been undeleted, and its log knows the producer.
    fn undeletion_facts(
        &self,
        replica: &LocalReplica,
        producer_id: ProducerId,
        options: AppendOptions,
    ) -> Option<UndeletionFacts> {
        if self.cx.config.injected.undelete_with_old_sequences.is_on() {
            return None;
        }
        let log = &replica.log;
        let image = self.cx.image();
        let Role::Leader(leading) = &replica.role else { return None };
        let leader_epoch = leading.leader.leader_epoch();
        let has_led_since = image.topic(replica.id.topic_id)?.undeleted_in()? <= leader_epoch;
        // Prefer the offset that was noted when the leadership began. An offset that is computed now rises with the log
        // start, so batches that were deleted meanwhile would count as older than the undeletion.
        let end_offset =
            leading.end_at_undeletion.filter(|_| has_led_since).or_else(|| replica.end_at_undeletion(&image))?;
        Some(UndeletionFacts {
            end_offset,
            has_producer_written_since: log.producers().seen_end(producer_id) > end_offset,
            has_open_transaction: log.producers().state(producer_id)?.open_since.is_some(),
            retry_comparison: options
                .retry_comparison
                .filter(|(read_in, _)| *read_in == leader_epoch)
                .map(|(_, result)| result),
        })
    }
}
