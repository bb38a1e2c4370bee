//! Tests of deleting records and topics on all replicas.

use kafka_client::requests;
use kafka_protocol::ResponseError::RequestTimedOut;
use records::batch::{BatchBuilder, NewRecord};
use storage::disk::{DiskErrorReason, Fault, FaultOn};

use crate::script::{ALL, Cluster};
use crate::world::{Crash, MS};

/// Broker 1 leads a partition with four batches of five records, which brokers 2 and 3 follow.
fn with_twenty_records(seed: u64, brokers: usize) -> Cluster {
    let mut cluster = Cluster::ready(seed, &vec![1; brokers]);
    cluster.create_topic(1, &[1, 2, 3], &[("min.insync.replicas", "2")]);
    (0..4).for_each(|_| cluster.produce_batch(1, 0, 5));
    cluster.until_equal(0);
    cluster
}

fn delete_topic(cluster: &mut Cluster, via: i32) {
    let id = cluster.image().topics().next().expect("it was created").id;
    let request = requests::delete_topic_by_id(id.0).with_timeout_ms(30_000);
    assert_eq!(cluster.ask(via, request, 6).responses[0].error_code, 0);
}

/// Batches are sent whole, so the follower's log begins before the leader's log start.
#[test]
fn a_follower_starts_at_the_batch_that_contains_the_log_start() {
    // A log keeps its last 4 MiB in memory.
    for large_records in [0, 6] {
        let mut cluster = Cluster::ready(1, &[1, 1, 1]);
        cluster.create_topic(1, &[1, 2, 3], &[]);
        cluster.crash(3, Crash::Kill);
        (0..4).for_each(|_| cluster.produce_batch(1, 0, 5));
        (0..large_records).for_each(|_| _ = cluster.produce(1, 0, &vec![7; 900_000], ALL).expect("two are there"));
        assert_eq!(cluster.delete_records(1, 0, 7), Ok(7));
        cluster.start(3);
        cluster.until_equal(0);
        assert_eq!(cluster.offsets(3, 0), Some([7, 20 + large_records, 20 + large_records]));
        cluster.produce_batch(1, 0, 3);
        cluster.until_equal(0);
    }
}

#[test]
fn a_second_follower_starts_after_compaction_has_removed_the_batch_where_the_first_started() {
    let mut cluster = Cluster::ready_with(1, &[1; 5], |broker| broker.settings.push(("log.cleaner.backoff.ms", "100")));
    let configs = [
        ("cleanup.policy", "compact,delete"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "1000000"),
        ("min.insync.replicas", "1"),
    ];
    cluster.create_topic(1, &[1, 4, 5], &configs);
    [4, 5].into_iter().for_each(|follower| cluster.crash(follower, Crash::Kill));
    cluster.until("they have left", |it| it.isr(0) == [1]);
    let write = |cluster: &mut Cluster, keys: &[u8]| {
        let (value, empty) = (vec![7; 900_000 / keys.len()], BatchBuilder::new(cluster.world.latest_wall_ms()));
        let batch =
            keys.chunks(1).fold(empty, |it, key| it.with(NewRecord { key: Some(key), ..NewRecord::value(&value) }));
        let written = cluster.begin_batch(1, 0, batch, ALL);
        cluster.finish(written).expect("it is written");
    };
    // The first batch leaves the memory.
    b"abcdefghijklmn".chunks(2).for_each(|keys| write(&mut cluster, keys));
    assert_eq!(cluster.delete_records(1, 0, 1), Ok(1));
    cluster.start(4);
    cluster.until("broker 4 is in sync", |it| it.isr(0).contains(&4));
    b"abyz".chunks(2).for_each(|keys| write(&mut cluster, keys));
    cluster.until("the first batch is gone", |it| {
        it.pass(500 * MS);
        it.list_offset(1, 0) == Ok(2)
    });
    cluster.start(5);
    cluster.until("broker 5 is in sync", |it| it.isr(0).contains(&5));
}

#[test]
fn a_deletion_is_answered_once_every_replica_in_sync_has_done_it() {
    let mut cluster = with_twenty_records(3, 3);
    assert_eq!(cluster.delete_records(1, 0, 7), Ok(7));
    assert_eq!([2, 3].map(|follower| cluster.offsets(follower, 0)), [Some([7, 20, 20]); 2]);
    cluster.crash(3, Crash::Power);
    assert_eq!(cluster.delete_records(1, 0, 12), Err(RequestTimedOut));
    assert_eq!(cluster.offsets(1, 0), Some([12, 20, 20]), "it is deleted where that is possible");
}

