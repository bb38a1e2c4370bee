//! Coordinators of consumer groups: one for each partition of `__consumer_offsets` that this shard leads.
//!
//! *Owns*: the connection between the pure coordinator (`groups`) and the log of its partition: loading, appending,
//! timers, and the callers that wait for a reply.
//! *Invariants*: a coordinator serves one leader epoch of its partition, and each new leader epoch gets a new
//! coordinator; its state changes only by records that are in the log; each caller gets one reply.
//! *Not here*: what a request means (`groups`), Kafka's wire structs (`api`).

mod budgets;
mod lag;
mod load;
mod metrics;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::or;
use futures_util::FutureExt;
use groups::{
    Effect, Effects, Groups, Memory, Now, Rebalances, Record, Removal, Response, Ticket, WriteError, WriteId,
};
use metadata::controller::offsets_topic;
use model::{LeaderEpoch, PartitionId};
use replication::{Acks, Leader};
use runtime::local::Notify;
use slab::Slab;
use storage::batch::{self, BatchBuilder, NewRecord};

use super::context::Context;
use super::replicas::Replicas;
use crate::mesh::{Caller, ReplyFuture};
use crate::message::{CoordinateGroup, GroupRequest, ProduceError, ProducePart, ShardProduce, ShardWatch};

pub(super) use self::metrics::Published;

/// The coordinators of a shard.
pub(super) struct Coordinators {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    by_partition: RefCell<BTreeMap<PartitionId, Rc<Coordinator>>>,
    /// When the timer fires next, in monotonic ms.
    timer_at: Cell<u64>,
    /// Wakes the timer: a deadline is earlier than `timer_at`.
    timer_changed: Notify,
    /// The sum of the coordinators' `memory`.
    memory_used: Cell<Memory>,
    memory_limit: Cell<Memory>,
    /// The groups that the metrics show, by partition.
    shown: RefCell<Vec<Arc<Vec<groups::GroupStatus>>>>,
}

/// Coordinates the groups of one partition during one leader epoch.
struct Coordinator {
    partition: PartitionId,
    leader_epoch: LeaderEpoch,
    state: RefCell<CoordinatorState>,
    /// The rebalances that the metrics have counted already.
    rebalances: Cell<Rebalances>,
    /// What the groups used after the last call.
    memory: Cell<Memory>,
}

struct CoordinatorState {
    groups: Groups,
    effects: Effects,
    /// Callers that wait for a reply, by ticket.
    callers: Slab<Caller>,
    /// Requests that wait for the load, in their order. `None` once the load has ended or taken too long.
    early: Option<Vec<(GroupRequest, Caller)>>,
}

impl Coordinators {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> Coordinators {
        let (by_partition, timer_at, timer_changed, memory_used, memory_limit, shown) = Default::default();
        Coordinators { cx, replicas, by_partition, timer_at, timer_changed, memory_used, memory_limit, shown }
    }

    fn all(&self) -> Vec<Rc<Coordinator>> {
        self.by_partition.borrow().values().cloned().collect()
    }

    /// Starts a coordinator when this shard begins to lead a partition of `__consumer_offsets`, and ends it with that
    /// leadership. Runs for as long as the shard lives.
    pub(crate) async fn track_leaderships(self: Rc<Self>) {
        loop {
            self.replicas.leaderships_changed.notified().await;
            let led = self.led_offsets_partitions();
            self.limit_groups(led.len());
            let of_led = |coordinator: &Coordinator| led.get(&coordinator.partition) == Some(&coordinator.leader_epoch);
            let ended: Vec<Rc<Coordinator>> = {
                let mut by_partition = self.by_partition.borrow_mut();
                by_partition.extract_if(.., |_, coordinator| !of_led(coordinator)).map(|(_, ended)| ended).collect()
            };
            for coordinator in ended {
                coordinator.refuse_early(groups::Error::NotCoordinator);
                coordinator.act(&self, |groups, _, effects| groups.unload(effects));
            }
            for (partition, leader_epoch) in led {
                if !self.by_partition.borrow().contains_key(&partition) {
                    let coordinator = Rc::new(Coordinator::new(partition, leader_epoch, self.new_groups()));
                    self.by_partition.borrow_mut().insert(partition, coordinator.clone());
                    self.cx.rt.spawn(load::run(self.clone(), coordinator));
                }
            }
        }
    }

