//! Applies the checkers to the brokers' disks, so that they cover every replica and not only the leaders that clients
//! happen to ask.
//!
//! *Not here*: how disks are read (`replicas`), what must hold (`check`).

mod fork;
mod tiers;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use metadata::image::{self, Image, Tier};
use metrics::Metrics;
use model::{BrokerId, PartitionId, TopicId};

use crate::check::availability::Availability;
use crate::check::history::Topic;
use crate::check::import::Stage;
use crate::check::lost_directory::LostDirectory;
use crate::check::one_history::{Electable, OneHistory};
use crate::check::replicas::{check_complete, check_copies, check_epochs, check_equal};
use crate::check::{
    Breach, Checker, balance, compaction, deleted, keys, nothing_lost, placed, queue, sequence, tier, windows,
};
use crate::mix::{Feature, Mix, Tiered};
use crate::operator::Slip;
use crate::process::Running;
use crate::replicas::{self, Journals, ReplicaLog};
use crate::world::{DATA_DIRS, MS, MachineId, World};

pub(crate) struct Audit {
    mix: Rc<Mix>,
    /// In the order of their node ids, which begin with 1.
    brokers: Vec<MachineId>,
    running: Vec<Running>,
    topics: Vec<Rc<Topic>>,
    /// The id of each topic, as of the last full audit.
    topic_ids: BTreeMap<&'static str, TopicId>,
    metadata: OneHistory,
    objects: tier::Objects,
    availability: BTreeMap<String, Availability>,
    /// The brokers that got older copies of their directories, or empty ones, until they have all records again.
    restored: BTreeSet<MachineId>,
    /// The replicas that a broker has lost with a disk, until it is back.
    lost: Option<LostDirectory>,
    /// `None` until a hidden restore may have forked the history.
    spared: Option<Vec<fork::Spared>>,
    /// The records in all replicas, as of the last full audit.
    pub record_count: usize,
}

/// A partition, as the disks have it.
struct Stored {
    topic: Rc<Topic>,
    id: PartitionId,
    index: i32,
    configs: image::Configs,
    tier: Tier,
    /// The replicas' brokers, each with whether it may become the leader.
    brokers: Vec<(MachineId, bool)>,
    /// Those of `brokers` whose replicas are asynchronous.
    asynchronous: Vec<MachineId>,
    /// The log of each of `brokers`, with the uploads in front of it.
    logs: Vec<ReplicaLog>,
}

impl Audit {
    pub(crate) fn new(mix: Rc<Mix>, brokers: Vec<MachineId>, running: Vec<Running>, topics: Vec<Rc<Topic>>) -> Audit {
        Audit {
            mix,
            brokers,
            running,
            topics,
            topic_ids: BTreeMap::new(),
            metadata: OneHistory::default(),
            objects: tier::Objects::default(),
            availability: BTreeMap::new(),
            restored: BTreeSet::new(),
            lost: None,
            spared: None,
            record_count: 0,
        }
    }

    pub(crate) fn on_records_lost(&mut self, machine: MachineId) {
        self.restored.insert(machine);
    }

    /// The operator deletes this topic, and will undelete it.
    pub(crate) fn on_topic_deleted(&self, name: &str) {
        for topic in self.topics.iter().filter(|topic| topic.mix.name == name && topic.mix.tiered != Tiered::Never) {
            for index in 0..topic.mix.partitions {
                let history = &mut *topic.history(index).borrow_mut();
                history.tiered_undeletion_from = history.tiered_undeletion_from.or(Some(history.told_end()));
            }
        }
    }

    pub(crate) fn on_failover(&mut self, electable: Electable) {
        electable.into_iter().for_each(|(id, brokers)| self.metadata.electable.entry(id).or_default().extend(brokers));
    }

