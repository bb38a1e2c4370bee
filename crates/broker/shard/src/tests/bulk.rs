//! Work on many logs delays no other partition, and idle logs cost nothing.

use std::sync::Arc;
use std::time::Duration;

use cluster::publish::Publication;
use mesh::message::Assigned;
use metadata::change::{
    Action, Change, ChangePartitions, CreateTopics, DeleteTopics, PartitionChange, PartitionRecord, TopicRecord,
};
use model::{BrokerId, Id, LeaderEpoch, PartitionId};
use records::batch::{BatchBuilder, NewRecord};
use storage::disk::SimDiskOptions;

use super::rig::{Rig, id};
use crate::replicas::ReplicationWaitPurpose;

/// The topic that the rig produces to, and another.
const LARGE: Id = Id { high: 1, low: 1 };
const SMALL: Id = Id { high: 1, low: 2 };
/// More than two steps of the backlog.
const PARTITIONS: i32 = 600;

fn on_broker(broker: i32, partition: i32, epoch: i32) -> PartitionRecord {
    let (replicas, isr, leader_epoch, partition_epoch) = (vec![broker], vec![broker], epoch, epoch);
    PartitionRecord { partition, replicas, isr, leader: broker, leader_epoch, partition_epoch, ..Default::default() }
}

fn create(id: Id, name: &str, partitions: i32) -> Action {
    let partitions = (0..partitions).map(|partition| on_broker(1, partition, 0)).collect();
    Action::CreateTopics(CreateTopics {
        topics: vec![TopicRecord { id, name: name.into(), partitions, ..Default::default() }],
    })
}

fn change(topic_id: Id, partitions: impl IntoIterator<Item = PartitionRecord>) -> Action {
    let partitions = partitions.into_iter().map(|partition| PartitionChange { topic_id, partition }).collect();
    Action::ChangePartitions(ChangePartitions { partitions, ..Default::default() })
}

/// Leaves the rest of the backlog.
fn publish(rig: &Rig, action: Action) -> Assigned {
    let (before, shard) = (rig.shard.cx.image(), rig.shard.clone());
    let (image, delta) = before.apply(before.version() + 1, &Change::new(action)).unwrap();
    let publication = Publication { image: Arc::new(image.with_controller(Some(BrokerId(1)))), delta: Arc::new(delta) };
    rig.run(async move { shard.assigner.on_publication(publication).await })
}

fn complete(rig: &Rig) {
    let shard = rig.shard.clone();
    rig.run(async move {
        while !shard.assigner.continue_backlog().await.is_complete {}
        assert_eq!(shard.assigner.continue_backlog().await.version, shard.cx.image().version());
    });
}

/// How long a record takes in the first partition of a topic.
fn write(rig: &Rig, topic: Id, epoch: i32) -> Duration {
    let (replicas, begun, id) =
        (&rig.shard.replicas, rig.now_ns(), PartitionId { topic_id: topic.into(), partition: 0 });
    let batch = BatchBuilder::new(0).with(NewRecord::value(b"value")).build();
    let end = replicas.append_own(id, LeaderEpoch(epoch), &batch).unwrap().end;
    rig.run(replicas.until_replicated(id, LeaderEpoch(epoch), end, ReplicationWaitPurpose::AckSingleWrite)).unwrap();
    Duration::from_nanos(rig.now_ns() - begun)
}

