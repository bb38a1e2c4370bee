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
pub(super) fn try_start(broker: &Broker, connection: &Connection, request: &mut InFlight) -> bool {
    let InFlight { pending: Pending::Overlapping(request), held: RequestPermits { overlap, .. } } = request else {
        return false;
    };
    if !request.has_started()
        && request.bytes <= connection.overlap_bytes.total()
        && let Some(of_connection) = connection.overlap_bytes.try_acquire(request.bytes)
        && let Some(of_shard) = broker.memory.decoded.try_acquire_spare(request.bytes)
    {
        *overlap = Some([of_connection, of_shard]);
        request.give_turn();
    }
    request.has_started()
}

/// Waits for the response to the connection's oldest unanswered request. Meanwhile it starts the following requests, as
/// far as they may run concurrently.
pub(super) async fn respond(
    broker: &Broker,
    connection: &Connection,
    oldest: &mut Pending,
) -> Result<EncodedResponse, Close> {
    if !poll_fn(|context| poll_turn(oldest, context)).await {
        return oldest.await;
    }
    let responses = &connection.responses;
    if responses.passed() == 0 {
        responses.on_passed();
    }
    let start_others = async {
        // Subtract 1 to get an index into the queue: the count includes the oldest request, which the writer has
        // already taken out of the queue.
        while run_turn(broker, connection, responses.passed() - 1).await {
            responses.on_passed();
            broker.rt.yield_if_needed().await;
        }
        pending().await
    };
    or(oldest, start_others).await
}

/// Runs the request at `index` of the queue until the next request may start. Returns false if the next one must wait
/// for the earlier responses instead. It is safe to cancel this future.
async fn run_turn(broker: &Broker, connection: &Connection, index: usize) -> bool {
    let responses = &connection.responses;
    responses.until_queued(index).await;
    if !responses.with_queued(index, |request| try_start(broker, connection, request)) {
        return false;
    }
    if broker.config.injected.overtake_commits && index == 0 {
        return true;
    }
    poll_fn(|context| responses.with_queued(index, |request| poll_turn(&mut request.pending, context))).await
}

fn poll_turn(request: &mut Pending, context: &mut Context<'_>) -> Poll<bool> {
    match request {
        Pending::Overlapping(request) if request.has_started() => request.poll_turn(context),
        _ => Poll::Ready(false),
    }
}