    pub(crate) fn on_restored(&mut self, world: &World, machine: MachineId) -> Result<(), Breach> {
        self.on_records_lost(machine);
        let is_new = |dir: &Path| world.disk_at(machine, dir).file_bytes(&dir.join("meta.properties")).is_none();
        let [first, second] = DATA_DIRS.map(Path::new);
        if is_new(first) || is_new(second) {
            let images = self.read_metadata(world).map_err(|error| Checker::OneHistory.breach(error))?;
            let broker = BrokerId(1 + self.brokers.iter().take_while(|other| **other != machine).count() as i32);
            let epoch = images.iter().filter_map(|image| Some(image.brokers().get(&broker)?.epoch)).max();
            let places = replicas::places(world.disk(machine));
            let topics = images.iter().flat_map(|image| image.topics());
            let all = topics
                .flat_map(|it| (0..it.partition_count()).map(|partition| PartitionId { topic_id: it.id, partition }));
            let replicas = all.filter(|id| is_new(first) || replicas::data_dir_of(&places, *id) == second);
            self.lost = Some(LostDirectory { broker, epoch, replicas: replicas.collect() });
        }
        if !is_new(first) && !world.copy_disks(machine).keys().any(|path| replicas::is_origin_marker(path)) {
            for (topic, partition) in self.partitions() {
                let id = self.topic_ids.get(topic.mix.name).map(|&topic_id| PartitionId { topic_id, partition });
                let logs =
                    id.iter().flat_map(|id| ReplicaLog::all_durable(world, machine, &topic.name_of(partition), *id));
                let log_start = logs.map(|log| log.start_offset).min().unwrap_or(0);
                topic.history(partition).borrow_mut().deleted.on_rolled_back(log_start);
            }
        }
        Ok(())
    }

    /// Checks what must hold at any time.
    pub(crate) fn check(&mut self, world: &World) -> Result<(), Breach> {
        if self.is_forked() { self.check_spared(world) } else { self.read_and_check(world).map(drop) }
    }

    /// Checks what must hold whatever the operator does. At other times, [`Audit::check`] demands more.
    pub(crate) fn check_during_slip(&mut self, world: &World) -> Result<(), Breach> {
        if self.is_forked() {
            return self.check_spared(world);
        }
        self.read_entries(world).and_then(|()| self.metadata.replay()).map_err(|it| Checker::OneHistory.breach(it))?;
        self.note_tiers(world)?;
        self.check_nothing_lost(world)
    }

    fn check_nothing_lost(&self, world: &World) -> Result<(), Breach> {
        self.partitions().into_iter().try_for_each(|(topic, partition)| {
            let Some(topic_id) = self.topic_ids.get(topic.mix.name).copied() else { return Ok(()) };
            let (name, id) = (topic.name_of(partition), PartitionId { topic_id, partition });
            let logs = self.brokers.iter().flat_map(|broker| ReplicaLog::all_durable(world, *broker, &name, id));
            let uploads = self.checked_uploads(world, &topic, id)?;
            let logs = logs.flat_map(|log| uploads.in_front_of(log)).chain([uploads.log.clone()]);
            let history = topic.history(partition).borrow();
            Checker::NothingLost.of(&name, nothing_lost::check(&history, self.mix.has(Feature::Retention), logs))
        })
    }

    pub(crate) fn check_availability(&mut self, world: &World) -> Result<(), Breach> {
        // One open transaction, or a coordinator that moves, holds back the records of other transactions.
        // A copy also waits for its copier.
        self.partitions().into_iter().filter(|(topic, _)| !topic.mix.is_read_committed()).try_for_each(
            |(topic, index)| {
                let (name, end) = (topic.name_of(index), topic.history(index).borrow().acknowledged_end());
                let availability = self.availability.entry(name.clone()).or_default();
                Checker::Availability.of(&name, availability.check(end, world.now_ns() / MS))
            },
        )
    }

    /// As [`Audit::check`]. Also returns the first thing that idle brokers must do soon, and have not done yet.
    pub(crate) fn unsettled(&mut self, world: &World) -> Result<Option<Breach>, Breach> {
        let check = |stored: &Stored, all| stored.check_settled(world).and_then(|()| stored.check_removed(world, all));
        let all = self.read_and_check(world)?;
        let replicas = all.iter().try_for_each(|stored| check(stored, &self.brokers));
        let rot = world.rots.iter().find(|rot| rot.is_left(world));
        let damaged = rot.map(|rot| format!("{} on {} is damaged", rot.path.display(), world.name(rot.machine)));
        Ok(damaged
            .map(|what| Checker::Repaired.breach(what))
            .or_else(|| replicas.and_then(|()| self.check_balanced()).err())
            .or_else(|| self.check_tiers_settled(world, &all).err())
            .or_else(|| self.check_drive_budgets(world).err())
            .or_else(|| self.check_windows(world).err()))
    }

