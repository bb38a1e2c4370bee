//! Reads requests. For each one, it reads the frame length, reserves memory, reads the body and dispatches it.

use std::future::pending;
use std::io::ErrorKind;
use std::pin::pin;
use std::rc::Rc;

use bytes::{Buf, Bytes};
use futures_lite::future::or;
use futures_util::FutureExt;
use kafka_protocol::messages::ApiKey;
use mesh::meter;
use net::frame::{FrameError, FrameReader};

use crate::Close;
use crate::broker::Broker;
use crate::connection::inflow::Admitted;
use crate::connection::responses::{InFlight, RequestPermits};
use crate::connection::{CloseCause, Connection, Connections, check_request_size, moves, quota};
use crate::records::fetch::streak;
use crate::session::client_id;

/// Reads and dispatches requests until the client leaves, the connection fails or reading is stopped.
pub(super) async fn run(
    broker: Rc<Broker>,
    connections: Rc<Connections>,
    connection: Rc<Connection>,
    mut frames: FrameReader,
) {
    let stopped = async {
        connection.responses.reading_stopped().await;
        Ok(false)
    };
    let payer = || connection.session.throttle.payer();
    // `stopped` comes first: a request that was dispatched after the queue has closed would lose its permits.
    let moves =
        or(stopped, meter::task(&broker.rt, payer, pin!(read_all(&broker, &connections, &connection, &mut frames))))
            .await;
    match moves {
        Ok(true) => connection.departure.keep(frames),
        Ok(false) => {}
        // A share fetch that went on waiting would keep the client's records locked.
        Err(CloseCause::Frame(FrameError::Io(error))) if error.kind() == ErrorKind::ConnectionReset => {
            connection.client_left.set(true);
        }
        Err(why) => connection.count_and_log_close(&broker, &why),
    }
    // Requests that were dispatched before are still answered. Then the writer ends and closes the connection.
    connection.responses.on_read_ended();
    if connection.client_left.get() {
        connection.end();
    }
}

