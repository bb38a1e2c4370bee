//! Tests that the checkers of transactions notice each kind of breach, and allow what the protocol allows.

use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use model::LeaderEpoch;
use records::batch::{BatchBuilder, NewRecord};

use super::filter::Filter;
use super::stored::Scan;
use super::*;
use crate::mix::{Constraints, Mix};

const PRODUCER: Producer = Producer { id: ProducerId(7), epoch: 3 };

fn topic() -> Rc<Topic> {
    Topic::new(&Mix::draw(1, &Constraints::default()).payments)
}

/// A transaction with one acknowledged record in partition 0, whose sequence number is its offset.
fn written(topic: &Topic, offset: i32, inputs: Range<i64>) -> Number {
    let ledger = &mut *topic.ledger.borrow_mut();
    let (number, id) =
        (ledger.begin(PRODUCER, inputs), BatchId { partition: 0, producer: PRODUCER, base_sequence: offset });
    ledger.on_batch_sent(number, id, vec![Record::parse("a")]).unwrap();
    ledger.on_placed(topic, id, offset.into()).unwrap()
}

fn witnessed(topic: &Topic, number: Number, outcome: Outcome) -> Option<Checker> {
    topic.ledger.borrow_mut().on_outcome(topic, number, outcome, format_args!("a test")).err().map(|it| it.checker)
}

fn committed(topic: &Topic, number: Number) -> Option<Checker> {
    topic.ledger.borrow_mut().on_commit_sent(topic, number);
    witnessed(topic, number, Outcome::Commit)
}

/// One batch of [`PRODUCER`] for each letter: `d`ata, `a`bort or `c`ommit.
fn log(letters: &str) -> impl Iterator<Item = (BatchHeader, Vec<(i64, Record)>)> {
    (0..).zip(letters.chars()).map(|(offset, letter): (i32, char)| {
        let key = [0, 0, 0, u8::from(letter == 'c')];
        let batch =
            BatchBuilder::new(0).at(offset.into(), LeaderEpoch(0)).producer(PRODUCER.id, PRODUCER.epoch, offset);
        let batch = batch.attributes(if letter == 'd' { 0x10 } else { 0x30 });
        let batch = Bytes::from(batch.with(NewRecord { key: Some(&key), ..NewRecord::value(b"a") }).build());
        let header = BatchHeader::parse(&batch).unwrap();
        (header, Record::all_of(&header, batch).unwrap())
    })
}

#[test]
fn an_unknown_outcome_may_be_either_but_only_one() {
    let topic = topic();
    let [first, second] = [0, 1].map(|offset| written(&topic, offset, 0..0));
    assert_eq!(witnessed(&topic, first, Outcome::Commit), Some(Checker::AbortedReads));
    assert_eq!(committed(&topic, first), None);
    assert_eq!(witnessed(&topic, first, Outcome::Abort), Some(Checker::WholeTransactions));
    topic.ledger.borrow_mut().on_commit_sent(&topic, second);
    assert_eq!(witnessed(&topic, second, Outcome::Abort), None);
    assert_eq!(topic.history(0).borrow().told_end(), 1, "only committed records must be kept");
}

#[test]
fn a_commit_that_is_sent_after_a_newer_epoch_must_fail() {
    let topic = topic();
    let [early, late] = [0, 1].map(|offset| written(&topic, offset, 0..0));
    topic.ledger.borrow_mut().on_commit_sent(&topic, early);
    topic.ledger.borrow_mut().on_epoch(Producer { epoch: 4, ..PRODUCER });
    assert_eq!(witnessed(&topic, early, Outcome::Commit), None);
    assert_eq!(committed(&topic, late), Some(Checker::Fencing));
}

#[test]
fn an_input_that_is_copied_twice_is_detected() {
    let topic = topic();
    assert_eq!(committed(&topic, written(&topic, 0, 0..2)), None);
    assert_eq!(committed(&topic, written(&topic, 1, 2..5)), None);
    assert!(topic.ledger.borrow().check_last_offset(5).is_ok());
    assert!(topic.ledger.borrow().check_last_offset(2).is_err());
    assert_eq!(committed(&topic, written(&topic, 2, 2..3)), Some(Checker::ExactlyOnce));
}

#[test]
fn a_consumer_drops_batches_from_the_listed_offset_to_the_abort_marker() {
    let listed = [AbortedTransaction::default().with_producer_id(PRODUCER.id.0.into()).with_first_offset(2)];
    let mut filter = Filter::new(Some(&listed));
    let admitted = log("dcddadc").filter(|(header, records)| filter.admits(header, records));
    assert_eq!(admitted.map(|(header, _)| header.base_offset).collect::<Vec<_>>(), [0, 5]);
}

#[test]
fn a_replica_that_lacks_a_marker_is_detected() {
    let topic = topic();
    assert_eq!(committed(&topic, written(&topic, 0, 0..0)), None);
    written(&topic, 1, 0..0);
    let mut scan = Scan::default();
    log("ddad").for_each(|(header, records)| scan.add(&header, &records));
    assert_eq!([0, 1, 2, 3].map(|offset| scan.is_aborted(offset)), [true, true, false, false]);
    assert!(scan.check_ended(0).is_err() && scan.check_ended(4).is_ok());
    assert!(scan.check_outcomes(&topic, 0, "here").is_ok(), "the marker may be truncated yet");
    topic.ledger.borrow_mut().on_high_watermark(0, 3);
    assert_eq!(scan.check_outcomes(&topic, 0, "here").unwrap_err().checker, Checker::CommittedView);
}
