//! Slips with disks that are not where they belong. A broker may refuse to start with them.

use storage::disk::SimDisk;

use super::{Operator, Step};
use crate::world::Crash;

impl Operator<'_> {
    pub(super) fn forget_disk(&mut self) -> Step {
        let broker = self.any();
        let [first, _] = self.run.world.disks(self.machine(broker));
        let nothing = self.run.world.new_disk();
        self.log(format_args!("starts broker {broker} without its second disk"));
        self.run_with(&[(broker, [first, nothing])])
    }

    /// Swaps the first disks, the second ones, or both.
    pub(super) fn swap_disks(&mut self) -> Step {
        let brokers = self.shuffled(self.all());
        let [mut ones, mut others] = [0, 1].map(|index| self.run.world.disks(self.machine(brokers[index])));
        let swapped: &[usize] = match self.run.world.chance(2) {
            true => &[1],
            false if self.run.world.chance(2) => &[0],
            false => &[0, 1],
        };
        swapped.iter().for_each(|index| std::mem::swap(&mut ones[*index], &mut others[*index]));
        self.log(format_args!("swaps the disks {swapped:?} of the brokers {:?}", &brokers[..2]));
        self.run_with(&[(brokers[0], ones), (brokers[1], others)])
    }

    /// Restarts brokers with these disks, and a few seconds later with their own.
    fn run_with(&mut self, wrong: &[(i32, [SimDisk; 2])]) -> Step {
        let brokers = Vec::from_iter(wrong.iter().map(|(broker, _)| *broker));
        if !self.can_spare(&brokers) {
            return Ok(());
        }
        let own = Vec::from_iter(brokers.iter().map(|it| (*it, self.run.world.disks(self.machine(*it)))));
        self.restart_with(wrong);
        self.run.world.may_exit = brokers.iter().map(|broker| self.machine(*broker)).collect();
        // An audit takes the disks of a machine for those of its broker.
        self.next_audit_ns = u64::MAX;
        self.pause(1_000..5_000)?;
        self.log(format_args!("puts the disks back"));
        self.run.world.may_exit.clear();
        self.restart_with(&own);
        brokers.iter().for_each(|broker| self.run.audit.on_records_lost(self.machine(*broker)));
        self.audit()
    }

    pub(super) fn restart_with(&mut self, disks: &[(i32, [SimDisk; 2])]) {
        let brokers = Vec::from_iter(disks.iter().map(|(broker, _)| *broker));
        self.crash(&brokers, Crash::Power);
        disks.iter().for_each(|(broker, disks)| self.run.world.mount(self.machine(*broker), disks.clone()));
        self.start(&brokers);
    }
}
