//! When the logs of a shard write back, and when its journal is emptied.

use std::path::Path;
use std::time::Duration;

use metadata::change::{Action, ChangePartitions, PartitionChange, PartitionRecord};
use model::Id;
use storage::journal::Contents;

use super::rig::{Rig, id};

const LOGS: i32 = 40;

/// Each log has a record that is only in the journal.
fn journalled_rig() -> Rig {
    let rig = Rig::new(LOGS);
    while owed(&rig) < LOGS {
        rig.pass(Duration::from_millis(500));
        (0..LOGS).for_each(|partition| rig.produce(partition, 100));
    }
    rig
}

fn owed(rig: &Rig) -> i32 {
    rig.shard.replicas.table().iter().filter(|replica| replica.log.is_owed(None)).count() as i32
}

fn move_first_partition(rig: &Rig, broker: i32) {
    let before = PartitionRecord::of(0, rig.shard.cx.image().partition(id(0)).expect("it exists"));
    let partition = PartitionRecord {
        replicas: vec![broker],
        isr: vec![broker],
        leader: broker,
        leader_epoch: before.leader_epoch + 1,
        partition_epoch: before.partition_epoch + 1,
        ..before
    };
    let partitions = vec![PartitionChange { topic_id: Id { high: 1, low: 1 }, partition }];
    let changed = rig.change(Action::ChangePartitions(ChangePartitions { partitions, ..Default::default() }));
    rig.run(changed).expect("it is not given up");
}

#[test]
fn quiet_logs_write_back_within_a_minute_or_when_a_task_waits() {
    let rig = journalled_rig();
    rig.pass(Duration::from_secs(10));
    let (shard, before) = (rig.shard.clone(), owed(&rig));
    assert!(before >= LOGS * 3 / 4, "{before}");
    let waiting = shard.replicas.table().iter().find(|it| it.log.is_owed(None)).expect("most are").id;
    rig.run(async move { shard.logs.complete_files(waiting).await });
    assert_eq!(owed(&rig), before - 1);
    rig.pass(Duration::from_secs(52));
    assert_eq!(owed(&rig), 0);
}

#[test]
fn the_journal_is_emptied_when_a_replica_returns_and_not_when_it_leaves() {
    let rig = journalled_rig();
    move_first_partition(&rig, 2);
    assert!(!rig.has_directory(0));
    assert_eq!(owed(&rig), LOGS - 1);
    rig.pass(Duration::from_secs(5));
    move_first_partition(&rig, 1);
    assert!(rig.shard.replicas.table().get(id(0)).is_some());
    for (path, bytes) in rig.disk.durable_files_trimmed(Path::new("/data/journal")) {
        assert_eq!(Contents::of(&path, bytes).pieces().count(), 0);
    }
}
