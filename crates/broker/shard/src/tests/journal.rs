//! When the logs of a shard write back, and when its journal is emptied.

use std::path::Path;
use std::time::Duration;

use metadata::change::{Action, ChangePartitions, PartitionChange, PartitionRecord};
use model::Id;
use runtime::local::OneshotReceiver;
use storage::drive::Work;
use storage::journal::Contents;

use super::rig::{Rig, id};

const LOGS: i32 = 40;

/// Makes a shard in which each log has a record that is only in the journal.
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
    rig.run(begin_move(rig, broker)).expect("it is not given up");
}

fn begin_move(rig: &Rig, broker: i32) -> OneshotReceiver<()> {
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
    rig.change(Action::ChangePartitions(ChangePartitions { partitions, ..Default::default() }))
}

#[test]
fn quiet_logs_write_back_within_a_minute_or_when_a_task_waits() {
    let rig = journalled_rig();
    rig.pass(Duration::from_secs(10));
    let shard = rig.shard.clone();
    let before = owed(&rig);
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

#[test]
fn logs_gather_records_again_once_the_journal_is_emptied() {
    let rig = journalled_rig();
    let produce = || (1..LOGS).for_each(|partition| rig.produce(partition, 100));
    move_first_partition(&rig, 2);
    let busy = rig.shard.dirs.all()[0].drive.claim(Work::WriteBack, 1 << 40);
    let returned = begin_move(&rig, 1);
    rig.pass(Duration::from_millis(10));
    // These records go to the logs' own files, which frees the journal while a group still waits for the budget.
    produce();
    rig.run(returned).expect("it is not given up");
    produce();
    drop(busy);
    rig.pass(Duration::from_millis(200));
    assert!(owed(&rig) > 0);
}

#[test]
fn a_stop_lets_no_log_be_set_aside_without_its_newest_records() {
    let rig = journalled_rig();
    let shard = rig.shard.clone();
    rig.run(async move {
        shard.cx.begin_stop();
        shard.logs.complete_files(id(0)).await;
        assert!(shard.replicas.table().get(id(0)).unwrap().log.is_flushed());
    });
}
