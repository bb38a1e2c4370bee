//! Sustained loads from a fifth to ten times a drive's rate: what is stored, and how long a quiet log waits beside them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use storage::drive::{Shortage, Work};

use super::loaded_shard::{LoadedShard, QUIET};
use super::machine::{Machine, Measured, Model, PAGE_BYTES};
use super::range::{CLOUD_VOLUME, HARD_DISK, LOCAL_SSD, NARROW, drive};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const JAVA_BATCH_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, Debug)]
struct Load {
    model: Model,
    shards: usize,
    partitions: usize,
    batch_bytes: usize,
    /// What is offered, over the drive's rate.
    share: f64,
}

const USUAL: Load = Load { model: CLOUD_VOLUME, shards: 16, partitions: 63, batch_bytes: JAVA_BATCH_BYTES, share: 2.0 };

impl Load {
    /// The flood waits while a second of the drive's rate is unstored, as the connections make it.
    fn start(self) -> Machine {
        let Load { model, shards, partitions, batch_bytes, share } = self;
        let (machine, backlog_bytes) = (Machine::new(model, shards), Rc::new(Cell::new(0)));
        let start = |_| LoadedShard::start(&machine.drive, shards, 1 + partitions.div_ceil(shards), &backlog_bytes);
        let all = Vec::from_iter((0..shards).map(start));
        let (rt, first) = (machine.drive.rt.clone(), all[0].clone());
        machine.drive.rt.spawn(async move {
            loop {
                first.append(QUIET, 200);
                rt.sleep(23 * MS).await;
            }
        });
        let rt = machine.drive.rt.clone();
        machine.drive.rt.spawn(async move {
            let (batches_per_ms, mut due) = (share * model.bytes_per_second / 1e3 / batch_bytes as f64, 0.0);
            loop {
                due += batches_per_ms;
                while due >= 1.0 && (backlog_bytes.get() as f64) < model.bytes_per_second {
                    let partition = rt.random_u64() as usize % partitions;
                    all[partition % shards].append((1 + partition / shards) as i32, batch_bytes);
                    due -= 1.0;
                }
                due = due.fract();
                rt.sleep(MS).await;
            }
        });
        machine
    }

    fn measure(self) -> Measured {
        self.start().measure(3 * SECOND, 2 * SECOND)
    }

    fn stored(self, measured: &Measured) -> f64 {
        measured.cycle_rate() / self.model.bytes_per_second
    }
}

fn written_for_a_byte(measured: &Measured) -> f64 {
    measured.transferred_bytes as f64 / measured.cycle_bytes as f64
}

fn check_the_range_of_loads(usual: Load, stored_min: f64, wait_max: Duration) {
    let mut faults = Vec::new();
    for (shards, share) in [1, 16, 63].into_iter().flat_map(|shards| [0.2, 0.7, 2.0, 10.0].map(|it| (shards, it))) {
        let load = Load { shards, share, ..usual };
        let measured = load.measure();
        let (stored, wait) = (load.stored(&measured), measured.wait(0.99));
        let found = format!("{shards} shards store {stored:.2} of {share}, and a quiet log waits {wait:?}");
        if stored < stored_min.min(0.9 * share) || wait > wait_max {
            faults.push(found);
        }
    }
    assert_eq!(faults, [""; 0]);
}

#[test]
fn a_flood_fills_a_narrow_drive_and_a_quiet_log_passes_it() {
    check_the_range_of_loads(Load { model: NARROW, ..USUAL }, 0.9, 200 * MS);
}

#[test]
fn a_flood_fills_a_clouds_volume_and_a_quiet_log_passes_it() {
    check_the_range_of_loads(USUAL, 0.9, 200 * MS);
}

#[test]
fn a_flood_fills_a_local_ssd_and_a_quiet_log_passes_it() {
    check_the_range_of_loads(Load { model: LOCAL_SSD, batch_bytes: 256 << 10, ..USUAL }, 0.9, 200 * MS);
}

#[test]
fn a_flood_gets_half_of_a_hard_disk_and_a_quiet_log_passes_it() {
    check_the_range_of_loads(Load { model: HARD_DISK, batch_bytes: 64 << 10, ..USUAL }, 0.5, SECOND);
}

#[test]
fn javas_batches_are_written_once_where_bytes_are_short() {
    for model in [NARROW, CLOUD_VOLUME] {
        let written = written_for_a_byte(&Load { model, share: 0.4, ..USUAL }.measure());
        assert!(written <= 1.45, "{written} on {model:?}");
    }
}

#[test]
fn javas_batches_return_to_the_journal_where_operations_are_short() {
    let load = Load { model: drive(500.0, 125e6, 0), shards: 2, partitions: 200, share: 0.15, ..USUAL };
    let measured = load.measure();
    assert!(measured.wait(0.99) < 40 * MS, "{:?}", measured.wait(0.99));
}

#[test]
fn a_probe_tells_bytes_from_operations_whatever_the_latency() {
    for latency_us in [100, 60_000] {
        for (operations, bytes, shortage) in
            [(f64::INFINITY, 16e6, Shortage::Bytes), (100.0, 1e9, Shortage::Operations)]
        {
            let (model, share) = (drive(operations, bytes, latency_us), 32e6 / bytes);
            let machine = Load { model, shards: 2, partitions: 400, share, ..USUAL }.start();
            machine.measure(2 * SECOND, SECOND);
            assert_eq!(machine.shortage(), Some(shortage), "{model:?}");
        }
    }
}

#[test]
fn small_batches_wait_little_up_to_the_limit_although_the_journal_cannot_take_them_all() {
    const WAITS_MAX: [(f64, u32); 3] = [(0.4, 100), (0.6, 150), (0.8, 750)];
    for (shards, (share, wait_max)) in [1, 4].into_iter().flat_map(|shards| WAITS_MAX.map(|it| (shards, it))) {
        let load = Load { model: drive(f64::INFINITY, 16e6, 100), shards, partitions: 48, batch_bytes: 1_200, share };
        let wait = load.start().measure(12 * SECOND, 8 * SECOND).longest_flood_wait;
        assert!(wait < wait_max * MS, "{wait:?} with {load:?}");
    }
}

#[test]
fn write_backs_come_in_no_bursts() {
    let load = Load { model: NARROW, shards: 8, batch_bytes: 4 << 10, share: 0.3, ..USUAL };
    let measured = load.start().measure(15 * SECOND, 10 * SECOND);
    assert!(measured.longest_queue < 100 * MS, "{:?}", measured.longest_queue);
}

#[test]
fn a_flood_leaves_a_quarter_to_readers_and_half_to_a_replica() {
    for (work, shares) in [(Work::Backlog, 0.2..0.35), (Work::CatchUp, 0.45..0.65)] {
        for shards in [1, 16] {
            let machine = Load { shards, ..USUAL }.start();
            machine.add_work(work, 32, PAGE_BYTES);
            let measured = machine.measure(2 * SECOND, 2 * SECOND);
            let share = measured.rate(work) / CLOUD_VOLUME.bytes_per_second;
            assert!(shares.contains(&share), "{work:?} gets {share} beside {shards} shards");
        }
    }
}

#[test]
fn the_scrubber_goes_on_beside_a_flood_with_little_of_the_drive() {
    let machine = Load { model: NARROW, shards: 1, ..USUAL }.start();
    machine.add_scrubber();
    let reads_per_second = machine.measure(2 * SECOND, 10 * SECOND).rate(Work::Scrub) / PAGE_BYTES as f64;
    assert!((0.5..1.3).contains(&reads_per_second), "{reads_per_second}");
}
