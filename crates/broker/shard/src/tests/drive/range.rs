//! The scheduler over the whole range of drives: how long producers wait, and what background work gets.

use std::time::Duration;

use storage::disk::BLOCK_BYTES;
use storage::drive::Work;

use super::machine::{Machine, Measured, Model, PAGE_BYTES};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const UNLIMITED: f64 = f64::INFINITY;
const READERS: usize = 32;
/// What a follower's shard asks for.
const COPY_BYTES: usize = 2 << 20;

pub(super) const fn drive(operations_per_second: f64, bytes_per_second: f64, latency_us: u64) -> Model {
    Model { operations_per_second, bytes_per_second, latency: Duration::from_micros(latency_us), caches_cycles: false }
}

pub(super) const LOCAL_SSD: Model = drive(5e5, 1e9, 20);
pub(super) const CLOUD_VOLUME: Model = drive(3e3, 125e6, 500);
pub(super) const NARROW: Model = drive(UNLIMITED, 25e6, 200);
pub(super) const HARD_DISK: Model = drive(150.0, 150e6, 1_000);
const DISTANT: Model = drive(UNLIMITED, 400e6, 8_000);
const WITHOUT_QUEUE: Model = drive(UNLIMITED, UNLIMITED, 20_000);
const DRIVES: [Model; 7] =
    [LOCAL_SSD, CLOUD_VOLUME, NARROW, HARD_DISK, DISTANT, drive(UNLIMITED, UNLIMITED, 6_000), WITHOUT_QUEUE];

fn all_machines() -> impl Iterator<Item = (Model, usize)> {
    DRIVES.into_iter().flat_map(|model| [1, 16, 63].map(|shards| (model, shards)))
}

/// Long enough for several rounds of cycles, and for a measurement of the unloaded time.
fn settled(machine: &Machine, model: Model) -> Measured {
    let seconds = if model.operations_per_second < 1e3 { 12 } else { 2 };
    machine.measure(seconds * SECOND, seconds * SECOND)
}

/// The most that the median record may wait without background work. A round has one write of each shard.
fn wait_max(model: Model, shards: usize) -> Duration {
    model.latency * 5 / 4 + 2 * model.busy_time(BLOCK_BYTES) * shards as u32 + MS
}

/// The bytes per second that `tasks` would get with the drive to themselves.
fn rate_alone(model: Model, tasks: usize, bytes: usize) -> f64 {
    let busy = model.busy_time(bytes);
    bytes as f64 / busy.max((busy + model.latency) / tasks as u32).as_secs_f64()
}

/// What small records leave of a drive. If they need all its operations, background work still gets a part.
fn share_left(model: Model, shards: usize) -> f64 {
    (1.0 - 50.0 * shards as f64 * model.busy_time(BLOCK_BYTES).as_secs_f64()).max(0.1)
}

#[test]
fn records_wait_for_their_own_write_and_at_most_for_one_round_of_the_other_shards() {
    for (model, shards) in all_machines() {
        let machine = Machine::new(model, shards);
        machine.add_producers(shards);
        let wait = settled(&machine, model).wait(0.5);
        assert!(wait <= wait_max(model, shards), "{wait:?} with {shards} shards on {model:?}");
    }
}

#[test]
fn readers_get_most_of_what_producers_leave_and_add_little_to_their_wait() {
    for (model, shards) in all_machines() {
        let machine = Machine::new(model, shards);
        machine.add_producers(shards);
        machine.add_work(Work::Backlog, READERS, PAGE_BYTES);
        let measured = settled(&machine, model);
        let wait = measured.wait(0.5);
        let share = measured.rate(Work::Backlog) / rate_alone(model, READERS, PAGE_BYTES);
        let allowed = wait_max(model, shards) * 3 / 2 + 3 * model.busy_time(PAGE_BYTES) + 2 * MS;
        assert!(wait <= allowed, "{wait:?} with {shards} shards on {model:?}");
        assert!(share >= 0.75 * share_left(model, shards), "{share} with {shards} shards on {model:?}");
    }
}

#[test]
fn a_replica_that_catches_up_gets_half_of_the_drive_and_at_most_doubles_the_wait() {
    for (model, shards) in all_machines().filter(|(model, _)| model.bytes_per_second < UNLIMITED) {
        let machine = Machine::new(model, shards);
        machine.add_producers(shards);
        machine.add_work(Work::CatchUp, shards, COPY_BYTES);
        let measured = settled(&machine, model);
        let wait = measured.wait(0.5);
        let share = measured.rate(Work::CatchUp) / rate_alone(model, shards, COPY_BYTES);
        let allowed = 2 * wait_max(model, shards) + 4 * model.busy_time(PAGE_BYTES) + 2 * MS;
        assert!(wait <= allowed, "{wait:?} with {shards} shards on {model:?}");
        assert!(share >= 0.5 * share_left(model, shards), "{share} with {shards} shards on {model:?}");
    }
}

