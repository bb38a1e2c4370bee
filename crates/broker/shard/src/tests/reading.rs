//! Consumers of records that are only on disk.

use std::time::Duration;

use super::rig::Rig;

#[test]
fn a_consumer_of_a_backlog_waits_for_the_disk_only_at_the_start() {
    const BATCHES: i64 = 200;
    let rig = Rig::new(1);
    for _ in 0..BATCHES {
        rig.produce(0, 100_000);
    }
    rig.pass(storage::drive::PRODUCERS_RECENT);
    let (mut at, mut fetches, mut waited) = (0, 0, Vec::new());
    while at < BATCHES {
        let before_ns = rig.now_ns();
        let fetched = rig.fetch(0, at, 1 << 20);
        waited.extend((rig.now_ns() > before_ns).then_some(fetches));
        fetches += 1;
        at += fetched.records.len() as i64 / 100_000;
        // The consumer processes the records.
        rig.pass(Duration::from_millis(20));
    }
    assert_eq!(waited, [0, 1], "which of {fetches} fetches waited for the disk");
    let before_ns = rig.now_ns();
    rig.fetch(0, BATCHES - 20, 1 << 20);
    assert_eq!(rig.now_ns(), before_ns, "the tail is in memory");
    assert_eq!(rig.shard.dirs.all()[0].reads_ahead.get(), 0);
}

#[test]
fn readers_pause_for_a_flush_cycle_but_not_for_a_stalled_disk() {
    let rig = Rig::new(1);
    rig.produce(0, 100);
    rig.pass(Duration::from_millis(20));
    let pause_us = || {
        let (shard, before_ns) = (rig.shard.clone(), rig.now_ns());
        rig.run(async move { shard.dirs.all()[0].give_way().await });
        (rig.now_ns() - before_ns) / 1_000
    };
    assert_eq!([pause_us(), pause_us()], [1, 0], "one poll for I/O opens a time slice");
    rig.pass(Duration::from_micros(100));
    rig.disk.stall_until(rig.now_ns() + 1_000_000_000);
    let _waiting = rig.begin_produce(0, 100);
    assert_eq!(pause_us(), 1_001);
    rig.pass(Duration::from_micros(999));
    assert_eq!(pause_us(), 0, "readers may work for as long as they have paused");
}
