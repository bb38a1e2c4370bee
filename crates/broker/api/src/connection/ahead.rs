//! Starts a connection's queued requests while its oldest one waits for a flush (see `crate::overlap`).
//!
//! *Invariants*: these requests take only spare memory of `decoded_requests`, and never wait for it. When the budget is
//! short, fewer requests share a flush.

use std::future::{pending, poll_fn};
use std::task::{Context, Poll};

use futures_lite::future::or;

use super::Connection;
use super::responses::{InFlight, RequestPermits};
use crate::broker::Broker;
use crate::{Close, EncodedResponse, Pending};

/// Starts a queued request, if its API may run concurrently with earlier requests and there is spare memory for it.
/// Returns whether the request has started, now or earlier.
pub(super) fn try_start_concurrently(broker: &Broker, connection: &Connection, request: &mut InFlight) -> bool {
    let InFlight { pending: Pending::Overlapping(request), held: RequestPermits { concurrent_memory, .. } } = request
    else {
        return false;
    };
    if !request.has_started()
        && request.memory_bytes <= connection.concurrent_request_memory.total()
        && let Some(of_connection) = connection.concurrent_request_memory.try_acquire(request.memory_bytes)
        && let Some(of_shard) = broker.memory.decoded.try_acquire_spare(request.memory_bytes)
    {
        *concurrent_memory = Some([of_connection, of_shard]);
        request.let_start();
    }
    request.has_started()
}

/// Waits for the response to the connection's oldest unanswered request. Meanwhile it starts the following requests, as
/// far as they may run concurrently.
pub(super) async fn await_oldest_response(
    broker: &Broker,
    connection: &Connection,
    oldest: &mut Pending,
) -> Result<EncodedResponse, Close> {
    if !poll_fn(|context| poll_next_may_start(oldest, context)).await {
        return oldest.await;
    }
    let responses = &connection.responses;
    if responses.requests_letting_next_start() == 0 {
        responses.on_next_may_start();
    }
    let start_others = async {
        // Subtract 1 to get an index into the queue: the count includes the oldest request, which the writer has
        // already taken out of the queue.
        while run_until_next_may_start(broker, connection, responses.requests_letting_next_start() - 1).await {
            responses.on_next_may_start();
            broker.rt.yield_if_needed().await;
        }
        pending().await
    };
    or(oldest, start_others).await
}

/// Runs the request at `index` of the queue until the next request may start. Returns false if the next one must wait
/// for the earlier responses instead. It is safe to cancel this future.
async fn run_until_next_may_start(broker: &Broker, connection: &Connection, index: usize) -> bool {
    let responses = &connection.responses;
    responses.until_queued(index).await;
    if !responses.with_queued(index, |request| try_start_concurrently(broker, connection, request)) {
        return false;
    }
    if broker.config.injected.reorder_offset_commits.is_on() && index == 0 {
        return true;
    }
    poll_fn(|context| responses.with_queued(index, |request| poll_next_may_start(&mut request.pending, context))).await
}

fn poll_next_may_start(request: &mut Pending, context: &mut Context<'_>) -> Poll<bool> {
    match request {
        Pending::Overlapping(request) if request.has_started() => request.poll_next_may_start(context),
        _ => Poll::Ready(false),
    }
}
