//! Tests of deleting topics while their logs are busy, and of deleting records on all replicas.

use std::time::Duration;

use model::{PartitionId, TopicId};
use storage::data_dir::partitions::SetAside;
use uuid::Uuid;

use super::cluster::Cluster;
use super::rig::{Rig, id};
use crate::message::DeleteRecordsError;

#[test]
fn pending_work_of_a_deleted_log_never_affects_a_new_topic_of_that_name() {
    for seed in 0..200 {
        let rig = Rig::empty(seed);
        rig.create_topic(1, 1, 1 << 20);
        for _ in 0..seed % 4 {
            // Makes all kinds of maintenance due: zeros ahead of the log's end, a new segment, sealing the last one.
            rig.produce(0, 600_000);
        }
        let abandoned = rig.begin_produce(0, 100_000);
        rig.pass(Duration::from_micros(seed * 97 % 4_000));
        rig.delete_topic(1);
        rig.create_topic(2, 1, 1 << 20);
        let _abandoned = rig.run(abandoned);
        rig.pass(Duration::from_millis(100));
        assert!(!rig.has_directory(0), "seed {seed}");
        assert!(rig.shard.cx.metrics.logs_offline.get() == 0, "seed {seed}");
    }
}

/// Creates the directory of partition 0 of a topic with the same name, as if another shard owned it.
fn make_directory(rig: &Rig, low: u64) -> PartitionId {
    let (data_dir, disk) = (rig.shard.dirs.all()[0].data_dir().clone(), rig.shard.dirs.all()[0].disk.clone());
    let id = PartitionId { topic_id: TopicId(Uuid::from_u64_pair(1, low)), partition: 0 };
    rig.run(async move { data_dir.partition("topic", id).await.expect("it is free").make(&disk).await })
        .expect("the disk works");
    id
}

#[test]
fn a_late_deletion_keeps_the_directory_of_a_new_topic_of_that_name() {
    let rig = Rig::empty(1);
    rig.create_topic(1, 1, 1 << 20);
    make_directory(&rig, 2);
    rig.delete_topic(1);
    assert!(rig.has_directory(0));
}

#[test]
fn an_early_creation_waits_for_the_directory_of_a_deleted_topic() {
    let rig = Rig::empty(1);
    let deleted = make_directory(&rig, 2);
    let created = rig.begin_create_topic(1, 1, 1 << 20);
    rig.pass(SECOND);
    let data_dir = rig.shard.dirs.all()[0].data_dir().clone();
    let aside = async move { data_dir.set_partition_aside("topic", deleted, SetAside::Delete, 0, 1).await };
    assert!(rig.run(aside).expect("the disk works").is_some());
    rig.run(created).expect("it is not given up");
    rig.produce(0, 1_000);
}

const SECOND: Duration = Duration::from_secs(1);

/// Broker 1 leads partitions 0 and 1. Its follower, broker 3, was down while four batches of five records were written.
fn without_broker_3(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, &[1, 1, 1]);
    cluster.create_topic(2, 1, &[]);
    (0..2).for_each(|partition| cluster.until_led(1, partition));
    cluster.crash(3, false, seed);
    cluster.fence(3, 2);
    for partition in 0..2 {
        (0..4).for_each(|_| cluster.produce_all(1, partition, 5));
    }
    cluster
}

/// Batches are sent whole, so the follower's log begins before the leader's log start.
#[test]
fn a_follower_starts_at_the_batch_that_contains_the_log_start() {
    for (seed, is_in_memory) in [(1, true), (2, false)] {
        let mut cluster = without_broker_3(seed);
        assert_eq!(cluster.delete_records(1, 0, 7, SECOND), Ok(7));
        if !is_in_memory {
            let table = &mut *cluster.shard(1, 0).replicas.table_mut();
            table.get_mut(id(0)).expect("it leads it").log.shrink_tail(0);
        }
        cluster.start(3);
        (0..2).for_each(|partition| cluster.wait_for_replicas(partition));
        assert_eq!(cluster.offsets(3, 0), Some([7, 20, 20, 20]));
        cluster.produce_all(1, 0, 3);
        cluster.wait_for_replicas(0);
    }
}

#[test]
fn a_deletion_is_answered_once_every_replica_in_sync_has_done_it() {
    let cluster = Cluster::new(3, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[]);
    cluster.until_led(1, 0);
    (0..4).for_each(|_| cluster.produce_all(1, 0, 5));
    assert_eq!(cluster.delete_records(1, 0, 7, SECOND), Ok(7));
    assert_eq!([2, 3].map(|follower| cluster.offsets(follower, 0).expect("it is open")[0]), [7, 7]);
    cluster.net.power_off_host(cluster.ip(3));
    assert_eq!(cluster.delete_records(1, 0, 12, SECOND), Err(DeleteRecordsError::TimedOut));
    assert_eq!(cluster.offsets(1, 0).expect("it is open")[0], 12, "it is deleted where that is possible");
}

/// Broker 2 may be elected while broker 1 is down, and still has the records.
#[test]
fn a_deletion_is_not_answered_while_too_few_replicas_are_in_sync() {
    let mut cluster = Cluster::new(5, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[("min.insync.replicas", "2")]);
    cluster.until_led(1, 0);
    (0..4).for_each(|_| cluster.produce_all(1, 0, 5));
    for broker in [3, 2] {
        cluster.crash(broker, false, 5);
        cluster.fence(broker, 1);
    }
    assert_eq!(cluster.delete_records(1, 0, 7, SECOND), Err(DeleteRecordsError::TimedOut));
    cluster.start(2);
    cluster.until("broker 2 is in sync", || cluster.isr(0) == [1, 2]);
    assert_eq!(cluster.delete_records(1, 0, 7, SECOND), Ok(7));
}

/// The follower's log has no records, but has had leader epochs.
#[test]
fn a_follower_whose_records_are_all_deleted_comes_back_in_sync() {
    let mut cluster = Cluster::new(4, &[1, 1, 1]);
    cluster.create_topic(1, 1, &[]);
    cluster.until_led(1, 0);
    (0..4).for_each(|_| cluster.produce_all(1, 0, 5));
    assert_eq!(cluster.delete_records(1, 0, 20, SECOND), Ok(20));
    cluster.crash(3, false, 4);
    cluster.start(3);
    cluster.wait_for_replicas(0);
    cluster.produce_all(1, 0, 5);
    cluster.wait_for_replicas(0);
}
