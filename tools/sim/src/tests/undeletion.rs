//! Tests of producers and groups that keep running while their topic is deleted and undeleted.

use kafka_client::requests::{self, text};
use kafka_protocol::ResponseError::TransactionAbortable;
use model::{ProducerId, TopicId};
use records::batch::{BatchBuilder, NewRecord};

use super::transactions::init_producer;
use crate::client::rpc;
use crate::script::{ALL, Cluster, TOPIC};
use crate::world::{Crash, SECOND};

fn alone(settings: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::ready_with(1, &[1], |broker| broker.settings.extend(settings));
    cluster.create_topic(1, &[1], &[]);
    cluster
}

pub(super) fn delete(cluster: &mut Cluster) -> TopicId {
    let id = cluster.image().topic_by_name(TOPIC).expect("it is listed").id;
    let request = requests::delete_topic(TOPIC).with_timeout_ms(30_000);
    assert_eq!(cluster.ask(1, request, 5).responses[0].error_code, 0);
    id
}

pub(super) fn undelete(cluster: &mut Cluster, id: TopicId) {
    assert_eq!(cluster.ask(1, rpc::undelete(id, TOPIC), 7).topics[0].error_code, 0);
    cluster.until_led(1, 0);
}

#[test]
fn a_producer_that_begins_again_at_0_loses_no_record_and_a_retry_adds_none() {
    // In the last case, another topic has taken the sequence number 0.
    for (count, first, timestamp_ms) in [(1, 0, 1), (3, 0, 1), (9, 0, 1), (3, 1, 2)] {
        let mut cluster = alone(&[]);
        let begun_ms = cluster.world.latest_wall_ms();
        let send = |cluster: &mut Cluster, sequence, later_ms: i64| {
            let batch = BatchBuilder::new(begun_ms + later_ms).producer(ProducerId(1), 0, sequence);
            let pending = cluster.begin_batch(1, 0, batch.with(NewRecord::value(b"record")), ALL);
            cluster.finish(pending).map(|offset| offset - i64::from(count))
        };
        (0..count).for_each(|sequence| _ = send(&mut cluster, sequence, 1).expect("it is in order"));
        let id = delete(&mut cluster);
        undelete(&mut cluster, id);
        if count > 1 {
            assert_eq!(send(&mut cluster, count - 1, 1), Ok(-1));
        }
        if first > 0 {
            assert_eq!(
                send(&mut cluster, first, timestamp_ms),
                Err(kafka_protocol::ResponseError::NotLeaderOrFollower)
            );
        }
        assert_eq!([0, 0, 1, 2].map(|nth| send(&mut cluster, first + nth, timestamp_ms)), [0, 0, 1, 2].map(Ok));
    }
}

/// Sends records with consecutive sequence numbers and equal timestamps, and returns their offsets.
fn send_from(cluster: &mut Cluster, first: i32, values: &[&str]) -> Vec<i64> {
    let send = |(sequence, value): (i32, &&str)| {
        let batch = BatchBuilder::new(-1).producer(ProducerId(1), 0, sequence).with(NewRecord::value(value.as_bytes()));
        let mut offset = None;
        cluster.until("the batch is acknowledged", |it| {
            let pending = it.begin_batch(1, 0, batch.clone(), ALL);
            offset = it.finish(pending).ok();
            offset.is_some()
        });
        offset
    };
    (first..).zip(values).filter_map(send).collect()
}

#[test]
fn new_records_with_old_sequence_numbers_are_stored_and_a_retry_is_not() {
    for (timestamps, value, is_trimmed) in
        [("LogAppendTime", "new", false), ("CreateTime", "n", false), ("LogAppendTime", "new", true)]
    {
        let mut cluster = Cluster::ready(1, &[2]);
        cluster.create_topic(1, &[1], &[("message.timestamp.type", timestamps)]);
        assert_eq!(send_from(&mut cluster, 0, &["old"; 3]), [0, 1, 2]);
        let id = delete(&mut cluster);
        cluster.create_topic(1, &[1], &[]);
        delete(&mut cluster);
        undelete(&mut cluster, id);
        assert_eq!(send_from(&mut cluster, 1, &["old"; 2]), [1, 2]);
        cluster.crash(1, Crash::Power);
        cluster.start(1);
        cluster.until_led(1, 0);
        assert_eq!(send_from(&mut cluster, 1, &["old"; 2]), [1, 2], "compared with the disk");
        if is_trimmed {
            assert_eq!(cluster.delete_records(1, 0, 3), Ok(3));
        }
        assert_eq!(send_from(&mut cluster, 1, &[value; 3]), [3, 4, 5]);
        assert_eq!(send_from(&mut cluster, 1, &[value; 3]), [3, 4, 5]);
    }
}

