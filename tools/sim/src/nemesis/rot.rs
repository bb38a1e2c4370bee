//! Bit rot: flips a bit in a sealed segment of a cluster, or removes the oldest segment.
//!
//! *Invariants*: that happens only where it need not lose anything. Two other brokers have the batch, one of them
//! intact, and at most two replicas of a partition are damaged at a time.

use std::path::{Path, PathBuf};

use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use records::batch::{BatchHeader, HEADER_BYTES, batches};

use super::Nemesis;
use crate::mix::Feature;
use crate::replicas::Files;
use crate::world::{Crash, DATA_DIRS, MachineId, World};

pub(crate) struct Rot {
    pub machine: MachineId,
    pub path: PathBuf,
    /// The bytes of the batch or the segment before the damage.
    intact: Vec<u8>,
    damage: Damage,
}

enum Damage {
    /// A bit is flipped in the batch at `position`.
    Bit { position: usize, batch: Vec<u8> },
    /// The oldest segment is removed. This one was the next.
    Removed { successor: PathBuf },
}

impl Rot {
    /// Undoes the damage in these files of its machine. Returns whether they had it.
    pub(crate) fn undo(&self, files: &mut Files) -> bool {
        match &self.damage {
            Damage::Bit { position, batch } => {
                let found = files.get_mut(&self.path).and_then(|it| it.get_mut(*position..)?.get_mut(..batch.len()));
                found.filter(|found| *found == batch).map(|found| found.copy_from_slice(&self.intact)).is_some()
            }
            Damage::Removed { successor } => {
                let is_missing = files.contains_key(successor) && !files.contains_key(&self.path);
                is_missing && files.insert(self.path.clone(), self.intact.clone()).is_none()
            }
        }
    }

    pub(crate) fn is_left(&self, world: &World) -> bool {
        self.undo(&mut world.disk(self.machine).at(self.dir()).1.durable_files(self.dir()))
    }

    fn dir(&self) -> &Path {
        self.path.parent().expect("a segment is in a directory")
    }

    /// The name of the partition's directory.
    fn name(&self) -> &Path {
        Path::new(self.dir().file_name().expect("it is not the root"))
    }
}

impl Nemesis {
    pub(super) fn rot(&mut self, world: &mut World, victim: MachineId) {
        let files = partition_files(world, victim, Path::new(""));
        let sealed: Vec<&PathBuf> = files.keys().filter(|path| is_sealed(&files, path)).collect();
        // A start reads only the newest segments.
        let newest = sealed.chunk_by(|one, other| one.parent() == other.parent()).filter_map(|of_log| of_log.last());
        let paths: Vec<&PathBuf> = if world.chance(3) { newest.copied().collect() } else { sealed.clone() };
        let Some(&path) = paths.choose(&mut world.dice) else { return };
        let mut position = 0;
        let intact = batches(&files[path]).map_while(Result::ok).map(|(header, bytes)| {
            position += bytes.len();
            (position - bytes.len(), header, bytes)
        });
        let Some(&(position, header, intact)) = intact.collect::<Vec<_>>().choose(&mut world.dice) else { return };
        let within = if world.chance(2) { HEADER_BYTES } else { intact.len() };
        let (index, bit) = (world.dice.random_range(0..within), world.dice.random_range(0..8));
        let mut batch = intact.to_vec();
        batch[index] ^= 1 << bit;
        let damage = Damage::Bit { position, batch };
        let rot = Rot { machine: victim, path: path.clone(), intact: intact.into(), damage };
        // The leader epochs of deleted batches are forgotten, so the broker cannot check them.
        let may_be_deleted = self.mix.may_delete_records();
        let is_current = world.disk(victim).at(path).1.file_bytes(path).as_ref() == Some(&files[path]);
        if !is_current || may_be_deleted && (12..16).contains(&index) || !self.is_harmless(world, &rot, &header) {
            return;
        }
        let (name, offset) = (world.name(victim), header.base_offset);
        world.log("nemesis", format_args!("flips byte {index} of batch {offset} in {} on {name}", path.display()));
        assert!(
            world.disk(victim).at(path).1.flip_bit(path, (position + index) as u64, bit),
            "the file was read just now"
        );
        world.rots.push(rot);
        if world.chance(4) {
            self.crash(world, victim, Crash::Kill);
        }
    }

