//! Connects the state machine of transactions to the shard's runtime for coordinators, and sends its markers.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join_all;
use mesh::message::CoordinateTransaction;
use metadata::controller::transactions_topic;
use metadata::image::{Image, Topic};
use metrics::OpenTransaction;
use model::transaction::Marker;
use model::{LeaderEpoch, PartitionId, ProducerId};
use transactions::{Action, Effects, Ended, Error, Now, Response, Settings, Transactions, WriteId};

use super::machine::{Event, Machine};
use super::{Coordinator, Coordinators, shortened};
use crate::calls::Calls;
use crate::context::Context;

pub(crate) type TransactionCoordinators = Coordinators<Transactions>;

pub(crate) struct Shared {
    calls: Rc<Calls>,
    /// The memory of each coordinator. Its shard may come to lead all partitions of which it has a replica.
    memory_limit: Cell<usize>,
}

impl From<Rc<Calls>> for Shared {
    fn from(calls: Rc<Calls>) -> Shared {
        Shared { calls, memory_limit: Cell::default() }
    }
}

impl Machine for Transactions {
    type Response = Response;
    type Error = Error;
    type Action = Action;
    type Call = CoordinateTransaction;
    type Shared = Shared;
    type Counts = Ended;
    const NAME: &str = "transactions";
    const LOADING: Error = Error::CoordinatorLoadInProgress;
    const HAS_PRODUCERS: bool = false;

    fn topic(image: &Image) -> Option<&Arc<Topic>> {
        transactions_topic(image)
    }

    fn create(cx: &Rc<Context>, leader_epoch: LeaderEpoch) -> Transactions {
        let settings = Settings {
            first_epoch: cx.config.first_producer_epoch,
            injected: cx.config.injected,
            ..cx.config.broker.transactions()
        };
        Transactions::new(settings, leader_epoch.0)
    }

    /// With a lower limit, a transaction that has begun could never end.
    fn has_bounded(&self, _: WriteId) -> bool {
        true
    }

    fn apply(&mut self, offset: i64, _: Option<ProducerId>, key: &[u8], value: Option<&[u8]>) -> bool {
        self.replay(offset, key, value).is_ok()
    }

    fn on(&mut self, event: Event, now: Now, effects: &mut Effects) {
        match event {
            Event::HighWatermark(offset) => self.on_high_watermark(offset, now, effects),
            Event::Loaded => self.on_loaded(now, effects),
            Event::Timer => self.on_timer(now, effects),
            Event::Refused(id, error) => self.on_refused(id, error, now, effects),
            Event::Replicated(id) => self.on_replicated(id, now, effects),
            Event::NotReplicated(id, error) => self.on_not_replicated(id, error, now, effects),
            Event::Unload => self.unload(effects),
        }
    }

    fn next_deadline(&self) -> Option<u64> {
        Transactions::next_deadline(self)
    }

    fn awaited_offset(&self) -> Option<i64> {
        Transactions::awaited_offset(self)
    }

    fn on_leaderships(all: &TransactionCoordinators, _: usize) {
        all.shared.memory_limit.set(all.cx.budgets.memory.transactions / all.local_partitions());
    }

    fn prepare(&mut self, all: &TransactionCoordinators) {
        self.allow(all.shared.memory_limit.get());
    }

