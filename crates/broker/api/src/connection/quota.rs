//! Lets a request wait for its client's quotas, before its body is read.
//!
//! *Invariants*: a client that has left does not keep its place among the connections for the rest of a pause,
//! unless its first produce request waits.
//! *Not here*: for how long it waits (`crate::throttle`).

use bytes::Buf;
use futures_lite::future::{or, pending, yield_now};
use metadata::limits::ACCESS_NAME_BYTES_MAX;
use net::frame::{FrameError, FrameReader};

use super::Connection;
use crate::Arrival;
use crate::account::ShardClientUsage;
use crate::broker::Broker;

/// API key, version, correlation id, and the length of the client id.
const FIXED_BYTES: usize = 10;
/// How much is read ahead during a pause.
const PAUSED_BYTES_MAX: usize = 16 << 10;

/// `bytes` is the request's length. Returns false if the client has left, and the request is not to be served.
pub(super) async fn admit(
    broker: &Broker,
    client_usage: &ShardClientUsage,
    connection: &Connection,
    frames: &mut FrameReader,
    bytes: usize,
) -> Result<bool, FrameError> {
    let session = &*connection.session;
    // No quota can name a longer client id, so the rest of such an id does not matter.
    let mut header = frames.peek(bytes.min(FIXED_BYTES + ACCESS_NAME_BYTES_MAX + 1)).await?;
    let key = header.get_i16();
    let version = header.get_i16();
    let _correlation_id = header.get_i32();
    let id_bytes = usize::try_from(header.try_get_i16().unwrap_or(0)).unwrap_or(0);
    let client_id = header.get(..id_bytes).unwrap_or(header);
    session.throttle.look_up(broker, session, client_id);
    if !session.throttle.applies() {
        return Ok(true);
    }
    // Record the client id before waiting for the quota. The usage statistics then attribute the wait to the right
    // client id, even on the connection's first request.
    client_usage.attribute_usage_to(&broker.rt, session, client_id);
    // Boxed to keep the future small for connections without a quota.
    Ok(Box::pin(wait(connection, frames, Arrival { broker, session, key, version, bytes })).await)
}

async fn wait(connection: &Connection, frames: &mut FrameReader, arrival: Arrival<'_>) -> bool {
    if connection.session.throttle.payer().is_some() {
        // The meter learns its payer when a poll begins, and charges when it ends.
        yield_now().await;
    }
    let admitted = async {
        if arrival.goes_alone() && crate::may_run_concurrently(arrival.key) {
            // Wait only until the connection's earlier requests allow the next one to start, and not for their
            // responses. By then those requests have done most of their work, and the quota has been charged for that
            // work.
            connection.responses.until_next_may_start().await;
        } else if arrival.goes_alone() {
            connection.responses.all_written().await;
        }
        arrival.admit().await;
        true
    };
    let abandoned = async {
        frames.until_ended(PAUSED_BYTES_MAX).await;
        let is_admitted = arrival.admit_abandoned();
        if !is_admitted && arrival.is_produce() && frames.buffered() >= arrival.bytes {
            // A producer with acks=0 may send one request and leave. That waits for its turn.
            pending::<()>().await;
        }
        is_admitted
    };
    or(admitted, abandoned).await
}
