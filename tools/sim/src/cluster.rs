//! A cluster of brokers with producers and consumers, under random faults.
//!
//! *Invariants* (the promises that are checked): those in `check`; and once the faults stop, every partition accepts
//! and serves records again, and its replicas become equal, within [`PROGRESS_NS`]. In some worlds there is only one
//! fault: then no partition stops accepting records for longer than [`PAUSE_NS_MAX`].
//! *Why* each seed draws a few kinds of faults: some bugs need many faults of the same two kinds, and would not be
//! found if all kinds were mixed in every run.

use std::cell::RefCell;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use chronik::metadata::image::Image;
use chronik::model::BrokerId;
use net::stream::sim::SimNetOptions;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use storage::disk::SimDiskOptions;

use crate::check::{Ends, History, OneHistory, check_copies, check_equal, check_in_sync};
use crate::client::{self, Batches, Crew, Leaders, Route, TOPIC};
use crate::injected::InjectedFaults;
use crate::nemesis::{Nemesis, Strike};
use crate::process::{Broker, KAFKA_PORT, Running};
use crate::produce::Sizes;
use crate::replicas::{self, ReplicaLog};
use crate::scenario::{Report, verdict};
use crate::world::{MachineId, Stopped, World, WorldOptions};

const MS: u64 = 1_000_000;
const SECOND: u64 = 1000 * MS;
/// How long faults are injected.
const TORMENT_NS: u64 = 20 * SECOND;
/// Time limit for the cluster to recover fully after the last fault.
const PROGRESS_NS: u64 = 60 * SECOND;
/// The time between two checks of the disks.
const LOOK_NS: u64 = 2 * SECOND;
/// In a single-fault run, the longest time that a partition may accept no records when the fault begins or ends. In
/// that time, connections must time out, the broker must be fenced, another one must become leader, and the clients
/// must find it.
const PAUSE_NS_MAX: u64 = 8 * SECOND;
const PARTITIONS: i32 = 3;

const ALL_STRIKES: [Strike; 19] = [
    Strike::Kill,
    Strike::Power,
    Strike::PowerOfAll,
    Strike::CutOneWay,
    Strike::Cut,
    Strike::Isolate,
    Strike::LongCut,
    Strike::LongIsolate,
    Strike::Chain,
    Strike::Lose,
    Strike::Delay,
    Strike::Reset,
    Strike::Stall,
    Strike::Freeze,
    Strike::SlowDisk,
    Strike::StallDisk,
    Strike::BreakDisk,
    Strike::FillDisk,
    Strike::Clock,
];
/// Faults that leave at least two of three brokers working and connected to each other and to all clients.
const LONE_STRIKES: [Strike; 4] = [Strike::LongCut, Strike::LongIsolate, Strike::Chain, Strike::StallDisk];

/// The options that are drawn from a seed.
struct Setting {
    brokers: usize,
    crew: Crew,
    sizes: Sizes,
    disk: SimDiskOptions,
    strikes: Vec<Strike>,
    pause_ns: u64,
    /// Only one fault is injected.
    strikes_once: bool,
}

impl Setting {
    fn draw(seed: u64, injected: InjectedFaults) -> Setting {
        let dice = &mut SmallRng::seed_from_u64(!seed);
        let strikes = dice.random_range(1..=5);
        let mut all = ALL_STRIKES;
        let (strikes, _) = all.partial_shuffle(dice, strikes);
        let brokers = if dice.random_range(0..5) == 0 { 5 } else { 3 };
        let setting = Setting {
            brokers,
            crew: Crew {
                producers: 4,
                consumers: 2,
                partitions: PARTITIONS,
                replication_factor: 3,
                min_insync_replicas: if dice.random_range(0..4) == 0 { 1 } else { 2 },
                pause_ms_max: 500,
                keeps_acks_of_one: false,
                batches: Batches::UntilCalmAnd(10),
                deletes: dice.random_range(0..3) == 0,
            },
            sizes: if dice.random_range(0..4) == 0 { Sizes::Blocks } else { Sizes::Mixed },
            disk: injected.of_disk(SimDiskOptions {
                sector_bytes: if dice.random() { 512 } else { 4096 },
                // With slow flushes, flush cycles overlap.
                flush_ns: if dice.random_range(0..3) > 0 {
                    SimDiskOptions::default().flush_ns
                } else {
                    MS / 10..=10 * MS
                },
                has_fua: dice.random_range(0..4) == 0,
                ..SimDiskOptions::default()
            }),
            strikes: strikes.to_vec(),
            pause_ns: [300 * MS, SECOND, 3 * SECOND][dice.random_range(0..3)],
            strikes_once: false,
        };
        if dice.random_range(0..4) > 0 {
            return setting;
        }
        let strikes = vec![LONE_STRIKES[dice.random_range(0..LONE_STRIKES.len())]];
        Setting { brokers: 3, strikes, pause_ns: 3 * SECOND, strikes_once: true, ..setting }
    }
}