    /// Kills a broker, and removes the segment with offset 0 of one of its logs.
    pub(super) fn remove_oldest(&mut self, world: &mut World, victim: MachineId) {
        let files = partition_files(world, victim, Path::new(""));
        let is_first = |path: &&PathBuf| path.ends_with("00000000000000000000.log") && is_sealed(&files, path);
        let Some(path) = files.keys().filter(is_first).choose(&mut world.dice) else { return };
        let successor = files.keys().find(|other| *other > path && is_segment(other)).expect("it is sealed").clone();
        let rot = Rot {
            machine: victim,
            path: path.clone(),
            intact: files[path].clone(),
            damage: Damage::Removed { successor },
        };
        let Some((last, _)) = batches(&rot.intact).map_while(Result::ok).last() else { return };
        // A compaction may be about to replace the segment, and a deletion would look like the damage.
        let is_settled = !files.keys().any(|other| other.parent() == path.parent() && is_temporary(other));
        let is_whole = !world.rots.iter().any(|other| other.machine == victim && other.is_left(world));
        if self.mix.may_delete_records() || !is_settled || !is_whole {
            return;
        }
        if self.is_harmless(world, &rot, &last) {
            self.crash(world, victim, Crash::Power);
            world.log("nemesis", format_args!("removes {} on {}", path.display(), world.name(victim)));
            if world.disk(victim).at(path).1.remove_file(path) {
                world.rots.push(rot);
            }
        }
    }

    fn is_harmless(&self, world: &World, rot: &Rot, header: &BatchHeader) -> bool {
        let others = || self.victims.iter().filter(|other| **other != rot.machine);
        let is_damaged = |machine: &&MachineId| {
            world
                .rots
                .iter()
                .any(|other| other.machine == **machine && other.name() == rot.name() && other.is_left(world))
        };
        let has_batch = |machine: &&MachineId| {
            let files = partition_files(world, **machine, rot.name());
            let mut all =
                files.iter().filter(|(path, _)| is_segment(path)).flat_map(|(_, bytes)| batches(bytes).flatten());
            all.any(|(other, _)| {
                other.leader_epoch == header.leader_epoch
                    && (other.base_offset..other.end_offset()).contains(&header.last_offset())
            })
        };
        // Each of these may take a copy away. A restore may also bring damage back.
        let takers = [
            Feature::Restore,
            Feature::LostDisk,
            Feature::SeveralDirectories,
            Feature::LostDirectory,
            Feature::Balance,
            Feature::Reassignment,
        ];
        let copies_at_risk =
            others().filter(is_damaged).count() + takers.iter().filter(|it| self.mix.has(**it)).count();
        copies_at_risk <= 1 && others().filter(has_batch).count() >= 2
    }
}

/// The durable files below `partitions/NAME` in all data directories of a machine.
fn partition_files(world: &World, machine: MachineId, name: &Path) -> Files {
    let dirs = DATA_DIRS.iter().map(|data_dir| Path::new(data_dir).join("partitions").join(name));
    dirs.flat_map(|dir| world.disk(machine).at(&dir).1.durable_files(&dir)).collect()
}

fn is_temporary(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "tmp" || extension == "replacement")
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log") && !path.ends_with("prepared.log")
}

/// Is this a segment with an index and a successor, in a directory that is not set aside?
fn is_sealed(files: &Files, path: &Path) -> bool {
    let later = files.range::<Path, _>((std::ops::Bound::Excluded(path), std::ops::Bound::Unbounded));
    let mut of_log = later.map(|(other, _)| other).take_while(|other| other.parent() == path.parent());
    let is_in_use = path.parent().and_then(Path::extension).is_none();
    is_segment(path)
        && is_in_use
        && files.contains_key(&path.with_extension("index"))
        && of_log.any(|it| is_segment(it))
}
