//! Tests of deleting topics while their logs are busy.

use std::time::Duration;

use model::{PartitionId, TopicId};
use storage::data_dir::aside::Disposal;
use storage::destroy::DeleteReason;
use uuid::Uuid;

use super::rig::Rig;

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
    rig.pass(Duration::from_secs(1));
    let data_dir = rig.shard.dirs.all()[0].data_dir().clone();
    let aside = async move {
        data_dir.retire_partition("topic", deleted, Disposal::Destroy(DeleteReason::TopicDeleted), (0, 1)).await
    };
    assert!(rig.run(aside).expect("the disk works"));
    rig.run(created).expect("it is not given up");
    rig.produce(0, 1_000);
}