#[test]
fn retries_of_later_batches_are_recognised_although_those_are_deleted() {
    let mut cluster = alone(&[]);
    send_from(&mut cluster, 0, &["old"; 3]);
    let id = delete(&mut cluster);
    undelete(&mut cluster, id);
    assert_eq!(send_from(&mut cluster, 3, &["new"; 3]), [3, 4, 5]);
    assert_eq!(cluster.delete_records(1, 0, 5), Ok(5));
    cluster.pass(10 * SECOND);
    assert_eq!(send_from(&mut cluster, 4, &["new"; 2]), [4, 5]);
}

fn send_once(cluster: &mut Cluster, sequence: i32, value: &str) -> Option<i64> {
    let batch = BatchBuilder::new(-1).producer(ProducerId(1), 0, sequence).with(NewRecord::value(value.as_bytes()));
    let pending = cluster.begin_batch(1, 0, batch, ALL);
    cluster.finish(pending).ok()
}

#[test]
fn batches_that_overtake_a_new_batch_0_are_stored_behind_it() {
    for start_offset in [0, 3] {
        let mut cluster = alone(&[]);
        send_from(&mut cluster, 0, &["old"; 3]);
        assert_eq!(cluster.delete_records(1, 0, start_offset), Ok(start_offset));
        let id = delete(&mut cluster);
        undelete(&mut cluster, id);
        assert_eq!([1, 2, 3].map(|sequence| send_once(&mut cluster, sequence, "new")), [None; 3]);
        assert_eq!(send_from(&mut cluster, 0, &["new"; 4]), [3, 4, 5, 6]);
    }
}

#[test]
fn the_first_new_batch_after_an_undeletion_costs_one_retry() {
    let mut cluster = alone(&[]);
    send_from(&mut cluster, 0, &["old"; 3]);
    let id = delete(&mut cluster);
    undelete(&mut cluster, id);
    assert_eq!(send_once(&mut cluster, 2, "refused"), None);
    assert_eq!(send_once(&mut cluster, 2, "old"), Some(2));
    assert_eq!([3, 3, 4].map(|sequence| send_once(&mut cluster, sequence, "new")), [None, Some(3), Some(4)]);
}

/// No coordinator would ever end that transaction.
#[test]
fn a_batch_that_may_leave_a_gap_begins_no_transaction_by_itself() {
    let mut cluster = alone(&[]);
    let producer = init_producer(&mut cluster, "id", 60_000).0;
    let begun = cluster.begin_transaction(1, "id", producer);
    assert_eq!(cluster.finish(begun), Ok(0));
    let abort = requests::end_txn("id", producer.id.0, producer.epoch, false);
    assert_eq!(cluster.ask(1, abort, 3).error_code, 0);
    cluster.until("the marker is written", |it| it.offsets(1, 0) == Some([0, 2, 2]));
    let id = delete(&mut cluster);
    undelete(&mut cluster, id);
    let batch = BatchBuilder::new(-1).in_transaction(producer).producer(producer.id, producer.epoch, 7);
    let request = rpc::produce(TOPIC, 0, batch.with(NewRecord::value(b"late")).build(), ALL);
    let answer = cluster.ask(1, request.with_transactional_id(Some(text("id").into())), 11);
    assert_eq!(answer.responses[0].partition_responses[0].error_code, TransactionAbortable.code());
}

#[test]
fn offsets_are_parked_however_low_the_limit_for_batches_is() {
    // This is enough for a commit, but not for the two records that move it.
    let mut cluster = alone(&[("message.max.bytes", "160")]);
    let commit = |cluster: &mut Cluster, offset| {
        let request = requests::commit_offsets("g", TOPIC, [(0, offset)]);
        cluster.until("the offset is committed", |it| {
            it.ask(1, requests::find_group_coordinator("g"), 3);
            it.ask(1, request.clone(), 8).topics[0].partitions[0].error_code == 0
        });
    };
    commit(&mut cluster, 7);
    let id = delete(&mut cluster);
    cluster.create_topic(1, &[1], &[]);
    commit(&mut cluster, 1);
    delete(&mut cluster);
    undelete(&mut cluster, id);
    let fetched = cluster.ask(1, requests::fetch_all_offsets("g"), 7);
    assert_eq!(Vec::from_iter(fetched.topics.iter().map(|it| it.partitions[0].committed_offset)), [7]);
}
