//! What administrators and metrics see of transactions. Nothing here changes them.
//!
//! *Why* no answer waits for the replicas: administrators ask when replication is stuck. An outcome alone is shown only
//! once it is replicated, because another coordinator could decide otherwise until then.

use std::sync::Arc;

use model::transaction::Outcome;

use super::Transactions;
use super::table::Entry;
use crate::{Effects, Error, ListTransactions, Listed, Now, Response, State, Status, Ticket};

/// The transactions with partitions whose outcome was decided in one leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ended {
    pub committed: u64,
    pub aborted: u64,
}

impl Ended {
    pub fn since(self, earlier: Ended) -> Ended {
        Ended { committed: self.committed - earlier.committed, aborted: self.aborted - earlier.aborted }
    }

    pub(super) fn count(&mut self, written: Status) {
        self.committed += u64::from(written == Status::Prepare(Outcome::Commit));
        self.aborted += u64::from(written == Status::Prepare(Outcome::Abort));
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub ids: usize,
    /// Transactions that are ongoing, or whose markers are not all written.
    pub open: usize,
    /// The wall time at which the oldest of them began.
    pub oldest_started_ms: Option<i64>,
}

impl Transactions {
    fn shown_status(&self, entry: &Entry) -> Status {
        match entry.state.status {
            Status::Prepare(_) if entry.offset >= self.high_watermark => Status::Ongoing,
            status => status,
        }
    }

    /// A prepared transaction is shown with the partitions that still lack their markers.
    fn shown(&self, entry: &Entry) -> State {
        let mut state = State { status: self.shown_status(entry), ..entry.state.clone() };
        if state.status != entry.state.status {
            state.producer = state.predecessor.take().unwrap_or(state.producer);
        }
        entry.marked.iter().for_each(|id| state.partitions.remove(*id));
        state
    }

    pub fn describe(&self, ticket: Ticket, transactional_id: &str, effects: &mut Effects) {
        if let Err(error) = self.check(transactional_id) {
            return effects.answer(ticket, Response::Describe(Err(error)));
        }
        let state = self.table.get(transactional_id).map(|entry| Box::new(self.shown(entry)));
        let response = Response::Describe(state.ok_or(Error::TransactionalIdNotFound));
        effects.answer(ticket, response);
    }

    pub fn list(&self, now: Now, ticket: Ticket, request: &ListTransactions, effects: &mut Effects) {
        if let Err(error) = self.check_loaded() {
            return effects.answer(ticket, Response::List(Err(error)));
        }
        let passes = |entry @ Entry { state, .. }: &Entry| {
            request.statuses.as_ref().is_none_or(|statuses| statuses.contains(&self.shown_status(entry)))
                && request.producer_ids.as_ref().is_none_or(|ids| ids.contains(&state.producer.id))
                && request.older_than_ms.is_none_or(|age_ms| now.wall_ms.saturating_sub(state.started_ms) > age_ms)
        };
        let listed = self.table.iter().filter(|(_, entry)| passes(entry)).map(|(id, entry)| Listed {
            transactional_id: id.clone(),
            producer_id: entry.state.producer.id,
            status: self.shown_status(entry),
        });
        effects.answer(ticket, Response::List(Ok(listed.collect())));
    }

    /// All ids in order, whether their records are replicated or not.
    pub fn states(&self) -> impl Iterator<Item = (&Arc<str>, &State)> {
        self.table.iter().map(|(id, entry)| (id, &entry.state))
    }

    /// The transactions that [`Summary::open`] counts, the oldest first, each with the status that may be shown.
    pub fn open(&self) -> impl Iterator<Item = (&Arc<str>, &State, Status)> {
        let entries = self.table.unfinished().iter().filter_map(|(_, id)| Some((id, self.table.get(id)?)));
        entries.map(|(id, entry)| (id, &entry.state, self.shown_status(entry)))
    }

    pub fn summary(&self) -> Summary {
        let unfinished = self.table.unfinished();
        let oldest_started_ms = unfinished.first().map(|(started_ms, _)| *started_ms);
        Summary { ids: self.table.len(), open: unfinished.len(), oldest_started_ms }
    }

    pub fn ended(&self) -> Ended {
        self.ended
    }

    /// The memory that the ids and their transactions are charged, in bytes.
    pub fn memory(&self) -> usize {
        self.table.memory()
    }
}