#[test]
fn the_first_records_of_many_logs_delay_no_other_and_are_no_stall() {
    let rig = Rig::on_disk(1, SimDiskOptions { sync_dir_ns: 400_000_000..=400_000_000, ..SimDiskOptions::default() });
    rig.create_topic(1, 251, 1 << 20);
    publish(&rig, create(SMALL, "small", 1));
    let replies = Vec::from_iter((0..250).map(|partition| rig.begin_produce(partition, 10)));
    assert!(write(&rig, SMALL, 0) < Duration::from_secs(4), "another topic's first record does not wait for all");
    for _ in 0..30 {
        assert!(write(&rig, SMALL, 0) < Duration::from_millis(10));
        assert!(!rig.shard.dirs.any_stalls_for(limits::DISK_TROUBLE_MAX));
        rig.pass(Duration::from_secs(1));
    }
    assert!(rig.run(rig.begin_produce(250, 10)).unwrap()[0].is_err(), "the queue grows no further");
    rig.produce(0, 10);
    assert!(replies.into_iter().all(|reply| rig.run(reply).unwrap()[0].is_ok()));

    // These are too large for the journal, and too many for one cycle.
    let replies = Vec::from_iter((0..251).map(|partition| rig.begin_produce(partition, 20_000)));
    rig.stop(Duration::MAX);
    assert!(replies.into_iter().all(|reply| rig.run(reply).unwrap()[0].is_ok()));
}

#[test]
fn a_first_write_that_hangs_is_a_stall() {
    let rig = Rig::new(1);
    rig.disk.stall_until(rig.now_ns() + 100_000_000_000);
    let _hangs = rig.begin_produce(0, 10);
    rig.pass(2 * limits::DISK_TROUBLE_MAX);
    assert!(rig.shard.dirs.any_stalls_for(limits::DISK_TROUBLE_MAX));
}

#[test]
fn a_new_leader_waits_neither_for_a_large_creation_nor_for_a_deletion() {
    let (rig, last) = (Rig::empty(1), PARTITIONS - 1);
    publish(&rig, create(SMALL, "small", 1));
    let elect_during = |action, epoch| {
        let unfinished = Assigned { version: rig.shard.cx.image().version(), is_complete: false };
        assert_eq!(publish(&rig, action), unfinished);
        assert_eq!(publish(&rig, change(SMALL, [on_broker(1, 0, epoch)])), unfinished);
        write(&rig, SMALL, epoch);
    };
    elect_during(create(LARGE, "topic", PARTITIONS), 1);
    publish(&rig, change(LARGE, [on_broker(1, last, 1), on_broker(2, last - 1, 1)]));
    complete(&rig);
    let epochs = [last, last - 1].map(|index| Some(rig.shard.replicas.table().get(id(index))?.role.leader_epoch()));
    assert_eq!(epochs, [Some(LeaderEpoch(1)), None], "logs open as the newest metadata says");

    rig.produce(last, 10);
    elect_during(Action::DeleteTopics(DeleteTopics { ids: vec![LARGE], at_ms: 0 }), 2);
    assert!(rig.has_directory(last));
    publish(&rig, create(Id { high: 1, low: 3 }, "topic", PARTITIONS));
    complete(&rig);
    assert!(!rig.has_directory(last));
    assert_eq!(rig.shard.replicas.table().iter().filter(|replica| replica.role.serves()).count(), 601);
}

#[test]
fn a_replica_that_comes_back_opens_only_after_its_old_files_are_gone() {
    let (rig, last) = (Rig::new(PARTITIONS), PARTITIONS - 1);
    rig.produce(last, 10);
    publish(&rig, change(LARGE, (0..PARTITIONS).map(|partition| on_broker(2, partition, 1))));
    publish(&rig, change(LARGE, [on_broker(1, last, 2)]));
    assert!(rig.has_directory(last) && rig.shard.replicas.table().get(id(last)).is_none());
    complete(&rig);
    assert!(!rig.has_directory(last));
    rig.produce(last, 10);
}

#[test]
fn the_timer_and_the_checkpoint_visit_only_replicas_in_use() {
    let rig = Rig::new(100);
    rig.produce(0, 10);
    rig.pass(Duration::from_secs(5));
    rig.produce(1, 10);
    let (table, mut visited) = (&mut *rig.shard.replicas.table_mut(), Vec::new());
    table.tick(|replica| {
        visited.push(replica.id);
        false
    });
    table.checkpoint(rig.shard.dirs.all()[0].id(), |replica| {
        visited.push(replica.id);
        true
    });
    assert_eq!(visited, [id(1), id(1)]);
}
