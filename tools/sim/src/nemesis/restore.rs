//! Gives one broker an older copy of its data directories, or a new disk, once in a run.
//!
//! *Invariants*: that happens only at a moment when it need not lose anything. For every partition, another broker is
//! in sync, and the other voters are a majority. Before a restore, all other brokers have every metadata entry that this
//! one has. A copy passes for the original only while all its
//! partners are in sync: with one that lags, it could commit other records while the intact ones are down.
//! The exception is a reckless restore, which is hidden whatever the state of the cluster (`audit::fork`).

use std::collections::BTreeMap;
use std::path::PathBuf;

use metadata::image::{Image, Partition};
use model::BrokerId;
use rand::RngExt;
use rand::seq::IteratorRandom;

use super::{Mend, Nemesis};
use crate::check::one_history::OneHistory;
use crate::mix::{Feature, Mix};
use crate::replicas;
use crate::world::{Crash, MS, MachineId, SECOND, World};

/// The time until the next attempt, if the restore is not safe yet.
const RETRY_NS: u64 = 500 * MS;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// What the broker has stored since the copy.
    SinceCopy,
    SecondDisk,
    /// The disk with the metadata, and in half of the runs the second one, too.
    FirstDisk,
}

pub(crate) enum Restored {
    Safely(MachineId),
    /// The cluster may go on with a second history.
    Unsafely,
}

pub(super) struct Restore {
    victim: usize,
    /// When the copy is taken, or put back if it was taken.
    next_ns: u64,
    loss: Loss,
    copy: Option<BTreeMap<PathBuf, Vec<u8>>>,
}

impl Restore {
    pub(super) fn plan(world: &mut World, mix: &Mix, brokers: &[MachineId]) -> Restore {
        // A single founder has no peers to ask, and would create another cluster.
        let victim = world.dice.random_range(usize::from(mix.founders() == 1)..brokers.len());
        // A copy from before a change of the voters must not be restored: it may take itself for a majority.
        let voters_change = mix.has(Feature::Growth) || mix.has(Feature::VoterChanges);
        let losses = [
            (Feature::Restore, if voters_change { Loss::FirstDisk } else { Loss::SinceCopy }),
            (Feature::LostDirectory, Loss::SecondDisk),
            (Feature::LostDisk, Loss::FirstDisk),
        ];
        let losses = losses.into_iter().filter(|(feature, _)| mix.has(*feature));
        let (_, loss) = losses.choose(&mut world.dice).expect("the mix loses records");
        Restore { victim, loss, next_ns: world.dice.random_range(2 * SECOND..10 * SECOND), copy: None }
    }

    pub(super) fn next_ns(&self) -> u64 {
        self.next_ns
    }
}

impl Nemesis {
    /// Takes the copy or puts it back, if that is due.
    pub(super) fn restore_if_due(&mut self, world: &mut World) -> Option<Restored> {
        let restore = self.restore.as_mut().filter(|restore| restore.next_ns <= world.now_ns())?;
        let victim = self.victims[restore.victim];
        let loss = restore.loss;
        if restore.copy.is_none() {
            restore.copy = Some(world.copy_disks(victim));
            restore.next_ns += world.dice.random_range(100 * MS..8 * SECOND);
            match loss {
                Loss::SecondDisk if world.chance(2) => self.fail_second_disk(world, victim),
                Loss::SecondDisk | Loss::FirstDisk => {}
                Loss::SinceCopy => {
                    world.log("nemesis", format_args!("copies the data directories of {}", world.name(victim)))
                }
            }
            return None;
        }
        // A restored leader waits only briefly for the intact replicas: they must be able to reach it (docs/operate/recovery.md).
        let is_cut = loss == Loss::SinceCopy && self.mends.iter().any(|(_, mend)| matches!(mend, Mend::Heal(..)));
        let images = images_if_safe(world, &self.victims, restore.victim, loss).filter(|_| !is_cut);
        let may_hide = images.as_ref().is_some_and(|it| are_partners_in_sync(it, BrokerId(restore.victim as i32 + 1)));
        let is_reckless = loss == Loss::SinceCopy && !may_hide && self.mix.restores_recklessly;
        if images.is_none() && !is_reckless {
            restore.next_ns += RETRY_NS;
            return None;
        }
        let mut copy = self.restore.take()?.copy?;
        match world.chance(2) {
            true => self.crash_all(world, Crash::Kill),
            false => self.crash(world, victim, Crash::Kill),
        }
        let name = world.name(victim).to_owned();
        if loss == Loss::SecondDisk || (loss == Loss::FirstDisk && world.chance(2)) {
            world.log("nemesis", format_args!("gives {name} a new second disk"));
            world.replace_second_disk(victim);
        }
        if loss == Loss::FirstDisk {
            world.log("nemesis", format_args!("gives {name} a new first disk"));
            world.replace_disk(victim, &BTreeMap::new());
        } else if loss == Loss::SinceCopy {
            world.log("nemesis", format_args!("restores the data directories of {name} from the copy"));
            if world.chance(2) && may_hide || is_reckless {
                world.log(
                    "nemesis",
                    format_args!("lets the copy pass for the original, as an image of the device does"),
                );
                copy.retain(|path, _| !replicas::is_origin_marker(path));
            }
            world.replace_disk(victim, &copy);
        }
        Some(if is_reckless { Restored::Unsafely } else { Restored::Safely(victim) })
    }
}

fn partitions(images: &[Image]) -> impl Iterator<Item = &Partition> {
    images.iter().flat_map(|image| image.topics()).flat_map(|topic| topic.partitions.values().map(|it| &**it))
}

fn are_partners_in_sync(images: &[Image], broker: BrokerId) -> bool {
    let mut may_lead = partitions(images).filter(|it| it.isr.contains(&broker) || it.elr.contains(&broker));
    may_lead.all(|it| it.replicas.iter().all(|id| it.isr.contains(id) || it.elr.contains(id)))
}

/// The metadata that is or may become the current one. `None`: the loss is not safe, or a disk cannot be read.
fn images_if_safe(world: &World, brokers: &[MachineId], victim: usize, loss: Loss) -> Option<Vec<Image>> {
    let (mut metadata, mut last_entries) = (OneHistory::default(), Vec::new());
    let mut others_at_start = Vec::new();
    for broker in brokers {
        let committed = replicas::committed(world.disk(*broker)).ok()??;
        if *broker != brokers[victim] {
            others_at_start.push(committed.image_at_start()?);
        }
        let last = committed.tail.last_key_value().or(committed.entries.last_key_value());
        last_entries.push(last.map(|(index, entry)| (entry.term, *index)));
        metadata.on_committed(world.name(*broker), committed).ok()?;
    }
    let id = BrokerId(victim as i32 + 1);
    let images = metadata.replay().ok()?;
    let is_held = partitions(&images).all(|partition| partition.isr.iter().any(|member| *member != id));
    let is_replaceable = |image: &Image| image.voters().len() >= 3 || !image.seats().contains(&id);
    let is_safe = match loss {
        Loss::FirstDisk => {
            // After a restart, a new voter counts only if a remaining disk says that its entry is committed.
            let newest = others_at_start.iter().max_by_key(|image| image.version());
            is_held && images.iter().chain(newest).all(is_replaceable)
        }
        Loss::SinceCopy | Loss::SecondDisk => is_held && last_entries.iter().all(|last| *last == last_entries[victim]),
    };
    is_safe.then_some(images)
}
