//! Tests how the flush cycles and reads of many shards share one drive.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use model::{Monotonic, ShardId};
use runtime::Rt;
use storage::drive::{BackgroundWork, Claim, Drive, DriveHandle};

use super::rig::{Rig, id};
use crate::log_dir::FlushCycles;

const MS: Duration = Duration::from_millis(1);
const PAGE_BYTES: usize = 256 << 10;

/// A drive that serves its operations in order.
#[derive(Clone, Copy)]
struct Model {
    operations_per_second: f64,
    bytes_per_second: f64,
    latency: Duration,
}

const LIMITED: Model =
    Model { operations_per_second: 3e3, bytes_per_second: 125e6, latency: Duration::from_micros(500) };
const DISTANT: Model = Model { operations_per_second: 1e6, bytes_per_second: 2e9, latency: Duration::from_millis(8) };

struct Machine {
    rt: Rt,
    model: Model,
    busy_until: Cell<Monotonic>,
    cycle_times: RefCell<Vec<Duration>>,
    read_bytes: Cell<usize>,
}

impl Machine {
    async fn transfer(&self, bytes: usize) {
        let seconds = self.model.operations_per_second.recip().max(bytes as f64 / self.model.bytes_per_second);
        self.busy_until.update(|until| until.max(self.rt.now()).after(Duration::from_secs_f64(seconds)));
        self.rt.sleep_until(self.busy_until.get().after(self.model.latency)).await;
    }

    async fn produce(self: Rc<Self>, drive: DriveHandle, bytes: usize) {
        let cycles = Rc::new(FlushCycles::new(self.rt.clone(), drive.clone()));
        loop {
            cycles.wake();
            cycles.until_next_may_begin().await;
            cycles.begin();
            self.rt.spawn(self.clone().run_cycle(cycles.clone(), drive.clone(), bytes));
            self.rt.sleep(5 * MS).await;
        }
    }

    async fn run_cycle(self: Rc<Self>, cycles: Rc<FlushCycles>, drive: DriveHandle, bytes: usize) {
        let begun = self.rt.now();
        self.transfer(bytes).await;
        let time = self.rt.now().since(begun);
        drive.on_cycle_written(self.rt.now(), time, bytes);
        self.cycle_times.borrow_mut().push(time);
        cycles.end(0);
    }

    async fn read(self: Rc<Self>, drive: DriveHandle) {
        loop {
            drive.claim(BackgroundWork::Transfer, PAGE_BYTES).run(self.transfer(PAGE_BYTES)).await;
            self.read_bytes.update(|bytes| bytes + PAGE_BYTES);
        }
    }
}

/// What was measured during one second, after the load had become steady.
#[derive(Debug)]
struct Outcome {
    cycles: usize,
    median_cycle: Duration,
    /// The fraction of the drive's bytes that readers got.
    read_share: f64,
}

/// Simulates a load on one drive, in which each of the `producing` shards wants 200 flush cycles a second.
fn load(model: Model, producing: usize, cycle_bytes: usize, readers: usize) -> Outcome {
    let rig = Rig::empty(1);
    let rt = &rig.shard.cx.rt;
    let clock = rt.clone();
    let drive = DriveHandle::new(Drive::new(32), ShardId(0), move || clock.now());
    let machine = Rc::new(Machine {
        rt: rt.clone(),
        model,
        busy_until: Cell::new(rt.now()),
        cycle_times: RefCell::default(),
        read_bytes: Cell::new(0),
    });
    (0..producing).for_each(|_| rt.spawn(machine.clone().produce(drive.clone(), cycle_bytes)));
    rig.pass(50 * MS);
    (0..readers).for_each(|_| rt.spawn(machine.clone().read(drive.clone())));
    rig.pass(1_500 * MS);
    machine.cycle_times.take();
    machine.read_bytes.take();
    rig.pass(1_000 * MS);
    let mut times = machine.cycle_times.take();
    times.sort_unstable();
    Outcome {
        cycles: times.len(),
        median_cycle: times.get(times.len() / 2).copied().unwrap_or_default(),
        read_share: machine.read_bytes.get() as f64 / model.bytes_per_second,
    }
}

