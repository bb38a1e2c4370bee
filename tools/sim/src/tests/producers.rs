//! Tests of idempotent producers whose batches are in flight while their partition gets a new leader.

use std::time::Duration;

use kafka_client::requests::{self, text};
use kafka_protocol::ResponseError::{
    CorruptMessage, NotLeaderOrFollower, OutOfOrderSequenceNumber, TransactionAbortable,
};
use model::ProducerId;
use model::transaction::Producer;
use records::batch::{BatchBuilder, NewRecord};

use crate::client::rpc;
use crate::script::{ALL, Cluster, TOPIC};
use crate::world::{Crash, SECOND};

const KNOWN: i64 = 1;
const UNKNOWN: i64 = 2;

/// Broker 2 has just taken over a log with the sequence number 0 of the producer [`KNOWN`].
fn with_a_new_leader() -> Cluster {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    assert_eq!(cluster.produce_in_sequence(1, KNOWN, 0), Ok(0));
    cluster.elect(0, 2);
    cluster
}

#[test]
fn batches_that_overtake_an_earlier_one_are_sent_back_for_a_retry() {
    let mut cluster = with_a_new_leader();
    for (producer, first, offset) in [(KNOWN, 1, 1), (UNKNOWN, 0, 4)] {
        // The time since the election does not matter.
        cluster.pass(59 * SECOND);
        let answers = [1, 2, 0, 1, 2].map(|nth| cluster.produce_in_sequence(2, producer, first + nth));
        assert_eq!(
            answers,
            [Err(NotLeaderOrFollower), Err(NotLeaderOrFollower), Ok(offset), Ok(offset + 1), Ok(offset + 2)]
        );
    }
}

#[test]
fn a_batch_behind_one_that_its_connection_has_refused_is_sent_back_again() {
    let mut cluster = Cluster::ready(1, &[1]);
    cluster.create_topic(1, &[1], &[]);
    let answers = cluster.run(async |console| {
        let (mut wire, mut answers) = (console.connect(1).await.expect("it listens"), Vec::new());
        for sequence in [0, 1, 0, 1, 1] {
            let batch = BatchBuilder::new(0).producer(ProducerId(UNKNOWN), 0, sequence).with(NewRecord::value(b"late"));
            let mut batch = batch.build();
            *batch.last_mut().expect("it has bytes") ^= u8::from(sequence == 0);
            let response = wire.ask(&rpc::produce(TOPIC, 0, batch, ALL), rpc::PRODUCE_VERSION).await;
            answers.push(rpc::produced(response.expect("it answers")).expect("it has one").error_code);
            console.rt.sleep(Duration::from_secs(11)).await;
        }
        answers
    });
    let (refused, sent_back) = (CorruptMessage.code(), NotLeaderOrFollower.code());
    assert_eq!(answers, [refused, sent_back, refused, sent_back, 0]);
}

#[test]
fn a_leader_that_returns_waits_anew_for_an_earlier_batch() {
    let mut cluster = with_a_new_leader();
    assert_eq!(cluster.produce_in_sequence(2, UNKNOWN, 1), Err(NotLeaderOrFollower));
    cluster.elect(0, 1);
    cluster.elect(0, 2);
    let answers = [1, 0, 1].map(|sequence| cluster.produce_in_sequence(2, UNKNOWN, sequence));
    assert_eq!(answers, [Err(NotLeaderOrFollower), Ok(1), Ok(2)]);
}

#[test]
fn the_wait_for_a_gap_begins_anew_however_late_a_part_of_it_is_filled() {
    let mut cluster = with_a_new_leader();
    assert_eq!(cluster.produce_in_sequence(2, KNOWN, 3), Err(NotLeaderOrFollower));
    cluster.pass(11 * SECOND);
    let answers = [1, 3, 2, 3].map(|sequence| cluster.produce_in_sequence(2, KNOWN, sequence));
    assert_eq!(answers, [Ok(1), Err(NotLeaderOrFollower), Ok(2), Ok(3)]);
}

#[test]
fn a_gap_that_the_first_retry_does_not_fill_is_real() {
    let mut cluster = with_a_new_leader();
    let mut twice = |producer| [7, 7].map(|sequence| cluster.produce_in_sequence(2, producer, sequence));
    assert_eq!(twice(KNOWN), [Err(NotLeaderOrFollower), Err(OutOfOrderSequenceNumber)]);
    assert_eq!(twice(UNKNOWN), [Err(NotLeaderOrFollower), Ok(1)], "the log may have forgotten this producer");
}

