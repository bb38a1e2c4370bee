//! Tests of brokers whose disks are full, or at their limits.

use std::path::Path;

use kafka_client::requests::{self, topic_name};
use kafka_protocol::messages::DeleteTopicsRequest;
use storage::disk::{DiskErrorReason, Fault, FaultOn};

use crate::client::rpc::create_on;
use crate::script::{ALL, Cluster, LEADER, TOPIC};
use crate::world::{Crash, SECOND};

fn delete_topic(cluster: &mut Cluster, via: i32) {
    let request = requests::delete_topic(TOPIC).with_timeout_ms(30_000);
    assert_eq!(cluster.ask(via, request, 5).responses[0].error_code, 0);
}

fn until_removed(cluster: &mut Cluster, broker: i32) {
    cluster.until("the files are gone", |it| {
        it.pass(SECOND);
        it.disk(broker).durable_files(Path::new("/data/partitions")).is_empty()
    });
}

fn alone_with_records() -> Cluster {
    let mut cluster = Cluster::ready(0, &[2]);
    cluster.create_topic(1, &[1], &[]);
    cluster.produce_batch(1, 0, 5);
    cluster
}

/// Broker 1 restarts without any space, and follows broker 2 in a new leader epoch.
fn with_full_follower(must_truncate: bool) -> Cluster {
    let mut cluster = Cluster::ready(0, &[1, 1, 1]);
    cluster.create_topic(1, &[1, 2, 3], &[]);
    cluster.produce_batch(1, 0, 1);
    if must_truncate {
        [2, 3].into_iter().for_each(|other| cluster.cut(1, other));
        assert_eq!(cluster.produce(1, 0, b"uncommitted", LEADER), Ok(1));
        cluster.until("it is flushed", |it| it.log(1, 0).records.len() == 2);
    }
    cluster.crash(1, Crash::Power);
    cluster.until_led(2, 0);
    cluster.heal();
    assert_eq!(cluster.produce(2, 0, b"committed", ALL), Ok(1));
    cluster.disk(1).set_capacity_bytes(Some(0));
    cluster.start(1);
    cluster.until("it has opened its log", |it| it.offsets(1, 0).is_some());
    cluster
}

#[test]
fn neither_a_truncation_nor_a_new_leader_epoch_holds_up_a_deletion() {
    for must_truncate in [false, true] {
        let mut cluster = with_full_follower(must_truncate);
        delete_topic(&mut cluster, 2);
        until_removed(&mut cluster, 1);
    }
}

#[test]
fn a_follower_acknowledges_nothing_until_it_has_space_for_what_it_owes() {
    for must_truncate in [false, true] {
        let mut cluster = with_full_follower(must_truncate);
        cluster.elect(0, 3);
        cluster.produce_batch(3, 0, 1);
        cluster.pass(3 * SECOND);
        let changes = cluster.isr_changes().remove(0);
        assert!(changes.iter().skip_while(|isr| isr.contains(&1)).all(|isr| !isr.contains(&1)), "{changes:?}");
        cluster.disk(1).set_capacity_bytes(None);
        cluster.until_equal(0);
    }
}

#[test]
fn a_broker_that_starts_on_a_full_disk_serves_and_trims_its_records() {
    let mut cluster = alone_with_records();
    for _ in 0..3 {
        cluster.crash(1, Crash::Power);
        cluster.disk(1).set_capacity_bytes(Some(cluster.disk(1).used_bytes()));
        cluster.start(1);
        cluster.until_ready(&[1]);
        cluster.until_led(1, 0);
        assert_eq!(cluster.read(1, 0).map(|values| values.len()), Ok(5));
    }
    assert_eq!(cluster.delete_records(1, 0, 5), Ok(5));
}

#[test]
fn a_deleted_topic_is_purged_early_only_when_that_helps_and_needs_no_space_for_it() {
    let mut cluster = alone_with_records();
    cluster.disk(1).set_file_bytes(Path::new("/data/other"), &vec![1; 160 << 20]);
    cluster.disk(1).set_capacity_bytes(Some(cluster.disk(1).used_bytes() + (16 << 20)));
    delete_topic(&mut cluster, 1);
    cluster.pass(3 * SECOND);
    assert_eq!(cluster.image().hidden_topics().count(), 1);
    cluster.disk(1).set_capacity_bytes(Some(0));
    // The broker reads the topic's id, and then renames the directory.
    cluster.disk(1).fail(Fault::next(FaultOn::Name, "topic-0").after(1).with(DiskErrorReason::NoSpace));
    until_removed(&mut cluster, 1);
}

#[test]
fn a_small_deleted_topic_stays_although_no_shard_knows_its_size() {
    let mut cluster = alone_with_records();
    delete_topic(&mut cluster, 1);
    cluster.crash(1, Crash::Kill);
    cluster.disk(1).set_file_bytes(Path::new("/data/other"), &vec![1; 320 << 20]);
    cluster.disk(1).set_capacity_bytes(Some(cluster.disk(1).used_bytes() + (32 << 20)));
    cluster.disk(1).fail(Fault::every(FaultOn::Read, "topic-0/0"));
    cluster.start(1);
    cluster.until("its log is offline", |it| {
        it.metrics(1).is_some_and(|it| it.shards.iter().any(|it| it.logs_offline.get() == 1))
    });
    cluster.pass(5 * SECOND);
    assert_eq!(cluster.image().hidden_topics().count(), 1);
}

#[test]
fn a_directory_that_cannot_be_listed_does_not_stop_the_early_purge_of_other_topics() {
    let mut cluster = alone_with_records();
    assert_eq!(cluster.produce(1, 0, &vec![b'.'; 500_000], ALL), Ok(5));
    assert_eq!(cluster.ask(1, create_on("unlisted", 1, &[1], &[]).with_timeout_ms(30_000), 4).topics[0].error_code, 0);
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(TOPIC), topic_name("unlisted")]);
    cluster.ask(1, request.with_timeout_ms(30_000), 5);
    cluster.crash(1, Crash::Kill);
    cluster.disk(1).set_file_bytes(Path::new("/data/partitions/unlisted-0/file"), b"1");
    cluster.disk(1).fail(Fault::every(FaultOn::Read, "unlisted-0"));
    cluster.start(1);
    cluster.until("its log is offline", |it| {
        it.metrics(1).is_some_and(|it| it.shards.iter().any(|it| it.logs_offline.get() == 1))
    });
    cluster.disk(1).set_file_bytes(Path::new("/data/other"), &vec![1; 160 << 20]);
    cluster.disk(1).set_capacity_bytes(Some(cluster.disk(1).used_bytes() + (16 << 20)));
    cluster.until("only the topic of unknown size is left", |it| {
        it.image().hidden_topics().map(|topic| &*topic.name).eq(["unlisted"])
    });
}

#[test]
fn a_directory_whose_creation_lacked_space_goes_with_its_topic() {
    let mut cluster = Cluster::ready(0, &[1]);
    cluster.create_topic(1, &[1], &[]);
    cluster.disk(1).set_capacity_bytes(Some(0));
    let _unanswered = cluster.begin_produce(1, 0, &[b"first"], ALL);
    cluster.pass(3 * SECOND);
    cluster.crash(1, Crash::Kill);
    cluster.start(1);
    cluster.pass(3 * SECOND);
    cluster.disk(1).set_capacity_bytes(None);
    cluster.until("it takes records", |it| it.produce(1, 0, b"second", ALL).is_ok());
    cluster.pass(10 * SECOND);
    cluster.disk(1).set_capacity_bytes(Some(0));
    delete_topic(&mut cluster, 1);
    until_removed(&mut cluster, 1);
}