/// Runs one seed. If a guarantee was violated, the error says which one.
pub(crate) fn run(seed: u64, steps_max: Option<u64>, injected: InjectedFaults) -> (Report, Result<()>) {
    let Setting { brokers, crew, sizes, disk, strikes, pause_ns, strikes_once } = Setting::draw(seed, injected);
    let mut world = World::new(seed, WorldOptions { steps_max, disk, net: injected.of_net(SimNetOptions::default()) });
    world.log("world", format_args!("{brokers} brokers, {crew:?}, {sizes:?}, {strikes:?} every {} ms", pause_ns / MS));
    let history = History::default();
    let ids: Vec<MachineId> = (1..=brokers)
        .map(|number| {
            let broker = Broker { number, count: brokers, settings: &[], injected, running: Running::default() };
            world.add_machine(&format!("broker {number}"), broker.boot())
        })
        .collect();
    let addresses: Vec<SocketAddr> = ids.iter().map(|id| SocketAddr::new(world.ip(*id), KAFKA_PORT)).collect();
    let route = move || Route::Leaders(RefCell::new(Leaders::new(addresses.clone())));
    let clients = world.add_machine("clients", client::boot(crew, history.clone(), sizes, world.trace.clone(), route));
    for id in &ids {
        world.start(*id, 2);
    }
    world.start(clients, crew.count());

    let victims = ids.iter().map(|id| (*id, vec![2, 2, 3])).collect();
    let mut nemesis = Nemesis::new(victims, &[clients], pause_ns, &strikes);
    if strikes_once {
        nemesis = nemesis.once();
    }
    let mut audit = Audit { brokers: ids, crew, history: history.clone(), metadata: OneHistory::default() };
    let mut ends = Ends::default();
    let mut stopped = Stopped::Time;
    let mut next_look_ns = LOOK_NS;
    while stopped == Stopped::Time && world.now_ns() < TORMENT_NS {
        stopped = world.run_until(nemesis.next_ns().min(next_look_ns), || history.is_broken());
        if world.now_ns() >= next_look_ns {
            next_look_ns += LOOK_NS;
            history.note(audit.look(&world));
            if strikes_once {
                history.note(ends.check(&history, crew.partitions, world.now_ns(), PAUSE_NS_MAX));
            }
        }
        if stopped == Stopped::Time {
            nemesis.act(&mut world);
        }
    }
    nemesis.relent(&mut world);
    history.on_calm();
    let deadline_ns = world.now_ns() + PROGRESS_NS;
    if stopped == Stopped::Time {
        let is_done = || history.is_broken() || history.done() == (crew.producers, crew.consumers);
        stopped = world.run_until(deadline_ns, is_done);
    }
    let mut told = verdict(&history, stopped);
    if stopped == Stopped::Condition && told.is_ok() {
        told = audit.converge(&mut world, deadline_ns);
    }
    (Report::of(&world), told)
}

/// Checks the disks of a cluster.
struct Audit {
    brokers: Vec<MachineId>,
    crew: Crew,
    history: History,
    metadata: OneHistory,
}

impl Audit {
    /// Checks that all brokers have the same metadata history, and that all acknowledged or consumed records are on
    /// enough disks, including the disks of all in-sync replicas.
    fn look(&mut self, world: &World) -> Result<()> {
        for id in &self.brokers {
            let name = world.name(*id);
            if let Some(committed) = replicas::committed(world.disk(*id)).with_context(|| name.to_owned())? {
                self.metadata.on_committed(name, committed)?;
            }
        }
        let images = self.metadata.replay()?;
        for partition in 0..self.crew.partitions {
            let told = self.history.kept(partition);
            let logs = self.logs(world, partition)?;
            check_copies(partition, &told, &logs, self.crew.min_insync_replicas)?;
            for ((number, id), log) in (1..).zip(&self.brokers).zip(&logs) {
                if !images.is_empty() && images.iter().all(|image| is_in_sync(image, partition, BrokerId(number))) {
                    check_in_sync(partition, &told, world.name(*id), log)?;
                }
            }
        }
        Ok(())
    }

    /// Reads a partition's log from every broker's disk, whether or not the broker has a replica.
    fn logs(&self, world: &World, partition: i32) -> Result<Vec<ReplicaLog>> {
        self.brokers.iter().map(|id| replicas::durable_log(world.disk(*id), partition)).collect()
    }

    /// The logs of a partition's replicas. If there are more brokers than replicas, a broker with an empty log is
    /// assumed to have no replica.
    fn replicas(&self, world: &World, partition: i32) -> Result<Vec<ReplicaLog>> {
        let mut logs = self.logs(world, partition)?;
        if self.brokers.len() > usize::from(self.crew.replication_factor.unsigned_abs()) {
            logs.retain(|log| !log.bytes.is_empty());
        }
        Ok(logs)
    }

    /// Runs until all replicas are equal, and then checks everything once more.
    fn converge(&mut self, world: &mut World, deadline_ns: u64) -> Result<()> {
        loop {
            let equal = (0..self.crew.partitions).try_for_each(|partition| {
                check_equal(partition, self.history.maybe_deleted_end(partition), &self.replicas(world, partition)?)
            });
            if equal.is_ok() || world.now_ns() >= deadline_ns {
                equal?;
                break;
            }
            let until_ns = world.now_ns() + SECOND / 2;
            world.run_until(until_ns, || false);
        }
        self.look(world)
    }
}

fn is_in_sync(image: &Image, partition: i32, broker: BrokerId) -> bool {
    let partition = image.topic_by_name(TOPIC).and_then(|topic| topic.partition(partition));
    partition.is_some_and(|partition| partition.isr.contains(&broker))
}

#[cfg(test)]
mod tests;
