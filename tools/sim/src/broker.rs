//! One broker (a metadata core and some shards) with producers and consumers, under random faults.
//!
//! *Invariants* (the promises that are checked): those in `check`; and once the faults stop, every client finishes its
//! work.

use std::net::SocketAddr;

use anyhow::Result;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use storage::disk::SimDiskOptions;

use crate::check::History;
use crate::client::{self, Batches, Crew, Route};
use crate::injected::InjectedFaults;
use crate::nemesis::{Nemesis, WITH_CLOCKS_OFF_BY_DAYS, WITH_ONE};
use crate::process::{Broker, KAFKA_PORT};
use crate::produce::Sizes;
use crate::scenario::{Report, verdict};
use crate::world::{World, WorldOptions};

const CREW: Crew = Crew {
    producers: 4,
    consumers: 2,
    partitions: 2,
    replication_factor: 1,
    min_insync_replicas: 1,
    pause_ms_max: 200,
    keeps_acks_of_one: true,
    batches: Batches::Exactly(100),
    deletes: false,
};
const MS: u64 = 1_000_000;

/// Runs one seed. If a guarantee was violated, the error says which one.
pub(crate) fn run(seed: u64, steps_max: Option<u64>, injected: InjectedFaults) -> (Report, Result<()>) {
    // A separate random generator draws the options of this world.
    let dice = &mut SmallRng::seed_from_u64(!seed);
    let sizes = if dice.random() { Sizes::Mixed } else { Sizes::Blocks };
    let disk = injected.of_disk(SimDiskOptions {
        // With slow flushes more data accumulates for each write, so a crash can lose more.
        flush_ns: if dice.random() { SimDiskOptions::default().flush_ns } else { 2 * MS..=30 * MS },
        sector_bytes: if dice.random() { 512 } else { 4096 },
        has_fua: dice.random_range(0..4) == 0,
        ..SimDiskOptions::default()
    });
    // In a third of the worlds, records are deleted: by clients, and by retention once the clock is days ahead.
    let crew = Crew { deletes: dice.random_range(0..3) == 0, ..CREW };
    let mut strikes = WITH_ONE.to_vec();
    strikes.extend(WITH_CLOCKS_OFF_BY_DAYS.iter().filter(|_| crew.deletes));
    let mut world = World::new(seed, WorldOptions { steps_max, disk, ..WorldOptions::default() });
    let history = History::default();
    let broker = world.add_machine("broker", Broker::alone(injected).boot());
    let address = SocketAddr::new(world.ip(broker), KAFKA_PORT);
    let boot = client::boot(crew, history.clone(), sizes, world.trace.clone(), move || Route::Only(address));
    let clients = world.add_machine("clients", boot);
    world.start(broker, 3);
    world.start(clients, crew.count());

    let nemesis = Nemesis::new(vec![(broker, vec![2, 3, 4])], &[clients], 333 * MS, &strikes);
    let is_done = || history.is_broken() || history.done() == (crew.producers, crew.consumers);
    let stopped = nemesis.torment(&mut world, is_done);
    history.check_retention(world.latest_wall_ms());
    (Report::of(&world), verdict(&history, stopped))
}

#[cfg(test)]
mod tests;