/// Reads until the client leaves, or the broker stops. Returns true if the connection moves instead.
async fn read_all(
    broker: &Rc<Broker>,
    connections: &Rc<Connections>,
    connection: &Rc<Connection>,
    frames: &mut FrameReader,
) -> Result<bool, CloseCause> {
    while read_one(broker, connections, connection, frames).await? {
        if moves::is_due(broker, connections, connection) && Box::pin(moves::drain(connection, frames)).await {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads and dispatches one request. Returns false if the connection reads no more.
async fn read_one(
    broker: &Rc<Broker>,
    connections: &Connections,
    connection: &Rc<Connection>,
    frames: &mut FrameReader,
) -> Result<bool, CloseCause> {
    let session = &connection.session;
    let memory = &connections.request_memory;
    if !connection.responses.has_room().await {
        return Ok(false);
    }
    // This shard's flush cycles say nothing about the partitions of other shards.
    let waits_for_cycles = !session.produces_remotely();
    let Some(bytes) = next_length(broker, connection, frames, waits_for_cycles).await? else {
        connection.client_left.set(true);
        return Ok(false);
    };
    let api_key = peek_api_key(broker, connections, frames, bytes).await?;
    let is_produce = api_key == ApiKey::Produce as i16;
    if session.throttle.may_apply(broker)
        && !quota::admit(broker, &connections.client_usage, connection, frames, bytes).await?
    {
        connection.client_left.set(true);
        return Ok(false);
    }

    let charge = if is_produce { bytes } else { bytes.max(limits::SMALL_BYTES_MIN) * limits::CONTROL_BYTES_WEIGHT };
    let mut connection_permit = connection.request_bytes.acquire(charge).await;
    if waits_for_cycles && is_produce && frames.would_wait_for(bytes) {
        broker.shard.dirs.until_open().await;
    }
    let arrived = memory.receive(&broker.rt, connection, frames, (is_produce, bytes)).await?;
    let mut frame = frames.body(bytes).await?;
    count_request(broker, connections, connection, api_key, &frame);

    let checked = crate::check(broker, session, &frame)?;
    let mut admitted = None;
    let of_shard = if is_produce {
        admitted = Some(take_turn(broker, connections, connection, bytes).await);
        let permit = memory.admit_produce(connection, bytes, checked.decoded_bytes(), arrived).await;
        connection_permit.resize(permit.bytes());
        Some(permit)
    } else {
        connection.other_requests.update(|count| count + 1);
        if arrived.is_none() {
            // The request may wait for long, and must not keep a whole read buffer meanwhile.
            frame = Bytes::copy_from_slice(&frame);
        }
        memory.admit_other(connection, bytes, arrived).await
    };
    let pending = checked.dispatch(broker, session, frame).await?;
    let held = RequestPermits { _of_connection: connection_permit, of_shard, concurrent_memory: None, admitted };
    connection.responses.push(InFlight { pending, held });
    Ok(true)
}

/// Waits until the connection's credit covers a produce request, or the shard's inflow has room for it.
async fn take_turn(broker: &Broker, connections: &Connections, connection: &Connection, bytes: usize) -> Admitted {
    let credit = &connection.credit;
    let (at, counted) = if credit.covers(bytes) {
        (connection.session.last_progress(), None)
    } else {
        // A quiet producer that has exceeded its credit for a moment must not queue behind every flooding one.
        let covered = async {
            connection.responses.all_written().await;
            if credit.covers(bytes) { None } else { pending().await }
        };
        let counted = or(async { Some(connections.inflow.admit(&broker.rt, bytes).await) }, covered).await;
        // Its response may have to wait for a long fetch, which must not hold up other connections.
        (broker.rt.now(), counted.filter(|_| connection.other_requests.get() == 0))
    };
    credit.on_admitted(bytes);
    Admitted { at, bytes, _counted: counted }
}

/// Reads the next request's length, once reading it is of use. Returns `None` if the client has left.
async fn next_length(
    broker: &Broker,
    connection: &Connection,
    frames: &mut FrameReader,
    waits_for_cycles: bool,
) -> Result<Option<usize>, FrameError> {
    // If none of the next request is buffered yet, wait until earlier responses are written or a flush cycle may begin.
    // Reading sooner would not get the request answered sooner, because responses are sent in order.
    if waits_for_cycles && frames.would_wait_for(1) {
        or(connection.responses.all_written(), broker.shard.dirs.until_open()).await;
    }
    if connection.session.fetch_streak.is_on() && frames.would_wait_for(1) {
        next_length_in_streak(broker, connection, frames).await
    } else {
        frames.next_length().await
    }
}

/// Returns the API key of the next request. Fails if a request of that API must not have this many `bytes`.
async fn peek_api_key(
    broker: &Broker,
    connections: &Connections,
    frames: &mut FrameReader,
    bytes: usize,
) -> Result<i16, CloseCause> {
    if bytes < 8 {
        return Err(Close::NoHeader(bytes).into());
    }
    let by_memory = |is_produce| (connections.request_memory.request_bytes_max(is_produce), "the broker's memory");
    // A size that no request may have is refused without waiting for more bytes.
    check_request_size(broker, bytes, by_memory(true))?;
    let api_key = frames.peek(2).await?.get_i16();
    check_request_size(broker, bytes, by_memory(api_key == ApiKey::Produce as i16))?;
    Ok(api_key)
}

/// Tells the session, the usage statistics and the metrics that a whole request has arrived.
fn count_request(broker: &Broker, connections: &Connections, connection: &Connection, api_key: i16, frame: &Bytes) {
    let session = &connection.session;
    session.on_request(frame);
    connections.client_usage.attribute_usage_to(&broker.rt, session, client_id(frame).unwrap_or_default());
    session.usage.count_request();
    connection.on_progress(&broker.rt);
    if api_key != ApiKey::Fetch as i16 {
        session.fetch_streak.on_other_request(session.last_progress());
    }
    connection.departure.meter.on_request(frame.len());
    broker.metrics.bytes_in(frame.len() + 4);
}

/// Reads the next request's length only when the consumer's current fetch is answered, and there are records for its next
/// one. The socket is not watched until then, so both waits are short.
async fn next_length_in_streak(
    broker: &Broker,
    connection: &Connection,
    frames: &mut FrameReader,
) -> Result<Option<usize>, FrameError> {
    let (streak, gap) = (&connection.session.fetch_streak, || broker.rt.sleep(streak::GAP_MAX));
    if or(connection.responses.all_written().map(|()| true), gap().map(|()| false)).await {
        or(streak.until_next_records(), gap()).await;
    }
    frames.expect_bytes();
    let if_not_there_yet = async {
        streak.on_setback();
        std::future::pending().await
    };
    or(frames.next_length(), if_not_there_yet).await
}
