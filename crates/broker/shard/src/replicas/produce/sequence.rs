//! Decides what a leader does with a producer's batch, given its sequence number. [`decide`] is pure.
//!
//! The log's producer table judges by the batches that it has seen. These rules add what the table cannot know:
//!
//! 1. *The topic was undeleted.* A producer counts its sequence numbers by the topic's name. While this topic was hidden,
//!    another one of that name may have taken some of them, or the producer may have begun again at 0, as franz-go does
//!    for a topic that is gone. So a sequence number from before the undeletion does not prove a retry, and the records
//!    are compared.
//! 2. *The batch begins a transaction.* The coordinator is asked first, so that a fenced producer is told that it is.
//! 3. *The batch may have overtaken another.* A producer has up to five requests in flight, and the first may have got a
//!    transient error. The usual error for a gap would make librdkafka begin a new producer epoch for all its partitions,
//!    and duplicate the batches that other brokers have written. And if the log does not know the producer, the second
//!    batch would be appended before the first. So the second gets the same error, and the producer sends both again.
//!
//!    The leader may know of a refusal, but not whose batch it was (`refusals`). It then sends the batch back once. A
//!    client repeats its batches in their order, so if the same batch comes first again, none is missing before it.
//!
//!    The first request may also have gone to a former leader. Java's client does not wait for its answer before it sends
//!    the second to the new leader. librdkafka does, but one of its threads may send the second while another has yet to
//!    queue the first again. So a new leader asks for retries for a while before it believes a gap, or a first batch in
//!    mid-sequence.
//!
//! *Invariants*: a batch with the sequence number that the log expects is refused here only if it is its producer's
//! first since an undeletion. The retries end, so that a producer that has really lost a batch gets the error for a gap.
//! If the missing batch of an unknown producer comes later than that, it is stored after the batch that overtook it.

mod facts;
#[cfg(test)]
mod tests;

use std::time::Duration;

use mesh::message::ProduceError;
use records::batch::BatchHeader;
use storage::producers::{ProducerVerdict, SequenceError, sequence_distance};

use super::refusals::RefusalFacts;

/// For how long a new leader answers a gap in a producer's sequence numbers with a retriable error, in case the missing
/// batch still comes. Even on a busy machine, the client has had time to send that batch by then.
const SEQUENCE_GAP_WAIT: Duration = Duration::from_secs(2);
/// A batch is sent back this often, and for this long, for refusals that may be other producers'. Without a limit, they
/// could keep it out for ever.
const RETRIES_FOR_OTHERS: u8 = 10;
const WAIT_FOR_OTHERS: Duration = Duration::from_secs(10);

/// What the log's producer table says about a batch.
type ProducerTableVerdict = Result<ProducerVerdict, SequenceError>;

/// What a leader does with a producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Append,
    /// The log has the batch already.
    Duplicate {
        base_offset: i64,
        last_offset: i64,
        timestamp: i64,
    },
    /// The batch waits for the answer to this question, and the leader then decides again.
    Ask(QuestionBeforeAppend),
    /// The batch gets this transient error, so that the producer sends it again behind its earlier batches.
    Retry(ProduceError),
    Refuse(ProduceError),
}

/// What a leader must find out before it can decide about a producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuestionBeforeAppend {
    /// Does the partition belong to the producer's transaction?
    IsEnlisted,
    /// Does the stored batch at these offsets have the same records as the producer's batch?
    MatchesStoredBatch { base_offset: i64, last_offset: i64 },
}

/// How the stored batch with the same sequence numbers compares with a producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoredBatchMatch {
    Same,
    Different,
    /// The local log no longer has the batch as it was written.
    Gone,
}

/// What a leader knows about a batch in addition to the verdict of the log's producer table.
#[derive(Clone, Copy, Debug, Default)]
struct SequenceFacts {
    /// The batch's transaction is not open in this partition, and its coordinator has not just confirmed it.
    needs_enlisting: bool,
    /// The batch belongs to a transaction of protocol version 2.
    is_transaction_v2: bool,
    /// Records have been deleted from the start of the log, so the log may have lost the producer's earlier batches.
    is_log_trimmed: bool,
    undeletion: Option<UndeletionFacts>,
    overtaking: OvertakingFacts,
}

/// What a leader knows about a producer in a topic that was deleted and then restored.
#[derive(Clone, Copy, Debug, Default)]
struct UndeletionFacts {
    /// The log's end offset when its topic was last undeleted.
    end_offset: i64,
    /// Whether the log has a batch of the producer from after the undeletion.
    has_producer_written_since: bool,
    has_open_transaction: bool,
    /// How the batch compares with the stored batch that has its sequence numbers. `None` until they are compared.
    retry_comparison: Option<StoredBatchMatch>,
}

/// The evidence that a batch has overtaken an earlier batch of its producer, which the producer will send again.
#[derive(Clone, Copy, Debug, Default)]
struct OvertakingFacts {
    /// The leadership is so recent that the producer may still have a request in flight to the former leader.
    is_leader_new: bool,
    refusals: RefusalFacts,
}

