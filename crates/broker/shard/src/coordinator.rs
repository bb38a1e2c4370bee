//! Runs coordinators: one for each partition of an internal topic that this shard leads. Groups and transactions each
//! have a pure [`Machine`], and share everything here.
//!
//! *Owns*: the connection between a machine and the log of its partition: loading, appending, timers, and the callers that
//! wait for a reply.
//! *Invariants*: a coordinator serves one leader epoch of its partition, and each new leader epoch gets a new
//! coordinator; its state changes only by records that are in the log; each caller gets one reply.
//! *Not here*: what a request means (the crates `groups` and `transactions`), Kafka's wire structs (`api`).

mod effects;
mod groups;
mod load;
mod machine;
mod transactions;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use mesh::Caller;
use model::coordinator::{Now, Ticket, WriteError};
use model::{LeaderEpoch, PartitionId};
use replication::Leader;
use runtime::local::Notify;
use slab::Slab;

use super::context::Context;
use super::replicas::Replicas;
use machine::{Ask, Effects, Event, Machine};

pub(super) use self::groups::{GroupCoordinators, Published};
pub(super) use self::transactions::TransactionCoordinators;

/// The coordinators of one kind on a shard.
pub(super) struct Coordinators<M: Machine> {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    by_partition: RefCell<BTreeMap<PartitionId, Rc<Coordinator<M>>>>,
    /// When the timer fires next, in monotonic ms.
    timer_at: Cell<u64>,
    /// Wakes the timer: a deadline is earlier than `timer_at`.
    timer_changed: Notify,
    shared: M::Shared,
}

/// Coordinates for one partition during one leader epoch.
pub(super) struct Coordinator<M: Machine> {
    partition: PartitionId,
    leader_epoch: LeaderEpoch,
    state: RefCell<State<M>>,
    is_loaded: Cell<bool>,
    /// Whether a task waits for the machine's awaited offset.
    is_watched: Cell<bool>,
    /// What the shard's sums and metrics have counted of this coordinator.
    counted: Cell<M::Counts>,
}

struct State<M: Machine> {
    machine: M,
    effects: Effects<M>,
    /// Callers that wait for a reply, by ticket.
    callers: Slab<Caller>,
    /// Requests that wait for the load, in their order. `None` once the load has ended or taken too long.
    early: Option<Vec<(Ask<M>, Caller)>>,
}

