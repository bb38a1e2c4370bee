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

use crate::{Close, EncodedResponse, HandlerFuture, Pending, RequestContext};

/// The estimated memory that a request takes on the shard that serves it, while it waits there for a flush.
const SHARD_CALL_MEMORY_BYTES: usize = 2 << 10;

/// Whether an [`OverlappingRequest`] has started, and whether the next request of its connection may start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartStage {
    Queued,
    HasTurn,
    NextMayStart,
}

/// A request that may start before the earlier ones are answered.
pub(crate) struct OverlappingRequest {
    stage: Rc<Cell<StartStage>>,
    handler: HandlerFuture,
    /// The request's outcome, if it was ready before the earlier requests were answered.
    early_outcome: Option<Result<EncodedResponse, Close>>,
    /// The memory that the request takes from its start until its response is written.
    pub(crate) memory_bytes: usize,
}

impl OverlappingRequest {
    pub(crate) fn new_queued(
        context: RequestContext,
        decoded_bytes: usize,
        handle: impl FnOnce(RequestContext) -> HandlerFuture,
    ) -> Pending {
        let stage = Rc::new(Cell::new(StartStage::Queued));
        let handler = handle(RequestContext { stage: Some(stage.clone()), ..context });
        let memory_bytes = decoded_bytes + size_of_val(&*handler) + SHARD_CALL_MEMORY_BYTES;
        Pending::Overlapping(Box::new(OverlappingRequest { stage, handler, early_outcome: None, memory_bytes }))
    }

    pub(crate) fn has_started(&self) -> bool {
        self.stage.get() != StartStage::Queued
    }

    /// Lets the request start. The caller must have taken [`OverlappingRequest::memory_bytes`] from the memory budgets.
    pub(crate) fn let_start(&self) {
        self.stage.set(StartStage::HasTurn);
    }

    /// Runs the handler until the next request may start. Returns false if the connection closes instead.
    pub(crate) fn poll_next_may_start(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        if self.stage.get() == StartStage::HasTurn
            && let Poll::Ready(outcome) = self.handler.poll_unpin(context)
        {
            self.early_outcome = Some(outcome);
            self.stage.set(StartStage::NextMayStart);
        }
        match self.stage.get() {
            StartStage::NextMayStart => Poll::Ready(self.early_outcome.as_ref().is_none_or(Result::is_ok)),
            StartStage::Queued | StartStage::HasTurn => Poll::Pending,
        }
    }

    pub(crate) fn poll_response(&mut self, context: &mut Context<'_>) -> Poll<Result<EncodedResponse, Close>> {
        self.early_outcome.take().map_or_else(|| self.handler.poll_unpin(context), Poll::Ready)
    }
}

impl RequestContext {
    /// Whether the request runs concurrently with other requests of its connection. Such a request holds its own memory
    /// permits, instead of using those in the connection's session.
    pub(crate) fn runs_concurrently(&self) -> bool {
        self.stage.as_ref().is_some_and(|stage| stage.get() != StartStage::Queued)
    }

    /// Lets the connection's next request start as soon as this handler awaits something. To keep requests in order,
    /// the handler must by then have sent all its calls to the shards, and a later request's calls must be unable to
    /// overtake them.
    pub(crate) fn let_next_request_start(&self) {
        if let Some(stage) = self.stage.as_ref().filter(|stage| stage.get() == StartStage::HasTurn) {
            stage.set(StartStage::NextMayStart);
        }
    }
}