/// Decides about a batch from the verdict of the log's producer table and the other facts.
fn decide(batch: &BatchHeader, verdict: ProducerTableVerdict, facts: &SequenceFacts) -> Decision {
    let verdict = match facts.undeletion.map_or(Ok(verdict), |undeletion| undeletion.revise_verdict(batch, verdict)) {
        Ok(verdict) => verdict,
        Err(question) => return Decision::Ask(question),
    };
    let retry = |is_uncertain| facts.overtaking.retry_error(batch, is_uncertain).map(Decision::Retry);
    match verdict {
        Ok(ProducerVerdict::Append | ProducerVerdict::First) if facts.needs_enlisting => {
            Decision::Ask(QuestionBeforeAppend::IsEnlisted)
        }
        // This is the producer's first batch since the topic was undeleted, and has the expected sequence number. That
        // may be chance: if the producer began again at 0 while the topic was deleted, the batch may have overtaken an
        // earlier one. It is enough to check this leader's refusals for such a batch, because franz-go, the client that
        // begins again, keeps only one batch in flight until it gets an acknowledgement.
        Ok(ProducerVerdict::Append) if facts.undeletion.is_some_and(|it| !it.has_producer_written_since) => {
            let by_this_leader = OvertakingFacts { is_leader_new: false, ..facts.overtaking };
            by_this_leader.retry_error(batch, true).map_or(Decision::Append, Decision::Retry)
        }
        Ok(ProducerVerdict::Append | ProducerVerdict::NotIdempotent) => Decision::Append,
        // Each transaction of protocol version 2 begins at sequence 0. This batch has a later sequence number, but the
        // producer table knows no batch before it. So an earlier batch of the transaction is still on its way, or has
        // been deleted from the log.
        Ok(ProducerVerdict::First) if facts.is_transaction_v2 && batch.base_sequence != 0 => {
            let error =
                if facts.is_log_trimmed { ProduceError::UncertainSequence } else { ProduceError::OutOfOrderSequence };
            retry(true).unwrap_or(Decision::Refuse(error))
        }
        Ok(ProducerVerdict::First) => retry(true).unwrap_or(Decision::Append),
        Ok(ProducerVerdict::Duplicate { base_offset, last_offset, timestamp }) => {
            Decision::Duplicate { base_offset, last_offset, timestamp }
        }
        Err(error @ SequenceError::Uncertain { .. }) => retry(true).unwrap_or(Decision::Refuse(error.into())),
        Err(error @ SequenceError::OutOfOrderSequence { .. }) => retry(false).unwrap_or(Decision::Refuse(error.into())),
        Err(error @ (SequenceError::InvalidProducerEpoch { .. } | SequenceError::InTransaction { .. })) => {
            Decision::Refuse(error.into())
        }
    }
}

impl UndeletionFacts {
    /// Corrects a verdict of the producer table that rests only on batches from before the topic was undeleted, by
    /// treating the producer as unknown to the log. The error asks the caller to compare the batch with the stored one
    /// first.
    fn revise_verdict(
        self,
        batch: &BatchHeader,
        verdict: ProducerTableVerdict,
    ) -> Result<ProducerTableVerdict, QuestionBeforeAppend> {
        Ok(match verdict {
            Err(SequenceError::OutOfOrderSequence { found, expected, .. })
                if !self.has_producer_written_since && (found == 0 || sequence_distance(expected, found) > 0) =>
            {
                Ok(ProducerVerdict::First)
            }
            Ok(ProducerVerdict::Duplicate { base_offset, last_offset, timestamp }) if base_offset < self.end_offset => {
                match self
                    .is_retry(batch, timestamp)
                    .ok_or(QuestionBeforeAppend::MatchesStoredBatch { base_offset, last_offset })?
                {
                    true => verdict,
                    // The batch may be new, so it is normally appended: a duplicate is better than a loss. An open
                    // transaction must get no duplicate, so its producer gets an error instead.
                    false if self.has_open_transaction => {
                        Err(SequenceError::Uncertain { producer_id: batch.producer_id })
                    }
                    false => Ok(ProducerVerdict::First),
                }
            }
            Ok(_) | Err(_) => verdict,
        })
    }

    /// Whether the batch is a retry of the stored batch with the same sequence numbers, whose timestamp is `stored_ms`.
    /// Returns `None` if only a comparison of the records can tell. Equal timestamps prove nothing, because an
    /// application may set them.
    fn is_retry(self, batch: &BatchHeader, stored_ms: i64) -> Option<bool> {
        // A batch at sequence 0 never counts as a retry: a producer that begins again at 0 may well send the same
        // records as the first time.
        if batch.base_sequence == 0 || !batch.is_log_append_time() && batch.max_timestamp != stored_ms {
            return Some(false);
        }
        self.retry_comparison.map(|retry_comparison| retry_comparison == StoredBatchMatch::Same)
    }
}

impl OvertakingFacts {
    /// Returns a transient error if the batch should be sent again, because an earlier batch of its producer may be
    /// missing. `is_uncertain` means that the producer table does not know which sequence number comes next.
    fn retry_error(&self, batch: &BatchHeader, is_uncertain: bool) -> Option<ProduceError> {
        let refusals = self.refusals;
        // A gap behind an anonymous refusal gets the usual error, because most such batches never come again.
        let follows_refusal =
            refusals.follows_forgotten_refusal || (refusals.follows_anonymous_refusal && is_uncertain);
        let has_waited = refusals.times_sent_back >= RETRIES_FOR_OTHERS && refusals.since_sent_back >= WAIT_FOR_OTHERS;
        let awaits_refused = follows_refusal && !has_waited;
        let awaits_redirected = self.is_leader_new && refusals.since_sent_back < SEQUENCE_GAP_WAIT;
        let may_overtake = batch.base_sequence != 0 && (awaits_refused || awaits_redirected);
        refusals.earlier_batch_error.or(may_overtake.then_some(ProduceError::NotLeader))
    }
}