impl<M: Machine> Coordinators<M> {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>, shared: M::Shared) -> Self {
        let (by_partition, timer_at, timer_changed) = Default::default();
        Coordinators { cx, replicas, by_partition, timer_at, timer_changed, shared }
    }

    fn all(&self) -> Vec<Rc<Coordinator<M>>> {
        self.by_partition.borrow().values().cloned().collect()
    }

    /// Starts a coordinator for each partition that this shard has begun to lead, and ends those whose leaderships are over.
    pub(super) fn track_leaderships(self: &Rc<Self>) {
        let led: BTreeMap<PartitionId, LeaderEpoch> =
            self.partitions().into_iter().filter_map(|id| Some((id, self.leads_in(id)?))).collect();
        M::on_leaderships(self, led.len());
        let of_led = |coordinator: &Coordinator<M>| led.get(&coordinator.partition) == Some(&coordinator.leader_epoch);
        let ended: Vec<Rc<Coordinator<M>>> = {
            let mut by_partition = self.by_partition.borrow_mut();
            by_partition.extract_if(.., |_, coordinator| !of_led(coordinator)).map(|(_, ended)| ended).collect()
        };
        for coordinator in ended {
            coordinator.refuse_early(WriteError::NotLeader.into());
            coordinator.tell(self, Event::Unload);
        }
        for (partition, leader_epoch) in led {
            if !self.by_partition.borrow().contains_key(&partition) {
                let coordinator = Rc::new(Coordinator::new(partition, leader_epoch, M::create(&self.cx, leader_epoch)));
                self.by_partition.borrow_mut().insert(partition, coordinator.clone());
                self.cx.rt.spawn(load::run(self.clone(), coordinator));
            }
        }
    }

    /// Runs the machines' timers for as long as the shard lives.
    pub(crate) async fn keep_time(self: Rc<Self>) {
        loop {
            let now = self.now().monotonic_ms;
            let (due, later): (Vec<_>, Vec<_>) =
                self.all().into_iter().partition(|coordinator| coordinator.next_deadline() <= now);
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
            due.iter().for_each(|coordinator| coordinator.tell(&self, Event::Timer));
        }
    }

    /// All partitions of the internal topic.
    fn partitions(&self) -> Vec<PartitionId> {
        let image = self.cx.image();
        let Some(topic) = M::topic(&image) else { return Vec::new() };
        topic.partitions.iter().map(|(index, _)| PartitionId { topic_id: topic.id, partition: *index }).collect()
    }

    /// How many of them have a replica on this shard; at least 1.
    fn local_partitions(&self) -> usize {
        self.partitions().iter().filter(|id| self.replicas.is_open(**id)).count().max(1)
    }

    fn leads_in(&self, id: PartitionId) -> Option<LeaderEpoch> {
        self.replicas.serving(id).map(|replica| replica.role.leader_epoch())
    }

    /// The coordinator of a partition's present leadership. It may still be loading.
    fn current(&self, id: PartitionId) -> Result<Rc<Coordinator<M>>, M::Error> {
        let leader_epoch = self.leads_in(id).ok_or(WriteError::NotLeader)?;
        let coordinator = self.by_partition.borrow().get(&id).cloned();
        coordinator.filter(|coordinator| coordinator.leader_epoch == leader_epoch).ok_or(M::LOADING)
    }

    /// Passes a request on to the coordinator of a partition.
    pub(crate) fn coordinate(self: &Rc<Self>, partition: PartitionId, ask: Ask<M>, caller: Caller) {
        let coordinator = match self.current(partition) {
            Ok(coordinator) => coordinator,
            Err(error) => return caller.reply::<M::Call>(Err(error)),
        };
        if let Some(early) = &mut coordinator.state.borrow_mut().early {
            return early.push((ask, caller));
        }
        coordinator.ask(self, ask, caller);
    }

    fn now(&self) -> Now {
        let (now, wall_ms) = (self.cx.rt.now(), self.cx.wall_ms());
        Now { monotonic_ms: now.0 / 1_000_000, wall_ms, has_jumped: self.cx.expiry_ms_at(now, wall_ms) < wall_ms }
    }
}

impl<M: Machine> Coordinator<M> {
    fn new(partition: PartitionId, leader_epoch: LeaderEpoch, machine: M) -> Self {
        let state = State { machine, effects: Effects::<M>::new(), callers: Slab::new(), early: Some(Vec::new()) };
        Coordinator {
            partition,
            leader_epoch,
            state: state.into(),
            is_loaded: false.into(),
            is_watched: false.into(),
            counted: Cell::default(),
        }
    }

    fn next_deadline(&self) -> u64 {
        self.state.borrow().machine.next_deadline().unwrap_or(u64::MAX)
    }

    /// Looks at the partition's leader. Returns `None` if this coordinator's leadership has ended.
    fn of_leader<T>(&self, all: &Coordinators<M>, look: impl FnOnce(&Leader) -> T) -> Option<T> {
        all.replicas.leader_in_epoch(self.partition, self.leader_epoch).as_deref().map(look)
    }

    fn high_watermark(&self, all: &Coordinators<M>) -> Option<i64> {
        self.of_leader(all, |leader| leader.offsets().high_watermark().0)
    }

    fn ask(self: &Rc<Self>, all: &Rc<Coordinators<M>>, ask: Ask<M>, caller: Caller) {
        let ticket = Ticket(self.state.borrow_mut().callers.insert(caller) as u64);
        let image = all.cx.image();
        self.act(all, |machine, now, effects| ask(machine, &image, now, ticket, effects));
    }

    fn tell(self: &Rc<Self>, all: &Rc<Coordinators<M>>, event: Event) {
        self.act(all, |machine, now, effects| machine.on(event, now, effects));
    }

    /// Ends the wait of requests for the load.
    fn take_early(&self) -> Vec<(Ask<M>, Caller)> {
        self.state.borrow_mut().early.take().unwrap_or_default()
    }

    fn refuse_early(&self, error: M::Error) {
        self.take_early().into_iter().for_each(|(_, caller)| caller.reply::<M::Call>(Err(error)));
    }
}

/// Names come from clients, and may be long.
fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(100)]
}