#[test]
fn a_new_replica_recognises_the_retries_of_batches_that_were_deleted_before_it_began() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1], &[]);
    let send = |cluster: &mut Cluster, broker| [0, 1, 2].map(|nth| cluster.produce_in_sequence(broker, KNOWN, nth));
    let answers = send(&mut cluster, 1);
    for (from, to, deleted_end) in [(1, 2, 2), (2, 3, 3)] {
        assert_eq!(cluster.delete_records(from, 0, deleted_end), Ok(deleted_end));
        cluster.move_to(to);
        assert_eq!(send(&mut cluster, to), answers);
    }
    cluster.pass(10 * SECOND);
    cluster.crash(3, Crash::Kill);
    cluster.start(3);
    cluster.until("it leads again", |it| it.produce_in_sequence(3, KNOWN, 2).is_ok());
    assert_eq!(send(&mut cluster, 3), answers);
    assert_eq!(cluster.produce_in_sequence(3, KNOWN, 3), Ok(3));
}

#[test]
fn a_producer_goes_on_although_a_new_replica_has_lost_what_it_has_inherited() {
    let mut cluster = Cluster::ready(1, &[1, 1, 1]);
    cluster.create_topic(1, &[1], &[]);
    assert_eq!([0, 1, 2].map(|nth| cluster.produce_in_sequence(1, KNOWN, nth)), [Ok(0), Ok(1), Ok(2)]);
    assert_eq!(cluster.delete_records(1, 0, 2), Ok(2));
    cluster.move_to(2);
    cluster.until("no other replica is left", |it| it.isr(0) == [2]);
    cluster.crash(2, Crash::Kill);
    let files = cluster.disk(2).durable_files_trimmed("/data".as_ref()).into_keys();
    for snapshot in files.filter(|path| path.extension().is_some_and(|it| it == "snapshot")) {
        cluster.disk(2).set_file_bytes(&snapshot, b"damaged");
    }
    cluster.start(2);
    cluster.until("it leads again", |it| it.produce_in_sequence(2, KNOWN, 2).is_ok());
    assert_eq!([0, 1, 2, 3].map(|nth| cluster.produce_in_sequence(2, KNOWN, nth)), [Ok(3), Ok(4), Ok(5), Ok(6)]);
}

#[test]
fn a_transaction_can_be_aborted_if_a_new_replica_has_no_memory_for_its_deleted_batches() {
    const ID: &str = "id";
    // The retry of a deleted batch in version 1, and the batch after the deleted ones in version 2.
    for (version, deleted_end, sequence) in [(11, 1, 0), (12, 2, 2)] {
        let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.producer_bytes_max = Some(0));
        cluster.create_topic(1, &[1], &[]);
        let mut producer = Producer { id: ProducerId(-1), epoch: -1 };
        cluster.until("the producer has an id", |it| {
            let found = it.ask(1, requests::find_transaction_coordinator(ID), 3);
            let answer = it.ask(found.node_id.0.max(1), requests::init_transactional_producer(ID, 60_000), 4);
            producer = Producer { id: ProducerId(answer.producer_id.0), epoch: answer.producer_epoch };
            answer.error_code == 0
        });
        let send = |cluster: &mut Cluster, broker, sequence, version| {
            let batch = BatchBuilder::new(-1).in_transaction(producer).producer(producer.id, producer.epoch, sequence);
            let request = rpc::produce(TOPIC, 0, batch.with(NewRecord::value(b"record")).build(), ALL);
            let answer = cluster.ask(broker, request.with_transactional_id(Some(text(ID).into())), version);
            answer.responses[0].partition_responses[0].error_code
        };
        assert_eq!([0, 1].map(|nth| send(&mut cluster, 1, nth, 12)), [0, 0]);
        assert_eq!(cluster.delete_records(1, 0, deleted_end), Ok(deleted_end));
        cluster.move_to(2);
        let mut code = 0;
        cluster.until("it stops asking for retries", |it| {
            code = send(it, 2, sequence, version);
            code != NotLeaderOrFollower.code()
        });
        assert_eq!(code, TransactionAbortable.code());
    }
}
