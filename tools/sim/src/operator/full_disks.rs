//! Disks that stay full. The operator restarts brokers in vain, and then deletes a topic, as `health` advises.
//!
//! *Why* the topic is small, and a disk grows once its files are gone: a topic that really fills the disks would make
//! every audit slow.

use kafka_client::requests;
use rand::RngExt;
use records::batch::{BatchBuilder, NewRecord};

use super::{Operator, PATIENCE_NS, Step};
use crate::check::Checker;
use crate::client::rpc::{self, PRODUCE_VERSION, TIMEOUT_MS};
use crate::world::{Crash, SECOND};

const TOPIC: &str = "ballast";

impl Operator<'_> {
    pub(super) fn let_disks_fill(&mut self) -> Step {
        let brokers = self.shuffled(self.all());
        // The second partition stays empty, so each former leader must truncate its leader epoch.
        self.ask(brokers[0], rpc::create_on(TOPIC, 2, &brokers, &[]), 4)?;
        self.grow_ballast()?;
        if self.image().topic_by_name(TOPIC).is_none() || !self.until_whole()? {
            return self.delete_ballast();
        }
        // A broker without any space cannot take a snapshot of the metadata, so no other broker may write one.
        let has_snapshots = self.run.mix.has_snapshots();
        let are_all = has_snapshots || self.run.world.chance(2);
        let count = if are_all { brokers.len() } else { self.run.world.dice.random_range(1..brokers.len()) };
        let mut full = brokers[..count].to_vec();
        self.log(format_args!("lets the disks of the brokers {full:?} fill"));
        self.set_capacity(&full, Some(0));
        for _ in 0..self.run.world.dice.random_range(1..=2) {
            self.pause(500..4_000)?;
            self.restart(&full)?;
        }
        self.pause(2_000..5_000)?;
        self.grow_ballast()?;
        self.pause(1..2_000)?;
        self.delete_ballast()?;
        self.demand("the deleted topic's space is free", |it| {
            it.pass(SECOND)?;
            it.set_capacity(&Vec::from_iter(full.extract_if(.., |broker| !it.has_file(*broker, TOPIC))), None);
            // A disk that began empty may be the wrong one, so only the operator may purge a topic for it.
            if !full.is_empty() && full.iter().all(|broker| it.has_file(*broker, "refilling")) {
                it.purge_ballast()?;
            }
            Ok(full.is_empty())
        })?;
        self.demand("every partition has a leader, and all replicas in sync", |it| Ok(it.is_whole()))
    }

    fn set_capacity(&self, brokers: &[i32], bytes: Option<u64>) {
        let disks = brokers.iter().flat_map(|broker| self.run.world.disks(self.machine(*broker)));
        disks.for_each(|disk| disk.set_capacity_bytes(bytes));
    }

    fn restart(&mut self, brokers: &[i32]) -> Step {
        if self.run.world.chance(2) {
            self.log(format_args!("stops the brokers {brokers:?}"));
            let mut left =
                Vec::from_iter(brokers.iter().map(|it| (*it, self.run.brokers[*it as usize - 1].running.clone())));
            left.iter().for_each(|(_, running)| running.begin_stop());
            self.demand("the brokers have stopped", |it| {
                let stopped = left.extract_if(.., |(_, running)| running.has_stopped());
                stopped.for_each(|(broker, _)| it.crash(&[broker], Crash::Kill));
                Ok(left.is_empty())
            })?;
        } else {
            self.crash(brokers, Crash::Power);
        }
        self.start(brokers);
        Ok(())
    }

    fn grow_ballast(&mut self) -> Step {
        let leader = self.image().topic_by_name(TOPIC).and_then(|topic| topic.partition(0)?.leader);
        let Some(leader) = leader else { return Ok(()) };
        let batch = BatchBuilder::new(self.console.rt.wall_ms()).with(NewRecord::value(b"record")).build();
        self.ask(leader.0, rpc::produce(TOPIC, 0, batch, -1), PRODUCE_VERSION).map(drop)
    }

    fn delete_ballast(&mut self) -> Step {
        self.log(format_args!("deletes {TOPIC}"));
        let delete = requests::delete_topic(TOPIC);
        self.demand("the topic is deleted", |it| {
            let broker = it.any();
            let answer = it.ask(broker, delete.clone().with_timeout_ms(TIMEOUT_MS), 5)?;
            Ok(answer.is_some() && it.image().topic_by_name(TOPIC).is_none())
        })
    }

    fn purge_ballast(&mut self) -> Step {
        let Some(id) = self.image().hidden_topics().find(|it| &*it.name == TOPIC).map(|it| it.id) else {
            return Ok(());
        };
        let purge = requests::delete_topic_by_id(id.0).with_timeout_ms(TIMEOUT_MS);
        let broker = self.any();
        self.log(format_args!("purges {TOPIC}"));
        self.ask(broker, purge.with_unknown_tagged_field(rpc::DELETED_TAG, Default::default()), 6).map(drop)
    }

    fn has_file(&self, broker: i32, name: &str) -> bool {
        self.run.world.copy_disks(self.machine(broker)).keys().any(|path| path.to_string_lossy().contains(name))
    }

    /// Fails the run unless the condition comes true in time.
    fn demand(&mut self, what: &str, holds: impl FnMut(&mut Self) -> Step<bool>) -> Step {
        match self.until(what, 2 * PATIENCE_NS, holds)? {
            true => Ok(()),
            false => {
                Err(Checker::Progress.breach(format_args!("after full disks, waited in vain until {what}")).into())
            }
        }
    }
}
