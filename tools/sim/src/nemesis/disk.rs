//! Disk faults.

use std::ops::RangeInclusive;

use cluster::limits;
use rand::RngExt;
use rand::seq::IteratorRandom;
use storage::disk::{Fault, FaultOn, SimDisk};

use super::{MS, Mend, Nemesis};
use crate::mix::Feature;
use crate::world::{Crash, DATA_DIRS, MachineId, SECOND, World};

/// Operations that can fail. Flushes are drawn more often: after a failed flush, a broker must exit instead of trusting
/// its disk.
const REFUSALS: [FaultOn; 8] = [
    FaultOn::Flush,
    FaultOn::Flush,
    FaultOn::Flush,
    FaultOn::Write,
    FaultOn::Read,
    FaultOn::Allocate,
    FaultOn::Name,
    FaultOn::SyncDir,
];
/// How long a disk stalls, in ms: 0.5 to 8 times the disk timeout after which a broker gives up its leaderships.
const STALL_MS: RangeInclusive<u64> = TROUBLE_MS / 2..=8 * TROUBLE_MS;
const TROUBLE_MS: u64 = limits::DISK_TROUBLE_MAX.as_millis() as u64;

impl Nemesis {
    /// Draws one of the disks that a broker uses. Returns it with its name.
    fn draw_disk(&self, world: &mut World, victim: MachineId) -> (SimDisk, String) {
        let dir = DATA_DIRS[usize::from(self.mix.has(Feature::SeveralDirectories) && world.chance(2))];
        (world.disk_at(victim, dir), format!("the disk {dir} of {}", world.name(victim)))
    }

    /// Makes every operation of the second disk fail, for longer than its partitions may be unavailable.
    pub(super) fn fail_second_disk(&mut self, world: &mut World, victim: MachineId) {
        world.log("nemesis", format_args!("fails the second disk of {}", world.name(victim)));
        REFUSALS.into_iter().for_each(|on| world.disk_at(victim, DATA_DIRS[1]).fail(Fault::every(on, "")));
        let until_ns = world.now_ns() + world.dice.random_range(MS..=12 * SECOND);
        self.mends.push((until_ns, Mend::ReplaceDisk(victim)));
    }

    /// Makes one upcoming disk operation fail, or all operations of one kind.
    pub(super) fn break_something_of_disk(&mut self, world: &mut World, victim: MachineId) {
        let on = REFUSALS[world.dice.random_range(0..REFUSALS.len())];
        let fault = if world.chance(4) { Fault::every(on, "") } else { Fault::next(on, "") };
        let skip_count = world.dice.random_range(0..40);
        self.break_disk(world, victim, fault.after(skip_count));
    }

    pub(super) fn break_disk(&mut self, world: &mut World, victim: MachineId, fault: Fault) {
        let Fault { on, path_contains, skip_count, fail_count, .. } = &fault;
        let what = format!("{on:?} of *{path_contains}* after {skip_count}, {fail_count} times");
        let (disk, name) = self.draw_disk(world, victim);
        world.log("nemesis", format_args!("breaks {name}: {what}"));
        disk.fail(fault);
        let until_ns = world.now_ns() + world.dice.random_range(MS..=self.mix.down_ms_max * MS);
        self.mends.push((until_ns, Mend::ReplaceDisk(victim)));
    }

    /// The partitions of `victim` get new leader epochs, which one broker may then have only in its batches.
    pub(super) fn break_epoch_journals(&mut self, world: &mut World, victim: MachineId) {
        self.crash(world, victim, Crash::Kill);
        let other = self.victims[world.dice.random_range(0..self.victims.len())];
        self.break_disk(world, other, Fault::next(FaultOn::Write, "/epochs/"));
    }

    pub(super) fn fill_disk_for_long(&mut self, world: &mut World, victim: MachineId) {
        let (disk, name) = self.draw_disk(world, victim);
        world.log("nemesis", format_args!("leaves {name} no space"));
        disk.set_capacity_bytes(Some(0));
        self.mends.push((world.now_ns() + 15 * SECOND, Mend::GiveSpace(victim)));
    }

    /// Leaves at most 2 MiB of free space on the disk.
    pub(super) fn fill_disk(&mut self, world: &mut World, victim: MachineId) {
        let room_bytes = world.dice.random_range(0..=2 << 20);
        let (disk, name) = self.draw_disk(world, victim);
        world.log("nemesis", format_args!("leaves {name} {room_bytes} bytes of space"));
        disk.set_capacity_bytes(Some(disk.used_bytes() + room_bytes));
        let until_ns = world.now_ns() + world.dice.random_range(MS..=3000 * MS);
        self.mends.push((until_ns, Mend::GiveSpace(victim)));
    }

    pub(super) fn slow_disk(
        &mut self,
        world: &mut World,
        victim: MachineId,
        ns: RangeInclusive<u64>,
        factor: RangeInclusive<u64>,
    ) {
        let until_ns = world.now_ns() + world.dice.random_range(ns);
        let factor = world.dice.random_range(factor);
        let (disk, name) = self.draw_disk(world, victim);
        world.log("nemesis", format_args!("makes {name} {factor} times as slow"));
        disk.slow_down(factor);
        self.mends.push((until_ns, Mend::SpeedUp(victim)));
    }

    pub(super) fn slow_disk_then_kill(&mut self, world: &mut World, victim: MachineId) {
        let faults_ns = self.mix.faults_ms * MS;
        self.slow_disk(world, victim, faults_ns..=faults_ns, 60..=100);
        let other = self.victims.iter().filter(|other| **other != victim).choose(&mut world.dice);
        self.planned_kill = other.map(|other| (world.now_ns() + 12 * SECOND, *other));
    }

    pub(super) fn stall_disk(&mut self, world: &mut World, victim: MachineId) {
        let until_ns = world.now_ns() + world.dice.random_range(STALL_MS) * MS;
        let (disk, name) = self.draw_disk(world, victim);
        world.log("nemesis", format_args!("stalls {name} until {} ms", until_ns / MS));
        disk.stall_until(until_ns);
        self.mends.push((until_ns, Mend::WakeDisk(victim)));
    }

    /// The machines on which a stall that [`Self::stall_disk`] began still lasts.
    pub(crate) fn stalled_machines(&self) -> impl Iterator<Item = MachineId> {
        self.mends.iter().filter_map(|(_, mend)| match mend {
            Mend::WakeDisk(machine) => Some(*machine),
            _ => None,
        })
    }
}
