//! Decides what a leader does with a producer's batch, given its sequence number. [`decide`] is pure.
//!
//! The log's producer table judges by the batches that it has seen. These rules add what the table cannot know:
//!
//! 1. *The topic was undeleted.* A producer counts its sequence numbers by the topic's name. While this topic was hidden,
//!    another one of that name may have taken some of them, or the producer may have begun again at 0, as franz-go does
//!    for a topic that is gone. So a sequence number from before the undeletion does not prove a retry, and the records
//!    are compared.
//! 2. *The batch begins a transaction.* The coordinator is asked first, so that a fenced producer is told that it is.
//! 3. *The batch is unexpected*: it leaves a gap, or begins above 0 although the table does not know which number comes
//!    next. It may have overtaken another, so the decision stands only once the leader believes it (`marks`). The usual
//!    error for a gap would make librdkafka begin a new producer epoch for all its partitions, and duplicate the batches
//!    that other brokers have written.

mod facts;
#[cfg(test)]
mod tests;

use mesh::message::ProduceError;
use records::batch::BatchHeader;
use storage::producers::{ProducerVerdict, SequenceError, sequence_distance};

/// What the log's producer table says about a batch.
type ProducerTableVerdict = Result<ProducerVerdict, SequenceError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Judgement {
    pub(super) decision: Decision,
    pub(super) is_unexpected: bool,
}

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

/// Decides about a batch from the verdict of the log's producer table and the other facts.
fn decide(batch: &BatchHeader, verdict: ProducerTableVerdict, facts: &SequenceFacts) -> Judgement {
    let expected = |decision| Judgement { decision, is_unexpected: false };
    let unexpected = |decision| Judgement { decision, is_unexpected: batch.base_sequence != 0 };
    let verdict = match facts.undeletion.map_or(Ok(verdict), |undeletion| undeletion.revise_verdict(batch, verdict)) {
        Ok(verdict) => verdict,
        Err(question) => return expected(Decision::Ask(question)),
    };
    match verdict {
        Ok(ProducerVerdict::Append | ProducerVerdict::First) if facts.needs_enlisting => {
            expected(Decision::Ask(QuestionBeforeAppend::IsEnlisted))
        }
        // The producer's first batch since an undeletion may have the next sequence number by chance, because the
        // producer may have begun again at 0.
        Ok(ProducerVerdict::Append) if facts.undeletion.is_some_and(|it| !it.has_producer_written_since) => {
            unexpected(Decision::Append)
        }
        Ok(ProducerVerdict::Append | ProducerVerdict::NotIdempotent) => expected(Decision::Append),
        // Each transaction of protocol version 2 begins at sequence 0. This batch has a later sequence number, but the
        // producer table knows no batch before it. So an earlier batch of the transaction is still on its way, or has
        // been deleted from the log.
        Ok(ProducerVerdict::First) if facts.is_transaction_v2 && batch.base_sequence != 0 => {
            let error =
                if facts.is_log_trimmed { ProduceError::UncertainSequence } else { ProduceError::OutOfOrderSequence };
            unexpected(Decision::Refuse(error))
        }
        Ok(ProducerVerdict::First) => unexpected(Decision::Append),
        Ok(ProducerVerdict::Duplicate { base_offset, last_offset, timestamp }) => {
            expected(Decision::Duplicate { base_offset, last_offset, timestamp })
        }
        Err(error @ (SequenceError::Uncertain { .. } | SequenceError::OutOfOrderSequence { .. })) => {
            unexpected(Decision::Refuse(error.into()))
        }
        Err(error @ (SequenceError::InvalidProducerEpoch { .. } | SequenceError::InTransaction { .. })) => {
            expected(Decision::Refuse(error.into()))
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