    fn finish(all: &Rc<TransactionCoordinators>, coordinator: &Rc<Coordinator<Transactions>>, actions: Vec<Action>) {
        let ended = coordinator.state.borrow().machine.ended();
        let more = ended.since(coordinator.counted.replace(ended));
        all.cx.metrics.transactions_committed.add(more.committed);
        all.cx.metrics.transactions_aborted.add(more.aborted);
        for action in actions {
            match action {
                Action::SendMarkers { transactional_id, marker, is_v2, prepare_offset, partitions } => {
                    let ending = (marker, is_v2, prepare_offset);
                    all.cx.rt.spawn(coordinator.clone().send_markers(
                        all.clone(),
                        transactional_id,
                        ending,
                        partitions,
                    ));
                }
                Action::TimedOut { transactional_id, timeout_ms } => {
                    all.cx.metrics.transactions_timed_out.add(1);
                    let id = shortened(&transactional_id);
                    tracing::info!("transaction {id:?} is aborted: it was open for longer than its {timeout_ms} ms");
                }
                Action::OverLimit { transactional_id, limit } => {
                    let id = shortened(&transactional_id);
                    all.cx
                        .budgets
                        .on_refused("transactions", format_args!("refused a request of transaction {id:?}: {limit}"));
                }
            }
        }
        let has_unsent = || coordinator.state.borrow().machine.awaited_offset().is_some();
        if all.cx.config.injected.send_markers_early.is_on()
            && has_unsent()
            && coordinator.high_watermark(all).is_some()
        {
            coordinator.act(all, |_, _, _| {});
        }
    }
}

impl TransactionCoordinators {
    pub(crate) fn update_metrics(&self) {
        let all = self.all();
        let summaries: Vec<_> = all.iter().map(|it| it.state.borrow().machine.summary()).collect();
        let (metrics, wall_ms) = (&self.cx.metrics, self.cx.wall_ms());
        metrics.transactional_ids.set_size(summaries.iter().map(|summary| summary.ids).sum());
        metrics.transactions_open.set_size(summaries.iter().map(|summary| summary.open).sum());
        let started_ms = summaries.iter().filter_map(|summary| summary.oldest_started_ms).min().unwrap_or(wall_ms);
        metrics.transaction_age.set_size(usize::try_from((wall_ms - started_ms) / 1000).unwrap_or(0));
        let fullest = all.iter().map(|it| it.state.borrow().machine.memory()).max().unwrap_or(0);
        metrics.transaction_memory.set_size(fullest * self.local_partitions());
        metrics.transaction_memory_max.set_size(self.cx.budgets.memory.transactions);
        metrics.transactions.put(self.oldest_open(wall_ms));
    }

    fn oldest_open(&self, wall_ms: i64) -> Vec<OpenTransaction> {
        let all = self.all();
        let states = Vec::from_iter(all.iter().map(|it| it.state.borrow()));
        let mut open = Vec::from_iter(states.iter().flat_map(|it| it.machine.open().take(OpenTransaction::LISTED_MAX)));
        open.sort_unstable_by_key(|(_, state, _)| state.started_ms);
        let oldest = open.into_iter().take(OpenTransaction::LISTED_MAX).map(|(id, state, status)| OpenTransaction {
            id: id.clone(),
            status: status.name(),
            producer_id: state.producer.id.0,
            age_ms: wall_ms - state.started_ms,
            timeout_ms: state.timeout_ms,
            topics: state.partitions.0.values().take(OpenTransaction::TOPICS_MAX).map(|it| it.name.clone()).collect(),
            topic_count: state.partitions.0.len(),
        });
        oldest.collect()
    }
}

impl Coordinator<Transactions> {
    async fn send_markers(
        self: Rc<Self>,
        all: Rc<TransactionCoordinators>,
        transactional_id: Arc<str>,
        ending: (Marker, bool, i64),
        partitions: Vec<PartitionId>,
    ) {
        let is_wanted = || self.of_leader(&all, |_| ()).is_some() && !all.cx.is_stopping();
        let each = partitions.into_iter().map(async |id| {
            let is_written = all.shared.calls.write_marker(id, ending, is_wanted).await;
            if is_written {
                self.state.borrow_mut().machine.on_marker_written(&transactional_id, ending.2, id);
            }
            is_written
        });
        if join_all(each).await.into_iter().all(|is_written| is_written) {
            self.act(&all, |transactions, now, effects| {
                transactions.on_markers_written(now, &transactional_id, ending.2, effects)
            });
        }
    }
}
