//! Applies new metadata: opens and closes partitions of this shard, and makes them leaders or followers.
//!
//! *Invariants*: metadata updates (publications) are applied one at a time. Each closes replicas and changes roles at
//! once, and leaves the work on files to the `backlog`. A publication is acknowledged once that work is done too.

mod assignment;
mod backlog;
mod close;
mod relocate;
mod succession;

use std::cell::{LazyCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::publish::Publication;
use futures_util::lock::Mutex;
use futures_util::stream::{self, StreamExt};
use mesh::message::Assigned;
use metadata::image::{Delta, Image, Partition, Topic};
use metrics::PartitionMetrics;
use model::{LeaderEpoch, PartitionId};
use replication::leader::Leadership;
use replication::replica::LagLimits;
use replication::trust::Membership;
use replication::{Effects, Leader};
use storage::epoch_journal::EpochChange;

use super::context::Context;
use super::coordinator::GroupCoordinators;
use super::follow::Followers;
use super::lead::Leaders;
use super::log_dir::NotOpened;
use super::logs::Logs;
use super::replicas::{Leading, LocalReplica, Replicas, Role};
use assignment::{assignment, placed_anew};
use close::Gone;

/// The most open replicas that change their roles at a time. New leaders share one flush of their leader epochs.
const ROLE_CHANGES_MAX: usize = 512;

pub(super) struct Assigner {
    pub(super) cx: Rc<Context>,
    pub(super) replicas: Rc<Replicas>,
    pub(super) logs: Rc<Logs>,
    pub(super) leaders: Rc<Leaders>,
    pub(super) followers: Rc<Followers>,
    pub(super) coordinators: Rc<GroupCoordinators>,
    /// Held while partitions are opened and closed.
    pub(super) assigning: Mutex<()>,
    pub(super) backlog: RefCell<backlog::Backlog>,
}

impl Assigner {
    pub(crate) async fn on_publication(&self, publication: Publication) -> Assigned {
        let _one_at_a_time = self.assigning.lock().await;
        let Publication { image, delta } = publication;
        for topic in delta.topics_deleted.values() {
            let why = if delta.topics_absent.contains(&topic.id) { Gone::Absent } else { Gone::TopicDeleted };
            self.close_topic(topic, why).await;
        }
        self.close_absent(&image, delta.partitions.iter()).await;
        let before = self.cx.image();
        let is_here = |image: &Image, id| image.partition(id).is_some_and(|it| it.replicas.contains(&self.cx.me));
        // The first publication lists all topics as created. Replicas may have moved away while this broker was down.
        let may_have_files = |id: PartitionId| {
            is_here(&image, id) || is_here(&before, id) || delta.topics_created.contains(&id.topic_id)
        };
        let created = delta.topics_created.iter().filter_map(|id| image.topic(*id));
        let of_created = created.flat_map(|topic| topic.partitions.iter().map(|(index, _)| (topic.clone(), *index)));
        let of_others =
            delta.partitions.iter().filter_map(|id| Some((image.topic(id.topic_id)?.clone(), id.partition)));
        let mine: Vec<PartitionId> = of_created
            .chain(of_others)
            .map(|(topic, partition)| (topic.clone(), PartitionId { topic_id: topic.id, partition }))
            .filter(|(topic, id)| self.cx.owns(topic, *id) && may_have_files(*id))
            .map(|(_, id)| id)
            .collect();
        if !delta.broker_configs.is_empty() || !delta.features.is_empty() {
            // Topics take the broker's value of each config that they do not set themselves, so every topic may have
            // changed. For the configs that delete, that may be another broker's value. Some settings depend on the level.
            self.adopt(&image, image.topics().map(|topic| &topic.id));
            self.coordinators.on_settings();
        } else {
            self.adopt(&image, delta.topics_created.iter().chain(&delta.topics_changed));
        }
        delta.tiers.iter().for_each(|id| self.replicas.on_tier(*id));
        for topic in delta.topics_deleted.keys().chain(&delta.topics_changed).filter_map(|id| before.topic(*id)) {
            if image.topic(topic.id).is_none_or(|now| now.name != topic.name || now.is_hidden() != topic.is_hidden()) {
                self.coordinators.on_topic_changed(topic);
            }
        }
        for id in &delta.partitions {
            // Only the first partition that is added has this index.
            if let Some(topic) = before.topic(id.topic_id).filter(|topic| topic.partition_count() == id.partition) {
                self.coordinators.on_topic_grown(topic);
            }
        }
        self.note_arrivals(&image, mine.iter().copied().filter(|id| !is_here(&before, *id)));
        // A truncation may have taken a replica out of the table for a moment.
        let is_open = |id| self.replicas.is_open(id) || self.replicas.states.is_truncating(id);
        let (new, others): (Vec<_>, Vec<_>) = mine.into_iter().partition(|id| is_here(&image, *id) && !is_open(*id));
        new.into_iter().for_each(|id| self.backlog.borrow_mut().open(id));
        let begun = self.cx.rt.now();
        let (in_handover, others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|id| self.handover_deadline(*id, begun).is_some());
        self.assign_all(others, ROLE_CHANGES_MAX).await;
        self.finish_handovers(in_handover, begun).await;
        if !delta.brokers.is_empty() {
            self.on_brokers_changed(&image, &delta);
        }
        let placed = placed_anew(&before, &image, &delta);
        if !placed.is_empty() {
            self.update_leaders(&image, |id, _| placed.contains(&id.topic_id));
        }
        self.begin_backlog(image.version()).await
    }

    /// Opens the replicas that could not be opened for lack of space.
    pub(crate) async fn assign_again(&self) {
        for some in self.replicas.states.ids_lacking_space().chunks(backlog::STEP_MAX) {
            self.cx.rt.yield_now().await;
            let _one_at_a_time = self.lock_to_open().await;
            self.open_all(some.iter().copied()).await;
        }
    }

    /// Opens a log again that has failed to open because it was damaged.
    pub(crate) async fn assign_repaired(&self, id: PartitionId) {
        let _one_at_a_time = self.lock_to_open().await;
        if self.replicas.closed_by_damage(id).is_some() {
            self.replicas.states.on_repaired(id);
            self.open_all([id]).await;
            self.replicas.on_new_image();
        }
    }

    async fn assign_all(&self, ids: impl IntoIterator<Item = PartitionId>, at_once: usize) {
        let image = self.cx.image();
        self.run_all(ids.into_iter().filter_map(|id| Some(self.assign(image.topic(id.topic_id)?, id))), at_once).await;
        self.replicas.leaderships_changed.notify();
    }

    /// Lets the shard serve clients in between: most of the jobs never wait.
    async fn run_all(&self, jobs: impl Iterator<Item: Future<Output = ()>>, at_once: usize) {
        stream::iter(jobs).buffer_unordered(at_once).for_each(|()| self.cx.rt.yield_if_needed()).await;
    }

    /// Makes `image` the shard's metadata, and applies the configs of `topics`.
    fn adopt<'a>(&self, image: &Arc<Image>, topics: impl Iterator<Item = &'a model::TopicId>) {
        self.cx.view.set_image(image.clone());
        self.replicas.on_new_image();
        // Computed on demand: most publications change only leaders and replicas.
        let broker = LazyCell::new(|| self.cx.running(image).broker());
        self.replicas.update(|table, effects| {
            for topic in topics.filter_map(|id| image.topic(*id)) {
                let config = config::topic::effective(&topic.configs, &broker);
                let injected = self.cx.config.injected.drop_slow_followers.is_on().then_some(Duration::from_millis(20));
                let lag_slow = broker.lag_slow().or(injected);
                self.cx.view.lag_slow.set(lag_slow);
                for (index, _) in topic.partitions.iter() {
                    let id = PartitionId { topic_id: topic.id, partition: *index };
                    if let Some(replica) = table.get_mut(id) {
                        self.replicas.on_topic_changed(replica, topic);
                        replica.log.set_config(self.logs.log_config(&config));
                        if let Role::Leader(leading) = &mut replica.role {
                            leading.leader.on_min_insync_replicas(config.min_insync_replicas, effects);
                            leading.leader.on_lag_slow(lag_slow, self.cx.rt.now(), effects);
                            leading.on_moved(id);
                        }
                        replica.update_metrics();
                    }
                }
                self.cx.view.set_topic_config(topic.id, config);
            }
        });
    }

    /// Applies the metadata of one partition.
    async fn assign(&self, topic: &Arc<Topic>, id: PartitionId) {
        let Some(partition) = topic.partition(id.partition) else { return };
        if !partition.replicas.contains(&self.cx.me) {
            return self.close(topic, id, Gone::Moved).await;
        }
        if self.follows_in(id, partition) {
            // Only other replicas have changed. A pending truncation of this replica must not be cancelled, because it
            // would not be requested again.
            self.followers.note_handover(id);
            return self.follow(id, partition);
        }
        self.followers.cancel_truncation(id).await;
        let (is_open, has_failed) = (self.replicas.is_open(id), self.replicas.states.has_failed(id));
        if !is_open && (has_failed || !Box::pin(self.open(topic, id, partition.leader_epoch)).await) {
            return;
        }
        self.followers.note_handover(id);
        if partition.leader == Some(self.cx.me) && !has_failed {
            if let Err(error) = self.lead(id, partition).await {
                self.replicas.on_not_opened(id, &error);
            }
        } else {
            self.follow(id, partition);
        }
    }

    /// Opens a replica. It is a follower without a leader until its role is set. Returns false if it could not be
    /// opened.
    async fn open(&self, topic: &Topic, id: PartitionId, leader_epoch: LeaderEpoch) -> bool {
        let opening = async {
            let dir = self.logs.dir_of(id)?;
            self.logs.open_log(&dir, id, leader_epoch).await.map(|opened| (dir, opened))
        };
        match opening.await {
            Ok((dir, (log, offsets))) => {
                let metrics = Arc::new(PartitionMetrics::new(topic.name.clone(), id.partition));
                let role = Role::without_leader(leader_epoch, offsets, self.cx.config.injected);
                self.replicas.insert(LocalReplica::new(id, dir, role, log, metrics));
                true
            }
            Err(error) => {
                self.replicas.on_not_opened(id, &error);
                false
            }
        }
    }

    /// Begins to lead a partition, or updates its current leadership.
    async fn lead(&self, id: PartitionId, partition: &Partition) -> Result<(), NotOpened> {
        let leader_epoch = partition.leader_epoch;
        let assignment = assignment(id, partition, &self.cx.image());
        let passes_on = |leader: &Leader| leader.carries_high_watermark_over(leader_epoch, partition.partition_epoch);
        let keeps_high_watermark = self.replicas.table().leader(id).is_some_and(passes_on);
        let goes_on = self.with_role(id, |role, effects| match role {
            Role::Leader(leading) if leading.leader.leader_epoch() == leader_epoch => {
                leading.on_assignment(id, &assignment, self.cx.rt.now(), effects);
                true
            }
            role => {
                // Nothing is appended from now on until the new leadership begins.
                self.resign(id, role, effects);
                *role = Role::without_leader(leader_epoch, *role.offsets(), self.cx.config.injected);
                false
            }
        });
        self.replicas.leader_timer_wake_up.notify();
        if goes_on != Some(false) {
            return Ok(());
        }
        Box::pin(self.followers.yield_to_tier(id)).await?;
        // The start offset of the leader epoch must be durable before the leadership begins.
        let begin = {
            let table = self.replicas.table();
            let log = table.get(id).map(|replica| &replica.log);
            let log = log.filter(|log| log.epochs().latest().is_none_or(|latest| latest < leader_epoch));
            log.map(|log| log.offsets().log_end_offset)
        };
        if let Some(start_offset) = begin {
            let dir = self.logs.dir_of(id)?;
            let lsn = dir.recovery.note_epoch(id, EpochChange::Begin { epoch: leader_epoch, start_offset });
            dir.recovery.durable(lsn).await?;
        }
        self.begin_leadership(id, partition, begin, keeps_high_watermark);
        Ok(())
    }

    fn begin_leadership(
        &self,
        id: PartitionId,
        partition: &Partition,
        epoch_starts_at: Option<i64>,
        keeps_high_watermark: bool,
    ) {
        let Some(config) = self.cx.view.topic_config(id.topic_id) else { return };
        let assignment = assignment(id, partition, &self.cx.image());
        let mut table = self.replicas.table_mut();
        let may_lack_records = self.cx.expects_restores() && partition.replicas.len() > 1;
        if self.replicas.states.has_failed(id) {
            return;
        }
        let Some(replica) = table.get_mut(id) else { return };
        if let Some(start_offset) = epoch_starts_at {
            replica.log.assign_epoch(partition.leader_epoch, start_offset);
        }
        replica
            .proof
            .on_leading(self.cx.image().topic(id.topic_id).is_some_and(|it| it.begins_with(partition.leader_epoch)));
        let probation = Duration::from_millis(self.cx.config.broker.broker_session_timeout_ms);
        let time = Duration::from_millis(self.cx.config.broker.replica_lag_time_max_ms);
        let leadership = Leadership {
            partition: id,
            broker: self.cx.me,
            leader_epoch: partition.leader_epoch,
            lag_limits: LagLimits {
                time,
                records: self.cx.config.broker.lag_records_max(),
                slow: self.cx.view.lag_slow.get(),
            },
            probation: (may_lack_records && !replica.proof.holds()).then_some(probation),
            injected: self.cx.config.injected,
        };
        let offsets = *replica.role.offsets();
        let mut leader = Leader::new(leadership, offsets, &assignment, config.min_insync_replicas, self.cx.rt.now());
        if keeps_high_watermark {
            leader.on_high_watermark_carried_over();
        }
        leader.set_tier_start(replica.tier_start());
        let end_at_undeletion = replica.end_at_undeletion(&self.cx.image());
        replica.role = Role::Leader(Leading::new(leader, end_at_undeletion));
        self.replicas.states.on_open(id);
        replica.update_metrics();
        let serves = replica.role.serves();
        drop(table);
        match serves {
            true => self.replicas.append_early(id),
            false => self.replicas.leader_timer_wake_up.notify(),
        }
    }

    /// Whether this replica is already a follower in the partition's current leader epoch.
    fn follows_in(&self, id: PartitionId, partition: &Partition) -> bool {
        let table = self.replicas.table();
        let role = table.get(id).map(|replica| &replica.role);
        let follows = matches!(role, Some(Role::Follower(following))
            if following.follower.leader_epoch() == partition.leader_epoch);
        follows && partition.leader != Some(self.cx.me)
    }

    /// Follows the current leader, in its leader epoch.
    fn follow(&self, id: PartitionId, partition: &Partition) {
        let leader_epoch = partition.leader_epoch;
        self.with_role(id, |role, effects| {
            let goes_on =
                matches!(role, Role::Follower(following) if following.follower.leader_epoch() == leader_epoch);
            if !goes_on {
                self.resign(id, role, effects);
                *role = Role::without_leader(leader_epoch, *role.offsets(), self.cx.config.injected);
            }
        });
        {
            let table = &mut *self.replicas.table_mut();
            self.replicas.states.on_open(id);
            if let Some(replica) = table.get_mut(id) {
                if let Role::Follower(following) = &replica.role {
                    following.wake_readers();
                }
                replica.proof.on_following(Membership {
                    in_sync: partition.isr.contains(&self.cx.me),
                    is_eligible_leader: partition.elr.contains(&self.cx.me),
                    has_leader: partition.leader.is_some(),
                });
            }
        }
        self.followers.follow_on_stream(&self.cx.image(), partition.leader, id);
    }

    /// Changes a replica's role, and executes the effects.
    fn with_role<T>(&self, id: PartitionId, act: impl FnOnce(&mut Role, &mut Effects) -> T) -> Option<T> {
        self.replicas.update(|table, effects| {
            let replica = table.get_mut(id)?;
            let done = act(&mut replica.role, effects);
            replica.update_metrics();
            Some(done)
        })
    }

    /// Brokers have joined, left or restarted: tells leaders which of their replicas are alive, and followers where
    /// their leaders are.
    fn on_brokers_changed(&self, image: &Image, delta: &Delta) {
        for broker in delta.brokers.iter().filter_map(|id| image.brokers().get(id)) {
            self.leaders.end_streams_before(broker.id, broker.epoch);
        }
        self.update_leaders(image, |_, partition| partition.replicas.iter().any(|it| delta.brokers.contains(it)));
        self.followers.on_brokers(image, |broker| delta.brokers.contains(&broker));
    }

    /// Gives leaders their assignments anew, after a change outside their partitions' records.
    fn update_leaders(&self, image: &Image, is_concerned: impl Fn(PartitionId, &Partition) -> bool) {
        let concerned: Vec<PartitionId> = {
            let table = self.replicas.table();
            let led = table.iter().filter(|replica| replica.role.leader().is_some()).map(|replica| replica.id);
            led.filter(|id| image.partition(*id).is_some_and(|partition| is_concerned(*id, partition))).collect()
        };
        for id in concerned {
            let Some(partition) = image.partition(id) else { continue };
            self.with_role(id, |role, effects| {
                if let Role::Leader(leading) = role
                    && leading.leader.leader_epoch() == partition.leader_epoch
                {
                    leading.on_assignment(id, &assignment(id, partition, image), self.cx.rt.now(), effects);
                }
            });
        }
        self.replicas.leader_timer_wake_up.notify();
    }
}
