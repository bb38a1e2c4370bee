//! What administrators and metrics see of transactions. Nothing here changes them.

use std::sync::Arc;

use model::transaction::Outcome;

use super::Transactions;
use crate::{Effects, Error, ListTransactions, Listed, Now, Response, State, Status, Ticket};

/// The transactions with partitions whose outcome was decided in one leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ended {
    pub committed: u64,
    pub aborted: u64,
}

impl Ended {
    /// Returns how much each counter has grown since `earlier`.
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
    pub fn describe(&self, ticket: Ticket, transactional_id: &str, effects: &mut Effects) {
        if let Err(error) = self.check(transactional_id) {
            return effects.answer(ticket, Response::Describe(Err(error)));
        }
        let state = self.table.get(transactional_id).map(|entry| Box::new(entry.state.clone()));
        let response = Response::Describe(state.ok_or(Error::TransactionalIdNotFound));
        effects.answer_after(ticket, response, self.shown_at(transactional_id));
    }

    pub fn list(&self, now: Now, ticket: Ticket, request: &ListTransactions, effects: &mut Effects) {
        if let Err(error) = self.check_loaded() {
            return effects.answer(ticket, Response::List(Err(error)));
        }
        let passes = |state: &State| {
            request.statuses.as_ref().is_none_or(|statuses| statuses.contains(&state.status))
                && request.producer_ids.as_ref().is_none_or(|ids| ids.contains(&state.producer.id))
                && request.older_than_ms.is_none_or(|age_ms| now.wall_ms.saturating_sub(state.started_ms) > age_ms)
        };
        let listed = self.states().filter(|(_, state)| passes(state)).map(|(id, state)| Listed {
            transactional_id: id.clone(),
            producer_id: state.producer.id,
            status: state.status,
        });
        effects.answer_after(ticket, Response::List(Ok(listed.collect())), self.end_offset);
    }

    /// All ids in order, whether their records are replicated or not.
    pub fn states(&self) -> impl Iterator<Item = (&Arc<str>, &State)> {
        self.table.iter()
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