    fn check_windows(&self, world: &World) -> Result<(), Breach> {
        let running = self.brokers.iter().zip(&self.running).filter(|(id, _)| world.is_up(**id));
        let metrics = Vec::from_iter(running.filter_map(|(_, running)| running.metrics()));
        let pool_bytes = self.mix.window_bytes_max.unwrap_or(limits::REPLICA_BYTES_PER_SHARD_MAX);
        Checker::Windows.of("the cluster", windows::check_settled(&metrics, pool_bytes))
    }

    /// Checks that no running broker has a background operation that has been waiting for its drive for seconds.
    fn check_drive_budgets(&self, world: &World) -> Result<(), Breach> {
        for (id, running) in self.brokers.iter().zip(&self.running).filter(|(id, _)| world.is_up(**id)) {
            let delayed = |metrics: Arc<Metrics>| metrics.shards.iter().map(|it| it.background_delayed.get()).sum();
            if let count @ 1_i64.. = running.metrics().map_or(0, delayed) {
                return Err(Checker::DriveBudget.breach(format_args!("{} has {count} old claims", world.name(*id))));
            }
        }
        Ok(())
    }

    fn check_balanced(&self) -> Result<(), Breach> {
        let images = self.metadata.replay().map_err(|error| Checker::OneHistory.breach(error))?;
        if self.mix.has(Feature::Sites) {
            Checker::Placed.of("the cluster", images.iter().try_for_each(placed::check_settled))?;
        }
        if !self.mix.has(Feature::Balance) {
            return Ok(());
        }
        let is_assigned_by_hand = self.mix.has(Feature::Reassignment)
            || self.mix.has(Feature::Sites)
            || self.mix.slips.iter().any(|slip| matches!(slip, Slip::FullDisks | Slip::StaleLeader | Slip::LossyQueue));
        let check = |image| balance::check_settled(image, is_assigned_by_hand);
        Checker::Balanced.of("the cluster", images.iter().try_for_each(check))
    }

    /// As [`Audit::check`], once consumers have read everything.
    pub(crate) fn check_at_end(&mut self, world: &World) -> Result<(), Breach> {
        self.check(world)?;
        self.partitions().into_iter().try_for_each(|(topic, index)| {
            let checked = sequence::check(&topic.history(index).borrow(), self.brokers.len() > 1);
            Checker::Sequence.of(&topic.name_of(index), checked)?;
            let checked = queue::check_all(&topic.history(index).borrow(), self.mix.queue.delivery_limit);
            Checker::QueueAll.of(&topic.name_of(index), checked)
        })
    }

    fn partitions(&self) -> Vec<(Rc<Topic>, i32)> {
        self.topics.iter().flat_map(|topic| (0..topic.mix.partitions).map(|index| (topic.clone(), index))).collect()
    }

    fn read_and_check(&mut self, world: &World) -> Result<Vec<Stored>, Breach> {
        let images = self.read_metadata(world).map_err(|error| Checker::OneHistory.breach(error))?;
        if let Some(lost) = &self.lost
            && lost.check(&self.metadata).map_err(|error| Checker::InSync.breach(error))?
        {
            self.lost = None;
        }
        let journals = self.brokers.iter().map(|id| Journals::durable(world.disk(*id))).collect::<Result<Vec<_>, _>>();
        let journals = journals.map_err(|error| Checker::LeaderEpochs.breach(error))?;
        self.note_tiers(world)?;
        let mut all = Vec::new();
        for (topic, index) in self.partitions() {
            match self.read_partition(world, &images, &journals, &topic, index)? {
                Some(stored) => all.push(stored),
                None if topic.history(index).borrow().told().is_empty() => {}
                None => return Err(Checker::EnoughCopies.breach(format_args!("no disk knows {}", topic.mix.name))),
            }
        }
        self.topic_ids = all.iter().map(|stored| (stored.topic.mix.name, stored.id.topic_id)).collect();
        self.record_count = all.iter().flat_map(|stored| &stored.logs).map(|log| log.records.len()).sum();
        all.iter().try_for_each(|stored| self.check_partition(world, stored))?;
        // Until the broker is back, the metadata cannot know of a lost disk. Clients may be told only later of records
        // that were on it.
        if self.lost.is_none() {
            self.restored.retain(|broker| !all.iter().all(|stored| stored.is_complete_on(*broker)));
        }
        Ok(all)
    }

