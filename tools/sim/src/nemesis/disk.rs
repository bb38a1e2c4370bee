//! Disk faults.

use cluster::limits;
use rand::Rng;
use storage::disk::{Fault, FaultOn};

use super::{MS, Mend, Nemesis};
use crate::world::{Crash, MachineId, SECOND, World};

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
const STALL_MS: std::ops::RangeInclusive<u64> = TROUBLE_MS / 2..=8 * TROUBLE_MS;
const TROUBLE_MS: u64 = limits::DISK_TROUBLE_MAX.as_millis() as u64;

impl Nemesis {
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
        world.log("nemesis", format_args!("breaks the disk of {}: {what}", world.name(victim)));
        world.disk(victim).fail(fault);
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
        world.log("nemesis", format_args!("leaves {} no space", world.name(victim)));
        world.disk(victim).set_capacity_bytes(Some(0));
        self.mends.push((world.now_ns() + 15 * SECOND, Mend::GiveSpace(victim)));
    }

    /// Leaves at most 2 MiB of free space on the disk.
    pub(super) fn fill_disk(&mut self, world: &mut World, victim: MachineId) {
        let room_bytes = world.dice.random_range(0..=2 << 20);
        world.log("nemesis", format_args!("leaves {} {room_bytes} bytes of space", world.name(victim)));
        let disk = world.disk(victim);
        disk.set_capacity_bytes(Some(disk.used_bytes() + room_bytes));
        let until_ns = world.now_ns() + world.dice.random_range(MS..=3000 * MS);
        self.mends.push((until_ns, Mend::GiveSpace(victim)));
    }

    pub(super) fn slow_disk(&mut self, world: &mut World, victim: MachineId) {
        let until_ns = world.now_ns() + world.dice.random_range(MS..=5000 * MS);
        let factor = world.dice.random_range(2..=200);
        world.log("nemesis", format_args!("makes the disk of {} {factor} times as slow", world.name(victim)));
        world.disk(victim).slow_down(factor);
        self.mends.push((until_ns, Mend::SpeedUp(victim)));
    }

    pub(super) fn stall_disk(&mut self, world: &mut World, victim: MachineId) {
        let until_ns = world.now_ns() + world.dice.random_range(STALL_MS) * MS;
        world.log("nemesis", format_args!("stalls the disk of {} until {} ms", world.name(victim), until_ns / MS));
        world.disk(victim).stall_until(until_ns);
        self.mends.push((until_ns, Mend::WakeDisk(victim)));
    }
}
