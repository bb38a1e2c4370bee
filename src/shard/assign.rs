//! Applies new metadata: opens and closes partitions of this shard, and makes them leaders or followers.
//!
//! *Invariants*: metadata updates (publications) are applied one at a time. Deleted partitions are closed before new
//! ones are opened, because a new topic may have the name of a deleted one. A publication is acknowledged once it has
//! taken effect on the shard.

mod open;

use std::cell::LazyCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::publish::Publication;
use config::running::Running;
use config::topic::TopicConfig;
use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use metadata::image::{Delta, Image, Partition, Topic};
use metrics::PartitionMetrics;
use model::{LeaderEpoch, Monotonic, PartitionId, level};
use replication::isr::{AssignedReplica, Assignment};
use replication::leader::Leadership;
use replication::replica::LagLimits;
use replication::{AckError, Effects, Follower, Leader};
use storage::data_dir::DataDirError;
use storage::data_dir::partitions::SetAside;
use storage::disk::{DiskError, DiskErrorReason};
use storage::epoch_journal::EpochChange;
use storage::log::{LogConfig, OpenError};

use crate::limits;
use crate::shard::replica::{Following, Leading, LocalReplica, Role};
use crate::shard::{Shard, placement};

impl Shard {
    pub(crate) async fn on_publication(self: &Rc<Self>, publication: Publication) {
        let _one_at_a_time = self.assigning.lock().await;
        let Publication { image, delta } = publication;
        for topic in delta.topics_deleted.values() {
            self.close_topic(topic).await;
        }
        let created = delta.topics_created.iter().filter_map(|id| image.topic(*id));
        let of_created = created.flat_map(|topic| topic.partitions.iter().map(|(index, _)| (topic.clone(), *index)));
        let of_others =
            delta.partitions.iter().filter_map(|id| Some((image.topic(id.topic_id)?.clone(), id.partition)));
        let mine: Vec<(Arc<Topic>, PartitionId)> = of_created
            .chain(of_others)
            .map(|(topic, partition)| (topic.clone(), PartitionId { topic_id: topic.id, partition }))
            .filter(|(_, id)| placement::shard_of(*id, self.shards) == self.id)
            .collect();
        if delta.broker_configs.contains(&None) || delta.broker_configs.contains(&Some(self.me)) {
            // Topics take the broker's value of each config that they do not set themselves, so every topic may have
            // changed.
            self.adopt(&image, image.topics().map(|topic| &topic.id));
        } else {
            self.adopt(&image, delta.topics_created.iter().chain(&delta.topics_changed));
        }
        delta.topics_deleted.values().for_each(|topic| self.on_topic_deleted(&topic.name));
        self.assign_all(mine).await;
        if !delta.brokers.is_empty() {
            self.on_brokers_changed(&image, &delta);
        }
        self.on_leaders_changed();
    }

    /// Opens the replicas that could not be opened for lack of space.
    pub(crate) async fn assign_again(self: &Rc<Self>) {
        let _one_at_a_time = self.assigning.lock().await;
        let (image, ids) = {
            let state = self.state.borrow();
            (state.image.clone(), state.failures.unopened().collect::<Vec<_>>())
        };
        let known = ids.into_iter().filter_map(|id| Some((image.topic(id.topic_id)?.clone(), id)));
        self.assign_all(known.collect()).await;
        self.on_leaders_changed();
    }

    /// Returns what `find` finds in the metadata. If it finds nothing, waits for newer metadata, at most until `until`:
    /// the client may have learned of a new topic from a broker whose metadata is newer.
    pub(crate) async fn await_metadata<T>(&self, until: Monotonic, find: impl Fn(&Image) -> Option<T>) -> Option<T> {
        loop {
            let found = find(&self.image());
            if found.is_some() || self.rt.now() >= until {
                return found;
            }
            or(self.leaders_changed.next(), self.rt.sleep(until.since(self.rt.now()))).await;
        }
    }

    /// Returns the moment `time` after this shard lost the controller. Returns `None` if a controller is known, or if
    /// that moment is still in the future.
    pub(crate) fn controller_lost_for(&self, time: Duration) -> Option<Monotonic> {
        self.controller_lost.get().map(|lost| lost.after(time)).filter(|since| *since <= self.rt.now())
    }

    /// Whether the other brokers may have a controller although this one has none.
    pub(crate) fn others_may_elect(&self) -> bool {
        self.metadata_health.get().others_may_elect
    }

