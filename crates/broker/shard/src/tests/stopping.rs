//! A shard that stops while other work is under way.

use std::time::Duration;

use storage::disk::{SimDiskOptions, sim_block_on};
use storage::drive::Work;

use super::rig::{Rig, id};

#[test]
fn a_shard_may_begin_to_stop_just_before_a_checkpoint() {
    for step in 0..60 {
        let rig = Rig::empty(1);
        let checkpoint = rig.now_ns() + limits::HOUSEKEEPING_INTERVAL.as_nanos() as u64;
        rig.create_topic(1, 1, 1 << 30);
        rig.produce(0, 100);
        rig.pass(Duration::from_nanos(checkpoint - 50_000 * step - rig.now_ns()));
        rig.stop(Duration::MAX);
    }
}

#[test]
fn a_stop_saves_the_state_of_a_log_that_is_in_maintenance() {
    let mut were_busy = 0;
    for records in 1..20 {
        let slow_folders = SimDiskOptions { sync_dir_ns: 20_000_000..=20_000_000, ..SimDiskOptions::default() };
        let rig = Rig::on_disk(1, slow_folders);
        rig.create_topic(1, 1, 1 << 20);
        (0..records).for_each(|_| rig.produce(0, 300_000));
        were_busy += usize::from(rig.shard.replicas.table().get(id(0)).unwrap().log.is_in_maintenance());
        rig.stop(Duration::from_secs(10));
        assert_eq!(rig.shard.replicas.table().get(id(0)).unwrap().log.recovery_point(), records);
    }
    assert!(were_busy > 0);
}

#[test]
fn a_stop_on_a_slow_drive_ends_in_time_and_leaves_the_rest_to_the_journal() {
    const PARTITIONS: i32 = 200;
    let rig = Rig::new(PARTITIONS);
    for _ in 0..3 {
        let replies = Vec::from_iter((0..PARTITIONS).map(|partition| rig.begin_produce(partition, 10)));
        assert!(replies.into_iter().all(|reply| rig.run(reply).unwrap()[0].is_ok()));
        rig.pass(Duration::from_millis(200));
    }
    rig.disk.slow_down(100);
    rig.stop(Duration::from_millis(200));
    let owed = rig.shard.replicas.table().iter().filter(|replica| replica.log.is_owed(None)).count();
    assert!((1..PARTITIONS as usize).contains(&owed), "{owed}");
    rig.disk.crash(1);
    let dir = &rig.shard.dirs.all()[0];
    let homes = (0..PARTITIONS).map(|index| (id(index), dir.data_dir().partition_path("topic", index))).collect();
    let replayed = sim_block_on(&rig.disk, storage::journal::replay(&dir.disk, dir.path(), &homes, |_| 0));
    assert!(replayed.unwrap() > 0);
}

#[test]
fn a_stop_writes_its_checkpoint_although_the_drive_has_no_room_for_saves() {
    let rig = Rig::new(1);
    rig.produce(0, 100);
    let dir = &rig.shard.dirs.all()[0];
    let _busy = dir.drive.claim(Work::Save, 1 << 40);
    rig.stop(Duration::from_millis(100));
    assert_eq!(dir.recovery.high_watermark_of(id(0)), 1);
    assert_eq!(rig.shard.replicas.table().get(id(0)).unwrap().log.recovery_point(), 0);
}