    /// The candidates for the current metadata: see [`OneHistory::replay`].
    fn read_metadata(&mut self, world: &World) -> anyhow::Result<Vec<Image>> {
        self.read_entries(world)?;
        self.metadata.check_copies(usize::from(self.mix.has(Feature::Restore) || self.mix.has(Feature::LostDisk)))?;
        self.metadata.replay()
    }

    fn read_entries(&mut self, world: &World) -> anyhow::Result<()> {
        for (id, running) in self.brokers.iter().zip(&self.running) {
            let name = world.name(*id);
            if let Some(committed) = replicas::committed(world.disk(*id)).map_err(|it| it.context(name.to_owned()))? {
                self.metadata.on_committed(name, committed)?;
            }
            running.image().map_or(Ok(()), |image| self.metadata.on_image(name, &image))?;
        }
        Ok(())
    }

    /// Returns `None` if no candidate for the metadata has the topic.
    fn read_partition(
        &self,
        world: &World,
        images: &[Image],
        journals: &[Journals],
        topic: &Rc<Topic>,
        index: i32,
    ) -> Result<Option<Stored>, Breach> {
        let candidates = images.iter().filter_map(|image| Some((image, image.topic_by_name(topic.mix.name)?)));
        // A creation that was not committed may linger in one broker's log, with another topic id. A topic that has
        // records is in the logs of a majority.
        let holders = |id| images.iter().filter(|image| image.topic(id).is_some()).count();
        let Some((_, described)) = candidates.max_by_key(|(image, it)| (holders(it.id), image.version())) else {
            return Ok(None);
        };
        let id = PartitionId { topic_id: described.id, partition: index };
        let may_lead = |broker: &BrokerId| {
            let is_listed = |it: &image::Partition| it.isr.contains(broker) || it.elr.contains(broker);
            images.iter().all(|image| image.partition(id).is_some_and(is_listed))
        };
        let uploads = self.checked_uploads(world, topic, id)?;
        let (configs, tier) = ((*described.configs).clone(), uploads.tier.clone());
        let (brokers, asynchronous, logs) = Default::default();
        let mut stored = Stored { topic: topic.clone(), id, index, configs, tier, brokers, asynchronous, logs };
        // While the end of a reassignment may or may not be committed, the replicas from before and after it count.
        let assigned = images.iter().filter_map(|image| image.partition(id));
        for broker in assigned.flat_map(|partition| &partition.replicas).collect::<BTreeSet<_>>() {
            let place = broker.0.unsigned_abs() as usize - 1;
            let (machine, name) = (self.brokers[place], topic.name_of(index));
            let log =
                ReplicaLog::durable(world, machine, &name, id, &journals[place]).and_then(|it| uploads.in_front_of(it));
            stored.logs.push(log.map_err(|error| Checker::OneValue.breach(error.context(name)))?);
            stored.brokers.push((machine, may_lead(broker)));
            let is_asynchronous =
                |image: &Image| image.partition(id).is_some_and(|it| it.asynchronous.contains(broker));
            stored.asynchronous.extend(images.iter().all(is_asynchronous).then_some(machine));
        }
        Ok(Some(stored))
    }

