//! Table tests of `decide`. A row has a label, the batch's sequence number, the producer table's verdict, the other
//! facts, and the expected decision.

use mesh::message::ProduceError::{InvalidProducerEpoch, OutOfOrderSequence, UncertainSequence};
use model::{LeaderEpoch, ProducerId};

use super::Decision::{Append, Ask, Refuse};
use super::*;

const ID: ProducerId = ProducerId(1);
const TIME_MS: i64 = 1_000;
const NEXT: ProducerTableVerdict = Ok(ProducerVerdict::Append);
const FIRST: ProducerTableVerdict = Ok(ProducerVerdict::First);
const UNCERTAIN: ProducerTableVerdict = Err(SequenceError::Uncertain { producer_id: ID });
const FENCED: ProducerTableVerdict = Err(SequenceError::InvalidProducerEpoch { producer_id: ID, found: 0, current: 1 });
const SEEN: ProducerTableVerdict =
    Ok(ProducerVerdict::Duplicate { base_offset: 7, last_offset: 7, timestamp: TIME_MS });
const SEEN_AT_OTHER_TIME: ProducerTableVerdict =
    Ok(ProducerVerdict::Duplicate { base_offset: 7, last_offset: 7, timestamp: 0 });
const DUPLICATE: Decision = Decision::Duplicate { base_offset: 7, last_offset: 7, timestamp: TIME_MS };

fn instead_of_5(found: i32) -> ProducerTableVerdict {
    Err(SequenceError::OutOfOrderSequence { producer_id: ID, found, expected: 5 })
}

fn batch(base_sequence: i32) -> BatchHeader {
    BatchHeader { producer_id: ID, base_sequence, max_timestamp: TIME_MS, ..BatchHeader::gap(0..1, LeaderEpoch(0)) }
}

fn check(rows: &[(&str, i32, ProducerTableVerdict, SequenceFacts, Decision)]) {
    for (case, sequence, verdict, facts, decision) in rows {
        assert_eq!(decide(&batch(*sequence), *verdict, facts).decision, *decision, "{case}");
    }
}

#[test]
fn without_other_facts_the_table_decides() {
    let none = SequenceFacts::default();
    check(&[
        ("no producer id", -1, Ok(ProducerVerdict::NotIdempotent), none, Append),
        ("in order", 5, NEXT, none, Append),
        ("unknown producer", 9, FIRST, none, Append),
        ("retry", 4, SEEN, none, DUPLICATE),
        ("gap", 9, instead_of_5(9), none, Refuse(OutOfOrderSequence)),
        ("uncertain", 9, UNCERTAIN, none, Refuse(UncertainSequence)),
        ("fenced", 5, FENCED, none, Refuse(InvalidProducerEpoch)),
    ]);
}

#[test]
fn a_transaction_begins_with_its_coordinator_and_in_version_2_at_0() {
    let v2 = SequenceFacts { is_transaction_v2: true, ..SequenceFacts::default() };
    let beginning = SequenceFacts { needs_enlisting: true, ..v2 };
    check(&[
        ("in order", 0, NEXT, beginning, Ask(QuestionBeforeAppend::IsEnlisted)),
        ("perhaps fenced", 9, FIRST, beginning, Ask(QuestionBeforeAppend::IsEnlisted)),
        ("retry after the marker", 4, SEEN, beginning, DUPLICATE),
        ("confirmed", 0, FIRST, v2, Append),
        ("first batch missing", 9, FIRST, v2, Refuse(OutOfOrderSequence)),
        ("first batch deleted", 9, FIRST, SequenceFacts { is_log_trimmed: true, ..v2 }, Refuse(UncertainSequence)),
    ]);
}

#[test]
fn a_batch_is_unexpected_if_an_earlier_one_may_be_missing() {
    let none = SequenceFacts::default();
    let undeleted = SequenceFacts { undeletion: Some(UndeletionFacts::default()), ..none };
    for (case, sequence, verdict, facts, is_unexpected) in [
        ("in order", 5, NEXT, none, false),
        ("retry", 4, SEEN, none, false),
        ("fenced", 9, FENCED, none, false),
        ("nothing precedes 0", 0, FIRST, none, false),
        ("unknown producer", 9, FIRST, none, true),
        ("gap", 9, instead_of_5(9), none, true),
        ("uncertain", 9, UNCERTAIN, none, true),
        ("in order by chance", 5, NEXT, undeleted, true),
    ] {
        assert_eq!(decide(&batch(sequence), verdict, &facts).is_unexpected, is_unexpected, "{case}");
    }
}

#[test]
fn batches_from_before_an_undeletion_do_not_bind_their_producer() {
    let facts = |undeletion| SequenceFacts { undeletion: Some(undeletion), ..SequenceFacts::default() };
    let at_8 = UndeletionFacts { end_offset: 8, ..UndeletionFacts::default() };
    let undeleted = facts(at_8);
    let resumed = facts(UndeletionFacts { end_offset: 7, has_producer_written_since: true, ..at_8 });
    let compared = |retry_comparison| facts(UndeletionFacts { retry_comparison: Some(retry_comparison), ..at_8 });
    let open = facts(UndeletionFacts { has_open_transaction: true, ..at_8 });
    check(&[
        ("gap", 9, instead_of_5(9), undeleted, Append),
        ("expected", 5, NEXT, undeleted, Append),
        ("again at 0", 0, instead_of_5(0), undeleted, Append),
        ("again at a remembered 0", 0, SEEN, undeleted, Append),
        ("backwards", 2, instead_of_5(2), undeleted, Refuse(OutOfOrderSequence)),
        ("other timestamp", 4, SEEN_AT_OTHER_TIME, undeleted, Append),
        (
            "same timestamp",
            4,
            SEEN,
            undeleted,
            Ask(QuestionBeforeAppend::MatchesStoredBatch { base_offset: 7, last_offset: 7 }),
        ),
        ("same records", 4, SEEN, compared(StoredBatchMatch::Same), DUPLICATE),
        ("other records", 4, SEEN, compared(StoredBatchMatch::Different), Append),
        ("records gone", 4, SEEN, compared(StoredBatchMatch::Gone), Append),
        ("open transaction", 0, SEEN, open, Refuse(UncertainSequence)),
        ("later gap", 9, instead_of_5(9), resumed, Refuse(OutOfOrderSequence)),
        ("later retry", 0, SEEN, resumed, DUPLICATE),
    ]);
}