    /// Runs the groups' timers for as long as the shard lives.
    pub(crate) async fn keep_time(self: Rc<Self>) {
        loop {
            let coordinators = self.all();
            let now = self.groups_now().monotonic_ms;
            let (due, later): (Vec<_>, Vec<_>) =
                coordinators.into_iter().partition(|coordinator| coordinator.next_deadline() <= now);
            let next = later.iter().map(|coordinator| coordinator.next_deadline()).min().unwrap_or(u64::MAX);
            if due.is_empty() {
                self.timer_at.set(next);
                let comes = async {
                    match next {
                        u64::MAX => pending().await,
                        next => self.cx.rt.sleep(Duration::from_millis(next - now)).await,
                    }
                };
                or(comes, self.timer_changed.notified()).await;
            }
            for coordinator in due {
                coordinator.act(&self, |groups, now, effects| groups.on_timer(now, effects));
            }
        }
    }

    /// The partitions of `__consumer_offsets` that this shard leads, with their leader epochs.
    fn led_offsets_partitions(&self) -> BTreeMap<PartitionId, LeaderEpoch> {
        let image = self.cx.image();
        let Some(topic) = offsets_topic(&image) else { return BTreeMap::new() };
        let ids = topic.partitions.iter().map(|(index, _)| PartitionId { topic_id: topic.id, partition: *index });
        ids.filter_map(|id| Some((id, self.leads_in(id)?))).collect()
    }

    fn leads_in(&self, id: PartitionId) -> Option<LeaderEpoch> {
        self.replicas.table().leader(id).filter(|leader| leader.serves()).map(Leader::leader_epoch)
    }