    fn check_partition(&self, world: &World, stored: &Stored) -> Result<(), Breach> {
        let name = stored.topic.name_of(stored.index);
        let history = stored.topic.history(stored.index);
        if self.mix.has(Feature::Retention) {
            // Retention may have deleted records since a client last asked for the log start.
            stored.logs.iter().for_each(|log| history.borrow_mut().deleted.on_trimmed(log.start_offset));
        }
        let complete = || {
            let all = stored.brokers.iter().zip(&stored.logs);
            let complete = all.filter(|((broker, may_lead), _)| *may_lead && !self.restored.contains(broker));
            complete.map(|((broker, _), log)| (format!("{name} on {}", world.name(*broker)), log))
        };
        for (replica, log) in complete() {
            match &stored.topic.take_over {
                Some(take_over) => take_over.check_replica((stored.index, &replica), &history.borrow(), log)?,
                None => log.transactions.check_outcomes(&stored.topic, stored.index, &replica)?,
            }
        }
        let history = &*history.borrow();
        if let Some(retention_ms) = stored.topic.mix.retention_ms_min() {
            Checker::Retention.of(&name, deleted::check_retention(history, retention_ms, world.latest_wall_ms()))?;
        }
        for (replica, log) in complete() {
            Checker::TierWhole.of(&replica, tier::check_seam(history, &stored.tier, log))?;
            Checker::NewestValue.of(&replica, keys::check_newest(history, &log.table, log.end_offset))?;
            Checker::InSync.of(&replica, check_complete(history, log))?;
            Checker::LeaderEpochs.of(&replica, check_epochs(history, log))?;
            let revived = keys::revived(history, &log.table, log.end_offset);
            Checker::DeletedKeys.of(&replica, keys::check_none_revived(history, revived.first()))?;
        }
        let copies_min = self.mix.min_insync_replicas - usize::from(!self.restored.is_empty());
        Checker::EnoughCopies.of(&name, check_copies(history, &stored.logs, copies_min))
    }
}

impl Stored {
    /// Whether the broker has no replica, or one with all records.
    fn is_complete_on(&self, broker: MachineId) -> bool {
        let history = self.topic.history(self.index).borrow();
        self.brokers.iter().zip(&self.logs).all(|((id, _), log)| *id != broker || check_complete(&history, log).is_ok())
    }

    /// Checks that only the replicas' brokers have files of the partition.
    fn check_removed(&self, world: &World, all: &[MachineId]) -> Result<(), Breach> {
        let name = self.topic.name_of(self.index);
        let has_files = |id: &&MachineId| {
            let (disk, places) = (world.disk(**id), replicas::places(world.disk(**id)));
            !disk.durable_files(&replicas::data_dir_of(&places, self.id).join("partitions").join(&name)).is_empty()
        };
        let mut others = all.iter().filter(|id| self.brokers.iter().all(|(broker, _)| broker != *id));
        match others.find(has_files) {
            Some(id) => Err(Checker::RemovedReplicas.breach(format_args!("{} keeps {name}", world.name(*id)))),
            None => Ok(()),
        }
    }

    fn check_settled(&self, world: &World) -> Result<(), Breach> {
        let (name, history) = (self.topic.name_of(self.index), self.topic.history(self.index).borrow());
        let deleted_end = history.deleted.possible_end();
        Checker::EqualReplicas.of(&name, check_equal(&self.logs, deleted_end, self.topic.mix.is_compacted))?;
        for ((broker, may_lead), log) in self.brokers.iter().zip(&self.logs) {
            let replica = format!("{name} on {}", world.name(*broker));
            // With this, every replica has passed the checks of its records by the end of the run.
            if !may_lead && !self.asynchronous.contains(broker) {
                return Err(Checker::EqualReplicas.breach(format_args!("{replica} is not in sync")));
            }
            Checker::EqualReplicas.of(&replica, check_complete(&history, log))?;
            // A stale batch there could have the expected offset after the next crash.
            if log.has_remains {
                return Err(Checker::CleanTail.breach(format_args!("{replica}: not only zeros follow the last batch")));
            }
            // An open transaction holds compaction back, too.
            if self.topic.stage() == Stage::Stopped {
                continue;
            }
            Checker::TransactionsEnd.of(&replica, log.transactions.check_ended(deleted_end))?;
            // Compaction measures ages with the wall clock, and rightly waits if that was set back.
            if !world.was_wall_clock_set() {
                Checker::CompactionEnds.of(&replica, compaction::check(&self.configs, log, deleted_end))?;
            }
        }
        Ok(())
    }
}