#[test]
fn readers_fill_a_limited_drive_but_not_its_queue() {
    let outcome = load(LIMITED, 1, 4096, 128);
    assert!(outcome.median_cycle < 10 * MS && outcome.read_share > 0.9, "{outcome:?}");
}

#[test]
fn readers_fill_a_drive_that_needs_many_operations_in_flight() {
    for producing in [0, 1] {
        let outcome = load(DISTANT, producing, 4096, 128);
        assert!(outcome.read_share > 0.97, "{outcome:?}");
    }
}

#[test]
fn producers_that_fill_the_drive_leave_readers_a_share() {
    let outcome = load(LIMITED, 4, 1 << 20, 128);
    assert!((0.15..0.35).contains(&outcome.read_share), "{outcome:?}");
}

#[test]
fn cycles_become_longer_only_on_a_drive_that_is_short_of_operations() {
    // Four cycles of each shard in the queue would take 43 ms.
    let outcome = load(LIMITED, 32, 4096, 0);
    assert!(outcome.median_cycle < 10 * MS && outcome.cycles > 2_300, "{outcome:?}");
    assert!(load(DISTANT, 32, 4096, 0).cycles > 32 * 195);
}

fn is_admitted(claim: &Claim) -> bool {
    claim.poll_admitted(Waker::noop()).is_ready()
}

#[test]
fn write_backs_come_first_and_neither_they_nor_a_stopped_shard_starve_other_work() {
    let drive = Drive::new(2);
    let [one, other] = [0, 1].map(|shard| DriveHandle::new(drive.clone(), ShardId(shard), || Monotonic(0)));
    let admitted = |claims: &[Claim]| claims.iter().filter(|claim| is_admitted(claim)).count();
    let large = one.claim(BackgroundWork::Upkeep, 1 << 30);
    let reads = [(); 8].map(|()| one.claim(BackgroundWork::Transfer, 1 << 20));
    let write_backs = [(); 8].map(|()| other.claim(BackgroundWork::WriteBack, 1 << 20));
    assert_eq!([admitted(&write_backs), admitted(&reads)], [1, 1]);
    drop(large);
    assert_eq!([admitted(&write_backs), admitted(&reads)], [3, 1]);
    other.on_shard_stopped();
    assert_eq!(admitted(&reads), 4);
}

#[test]
fn producers_do_not_wait_for_the_budget_and_a_write_back_that_does_is_no_stall() {
    let rig = Rig::new(1);
    let is_owed = || rig.shard.replicas.table().get(id(0)).unwrap().log.is_owed(None);
    while !is_owed() {
        rig.produce(0, 10);
    }
    let dir = &rig.shard.dirs.all()[0];
    let _busy = [BackgroundWork::WriteBack, BackgroundWork::Transfer, BackgroundWork::Upkeep]
        .map(|lane| dir.drive.claim(lane, 1 << 40));
    dir.write_back_soon(id(0));
    rig.pass(2 * limits::DISK_TROUBLE_MAX);
    assert!(is_owed() && !rig.shard.dirs.any_stalls_for(MS));
    rig.produce(0, 10);
    rig.produce(0, 500_000);
}

#[test]
fn a_consumer_of_a_backlog_waits_for_the_budget_and_an_urgent_read_overtakes_it() {
    let rig = Rig::new(1);
    (0..40).for_each(|_| rig.produce(0, 500_000));
    let busy = rig.shard.dirs.all()[0].drive.claim(BackgroundWork::Transfer, 1 << 40);
    let plan = || rig.shard.replicas.table_mut().get_mut(id(0)).unwrap().plan_read(0..1, 1, true).unwrap();
    let has_read = Rc::new(Cell::new(false));
    let read = plan().execute_paced();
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
    let _busy = dir.drive.claim(BackgroundWork::Upkeep, 1 << 40);
    (0..3).for_each(|_| rig.produce(0, 500_000));
    rig.pass(200 * MS);
    assert_eq!(rig.shard.replicas.table().get(id(0)).unwrap().log.recovery_point(), 0);
    rig.shard.replicas.table_mut().get_mut(id(0)).unwrap().log.trim_for_space(2);
    rig.pass(200 * MS);
    let oldest = dir.data_dir().partition_path("topic", 0).join("00000000000000000000.log");
    assert_eq!(rig.run(async move { dir.disk.exists(&oldest).await }), Ok(false));
}
