//! The memory that thousands of logs take.

use std::time::Duration;

use limits::{MemoryLeft, TAIL_BYTES_PER_SHARD_MAX};

use super::rig::{Rig, id};

const GIB: u64 = 1 << 30;

fn left(left_bytes: u64) -> MemoryLeft {
    MemoryLeft { left_bytes, total_bytes: 8 * GIB, grown_bytes: 0 }
}

fn holds(rig: &Rig, partition: i32, offset: i64) -> bool {
    rig.shard.replicas.table().get(id(partition)).unwrap().log.holds_in_memory(offset)
}

#[test]
fn logs_without_readers_lose_their_records_first_and_then_the_oldest_go() {
    let rig = Rig::new(41);
    // The shortage makes the budget small.
    rig.shard.replicas.on_memory_left(left(0));
    (0..2).for_each(|_| rig.produce(0, 900_000));
    rig.fetch(0, 0, 1);
    (1..=40).for_each(|partition| rig.produce(partition, 400_000));
    assert_eq!([0, 1, 40].map(|partition| holds(&rig, partition, 0)), [true, false, true]);
    for partition in 1..=40 {
        rig.fetch(partition, 1, 1);
        rig.produce(partition, 400_000);
    }
    assert_eq!([0, 1, 30].map(|partition| holds(&rig, partition, 1)), [false, false, true]);
    (0..3).for_each(|_| rig.produce(0, 900_000));
    assert!(holds(&rig, 0, 2), "a busy log keeps more than an equal share");
}

#[test]
fn tails_grow_into_free_memory_while_consumers_miss_them() {
    const LOGS: i32 = 60;
    let rig = Rig::new(LOGS);
    let replicas = &rig.shard.replicas;
    let misses = |offset| {
        (0..LOGS).for_each(|partition| _ = rig.fetch(partition, offset, 1));
        for partition in 0..LOGS {
            rig.produce(partition, 900_000);
            replicas.on_memory_left(left(7 * GIB));
        }
        let missing = (0..LOGS).filter(|partition| !holds(&rig, *partition, offset));
        Vec::from_iter(missing.map(|partition| rig.fetch(partition, offset, 1 << 20))).len()
    };
    assert!(misses(0) > 0);
    assert_eq!(misses(1), 0);
    (0..400).for_each(|_| _ = replicas.on_memory_left(left(7 * GIB)));
    assert!(replicas.log_memory.tail_bytes() <= TAIL_BYTES_PER_SHARD_MAX / 4 * 3, "unneeded growth goes");
}

#[test]
fn log_tails_share_one_memory_budget_and_idle_logs_hold_almost_none() {
    const BUSY: i32 = 17;
    const ALL: i32 = 200;
    let rig = Rig::new(ALL);
    let mut most = 0;
    // Each log gets 5 MB. That exceeds the limit of a single log (4 MiB), and the sum exceeds the shard's budget.
    for round in 0..10 {
        for partition in 0..BUSY {
            rig.produce(partition, 500_000);
            let total: usize = rig.memory_bytes().iter().sum();
            assert!(total <= TAIL_BYTES_PER_SHARD_MAX + ALL as usize * 16_384, "round {round}: {total} bytes");
            most = most.max(total);
        }
    }
    assert!(most > TAIL_BYTES_PER_SHARD_MAX / 2, "the budget was used: {most}");
    for partition in BUSY..ALL {
        rig.produce(partition, 20_000);
    }
    let before_ns = rig.now_ns();
    rig.fetch(BUSY, 0, 1 << 20);
    assert_eq!(rig.now_ns(), before_ns, "the newest is in memory");
    // Retention checks all logs every five minutes.
    rig.pass(Duration::from_secs(700));
    let memory = rig.memory_bytes();
    assert!(memory.iter().all(|bytes| *bytes <= 32 << 10), "{:?}", memory.iter().max());
    assert_eq!(rig.shard.replicas.log_memory.tail_bytes(), 0, "nothing beyond a block each");
    rig.produce(0, 20_000);
}

#[test]
fn tails_shrink_while_the_machine_is_short_of_memory() {
    let rig = Rig::new(16);
    (0..10).for_each(|_| (0..16).for_each(|partition| rig.produce(partition, 300_000)));
    let tails = || rig.shard.replicas.log_memory.tail_bytes();
    assert!(tails() > TAIL_BYTES_PER_SHARD_MAX / 2, "{}", tails());
    rig.shard.replicas.on_memory_left(left(GIB));
    assert!(tails() > TAIL_BYTES_PER_SHARD_MAX / 2, "there is enough");
    rig.shard.replicas.on_memory_left(left(GIB / 4));
    assert!(tails() <= TAIL_BYTES_PER_SHARD_MAX / 4, "{}", tails());
    (0..16).for_each(|partition| rig.produce(partition, 300_000));
    assert!(tails() <= TAIL_BYTES_PER_SHARD_MAX / 4 + 16 * 16_384, "{}", tails());
}