    fn log_end_in(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> Option<i64> {
        self.replicas.table().leader_in(id, leader_epoch).map(|leader| leader.offsets().log_end().0)
    }

    fn high_watermark_in(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> Option<i64> {
        self.replicas.table().leader_in(id, leader_epoch).map(|leader| leader.offsets().high_watermark().0)
    }

    /// A topic was deleted: removes the offsets that were committed for it. The shard must have adopted the image
    /// without the topic, so that no further commit for it is accepted.
    pub(crate) fn on_topic_deleted(self: &Rc<Self>, topic: &str) {
        for coordinator in self.all() {
            coordinator.act(self, |groups, now, effects| groups.on_topic_deleted(now, topic, effects));
        }
    }

    /// Passes a request on to the coordinator of its group.
    pub(crate) fn coordinate(self: &Rc<Self>, call: CoordinateGroup, caller: Caller) {
        let CoordinateGroup { partition, ask } = call;
        let leader_epoch = self.leads_in(partition);
        let coordinator = self.by_partition.borrow().get(&partition).cloned();
        match (leader_epoch, coordinator) {
            (Some(leader_epoch), Some(coordinator)) if coordinator.leader_epoch == leader_epoch => {
                if let Some(early) = &mut coordinator.state.borrow_mut().early {
                    return early.push((ask, caller));
                }
                coordinator.ask(self, ask, caller);
            }
            (Some(_), _) => caller.reply::<CoordinateGroup>(Err(groups::Error::CoordinatorLoadInProgress)),
            (None, _) => caller.reply::<CoordinateGroup>(Err(groups::Error::NotCoordinator)),
        }
    }

    fn new_groups(&self) -> Groups {
        let bug_take_any_commit = self.cx.config.injected.take_any_commit;
        Groups::new(groups::Settings { bug_take_any_commit, ..self.cx.config.broker.groups() })
    }

    fn groups_now(&self) -> Now {
        Now { monotonic_ms: self.cx.rt.now().0 / 1_000_000, wall_ms: self.cx.rt.wall_ms() }
    }

    /// Appends records to a partition, if this shard leads it in `leader_epoch`. Returns the offset of the first
    /// record, and a reply that comes once the records are replicated.
    fn append_records(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        records: &[Record],
    ) -> Result<(i64, ReplyFuture<ShardProduce>), WriteError> {
        let log_end = || self.log_end_in(id, leader_epoch).ok_or(WriteError::NotLeader);
        let base_offset = log_end()?;
        let new = |record: &Record| (record.key.clone(), record.value.clone());
        let bytes = records.iter().map(new).fold(BatchBuilder::new(self.cx.rt.wall_ms()), |batch, (key, value)| {
            batch.with(NewRecord { key: Some(&key), value: value.as_deref(), ..NewRecord::default() })
        });
        let batch = Bytes::from(bytes.build());
        if self.cx.view.topic_config(id.topic_id).is_some_and(|config| batch.len() > config.max_message_bytes) {
            return Err(WriteError::TooLarge);
        }
        let header = batch::validate(&batch).expect("it was built just now");
        let received = self.cx.rt.now();
        let timeout = Duration::from_millis(self.cx.config.broker.offsets_commit_timeout_ms);
        let parts = vec![ProducePart { partition: id, batch, header }];
        let (caller, reply) = Caller::here();
        self.replicas
            .produce(ShardProduce { acks: Acks::All, deadline: received.after(timeout), received, parts }, caller);
        if log_end()? > base_offset {
            return Ok((base_offset, reply));
        }
        // The batch was refused, and the reply says why.
        match reply.now_or_never() {
            Some(Ok(outcomes)) => {
                Err(outcomes.into_iter().find_map(Result::err).map_or(WriteError::Storage, write_error))
            }
            _ => Err(WriteError::NotLeader),
        }
    }

    /// Waits until the high watermark has reached `offset`, for as long as a write may take.
    async fn until_replicated(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        offset: i64,
    ) -> Result<(), groups::Error> {
        let given_up = self.cx.rt.now().after(Duration::from_millis(self.cx.config.broker.offsets_commit_timeout_ms));
        loop {
            match self.high_watermark_in(id, leader_epoch) {
                None => return Err(groups::Error::NotCoordinator),
                Some(high_watermark) if high_watermark >= offset => return Ok(()),
                Some(_) if self.cx.rt.now() >= given_up => return Err(groups::Error::CoordinatorNotAvailable),
                Some(_) => {}
            }
            let deadline = self.cx.rt.now().after(Duration::from_secs(1)).min(given_up);
            self.replicas
                .watch(ShardWatch { parts: vec![(id, offset - 1)], bytes_min: 1, may_follow: false, deadline })
                .await;
            // The watch of a log that has gone offline ends at once.
            self.cx.rt.yield_now().await;
        }
    }
}

impl Coordinator {
    fn new(partition: PartitionId, leader_epoch: LeaderEpoch, groups: Groups) -> Coordinator {
        let state = CoordinatorState { groups, effects: Effects::new(), callers: Slab::new(), early: Some(Vec::new()) };
        Coordinator {
            partition,
            leader_epoch,
            state: RefCell::new(state),
            rebalances: Cell::default(),
            memory: Cell::default(),
        }
    }

    fn next_deadline(&self) -> u64 {
        self.state.borrow().groups.next_deadline().unwrap_or(u64::MAX)
    }

    fn ask(self: &Rc<Self>, coordinators: &Rc<Coordinators>, ask: GroupRequest, caller: Caller) {
        let ticket = Ticket(self.state.borrow_mut().callers.insert(caller) as u64);
        let image = coordinators.cx.image();
        self.act(coordinators, |groups, now, effects| ask(groups, &image, now, ticket, effects));
    }

    /// Ends the wait of requests for the load.
    fn take_early(&self) -> Vec<(GroupRequest, Caller)> {
        self.state.borrow_mut().early.take().unwrap_or_default()
    }
    fn refuse_early(&self, error: groups::Error) {
        self.take_early().into_iter().for_each(|(_, caller)| caller.reply::<CoordinateGroup>(Err(error)));
    }

    /// Runs `act` on the groups, and executes the effects.
    fn act(self: &Rc<Self>, coordinators: &Rc<Coordinators>, act: impl FnOnce(&mut Groups, Now, &mut Effects)) {
        {
            let CoordinatorState { groups, effects, .. } = &mut *self.state.borrow_mut();
            if let Some(high_watermark) = coordinators.high_watermark_in(self.partition, self.leader_epoch) {
                groups.on_high_watermark(high_watermark);
            }
            groups.allow(coordinators.allowance());
            act(groups, coordinators.groups_now(), effects);
        }
        let mut removals = Vec::new();
        loop {
            let Some(effect) = self.state.borrow_mut().effects.pop() else { break };
            match effect {
                Effect::Answer { ticket, response, after } => self.answer(coordinators, ticket, response, after),
                Effect::Write { id, records, .. } => self.write(coordinators, id, &records),
                Effect::Act(groups::Notice::Removal(removal)) => removals.push(removal),
                Effect::Act(groups::Notice::OverBudget { group_id, budget }) => {
                    coordinators.on_group_refused(&group_id, budget)
                }
            }
        }
        report(&removals);
        let memory = self.state.borrow().groups.memory();
        coordinators.memory_used.update(|used| used + memory - self.memory.replace(memory));
        // The records that were written may have ended a rebalance.
        let rebalances = self.state.borrow().groups.rebalances();
        coordinators.cx.metrics.rebalances(rebalances.since(self.rebalances.replace(rebalances)));
        if self.next_deadline() < coordinators.timer_at.get() {
            coordinators.timer_changed.notify();
        }
    }

    fn answer(&self, coordinators: &Rc<Coordinators>, ticket: Ticket, response: Response, after: i64) {
        let caller = self.state.borrow_mut().callers.remove(ticket.0 as usize);
        let (id, leader_epoch) = (self.partition, self.leader_epoch);
        let high_watermark = coordinators.high_watermark_in(id, leader_epoch);
        if after == 0 || high_watermark.is_some_and(|high_watermark| high_watermark >= after) {
            return caller.reply::<CoordinateGroup>(Ok(response));
        }
        let waiting = coordinators.clone();
        coordinators.cx.rt.spawn(async move {
            let replicated = waiting.until_replicated(id, leader_epoch, after).await;
            caller.reply::<CoordinateGroup>(replicated.map(|()| response));
        });
    }

    fn write(self: &Rc<Self>, coordinators: &Rc<Coordinators>, id: WriteId, records: &[Record]) {
        match self.append(coordinators, records) {
            Ok(replicated) => {
                coordinators.cx.rt.spawn(self.clone().await_replicas(coordinators.clone(), id, replicated))
            }
            Err(error) => {
                let CoordinatorState { groups, effects, .. } = &mut *self.state.borrow_mut();
                groups.on_refused(id, error, coordinators.groups_now(), effects);
            }
        }
    }

    /// Appends records, and applies them to the groups. Returns the reply that comes once they are replicated.
    fn append(
        &self,
        coordinators: &Rc<Coordinators>,
        records: &[Record],
    ) -> Result<ReplyFuture<ShardProduce>, WriteError> {
        let (base_offset, replicated) = coordinators.append_records(self.partition, self.leader_epoch, records)?;
        let groups = &mut self.state.borrow_mut().groups;
        for (offset, record) in (base_offset..).zip(records) {
            let replayed = groups.replay(offset, &record.key, record.value.as_deref());
            replayed.expect("groups read what they write");
        }
        Ok(replicated)
    }

    async fn await_replicas(
        self: Rc<Self>,
        coordinators: Rc<Coordinators>,
        id: WriteId,
        replicated: ReplyFuture<ShardProduce>,
    ) {
        let error = if coordinators.cx.config.injected.answer_commits_early {
            None
        } else {
            // The shard is stopping, and the coordinator with it.
            let Ok(outcomes) = replicated.await else { return };
            outcomes.into_iter().find_map(Result::err)
        };
        self.act(&coordinators, |groups, now, effects| match error {
            None => groups.on_replicated(id, now, effects),
            Some(error) => groups.on_not_replicated(id, write_error(error), now, effects),
        });
    }
}

/// Logs why groups rebalance. The number of lines is limited, because all clients of a partition's groups may be lost
/// at once. Names come from clients, so they are quoted, and shortened if they are long.
fn report(removals: &[Removal]) {
    const GROUPS_MAX: usize = 10;
    const MEMBERS_MAX: usize = 5;
    for Removal { group_id, missed, member_ids } in removals.iter().take(GROUPS_MAX) {
        let named: Vec<_> = member_ids.iter().take(MEMBERS_MAX).map(|id| shortened(id)).collect();
        let others = match member_ids.len() - named.len() {
            0 => String::new(),
            others => format!(" and {others} more"),
        };
        tracing::info!("group {:?}: members removed, {missed}: {named:?}{others}", shortened(group_id));
    }
    if removals.len() > GROUPS_MAX {
        tracing::info!("{} more groups removed members", removals.len() - GROUPS_MAX);
    }
}

fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(100)]
}

fn write_error(error: ProduceError) -> WriteError {
    match error {
        ProduceError::UnknownPartition => WriteError::UnknownPartition,
        ProduceError::NotLeader => WriteError::NotLeader,
        ProduceError::NotEnoughReplicas | ProduceError::NotEnoughReplicasAfterAppend => WriteError::NotEnoughReplicas,
        ProduceError::TimedOut => WriteError::TimedOut,
        ProduceError::Storage => WriteError::Storage,
        ProduceError::OutOfOrderSequence | ProduceError::InvalidProducerEpoch => {
            unreachable!("the batch has no producer id")
        }
    }
}
