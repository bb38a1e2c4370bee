//! Gives one broker an older copy of its data directories, or a new second disk, once in a run.
//!
//! *Invariants*: that happens only at a moment when it need not lose anything. For every partition, another broker is
//! in sync; and all other brokers have every metadata entry that this one has.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use model::BrokerId;
use rand::Rng;

use super::Nemesis;
use crate::check::one_history::OneHistory;
use crate::mix::{Feature, Mix};
use crate::replicas;
use crate::world::{Crash, DATA_DIRS, MS, MachineId, SECOND, World};

/// The time until the next attempt, if the restore is not safe yet.
const RETRY_NS: u64 = 500 * MS;

pub(super) struct Restore {
    /// The index of the broker.
    victim: usize,
    /// When the copy is taken, or put back if it was taken.
    next_ns: u64,
    /// Whether the broker gets a new second disk instead of the copy.
    is_new_disk: bool,
    copy: Option<BTreeMap<PathBuf, Vec<u8>>>,
}

impl Restore {
    pub(super) fn plan(world: &mut World, mix: &Mix, brokers: &[MachineId]) -> Restore {
        let victim = world.dice.random_range(0..brokers.len());
        let is_new_disk = mix.has(Feature::LostDirectory) && (!mix.has(Feature::Restore) || world.chance(2));
        Restore { victim, is_new_disk, next_ns: world.dice.random_range(2 * SECOND..10 * SECOND), copy: None }
    }

    pub(super) fn next_ns(&self) -> u64 {
        self.next_ns
    }
}

impl Nemesis {
    /// Takes the copy or puts it back, if that is due. Returns the broker if its directory was replaced.
    pub(super) fn restore_if_due(&mut self, world: &mut World) -> Option<MachineId> {
        let restore = self.restore.as_mut().filter(|restore| restore.next_ns <= world.now_ns())?;
        let victim = self.victims[restore.victim];
        let is_new_disk = restore.is_new_disk;
        if restore.copy.is_none() {
            let files = |dir| world.disk_at(victim, dir).durable_files(Path::new(dir));
            restore.copy = Some(DATA_DIRS.into_iter().flat_map(files).collect());
            restore.next_ns += world.dice.random_range(100 * MS..8 * SECOND);
            match is_new_disk {
                true if world.chance(2) => self.fail_second_disk(world, victim),
                true => {}
                false => world.log("nemesis", format_args!("copies the data directories of {}", world.name(victim))),
            }
            return None;
        }
        if is_safe(world, &self.victims, restore.victim) != Some(true) {
            restore.next_ns += RETRY_NS;
            return None;
        }
        let copy = self.restore.take()?.copy?;
        match world.chance(2) {
            true => self.crash_all(world, Crash::Kill),
            false => self.crash(world, victim, Crash::Kill),
        }
        if is_new_disk {
            world.log("nemesis", format_args!("gives {} a new second disk", world.name(victim)));
            world.replace_second_disk(victim);
        } else {
            world.log("nemesis", format_args!("restores the data directories of {} from the copy", world.name(victim)));
            world.replace_disk(victim, &copy);
        }
        Some(victim)
    }
}

/// Returns `None` if the metadata of a broker cannot be read.
fn is_safe(world: &World, brokers: &[MachineId], victim: usize) -> Option<bool> {
    let (mut metadata, mut last_entries) = (OneHistory::default(), Vec::new());
    for broker in brokers {
        let committed = replicas::committed(world.disk(*broker)).ok()??;
        let last = committed.tail.last_key_value().or(committed.entries.last_key_value());
        last_entries.push(last.map(|(index, entry)| (entry.term, *index)));
        metadata.on_committed(world.name(*broker), committed).ok()?;
    }
    let id = BrokerId(victim as i32 + 1);
    let images = metadata.replay().ok()?;
    let mut partitions = images.iter().flat_map(|image| image.topics()).flat_map(|topic| topic.partitions.values());
    let is_held = partitions.all(|partition| partition.isr.iter().any(|member| *member != id));
    Some(is_held && last_entries.iter().all(|last| *last == last_entries[victim]))
}