/// Broker 2 may be elected while broker 1 is down, and still has the records.
#[test]
fn a_deletion_is_not_answered_while_too_few_replicas_are_in_sync() {
    let mut cluster = with_twenty_records(5, 5);
    for broker in [3, 2] {
        cluster.crash(broker, Crash::Kill);
        cluster.until("it has left", |it| !it.isr(0).contains(&broker));
    }
    assert_eq!(cluster.delete_records(1, 0, 7), Err(RequestTimedOut));
    cluster.start(2);
    cluster.until("broker 2 is in sync", |it| it.isr(0) == [1, 2]);
    assert_eq!(cluster.delete_records(1, 0, 7), Ok(7));
}

/// Broker 3 has every record at once, but cannot store its new log start.
#[test]
fn a_replica_joins_the_isr_only_with_the_deletions_that_it_has_missed() {
    let mut cluster = with_twenty_records(6, 3);
    cluster.crash(3, Crash::Kill);
    cluster.until("it has left", |it| it.isr(0) == [1, 2]);
    assert_eq!(cluster.delete_records(1, 0, 7), Ok(7));
    cluster.disk(3).fail(Fault::every(FaultOn::Write, "checkpoints/").with(DiskErrorReason::NoSpace));
    cluster.start(3);
    cluster.until("it follows", |it| it.offsets(3, 0) == Some([7, 20, 20]));
    cluster.pass(1_000 * MS);
    assert_eq!(cluster.isr(0), [1, 2]);
    cluster.disk(3).heal();
    cluster.until("it is in sync", |it| it.isr(0) == [1, 2, 3]);
}

#[test]
fn a_full_directory_delays_no_deletion_in_another() {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.settings.push(("log.dirs", "/data,/more")));
    cluster.pass(1_000 * MS);
    cluster.create_topic(2, &[1, 2, 3], &[]);
    (0..2).for_each(|partition| cluster.produce_batch(1, partition, 5));
    cluster.disk(3).fail(Fault::every(FaultOn::Write, "/data/checkpoints/").with(DiskErrorReason::NoSpace));
    assert_eq!([0, 1].map(|partition| cluster.delete_records(1, partition, 2)), [Err(RequestTimedOut), Ok(2)]);
}

/// The follower's log has no records, but has had leader epochs.
#[test]
fn a_follower_whose_records_are_all_deleted_comes_back_in_sync() {
    let mut cluster = with_twenty_records(4, 3);
    assert_eq!(cluster.delete_records(1, 0, 20), Ok(20));
    cluster.crash(3, Crash::Kill);
    cluster.start(3);
    cluster.until_equal(0);
    cluster.produce_batch(1, 0, 5);
    cluster.until_equal(0);
}

/// The broker may have looked through its directories by then, while its shards do not follow the metadata yet.
#[test]
fn a_topic_that_is_deleted_while_a_broker_starts_leaves_its_directory_to_its_successor() {
    let mut cluster = Cluster::ready_with(1, &[1, 1, 1], |broker| broker.settings.push(("delete.topic.undo.ms", "0")));
    let [controller, other, restarted] = cluster.controller_and_others();
    for delay_ms in 0..8 {
        cluster.create_topic(1, &[controller, other, restarted], &[]);
        cluster.produce_batch(controller, 0, 1);
        cluster.until_equal(0);
        let registration = |it: &Cluster| it.image().brokers()[&model::BrokerId(restarted)].epoch;
        let earlier = registration(&cluster);
        cluster.crash(restarted, Crash::Kill);
        cluster.start(restarted);
        cluster.until("it registers", |it| registration(it) != earlier);
        cluster.pass(delay_ms * MS);
        delete_topic(&mut cluster, controller);
        cluster.until_ready(&[restarted]);
    }
}

#[test]
fn a_failed_log_no_longer_counts_as_offline_once_its_topic_is_gone() {
    let mut cluster = Cluster::ready_with(1, &[1], |broker| broker.settings.push(("delete.topic.undo.ms", "0")));
    cluster.create_topic(1, &[1], &[]);
    cluster.produce_batch(1, 0, 1);
    cluster.disk(1).fail(Fault::next(FaultOn::Write, "topic-0/"));
    cluster.until("the log fails", |it| it.produce(1, 0, &[7; 300], ALL).is_err());
    let offline = |it: &Cluster| it.metrics(1).expect("it runs").shards[0].logs_offline.get();
    assert_eq!(offline(&cluster), 1);
    delete_topic(&mut cluster, 1);
    cluster.until("it is forgotten", |it| offline(it) == 0);
}
