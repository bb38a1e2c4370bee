//! The transactional ids of one partition of `__transaction_state`: takes their requests, and writes their records.
//!
//! *Invariants*: a call writes at most one record for an id, because the next decision needs the replay of that record.
//! The record is the state after all requests that the call has applied. So the end of a transaction and the add that
//! waited for it cost one write together.

mod log;
mod observe;
mod parked;
mod table;
mod timer;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::PartitionId;
use model::transaction::{Enlist, Enlisted, Producer};

pub use observe::{Ended, Summary};
use parked::{Parked, Request, Waiting};
use table::Table;

use crate::rules::Draft;
use crate::{
    Action, AddPartitions, Effects, EndTransaction, Error, InitProducer, Limit, Now, Partitions, Record, Response,
    Settings, Status, Ticket, TopicNames, WriteId, limits, record,
};

/// The transactional ids of one partition of `__transaction_state`, for one leadership.
#[derive(Debug)]
pub struct Transactions {
    settings: Settings,
    coordinator_epoch: i32,
    stage: Stage,
    table: Table,
    parked: Parked,
    /// The writes whose outcome is not known yet, with the responses that they would justify.
    writes: BTreeMap<WriteId, Vec<(Ticket, Response)>>,
    next_write: WriteId,
    /// The offset after the last replayed record.
    end_offset: i64,
    high_watermark: i64,
    /// The latest known time, which relates the timestamps of records to monotonic time.
    clock: Now,
    /// Until this monotonic time, nothing times out or expires: a write was refused.
    paused_until_ms: u64,
    memory_limit: usize,
    ended: Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Loading,
    Loaded,
    Unloaded,
}

impl Transactions {
    /// `coordinator_epoch` is the leader epoch of the partition.
    pub fn new(settings: Settings, coordinator_epoch: i32) -> Transactions {
        Transactions {
            table: Table::new(settings.id_expiration_ms),
            settings,
            coordinator_epoch,
            stage: Stage::Loading,
            parked: Parked::default(),
            writes: BTreeMap::new(),
            next_write: WriteId(0),
            end_offset: 0,
            high_watermark: 0,
            clock: Now::default(),
            paused_until_ms: 0,
            memory_limit: limits::MEMORY_BYTES,
            ended: Ended::default(),
        }
    }

    /// Sets the limit of [`Transactions::memory`]. New ids are refused above three quarters of it, which leaves the rest
    /// to the transactions of known ids. A transaction can always end.
    pub fn allow(&mut self, memory_limit: usize) {
        self.memory_limit = memory_limit;
    }

    pub fn init_producer(&mut self, now: Now, ticket: Ticket, request: &InitProducer, effects: &mut Effects) {
        if !(1..=self.settings.max_timeout_ms).contains(&request.timeout_ms) {
            return effects.answer(ticket, Response::InitProducer(Err(Error::InvalidTransactionTimeout)));
        }
        self.submit(now, ticket, &request.transactional_id, Request::Init(request.clone()), effects);
    }

    pub fn add_partitions(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: &AddPartitions,
        names: TopicNames<'_>,
        effects: &mut Effects,
    ) {
        let AddPartitions { transactional_id, producer, partitions } = request;
        match named(partitions, names) {
            Ok(partitions) => self.submit(now, ticket, transactional_id, Request::Add(*producer, partitions), effects),
            Err(error) => effects.answer(ticket, Response::AddPartitions(Err(error))),
        }
    }

    /// Notes that the broker refuses the producer's AddPartitionsToTxn, so that the producer can abort.
    pub fn refuse_add(&mut self, now: Now, ticket: Ticket, id: &str, producer: Producer, effects: &mut Effects) {
        self.submit(now, ticket, id, Request::RefusedAdd(producer), effects);
    }

    /// Handles the call of a partition's leader, which has got the first batch of a transaction.
    pub fn add(&mut self, now: Now, ticket: Ticket, call: &Enlist, names: TopicNames<'_>, effects: &mut Effects) {
        match named(&call.partitions, names) {
            Ok(partitions) => {
                let enlisted = Enlisted { coordinator_epoch: self.coordinator_epoch };
                let request = Request::Enlist { producer: call.producer, partitions, is_v2: call.is_v2, enlisted };
                self.submit(now, ticket, &call.transactional_id, request, effects);
            }
            Err(error) => effects.answer(ticket, Response::Enlist(Err(error.into()))),
        }
    }

    pub fn end_transaction(&mut self, now: Now, ticket: Ticket, request: &EndTransaction, effects: &mut Effects) {
        let end = EndTransaction {
            is_v2: request.is_v2 && !self.settings.injected.keep_producer_epoch.is_on(),
            ..request.clone()
        };
        self.submit(now, ticket, &request.transactional_id, Request::End(end), effects);
    }

    /// One marker of an [`Action::SendMarkers`] is replicated. This changes only what [`Transactions::describe`] shows.
    pub fn on_marker_written(&mut self, transactional_id: &str, prepare_offset: i64, partition: PartitionId) {
        self.table.on_marker_written(transactional_id, prepare_offset, partition);
    }

    /// Must be called when all markers of an [`Action::SendMarkers`] are replicated.
    pub fn on_markers_written(&mut self, now: Now, transactional_id: &str, prepare_offset: i64, effects: &mut Effects) {
        if self.table.on_markers_written(transactional_id, prepare_offset) {
            self.advance(now, transactional_id, None, effects);
        }
    }

