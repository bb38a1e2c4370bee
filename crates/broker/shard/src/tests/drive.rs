//! Tests how the flush cycles and the background work of many shards share one drive.

mod flood;
mod loaded_shard;
mod machine;
mod range;

use std::cell::Cell;
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use model::{Monotonic, ShardId};
use storage::drive::{CLAIM_PATIENCE, Claim, Drive, DriveHandle, Work};

use super::rig::{Rig, id};
use crate::log_dir::Step;

const MS: Duration = Duration::from_millis(1);

fn is_admitted(claim: &Claim) -> bool {
    claim.poll_admitted(Waker::noop()).is_ready()
}

#[test]
fn a_stalled_shard_holds_up_the_others_only_for_a_while_and_a_stopped_one_not_at_all() {
    let (drive, now) = (Drive::new(2), Rc::new(Cell::new(Monotonic(0))));
    let [stalled, other] = [0, 1].map(|shard| {
        let now = now.clone();
        DriveHandle::new(drive.clone(), ShardId(shard), move || now.get())
    });
    let _kept = stalled.claim(Work::Backlog, 1 << 20);
    let reads = [(); 3].map(|()| other.claim(Work::Backlog, 1 << 20));
    let admitted = || reads.iter().filter(|claim| is_admitted(claim)).count();
    assert_eq!(admitted(), 0, "the first operation of a class runs alone");
    now.set(Monotonic(0).after(500 * MS));
    other.count_delayed_claims();
    assert_eq!(admitted(), 1);
    stalled.on_shard_stopped();
    assert_eq!(admitted(), 2);
}

#[test]
fn a_step_pauses_for_its_share_or_for_the_operators_limit() {
    let rig = Rig::empty(1);
    let pause_ms = |work, step_ms: u32, is_urgent, bytes_per_second| {
        let (dir, before_ns) = (rig.shard.dirs.all()[0].clone(), rig.now_ns());
        let step = Step { time: step_ms * MS, bytes: 1_000, is_urgent };
        rig.run(async move { dir.pace(work, step, |_| Some(bytes_per_second)).await });
        (rig.now_ns() - before_ns) / 1_000_000
    };
    let pauses_ms = |step_ms, is_urgent| {
        [Work::CatchUpRead, Work::Compaction, Work::Upload].map(|work| pause_ms(work, step_ms, is_urgent, f64::MAX))
    };
    assert_eq!([pauses_ms(4, false), pauses_ms(500, false), pauses_ms(4, true)], [[0, 4, 8], [0, 20, 20], [0, 0, 0]]);
    assert_eq!(pause_ms(Work::CatchUpRead, 4, true, 1_000.0), 996);
}

#[test]
fn producers_do_not_wait_for_the_budget_and_a_write_back_that_does_is_no_stall() {
    let rig = Rig::new(1);
    let is_owed = || rig.shard.replicas.table().get(id(0)).unwrap().log.is_owed(None);
    while !is_owed() {
        rig.produce(0, 10);
    }
    let dir = &rig.shard.dirs.all()[0];
    let _busy = dir.drive.claim(Work::Backlog, 1 << 40);
    dir.write_back_soon(id(0));
    rig.pass(2 * limits::DISK_TROUBLE_MAX);
    assert!(is_owed() && !rig.shard.dirs.any_stalls_for(MS));
    rig.produce(0, 10);
    rig.produce(0, 500_000);
}

#[test]
fn a_flood_passes_background_work_that_hangs() {
    let rig = Rig::new(8);
    (0..8).for_each(|partition| rig.produce(partition, 10));
    let _hangs = rig.shard.dirs.all()[0].drive.claim(Work::Backlog, 1 << 40);
    let begun_ns = rig.now_ns();
    let replies = Vec::from_iter((0..8).map(|partition| rig.begin_produce(partition, 900_000)));
    assert!(replies.into_iter().all(|reply| rig.run(reply).unwrap()[0].is_ok()));
    let time = Duration::from_nanos(rig.now_ns() - begun_ns);
    assert!((CLAIM_PATIENCE..2 * CLAIM_PATIENCE).contains(&time), "{time:?}");
}

#[test]
fn a_consumer_of_a_backlog_waits_for_the_budget_and_an_urgent_read_overtakes_it() {
    let rig = Rig::new(1);
    (0..40).for_each(|_| rig.produce(0, 500_000));
    let busy = rig.shard.dirs.all()[0].drive.claim(Work::Backlog, 1 << 40);
    let plan = || rig.shard.replicas.table_mut().get_mut(id(0)).unwrap().plan_read(0..1, 1, true).unwrap();
    let has_read = Rc::new(Cell::new(false));
    let read = plan().execute_as(Work::Backlog);
    let result = has_read.clone();
    rig.shard.cx.rt.spawn(async move { result.set(read.await.is_ok()) });
    rig.pass(100 * MS);
    rig.run(plan().execute()).unwrap();
    assert!(!has_read.get());
    drop(busy);
    rig.pass(100 * MS);
    assert!(has_read.get());
}

#[test]
fn a_save_skips_the_budget_once_a_deletion_waits_for_it() {
    let rig = Rig::empty(1);
    rig.create_topic(1, 1, 1 << 20);
    let dir = rig.shard.dirs.all()[0].clone();
    let _busy = dir.drive.claim(Work::Save, 1 << 40);
    (0..3).for_each(|_| rig.produce(0, 500_000));
    rig.pass(200 * MS);
    assert_eq!(rig.shard.replicas.table().get(id(0)).unwrap().log.recovery_point(), 0);
    rig.shard.replicas.table_mut().get_mut(id(0)).unwrap().log.trim_for_space(2);
    rig.pass(200 * MS);
    let oldest = dir.data_dir().partition_path("topic", 0).join("00000000000000000000.log");
    assert_eq!(rig.run(async move { dir.disk.exists(&oldest).await }), Ok(false));
}