    async fn assign_all(self: &Rc<Self>, partitions: Vec<(Arc<Topic>, PartitionId)>) {
        let assigned = partitions.into_iter().map(|(topic, id)| self.clone().assign(topic, id));
        stream::iter(assigned).buffer_unordered(limits::PARTITIONS_OPENING_MAX).collect::<Vec<()>>().await;
    }

    /// Makes `image` the shard's metadata, and applies the configs of `topics`.
    fn adopt<'a>(&self, image: &Arc<Image>, topics: impl Iterator<Item = &'a model::TopicId>) {
        let state = &mut *self.state.borrow_mut();
        state.image = image.clone();
        // Computed on demand: most publications change only leaders and replicas.
        let broker = LazyCell::new(|| self.running(image).broker());
        let lost = self.controller_lost.get().unwrap_or_else(|| self.rt.now());
        self.controller_lost.set(image.controller().is_none().then_some(lost));
        self.leaders_changed.beat();
        if state.failures.has_any() {
            self.failing.notify();
        }
        self.change(state, |state, effects| {
            for topic in topics.filter_map(|id| image.topic(*id)) {
                let config = Rc::new(config::topic::effective(&topic.configs, &broker));
                for (index, _) in topic.partitions.iter() {
                    let id = PartitionId { topic_id: topic.id, partition: *index };
                    if let Some(replica) = state.partitions.get_mut(&id) {
                        if replica.metrics.topic != topic.name {
                            replica.metrics = Arc::new(PartitionMetrics::new(topic.name.clone(), *index));
                            self.partitions_changed.set(true);
                        }
                        replica.log.set_config(self.log_config(&config));
                        if let Role::Leader(leading) = &mut replica.role {
                            leading.leader.on_min_insync_replicas(config.min_insync_replicas, effects);
                            leading.on_moved(id);
                        }
                        replica.show();
                    }
                }
                state.topic_configs.insert(topic.id, config);
            }
        });
    }

    /// Applies the metadata of one partition.
    async fn assign(self: Rc<Self>, topic: Arc<Topic>, id: PartitionId) {
        let Some(partition) = topic.partition(id.partition) else { return };
        if !partition.replicas.contains(&self.me) {
            return self.close(&topic, id, SetAside::Stray).await;
        }
        if self.follows_in(id, partition) {
            // Only other replicas have changed. A pending truncation of this replica must not be cancelled, because it
            // would not be requested again.
            return self.follow(id, partition);
        }
        self.cancel_truncation(id).await;
        let (is_open, has_failed) = {
            let state = self.state.borrow();
            (state.partitions.contains_key(&id), state.failures.has_failed(id))
        };
        if !is_open && (has_failed || !self.open(&topic, id, partition.leader_epoch).await) {
            return;
        }
        if partition.leader == Some(self.me) && !has_failed {
            if let Err(error) = self.lead(id, partition).await {
                self.on_not_opened(id, &error);
            }
        } else {
            self.follow(id, partition);
        }
    }

    /// Takes a replica offline after a failure to open it, make it the leader or truncate it. If the cause is a full
    /// disk, the replica is opened again later.
    pub(crate) fn on_not_opened(&self, id: PartitionId, error: &NotOpened) {
        let state = &mut *self.state.borrow_mut();
        match error {
            NotOpened::Failed(reason) => self.on_log_failed(state, id, reason),
            NotOpened::NoSpace => {
                if state.failures.on_no_space(id) {
                    tracing::error!("{} is offline until there is space: the disk is full", state.name_of(id));
                }
            }
        }
    }

    /// Opens a replica. It is a follower without a leader until its role is set. Returns false if it could not be
    /// opened.
    async fn open(&self, topic: &Topic, id: PartitionId, leader_epoch: LeaderEpoch) -> bool {
        match self.open_log(id, leader_epoch).await {
            Ok((log, offsets)) => {
                let metrics = Arc::new(PartitionMetrics::new(topic.name.clone(), id.partition));
                let role = Role::Follower(Following::new(Follower::new(leader_epoch, offsets, self.config.injected)));
                let state = &mut *self.state.borrow_mut();
                state.partitions.insert(id, LocalReplica::new(role, log, metrics));
                self.on_partitions_changed(state);
                true
            }
            Err(error) => {
                self.on_not_opened(id, &error);
                false
            }
        }
    }

    /// Begins to lead a partition, or updates its current leadership.
    async fn lead(&self, id: PartitionId, partition: &Partition) -> Result<(), NotOpened> {
        let leader_epoch = partition.leader_epoch;
        let assignment = assignment(partition, &self.image());
        let goes_on = self.with_role(id, |role, effects| match role {
            Role::Leader(leading) if leading.leader.leader_epoch() == leader_epoch => {
                leading.leader.on_assignment(&assignment, self.rt.now(), effects);
                leading.on_moved(id);
                true
            }
            role => {
                // Nothing is appended from now on until the new leadership begins.
                role.resign(id, AckError::NotLeader, effects);
                *role =
                    Role::Follower(Following::new(Follower::new(leader_epoch, *role.offsets(), self.config.injected)));
                false
            }
        });
        self.waiting.notify();
        if goes_on != Some(false) {
            return Ok(());
        }
        // The start offset of the leader epoch must be durable before the leadership begins.
        let begin = {
            let state = self.state.borrow();
            let log = state.partitions.get(&id).map(|replica| &replica.log);
            let log = log.filter(|log| log.epochs().latest().is_none_or(|latest| latest < leader_epoch));
            log.map(|log| log.offsets().log_end_offset)
        };
        if let Some(start_offset) = begin {
            let mark = self.recovery.note_epoch(id, EpochChange::Begin { epoch: leader_epoch, start_offset });
            self.recovery.durable(mark).await?;
        }
        self.begin_leadership(id, partition, begin);
        Ok(())
    }

    fn begin_leadership(&self, id: PartitionId, partition: &Partition, epoch_starts_at: Option<i64>) {
        let Some(config) = self.topic_config(id.topic_id) else { return };
        let assignment = assignment(partition, &self.image());
        let state = &mut *self.state.borrow_mut();
        let may_lack_records = self.expects_restores(&state.image) && partition.replicas.len() > 1;
        if state.failures.has_failed(id) {
            return;
        }
        let Some(replica) = state.partitions.get_mut(&id) else { return };
        if let Some(start_offset) = epoch_starts_at {
            replica.log.assign_epoch(partition.leader_epoch, start_offset);
        }
        // A restart ends a leadership, so the first leader of a partition has not restarted.
        replica.is_proven |= partition.leader_epoch == LeaderEpoch(0);
        let patience = Duration::from_millis(self.config.broker.broker_session_timeout_ms);
        let time = Duration::from_millis(self.config.broker.replica_lag_time_max_ms);
        let leadership = Leadership {
            partition: id,
            broker: self.me,
            leader_epoch: partition.leader_epoch,
            lag_limits: LagLimits { time, records: self.config.broker.lag_records_max() },
            probation: (may_lack_records && !replica.is_proven).then_some(patience),
            injected: self.config.injected,
        };
        let offsets = *replica.role.offsets();
        let leader = Leader::new(leadership, offsets, &assignment, config.min_insync_replicas, self.rt.now());
        replica.role = Role::Leader(Leading::new(leader));
        state.failures.on_open(id);
        replica.show();
        match replica.role.serves() {
            true => self.change(state, |state, effects| self.append_early(state, id, effects)),
            false => self.waiting.notify(),
        }
    }

    /// Whether replicas defend their records against a leader that was restored from an older copy.
    pub(super) fn expects_restores(&self, image: &Image) -> bool {
        image.level() >= level::RESTORES && !self.config.injected.trust_restored_directory
    }

    /// Whether this replica is already a follower in the partition's current leader epoch.
    fn follows_in(&self, id: PartitionId, partition: &Partition) -> bool {
        let state = self.state.borrow();
        let role = state.partitions.get(&id).map(|replica| &replica.role);
        let follows = matches!(role, Some(Role::Follower(following))
            if following.follower.leader_epoch() == partition.leader_epoch);
        follows && partition.leader != Some(self.me)
    }

    /// Follows the current leader, in its leader epoch.
    fn follow(self: &Rc<Self>, id: PartitionId, partition: &Partition) {
        let leader_epoch = partition.leader_epoch;
        self.with_role(id, |role, effects| {
            let goes_on =
                matches!(role, Role::Follower(following) if following.follower.leader_epoch() == leader_epoch);
            if !goes_on {
                role.resign(id, AckError::NotLeader, effects);
                *role =
                    Role::Follower(Following::new(Follower::new(leader_epoch, *role.offsets(), self.config.injected)));
            }
        });
        {
            let state = &mut *self.state.borrow_mut();
            state.failures.on_open(id);
            if let Some(replica) = state.partitions.get_mut(&id) {
                let is_in_sync = partition.isr.contains(&self.me);
                replica.is_proven &= is_in_sync || partition.elr.contains(&self.me);
                replica.is_proven |= is_in_sync && partition.leader.is_some();
            }
        }
        self.follow_on_stream(&self.image(), partition.leader, id);
    }

    /// Changes a replica's role, and executes the effects.
    fn with_role<T>(&self, id: PartitionId, act: impl FnOnce(&mut Role, &mut Effects) -> T) -> Option<T> {
        self.update(|state, effects| {
            let replica = state.partitions.get_mut(&id)?;
            let done = act(&mut replica.role, effects);
            replica.show();
            Some(done)
        })
    }

    /// Brokers have joined, left or restarted: tells leaders which of their replicas are alive, and followers where
    /// their leaders are.
    fn on_brokers_changed(self: &Rc<Self>, image: &Image, delta: &Delta) {
        for broker in delta.brokers.iter().filter_map(|id| image.brokers().get(id)) {
            self.end_follower_streams_before(broker.id, broker.epoch);
        }
        let concerned: Vec<PartitionId> = {
            let state = self.state.borrow();
            let led = state.partitions.iter().filter(|(_, replica)| replica.role.leader().is_some());
            let has_changed = |id: &PartitionId| {
                let replicas = image.partition(*id).map(|partition| &partition.replicas);
                replicas.is_some_and(|replicas| replicas.iter().any(|broker| delta.brokers.contains(broker)))
            };
            led.map(|(id, _)| *id).filter(has_changed).collect()
        };
        for id in concerned {
            let Some(partition) = image.partition(id) else { continue };
            self.with_role(id, |role, effects| {
                if let Role::Leader(leading) = role
                    && leading.leader.leader_epoch() == partition.leader_epoch
                {
                    leading.leader.on_assignment(&assignment(partition, image), self.rt.now(), effects);
                    leading.on_moved(id);
                }
            });
        }
        self.waiting.notify();
        self.on_brokers(image, |broker| delta.brokers.contains(&broker));
    }

    /// A topic's settings, as of the last publication.
    pub(crate) fn topic_config(&self, topic: model::TopicId) -> Option<Rc<TopicConfig>> {
        self.state.borrow().topic_configs.get(&topic).cloned()
    }

    /// The settings in force.
    pub(crate) fn running<'a>(&'a self, image: &'a Image) -> Running<'a> {
        Running::of(&self.config, image, self.me)
    }

    fn log_config(&self, topic: &TopicConfig) -> LogConfig {
        LogConfig {
            segment_bytes: topic.segment_bytes,
            segment_ms: topic.segment_ms,
            index_interval_bytes: topic.index_interval_bytes as u64,
            retention_ms: topic.retention_ms,
            retention_bytes: topic.retention_bytes,
            compaction: topic.compaction,
            producer_expiration_ms: topic.producer_id_expiration_ms,
            max_batch_bytes: topic.max_message_bytes,
            injected: self.config.injected.log,
            ..LogConfig::default()
        }
    }
}

