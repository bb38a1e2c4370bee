//! The loss of a site or of most brokers, and the steps of `recover-metadata` and `chronik site fail-over`.
//!
//! *Invariants*: the brokers are lost at a moment when, for the metadata and for each partition, some survivor has all
//! that any broker has. Other survivors may be far behind, so whatever chooses among them must choose well.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use cluster::raft_log::recovery::Survivor;
use kafka_client::requests;
use metadata::image::{ACTIVE_SITE, DELETE_INHERITED};
use model::{BrokerId, PartitionId};
use storage::disk::Disk;

use super::{Operator, PATIENCE_NS, Step, partitions};
use crate::check::one_history::Electable;
use crate::client::reconfigure::{ALL_BROKERS, TOPIC_RESOURCE};
use crate::mix::{EAST_BROKERS, Feature};
use crate::replicas::{self, Journals, METADATA_DIR, ReplicaLog};
use crate::world::{Crash, MS, SECOND};

impl Operator<'_> {
    pub(super) fn fail_over(&mut self) -> Step {
        let (lost, survivors) = self.draw_lost();
        if survivors.len() > 1 && self.can_lose(&[&lost[..], &survivors[..1]].concat()) {
            self.crash(&survivors[..1], Crash::Kill);
            self.pause(3_000..6_000)?;
        }
        self.log(format_args!("stops the clients"));
        for machine in &self.run.machines {
            let (broker, clients) = (self.run.world.ip(*machine), self.run.world.ip(self.run.clients));
            self.run.world.net.cut(clients, broker);
        }
        // The last records reach the other site, and the log starts reach the checkpoints.
        self.pass(3 * SECOND)?;
        let mut found = None;
        self.until("the survivors have everything", 2 * SECOND, |it| {
            found = it.best_survivor(&survivors).zip(it.electable(&survivors));
            Ok(found.is_some() || it.pass(400 * MS).map(|()| false)?)
        })?;
        if let Some((best, electable)) = found {
            self.audit()?;
            self.run.audit.on_failover(electable);
            self.crash(&lost, Crash::Power);
            lost.iter().for_each(|broker| self.wipe(*broker));
            let image = self.image();
            let voters_left = survivors.iter().filter(|broker| image.voter(BrokerId(**broker)).is_some()).count();
            if voters_left <= image.voters().len() / 2 {
                self.crash(&survivors, Crash::Power);
                self.recover_metadata(best, &lost)?;
            }
            self.start(&survivors);
            self.elect(&lost, &survivors)?;
            // A deleted topic gets no election, so the lost drives still count as its only copies.
            lost.iter().for_each(|broker| self.run.brokers[*broker as usize - 1].replaces.set(true));
        }
        self.run.world.net.heal_all();
        self.start(&self.all());
        Ok(())
    }

    /// Whether every partition has a replica on none of these brokers.
    fn can_lose(&self, brokers: &[i32]) -> bool {
        partitions(&self.image()).all(|it| it.replicas.iter().any(|replica| !brokers.contains(&replica.0)))
    }

    /// The east if the cluster can do without it, or else as many brokers as it can. Also returns the others.
    fn draw_lost(&mut self) -> (Vec<i32>, Vec<i32>) {
        let mut lost = Vec::from_iter(1..=EAST_BROKERS as i32);
        if !self.run.mix.has(Feature::Sites) || !self.can_lose(&lost) {
            lost.clear();
            for broker in self.shuffled(self.all()) {
                lost.push(broker);
                if !self.can_lose(&lost) {
                    lost.pop();
                }
            }
        }
        let survivors = self.shuffled(self.all().into_iter().filter(|broker| !lost.contains(broker)).collect());
        (lost, survivors)
    }

    /// A survivor whose metadata log goes as far as any broker's.
    fn best_survivor(&self, survivors: &[i32]) -> Option<i32> {
        let last_entry = |broker: i32| {
            let committed = replicas::committed(self.run.world.disk(self.machine(broker))).ok()??;
            let last = committed.tail.last_key_value().or(committed.entries.last_key_value());
            Some(last.map_or(committed.image.version(), |(index, _)| *index))
        };
        let lasts: BTreeMap<i32, u64> = self.all().into_iter().filter_map(|it| Some((it, last_entry(it)?))).collect();
        // No controller may have left an entry that the present one does not know of.
        let version = self.image().version();
        let is_applied = lasts.iter().all(|(_, last)| *last <= version);
        survivors.iter().copied().find(|it| is_applied && self.is_up(*it) && lasts.get(it) == Some(&version))
    }

    /// `None` if a partition has records that no running survivor has, or is not at rest.
    fn electable(&self, survivors: &[i32]) -> Option<Electable> {
        let (world, image, mut electable) = (&self.run.world, self.image(), Electable::new());
        let journals = self.run.machines.iter().map(|machine| Journals::durable(world.disk(*machine)).ok());
        let journals = journals.collect::<Option<Vec<_>>>()?;
        for topic in image.topics() {
            for (index, partition) in topic.partitions.iter() {
                let (id, name) =
                    (PartitionId { topic_id: topic.id, partition: *index }, format!("{}-{index}", topic.directory));
                let end = |broker: &BrokerId| {
                    let log =
                        ReplicaLog::durable(world, self.machine(broker.0), &name, id, &journals[broker.0 as usize - 1]);
                    log.ok().map(|log| log.end_offset)
                };
                let leaders_end = end(&partition.leader.filter(|_| !partition.is_moving())?)?;
                let complete =
                    partition.replicas.iter().filter(|it| survivors.contains(&it.0) && end(it) >= Some(leaders_end));
                let complete: BTreeSet<BrokerId> = complete.copied().collect();
                complete.iter().find(|broker| self.is_up(broker.0))?;
                electable.insert(id, complete);
            }
        }
        Some(electable)
    }

    /// In half of the runs, the machine loses power during the first attempt.
    fn recover_metadata(&mut self, survivor: i32, lost: &[i32]) -> Step {
        self.log(format_args!("recovers the metadata on broker {survivor}"));
        let begin = |it: &Self| {
            let disk = it.run.world.disk(it.machine(survivor)).clone();
            let (identity, lost) = (replicas::identity(&disk), lost.iter().copied().map(BrokerId).collect());
            it.console.begin(async move |console| {
                recover(Disk::Sim(disk), identity.context("no metadata")?, lost, console.rt.random_u64()).await
            })
        };
        if self.run.world.chance(2) {
            begin(self);
            self.pause(0..20)?;
            self.crash(&[survivor], Crash::Power);
        }
        // This is refused if the first attempt has succeeded. If both have failed, the cluster makes no progress.
        let pending = begin(self);
        let outcome = self.finish(pending)?;
        self.log(format_args!("the recovery ends with {outcome:?}"));
        Ok(())
    }

    /// Like the command, this waits for all survivors, and may be interrupted between its steps.
    fn elect(&mut self, lost: &[i32], survivors: &[i32]) -> Step {
        let before = self.image().version();
        self.until("only the survivors are live", PATIENCE_NS, |it| {
            let (image, is_ready) =
                (it.image(), |broker: &i32| it.run.brokers[*broker as usize - 1].running.is_ready());
            let lives = |broker: &i32| image.lives(BrokerId(*broker));
            Ok(image.version() > before
                && survivors.iter().all(lives)
                && survivors.iter().any(is_ready)
                && !lost.iter().any(lives))
        })?;
        if self.run.mix.has(Feature::Sites) && survivors.iter().all(|broker| *broker > EAST_BROKERS as i32) {
            self.ask(survivors[0], requests::set_configs(ALL_BROKERS, &[(ACTIVE_SITE, "west")]), 1)?;
            self.pause(0..1_000)?;
        }
        self.until("every partition has a leader", PATIENCE_NS, |it| {
            let unclean = requests::elect_unclean_leaders();
            it.ask(survivors[0], unclean, 2)?;
            Ok(partitions(&it.image()).all(|partition| partition.leader.is_some()))
        })?;
        let mix = self.run.mix.clone();
        for topic in mix.topics().filter(|_| mix.has(Feature::Tiering)) {
            self.ask(
                survivors[0],
                requests::set_configs((TOPIC_RESOURCE, topic.name), &[(DELETE_INHERITED, "true")]),
                1,
            )?;
        }
        self.audit()
    }
}

pub(crate) async fn recover(
    disk: Disk,
    identity: cluster::raft_log::Identity,
    lost: BTreeSet<BrokerId>,
    history_id: u64,
) -> Result<()> {
    let dir = Path::new(METADATA_DIR);
    let survivor = Survivor::read(&disk, dir, &identity).await?;
    let recovered = survivor.image.recovered(survivor.member.raft_id, &lost).map_err(anyhow::Error::msg)?;
    Ok(survivor.write(&disk, dir, &identity, &recovered.with_history_id(history_id)).await?)
}
