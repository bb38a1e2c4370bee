//! How many bytes a shard writes for a byte of records, on drives with cheap and with expensive commits.

use std::time::Duration;

use storage::disk::SimDiskOptions;

use super::rig::Rig;

const PARTITIONS: i32 = 4;

fn rig(commits_may_be_cheap: bool) -> Rig {
    rig_with(commits_may_be_cheap, 50_000)
}

fn rig_with(commits_may_be_cheap: bool, write_ns: u64) -> Rig {
    let (write_ns, flush_ns) = (write_ns..=write_ns, 50_000..=100_000);
    let rig = Rig::on_disk(1, SimDiskOptions { commits_may_be_cheap, write_ns, flush_ns, ..Default::default() });
    rig.create_topic(1, PARTITIONS, 1 << 30);
    // The shard creates its journal.
    (0..100).for_each(|_| rig.produce(0, 10));
    rig.pass(Duration::from_secs(1));
    rig
}

/// The bytes written for a byte of lone batches, once all are in their segments.
fn amplification(rig: &Rig, batch_bytes: usize) -> f64 {
    const BATCHES: usize = 200;
    let before = rig.disk.written_bytes();
    (0..PARTITIONS).cycle().take(BATCHES).for_each(|partition| rig.produce(partition, batch_bytes));
    rig.pass(Duration::from_secs(70));
    (rig.disk.written_bytes() - before) as f64 / (BATCHES * batch_bytes) as f64
}

#[test]
fn batches_of_16_kb_are_written_once_where_commits_are_cheap_and_smaller_ones_use_the_journal() {
    let rig = rig(true);
    assert!((1.0..1.2).contains(&amplification(&rig, 32_000)));
    assert!((1.0..1.3).contains(&amplification(&rig, 16_000)));
    assert!(amplification(&rig, 8_000) > 2.0);
}

#[test]
fn a_clouds_volume_gets_them_once_too() {
    assert!((1.0..1.3).contains(&amplification(&rig_with(true, 900_000), 16_000)));
}

#[test]
fn a_drive_with_a_volatile_cache_keeps_the_journal() {
    assert!(amplification(&rig(false), 32_000) > 2.0);
}

#[test]
fn a_distant_drive_keeps_the_journal_even_if_its_flushes_return_at_once() {
    assert!(amplification(&rig_with(true, 6_000_000), 32_000) > 2.0);
}

#[test]
fn the_journal_returns_while_a_drive_is_slow() {
    let rig = rig(true);
    let found = [1, 100, 1].map(|slowness| {
        rig.disk.slow_down(slowness);
        amplification(&rig, 64_000);
        amplification(&rig, 64_000).round()
    });
    assert_eq!(found, [1.0, 2.0, 1.0]);
}