/// Why a replica could not be opened, made the leader or truncated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotOpened {
    /// Space, or another resource, has run out. The operation will be retried.
    #[error("no space left")]
    NoSpace,
    /// The log is damaged, or the disk has failed.
    #[error("{0}")]
    Failed(String),
}

impl From<DiskError> for NotOpened {
    fn from(error: DiskError) -> NotOpened {
        match error.reason {
            DiskErrorReason::NoSpace | DiskErrorReason::Exhausted(_) => NotOpened::NoSpace,
            DiskErrorReason::NotFound | DiskErrorReason::Io(_) => NotOpened::Failed(error.to_string()),
        }
    }
}

impl From<DataDirError> for NotOpened {
    fn from(error: DataDirError) -> NotOpened {
        match error {
            DataDirError::Disk(error) => error.into(),
            error => NotOpened::Failed(error.to_string()),
        }
    }
}

impl From<OpenError> for NotOpened {
    fn from(error: OpenError) -> NotOpened {
        match error {
            OpenError::Disk(error) => error.into(),
            error @ OpenError::Corrupt { .. } => NotOpened::Failed(error.to_string()),
        }
    }
}

/// The replicas of a partition, with what its leader must know of each.
fn assignment(partition: &Partition, image: &Image) -> Assignment {
    let replicas = partition.replicas.iter().map(|broker| AssignedReplica {
        broker: *broker,
        in_sync: partition.isr.contains(broker),
        is_eligible_leader: partition.elr.contains(broker),
        live_as: image
            .brokers()
            .get(broker)
            .filter(|registered| registered.is_live() && !partition.offline.contains(broker))
            .map(|registered| registered.epoch),
    });
    Assignment { partition_epoch: partition.partition_epoch, replicas: replicas.collect() }
}
