//! Slips with copies of a broker, and the replacement of all members.

use std::collections::BTreeMap;

use model::BrokerId;

use super::{Operator, Step};
use crate::process::Broker;
use crate::replicas;
use crate::world::{Crash, SECOND};

impl Operator<'_> {
    /// The restored voter and the absent ones are a majority that knows nothing of what has happened since the copy.
    pub(super) fn restore_voter(&mut self) -> Step {
        let voters = self.shuffled(self.image().voters().values().map(|voter| voter.node_id.0).collect());
        if voters.len() < 3 {
            return Ok(());
        }
        let (victim, absent) = (voters[0], &voters[1..=(voters.len() - 1) / 2]);
        let present = Vec::from_iter(self.all().into_iter().filter(|broker| !absent.contains(broker)));
        let (machine, copy) = (self.machine(victim), self.run.world.copy_disks(self.machine(victim)));
        self.log(format_args!("copies the disks of broker {victim}"));
        self.fence(absent)?;
        self.pause(500..2_500)?;
        if self.can_spare(&[&[victim], absent].concat()) {
            self.audit()?;
            self.crash(&present, Crash::Kill);
            self.log(format_args!("restores broker {victim}, and starts it with {absent:?}"));
            self.run.world.replace_disk(machine, &copy);
            self.run.audit.on_records_lost(machine);
            self.start(&[&[victim], absent].concat());
            self.pause(2_000..5_000)?;
            self.audit()?;
        }
        self.start(&self.all());
        Ok(())
    }

    /// The snapshot is so recent that the intact replicas may not know of any commit after it.
    pub(super) fn hide_restore(&mut self) -> Step {
        let voters = self.shuffled(self.image().voters().values().map(|voter| voter.node_id.0).collect());
        if voters.len() < 3 {
            return Ok(());
        }
        let (victim, absent) = (voters[0], &voters[1..=(voters.len() - 1) / 2]);
        let present = Vec::from_iter(self.all().into_iter().filter(|broker| !absent.contains(broker)));
        self.fence(absent)?;
        self.pause(1_000..2_000)?;
        let mut copy = self.run.world.copy_disks(self.machine(victim));
        copy.retain(|path, _| !replicas::is_origin_marker(path));
        self.pause(50..500)?;
        self.crash(&present, Crash::Power);
        self.log(format_args!("rolls the disks of broker {victim} back, and starts it with {absent:?}"));
        self.run.world.replace_disk(self.machine(victim), &copy);
        self.run.audit.on_fork(&mut self.run.world);
        self.start(&[&[victim], absent].concat());
        self.pause(7_000..10_000)?;
        self.start(&self.all());
        Ok(())
    }

    fn fence(&mut self, absent: &[i32]) -> Step {
        self.crash(absent, Crash::Kill);
        self.until("the absent brokers are fenced", 10 * SECOND, |it| {
            Ok(absent.iter().all(|broker| !it.image().lives(BrokerId(*broker))))
        })?;
        Ok(())
    }

    /// The original must keep its place.
    pub(super) fn clone_broker(&mut self) -> Step {
        let original = self.any();
        let copy = self.run.world.copy_disks(self.machine(original));
        self.pause(1..1_000)?;
        let like = self.run.brokers[original as usize - 1].clone();
        let broker = Broker { running: Default::default(), started_ns: Default::default(), ..like };
        let world = &mut self.run.world;
        let clone = world.add_machine(&format!("clone of {original}"), broker.boot());
        world.replace_disk(clone, &copy);
        world.may_exit.insert(clone);
        world.start(clone, 2);
        self.until("the clone exits", 15 * SECOND, |it| Ok(!it.run.world.is_up(clone)))?;
        self.crash(&[original], Crash::Kill);
        self.pause(1..3_000)?;
        self.start(&[original]);
        self.until_whole()?;
        self.run.world.crash(clone, Crash::Power);
        Ok(())
    }

    /// Some brokers lose power while they join.
    pub(super) fn replace_all(&mut self) -> Step {
        for broker in self.shuffled(self.all()) {
            if !self.until_whole()? {
                break;
            }
            let image = self.image();
            if self.can_spare(&[broker]) && (image.voters().len() >= 3 || image.voter(BrokerId(broker)).is_none()) {
                self.audit()?;
                self.crash(&[broker], Crash::Kill);
                self.wipe(broker);
                self.start(&[broker]);
                if self.run.world.chance(3) {
                    self.pause(1..300)?;
                    self.crash(&[broker], Crash::Power);
                    self.start(&[broker]);
                }
            }
        }
        Ok(())
    }

    /// Gives a broker that is down two empty disks.
    pub(super) fn wipe(&mut self, broker: i32) {
        let machine = self.machine(broker);
        self.log(format_args!("gives broker {broker} empty disks"));
        self.run.world.replace_second_disk(machine);
        self.run.world.replace_disk(machine, &BTreeMap::new());
        self.run.audit.on_records_lost(machine);
    }
}
