//! Lets the requests of one connection wait for the same flush. Clients send commits without awaiting the responses,
//! and would otherwise get only one commit for each flush cycle.
//!
//! ```text
//! Queued ─ its memory is granted ─► HasTurn ─ `let_next_request_start`, or its response ─► NextMayStart
//! ```
//!
//! *Invariants*: requests take effect in their order, because only one has the turn. A request of any other API starts
//! when all earlier ones are answered. So does a request that gets no memory here: it stays `Queued`, and runs alone.
//! *Which APIs*: those for which the memory charged for the request also covers the response, and whose outcome does
//! not depend on whether earlier requests are durable yet.
//! *Not here*: the queue and its budget (`connection::ahead`).

use std::cell::Cell;
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_util::FutureExt;

use crate::{Close, EncodedResponse, Handling, Pending, RequestContext};

/// The estimated memory that a request takes on the shard that serves it, while it waits there for a flush.
const CALL_BYTES: usize = 2 << 10;

/// Whether an [`Overlapping`] request has started, and whether the next request of its connection may start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Queued,
    HasTurn,
    Passed,
}

/// A request that may start before the earlier ones are answered.
pub(crate) struct Overlapping {
    stage: Rc<Cell<Stage>>,
    handling: Handling,
    /// The request's outcome, if it was ready before the earlier requests were answered.
    early_outcome: Option<Result<EncodedResponse, Close>>,
    /// The memory that the request takes from its start until its response is written.
    pub(crate) bytes: usize,
}

impl Overlapping {
    pub(crate) fn queue(
        context: RequestContext,
        decoded_bytes: usize,
        handle: impl FnOnce(RequestContext) -> Handling,
    ) -> Pending {
        let stage = Rc::new(Cell::new(Stage::Queued));
        let handling = handle(RequestContext { stage: Some(stage.clone()), ..context });
        let bytes = decoded_bytes + size_of_val(&*handling) + CALL_BYTES;
        Pending::Overlapping(Box::new(Overlapping { stage, handling, early_outcome: None, bytes }))
    }

    pub(crate) fn has_started(&self) -> bool {
        self.stage.get() != Stage::Queued
    }

    /// Lets the request start. The caller must have taken [`Overlapping::bytes`] from the memory budgets.
    pub(crate) fn give_turn(&self) {
        self.stage.set(Stage::HasTurn);
    }

    /// Runs the handler until the next request may start. Returns false if the connection closes instead.
    pub(crate) fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        if self.stage.get() == Stage::HasTurn
            && let Poll::Ready(outcome) = self.handling.poll_unpin(context)
        {
            self.early_outcome = Some(outcome);
            self.stage.set(Stage::Passed);
        }
        match self.stage.get() {
            Stage::Passed => Poll::Ready(self.early_outcome.as_ref().is_none_or(Result::is_ok)),
            Stage::Queued | Stage::HasTurn => Poll::Pending,
        }
    }

    pub(crate) fn poll_response(&mut self, context: &mut Context<'_>) -> Poll<Result<EncodedResponse, Close>> {
        self.early_outcome.take().map_or_else(|| self.handling.poll_unpin(context), Poll::Ready)
    }
}

impl RequestContext {
    /// Whether the request runs concurrently with other requests of its connection. Such a request holds its own memory
    /// permits, instead of using those in the connection's session.
    pub(crate) fn overlaps(&self) -> bool {
        self.stage.as_ref().is_some_and(|stage| stage.get() != Stage::Queued)
    }

    /// Lets the connection's next request start as soon as this handler awaits something. To keep requests in order,
    /// the handler must by then have sent all its calls to the shards, and a later request's calls must be unable to
    /// overtake them.
    pub(crate) fn pass_turn(&self) {
        if let Some(stage) = self.stage.as_ref().filter(|stage| stage.get() == Stage::HasTurn) {
            stage.set(Stage::Passed);
        }
    }
}
