//! Disks that are overloaded, and a pause of all disks. Neither may change a leader, or take a partition below its minimum.
//!
//! *Why* only a topic of the operator's is checked: the leaders of the others may still be returning after the faults.

use std::collections::BTreeMap;

use rand::RngExt;
use records::batch::{BatchBuilder, NewRecord};
use storage::disk::SimDisk;

use super::sick::{MIN_INSYNC_REPLICAS, TOPIC};
use super::{Operator, POLL_NS, Step};
use crate::check::Checker;
use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::world::{MS, SECOND};

/// A flood has one record for each partition, and takes a disk two seconds.
const FLOOD_PARTITIONS: i32 = 32;
const FLOOD_RECORD_BYTES: usize = 256 << 10;
const FLOOD_NS_PER_KIB: u64 = MS / 4;
const FLOOD_LASTS_NS: u64 = 6 * SECOND;
/// What a fault has set off is over within this time after its end.
const AFTERMATH_NS: u64 = 4 * SECOND;

impl Operator<'_> {
    /// All disks become slow, and get a flood. One is so much slower that its first flush cycles take seconds.
    pub(super) fn overload_disks(&mut self) -> Step {
        let slowest = self.any();
        if self.create_probed_topic(slowest, FLOOD_PARTITIONS)? {
            for broker in self.all() {
                let ns = FLOOD_NS_PER_KIB * if broker == slowest { 6 } else { 1 };
                self.disks_of(&[broker]).iter().for_each(|disk| disk.set_queue_ns_per_kib(ns));
            }
            self.produce_everywhere(FLOOD_RECORD_BYTES);
            self.stay_calm("an overload of the disks", FLOOD_LASTS_NS + AFTERMATH_NS)?;
            let usual = self.run.mix.disk.queue_ns_per_kib;
            self.disks_of(&self.all()).iter().for_each(|disk| disk.set_queue_ns_per_kib(usual));
        }
        self.end()
    }

    /// No disk completes anything for up to 15 s.
    pub(super) fn pause_disks(&mut self) -> Step {
        let all = self.all();
        if self.create_probed_topic(all[0], all.len() as i32)? {
            let pause_ns = self.run.world.dice.random_range(SECOND..=15 * SECOND);
            self.log(format_args!("pauses all disks for {} ms", pause_ns / MS));
            self.disks_of(&all).iter().for_each(|disk| disk.stall_until(self.run.world.now_ns() + pause_ns));
            self.run.status.set_stalled_brokers(all.iter().map(|it| self.run.world.ip(self.machine(*it))).collect());
            if self.run.world.chance(2) {
                self.produce_everywhere(100);
            }
            self.stay_calm("a pause of all disks", pause_ns + AFTERMATH_NS)?;
            self.run.status.set_stalled_brokers(Vec::new());
        }
        self.end()
    }

    fn disks_of(&self, brokers: &[i32]) -> Vec<SimDisk> {
        brokers.iter().flat_map(|broker| self.run.world.disks(self.machine(*broker))).collect()
    }

    /// Sends a record to each partition, and waits for no answer.
    fn produce_everywhere(&mut self, bytes: usize) {
        let batch = BatchBuilder::new(self.console.rt.wall_ms()).with(NewRecord::value(&vec![0; bytes])).build();
        for (index, partition) in self.image().topic_by_name(TOPIC).into_iter().flat_map(|it| it.partitions.iter()) {
            let (Some(leader), request) = (partition.leader, rpc::produce(TOPIC, *index, batch.clone(), -1)) else {
                continue;
            };
            self.console.begin(async move |console| console.ask(leader.0, &request, PRODUCE_VERSION).await.is_ok());
        }
    }

    /// Lets time pass, and checks all partitions that the balancer leaves alone.
    fn stay_calm(&mut self, fault: &str, time_ns: u64) -> Step {
        let partitions = |it: &Self| {
            let image = it.image();
            let all = image.topic_by_name(TOPIC).into_iter().flat_map(|topic| topic.partitions.iter());
            BTreeMap::from_iter(all.map(|(index, partition)| (*index, partition.clone())))
        };
        let (mut watched, end_ns) = (partitions(self), self.run.world.now_ns() + time_ns);
        watched.retain(|_, it| !it.is_moving() && it.leader == it.replicas.first().copied());
        while self.run.world.now_ns() < end_ns {
            self.pass(POLL_NS)?;
            let now = partitions(self);
            watched.retain(|index, before| now.get(index).is_some_and(|it| it.replicas == before.replicas));
            for (index, before) in &watched {
                let harm = match &now[index] {
                    it if it.leader != before.leader => "has changed the leader",
                    it if it.isr.len() < MIN_INSYNC_REPLICAS => "has left too few replicas in sync",
                    _ => continue,
                };
                return Err(Checker::Availability.breach(format_args!("{TOPIC}-{index}: {fault} {harm}")).into());
            }
        }
        Ok(())
    }
}