    fn check(&self, transactional_id: &str) -> Result<(), Error> {
        self.check_loaded()?;
        if (1..=limits::ID_BYTES).contains(&transactional_id.len()) { Ok(()) } else { Err(Error::InvalidRequest) }
    }

    fn check_loaded(&self) -> Result<(), Error> {
        match self.stage {
            Stage::Loading => Err(Error::CoordinatorLoadInProgress),
            Stage::Loaded => Ok(()),
            Stage::Unloaded => Err(Error::NotCoordinator),
        }
    }

    fn submit(&mut self, now: Now, ticket: Ticket, id: &str, request: Request, effects: &mut Effects) {
        if let Err(error) = self.check(id) {
            return effects.answer(ticket, request.failed(error));
        }
        if self.parked.count(id) >= limits::PARKED_REQUESTS {
            return effects.answer(ticket, request.failed(Error::ConcurrentTransactions));
        }
        // The leaders of a transaction's partitions all ask at about the same time. The first add is written at once.
        // Those that follow while it replicates are collected, or each would repeat the partitions of all others.
        let is_adding =
            |entry: &table::Entry| entry.state.status == Status::Ongoing && entry.offset >= self.high_watermark;
        let merges = request.adds() && self.table.get(id).is_some_and(is_adding);
        let waiting = Waiting { ticket, request, deadline_ms: now.monotonic_ms + limits::PARKED_MS };
        if merges {
            let mut requests = self.parked.take(id);
            requests.push(waiting);
            self.parked.put(id, requests, now.monotonic_ms);
        } else {
            self.advance(now, id, Some(waiting), effects);
        }
    }

    /// Does all that can be done for an id: completes or aborts its transaction, and applies its requests in order.
    fn advance(&mut self, now: Now, id: &str, new: Option<Waiting>, effects: &mut Effects) {
        self.clock = now;
        let mut draft = self.draft(now, id, effects);
        let (mut held, mut still_waiting) = (Vec::new(), Vec::new());
        for waiting in self.parked.take(id).into_iter().chain(new) {
            match waiting.request.apply(&mut draft) {
                Some(response) if draft.is_changed => held.push((waiting.ticket, response)),
                Some(response) => effects.answer_after(waiting.ticket, response, self.shown_at(id)),
                None if waiting.deadline_ms > now.monotonic_ms => still_waiting.push(waiting),
                None => effects.answer(waiting.ticket, waiting.request.failed(Error::ConcurrentTransactions)),
            }
        }
        if let Some(wake_ms) = still_waiting.first().map(|waiting| waiting.deadline_ms) {
            self.parked.put(id, still_waiting, wake_ms);
        }
        if let Some(limit) = draft.exceeded {
            effects.act(Action::OverLimit { transactional_id: id.into(), limit });
        }
        if draft.is_changed {
            self.write(vec![record::encode(id, draft.state.as_ref())], held, effects);
        }
    }

    /// The state of an id, with the changes that need no request.
    fn draft(&self, now: Now, id: &str, effects: &mut Effects) -> Draft {
        let entry = self.table.get(id);
        let refuses_id = if self.table.len() >= limits::IDS {
            Some(Limit::Ids)
        } else {
            (self.table.memory() + id.len() >= self.memory_limit / 4 * 3).then_some(Limit::Memory)
        };
        let mut draft = Draft {
            state: entry.map(|entry| entry.state.clone()),
            wall_ms: now.wall_ms,
            first_epoch: self.settings.first_epoch,
            refuses_id,
            free_bytes: self.memory_limit.saturating_sub(self.table.memory()),
            exceeded: None,
            is_changed: false,
            injected: self.settings.injected,
        };
        match entry {
            Some(entry) if entry.has_markers => draft.complete(),
            Some(entry) if entry.has_timed_out(now.wall_ms) && now.monotonic_ms >= self.paused_until_ms => {
                draft.fence(Some(entry.state.producer));
                effects.act(Action::TimedOut { transactional_id: id.into(), timeout_ms: entry.state.timeout_ms });
            }
            Some(entry) if entry.starts_after(now.wall_ms) => draft.restart_timeout(),
            _ => {}
        }
        draft
    }

    /// The high watermark that a response about an id must wait for. An unknown id may just have expired.
    fn shown_at(&self, id: &str) -> i64 {
        self.table.get(id).map_or(self.end_offset, |entry| entry.offset + 1)
    }

    fn write(&mut self, records: Vec<Record>, held: Vec<(Ticket, Response)>, effects: &mut Effects) {
        self.writes.insert(self.next_write, held);
        effects.write(self.next_write, records);
        self.next_write.0 += 1;
    }
}

/// A topic without a name is newer than this broker's image, or deleted. The sender's retry finds out which.
fn named(ids: &[PartitionId], names: TopicNames<'_>) -> Result<Partitions, Error> {
    let mut partitions = Partitions::default();
    for of_topic in ids.chunk_by(|a, b| a.topic_id == b.topic_id) {
        let name: Arc<str> = names(of_topic[0].topic_id).ok_or(Error::CoordinatorNotAvailable)?;
        of_topic.iter().for_each(|id| partitions.insert(*id, &name));
    }
    Ok(partitions)
}
