//! When the next flush cycle begins.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use mesh::message::InTransaction;
use model::ProducerId;
use model::transaction::Producer;
use records::batch::{BatchBuilder, NewRecord};
use storage::disk::SimDiskOptions;

use super::rig::{Rig, id};
use crate::log_dir::FlushCycles;
use crate::replicas::ReplicationWaitPurpose;

const CYCLE_TIME: Duration = Duration::from_micros(300);
const WAIT_MAX: Duration = Duration::from_micros(100);

/// How long the next flush cycle waits after one that answered `answered` produces, if new ones arrive at the times in
/// `coming`.
fn waited(answered: usize, coming: &[Duration]) -> Duration {
    let rig = Rig::empty(1);
    let shard = rig.shard.clone();
    let coming = coming.to_vec();
    rig.run(async move {
        let cycles = Rc::new(FlushCycles::new(shard.cx.rt.clone(), Default::default()));
        cycles.begin();
        shard.cx.rt.sleep(CYCLE_TIME).await;
        cycles.end(answered);
        let begun = shard.cx.rt.now();
        for &time in &coming {
            let (shard, cycles) = (shard.clone(), cycles.clone());
            shard.cx.rt.clone().spawn(async move {
                shard.cx.rt.sleep(time).await;
                cycles.add_dirty(id(0));
                cycles.on_produce();
            });
        }
        cycles.until_next_may_begin().await;
        // The flush loop has found no records, and waits for the first.
        if !coming.is_empty() {
            cycles.until_woken().await;
            cycles.until_next_may_begin().await;
        }
        shard.cx.rt.now().since(begun)
    })
}

#[test]
fn a_flush_loop_without_records_sets_no_timer() {
    assert_eq!(waited(3, &[]), Duration::ZERO);
}

#[test]
fn the_next_flush_cycle_waits_for_as_many_produces_as_were_answered() {
    let time = |us| Duration::from_micros(us);
    assert_eq!(waited(1, &[time(20)]), time(20));
    assert_eq!(waited(2, &[time(20), time(50), time(80)]), time(50));
    assert_eq!(waited(0, &[]), Duration::ZERO);
}

#[test]
fn the_next_flush_cycle_waits_only_briefly_for_missing_producers() {
    assert_eq!(waited(3, &[Duration::from_micros(20)]), WAIT_MAX);
}

#[test]
fn a_commit_does_not_wait_for_a_second_batch_of_its_transaction() {
    let flush_ns = 600_000..=600_000;
    let write_ns = 50_000..=50_000;
    let rig = Rig::on_disk(1, SimDiskOptions { flush_ns, write_ns, ..SimDiskOptions::default() });
    rig.create_topic(1, 1, 1 << 20);
    let record = || BatchBuilder::new(0).with(NewRecord::value(b"value"));
    // The time that a coordinator's record takes from now.
    let commit = || {
        let replicas = &rig.shard.replicas;
        let begun = rig.now_ns();
        let epoch = replicas.table().get(id(0)).expect("it is open").role.leader_epoch();
        let end = replicas.append_own(id(0), epoch, &record().build()).expect("it leads").end;
        rig.run(replicas.until_replicated(id(0), epoch, end, ReplicationWaitPurpose::AckSingleWrite))
            .expect("it is flushed");
        Duration::from_nanos(rig.now_ns() - begun)
    };
    (0..100).for_each(|_| rig.produce(0, 10));
    let after_produce = commit();

    let producer = Producer { id: ProducerId(7), epoch: 0 };
    let first = record().in_transaction(producer).producer(producer.id, producer.epoch, 0);
    let reply = rig.begin_append_in(0, first, Some(InTransaction { id: "shop".into(), is_v2: true }));
    rig.shard.replicas.produces.enlist_requests.take().iter().for_each(|it| rig.shard.replicas.on_enlisted(it, Ok(())));
    assert!(rig.run(reply).expect("it runs")[0].is_ok());
    let after_first_batch = commit();
    assert!(after_first_batch + WAIT_MAX < after_produce, "{after_first_batch:?} and {after_produce:?}");
}

/// Produces a record to each of `partitions` at this interval, on a disk with this range of flush times. Returns the
/// mean latency, and the largest number of cycles in flight.
fn steady(partitions: i32, interval: Duration, flush_us: (u64, u64)) -> (Duration, usize) {
    const ROUNDS: u32 = 200;
    let flush_ns = flush_us.0 * 1_000..=flush_us.1 * 1_000;
    let rig = Rig::on_disk(1, SimDiskOptions { flush_ns, write_ns: 50_000..=50_000, ..SimDiskOptions::default() });
    rig.create_topic(1, partitions, 1 << 20);
    let round = || Vec::from_iter((0..partitions).map(|partition| rig.begin_produce(partition, 10)));
    // Creates the files, and the journal.
    for _ in 0..100 {
        round();
        rig.pass(Duration::from_millis(50));
    }
    let (latencies, mut in_flight) = (Rc::new(RefCell::new(Vec::new())), 0);
    for _ in 0..ROUNDS {
        let (reply, rt, latencies) = (round().remove(0), rig.shard.cx.rt.clone(), latencies.clone());
        rig.shard.cx.rt.spawn(async move {
            let begun = rt.now();
            assert!(reply.await.expect("it runs")[0].is_ok());
            latencies.borrow_mut().push(rt.now().since(begun));
        });
        rig.pass(interval);
        in_flight = in_flight.max(rig.shard.dirs.all()[0].cycles.in_flight());
    }
    rig.pass(Duration::from_secs(1));
    assert_eq!(latencies.borrow().len(), ROUNDS as usize);
    (latencies.take().into_iter().sum::<Duration>() / ROUNDS, in_flight)
}

#[test]
fn on_a_slow_disk_a_record_waits_for_little_more_than_its_own_flush() {
    for partitions in [1, 16] {
        let (latency, in_flight) = steady(partitions, Duration::from_millis(1), (10_000, 10_000));
        // One cycle at a time would give 15 ms.
        assert!(latency < Duration::from_millis(12), "{latency:?}");
        assert_eq!(in_flight, 4);
    }
}

#[test]
fn flushes_may_complete_in_any_order() {
    assert_eq!(steady(3, Duration::from_millis(1), (100, 20_000)).1, 4);
}

#[test]
fn cycles_do_not_overlap_on_a_fast_disk() {
    assert_eq!(steady(1, Duration::from_micros(100), (300, 300)).1, 1);
}

#[test]
fn records_do_not_pile_up_behind_a_disk_that_hangs() {
    let rig = Rig::new(1);
    rig.produce(0, 100);
    rig.disk.stall_until(rig.now_ns() + 100_000_000_000);
    let _hangs = rig.begin_produce(0, 100);
    rig.pass(Duration::from_secs(31));
    let before = rig.memory_bytes();
    assert!(rig.run(rig.begin_produce(0, 100_000)).expect("it runs")[0].is_err());
    assert_eq!(rig.memory_bytes(), before);
    rig.pass(Duration::from_secs(70));
    rig.produce(0, 100);
}