#[test]
fn readers_keep_only_a_few_pages_in_flight_on_a_quick_drive() {
    let model = drive(UNLIMITED, 800e6, 100);
    let machine = Machine::new(model, 4);
    machine.add_producers(4);
    machine.add_work(Work::Backlog, READERS, PAGE_BYTES);
    let queue = settled(&machine, model).longest_queue;
    assert!(queue <= 4 * model.busy_time(PAGE_BYTES), "{queue:?}");
}

#[test]
fn a_trickle_of_records_into_a_cache_does_not_slow_the_reads_behind_it() {
    let model = Model { caches_cycles: true, ..WITHOUT_QUEUE };
    let machine = Machine::new(model, 8);
    machine.add_producers_with(1, 250 * MS);
    machine.add_work(Work::Backlog, READERS, PAGE_BYTES);
    let share = settled(&machine, model).rate(Work::Backlog) / rate_alone(model, READERS, PAGE_BYTES);
    assert!(share > 0.9, "{share}");
}

#[test]
fn producers_that_fill_the_drive_leave_a_quarter_to_readers_and_half_to_a_replica() {
    for (work, bytes, shares) in [(Work::Backlog, PAGE_BYTES, 0.2..0.35), (Work::CatchUp, COPY_BYTES, 0.45..0.6)] {
        for model in [LOCAL_SSD, CLOUD_VOLUME] {
            let machine = Machine::new(model, 16);
            machine.add_greedy_producers(16);
            machine.add_work(work, READERS, bytes);
            let measured = machine.measure(if model.latency < MS / 10 { SECOND } else { 8 * SECOND }, 4 * SECOND);
            let share = measured.rate(work) / (measured.rate(work) + measured.cycle_rate());
            assert!(shares.contains(&share), "{work:?} gets {share} of {model:?}");
        }
    }
}

#[test]
fn the_scrubber_leaves_a_full_drive_to_producers_but_does_not_mind_a_slow_one() {
    let machine = Machine::new(WITHOUT_QUEUE, 1);
    machine.add_producers(1);
    machine.add_scrubber();
    let share = settled(&machine, WITHOUT_QUEUE).rate(Work::Scrub) / rate_alone(WITHOUT_QUEUE, 1, PAGE_BYTES);
    assert!(share > 0.95, "{share}");

    let machine = Machine::new(NARROW, 4);
    machine.add_producers_with(1, Duration::from_millis(250));
    (0..4).for_each(|_| machine.add_scrubber());
    let share = settled(&machine, NARROW).rate(Work::Scrub) / NARROW.bytes_per_second;
    assert!(share > 0.8, "beside a trickle: {share}");

    let machine = Machine::new(NARROW, 1);
    machine.add_scrubber();
    assert!(settled(&machine, NARROW).rate(Work::Scrub) > 0.95 * NARROW.bytes_per_second);
    machine.add_greedy_producers(1);
    let share = settled(&machine, NARROW).cycle_rate() / NARROW.bytes_per_second;
    assert!(share > 0.9, "{share}");
}

#[test]
fn classes_that_all_wait_share_the_drive_by_their_weights() {
    let weights = [(Work::WriteBack, 16.0), (Work::CatchUp, 8.0), (Work::Backlog, 2.0), (Work::Scrub, 1.0)];
    let machine = Machine::new(CLOUD_VOLUME, 16);
    machine.add_producers(1);
    weights.iter().for_each(|(work, _)| machine.add_work(*work, READERS, PAGE_BYTES));
    let measured = settled(&machine, CLOUD_VOLUME);
    for (work, weight) in weights {
        let parts = 27.0 * measured.rate(work) / CLOUD_VOLUME.bytes_per_second;
        assert!((0.85..1.1).contains(&(parts / weight)), "{work:?} gets {parts} of 27 parts");
    }
}

#[test]
fn the_limits_follow_a_drive_that_slows_down_and_recovers() {
    const SHARDS: usize = 32;
    let quick = drive(UNLIMITED, 500e6, 100);
    for readers in [0, READERS] {
        let machine = Machine::new(quick, SHARDS);
        machine.add_producers_with(SHARDS, 10 * MS);
        machine.add_work(Work::Backlog, readers, PAGE_BYTES);
        for model in [quick, drive(UNLIMITED, UNLIMITED, 7_000), quick, CLOUD_VOLUME, WITHOUT_QUEUE, NARROW, quick] {
            machine.become_like(model);
            let measured = machine.measure(3 * SECOND, SECOND);
            let (wait, rate) = (measured.wait(0.5), measured.rate(Work::Backlog));
            // The cycles that arrive during a read take as long again on the narrow drive.
            let added = if readers > 0 { 5 * model.busy_time(PAGE_BYTES) + 3 * MS } else { Duration::ZERO };
            assert!(wait <= wait_max(model, SHARDS) + added, "{wait:?} with {readers} readers on {model:?}");
            let rate_min = 0.75 * share_left(model, 2 * SHARDS) * rate_alone(model, READERS, PAGE_BYTES);
            assert!(readers == 0 || rate >= rate_min, "{rate} bytes a second on {model:?}");
        }
    }
}
