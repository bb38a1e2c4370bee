//! One client's connection: requests in, responses out in the same order.
//!
//! *Which core*: the shard that got the connection from the acceptor, until it `moves`.
//! *Invariants*: responses are sent in request order; a body is read only once it fits the memory budgets; requests in
//! flight are bounded, so the broker stops reading from a client that does not read its responses.
//! *Not here*: what a request means (`dispatch` and the handlers).
//! *Why* two tasks: the reader dispatches produce requests while earlier ones are still being flushed. Kafka handles
//! one request at a time per connection.

mod ahead;
mod authenticate;
mod body;
mod closed;
mod inflow;
mod moves;
mod newcomers;
mod patience;
mod quota;
mod reader;
mod responses;
mod traffic;
mod writer;

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;

use futures_lite::future::or;
use limits::ShardMemory;
use mesh::message::{ClientConnection, Destination, MakeRoom};
use mesh::meter;
use mesh::tally::ShardTally;
use metrics::ShardMetrics;
use model::Monotonic;
use net::frame::FrameReader;
use runtime::Rt;
use runtime::local::{Budget, Notify};
use slab::Slab;

use crate::account::ShardClientUsage;
use crate::broker::Broker;
use crate::{Close, Session};
use body::RequestMemory;
use closed::CloseCause;
use moves::{Departure, MoveHistory, Moving};
use newcomers::Newcomers;
use responses::Responses;

/// The open connections of one shard, and the memory budgets that they share.
pub(crate) struct Connections {
    open: RefCell<Slab<Rc<Connection>>>,
    newcomers: Newcomers,
    client_usage: ShardClientUsage,
    questions: moves::Questions,
    heavy: traffic::HeavyConnections,
    request_memory: RequestMemory,
    inflow: inflow::Inflow,
    read_buffers: Budget,
    memory: ShardMemory,
    closing: Cell<bool>,
}

/// State shared by a connection's reader, its writer and the shard's sweep for idle connections.
struct Connection {
    /// Its index among the open connections of its shard.
    key: usize,
    session: Rc<Session>,
    request_bytes: Budget,
    /// Limits the memory that this connection's concurrently running requests may take from the shard's budget for
    /// decoded requests.
    concurrent_request_memory: Budget,
    responses: Responses,
    credit: inflow::Credit,
    /// How many of its unanswered requests are not produce requests.
    other_requests: Cell<usize>,
    end: Notify,
    /// The client has closed its side, so it will not read the responses in flight.
    client_left: Cell<bool>,
    /// Whether the reason for closing this connection has been recorded, so that the metrics count it only once.
    is_close_counted: Cell<bool>,
    departure: Departure,
    opened: Monotonic,
}

/// Closes a connection whose next request exceeds `socket.request.max.bytes`, or a further limit with its name.
fn check_request_size(broker: &Broker, bytes: usize, other_limit: (usize, &'static str)) -> Result<(), CloseCause> {
    let setting = (broker.config.broker.socket_request_max_bytes, "socket.request.max.bytes");
    let (max, limit) = if other_limit.0 < setting.0 { other_limit } else { setting };
    match (bytes as u32).to_be_bytes() {
        _ if bytes <= max => Ok(()),
        // The first bytes of a TLS or HTTP message look like a huge request size. Name the protocol in the error.
        [0x16, 0x03, ..] => Err(CloseCause::OtherProtocol("TLS")),
        [b'G', b'E', b'T', b' '] => Err(CloseCause::OtherProtocol("HTTP")),
        _ => Err(CloseCause::TooLarge { bytes, max, limit }),
    }
}

impl Connections {
    pub(crate) fn new(memory: &ShardMemory) -> Connections {
        Connections {
            open: RefCell::default(),
            newcomers: Newcomers::new(),
            client_usage: ShardClientUsage::default(),
            questions: moves::Questions::new(),
            heavy: traffic::HeavyConnections::default(),
            request_memory: RequestMemory::new(memory),
            inflow: inflow::Inflow::new(),
            read_buffers: Budget::new(memory.read_buffers),
            memory: *memory,
            closing: Cell::new(false),
        }
    }

    pub(crate) fn show_memory(&self, metrics: &ShardMetrics) {
        let (bytes, bytes_max) = self.request_memory.used_and_total();
        metrics.set_request_memory(bytes, bytes_max);
        let (buffers, each) = (&self.read_buffers, limits::CONNECTION_BYTES);
        metrics.connection_memory.set_size(self.count() * each + buffers.used());
        metrics.connection_memory_max.set_size(self.memory.connections * each + buffers.total());
    }

    /// The budget for small requests other than produce requests.
    pub(crate) fn small_request_bytes(&self) -> Budget {
        self.request_memory.small.clone()
    }

    pub(crate) fn count(&self) -> usize {
        self.open.borrow().len()
    }

    /// Returns the usage of this shard's clients since the last call.
    pub(crate) async fn take_client_usage(&self, rt: &Rt) -> ShardTally {
        // The number of connections to visit between yields, so that thousands of them do not delay requests.
        const CONNECTIONS_PER_YIELD: usize = 64;
        let keys = self.open.borrow().capacity();
        for first in (0..keys).step_by(CONNECTIONS_PER_YIELD) {
            let now = rt.now();
            for key in first..first + CONNECTIONS_PER_YIELD {
                self.open
                    .borrow()
                    .get(key)
                    .inspect(|connection| self.client_usage.collect_from(&connection.session, now));
            }
            rt.yield_if_needed().await;
        }
        self.client_usage.take_tally()
    }

    /// Reads no more requests; those in flight are still answered.
    pub(crate) fn stop_reading(&self) {
        self.closing.set(true);
        self.open.borrow().iter().for_each(|(_, connection)| connection.responses.stop_reading());
    }

    /// Ends connections that have made no progress since `last_progress_before`.
    pub(crate) fn end_idle(&self, broker: &Broker, last_progress_before: Monotonic) -> usize {
        let open = self.open.borrow();
        let idle = open.iter().filter(|(_, connection)| connection.session.last_progress() < last_progress_before);
        idle.map(|(_, connection)| connection.close(broker, &CloseCause::Idle)).count()
    }

    pub(crate) fn end_of_deleted_users(&self, broker: &Broker) {
        let image = broker.image();
        let is_deleted = |user: &str| !broker.security.has_password(&image, user);
        for (_, connection) in self.open.borrow().iter() {
            if connection.session.login.is_granted_by_password() && connection.session.user().is_some_and(is_deleted) {
                connection.close(broker, &Close::UserDeleted.into());
            }
        }
    }

    /// Closes connections that are slow to log in, to make room for new ones. Returns the number closed.
    pub(crate) fn close_slow_logins(&self, broker: &Broker, reached_limit: MakeRoom) -> usize {
        self.newcomers.close_slow_logins(broker, reached_limit)
    }

    /// Ends all connections, whatever they are doing.
    pub(crate) fn end_all(&self, broker: &Broker, why: Close) {
        let why = why.into();
        self.open.borrow().iter().for_each(|(_, connection)| connection.close(broker, &why));
    }
}

impl Connection {
    fn new(key: usize, session: Rc<Session>, history: MoveHistory, memory: &ShardMemory, now: Monotonic) -> Connection {
        session.on_progress(now);
        Connection {
            key,
            session,
            // One connection must leave room for the others.
            request_bytes: Budget::new(limits::REQUEST_BYTES_PER_CONNECTION_MAX.min(memory.produces / 2)),
            concurrent_request_memory: Budget::new(memory.decoded / 8),
            responses: Responses::default(),
            credit: inflow::Credit::default(),
            other_requests: Cell::new(0),
            end: Notify::default(),
            client_left: Cell::new(false),
            is_close_counted: Cell::new(false),
            departure: Departure::new(history, now),
            opened: now,
        }
    }

    fn end(&self) {
        self.end.notify();
    }

    /// What its handler and its queued requests hold of budgets for which other requests wait.
    fn wanted_bytes(&self) -> usize {
        self.session.held.wanted_bytes() + self.responses.wanted_bytes()
    }

    fn on_progress(&self, rt: &Rt) {
        self.session.on_progress(rt.now());
    }
}

/// Serves a connection until the client disconnects, violates the protocol or is idle for too long. Returns it if it
/// moves to another shard.
pub(crate) async fn serve(
    broker: Rc<Broker>,
    connections: Rc<Connections>,
    client: ClientConnection,
) -> Option<(Destination, ClientConnection)> {
    let ClientConnection { accepted, listener, moving } = client;
    let address = accepted.peer_address();
    let now = broker.rt.now();
    let settings = &broker.config.broker;
    let (session, received, opened, history) =
        match moving.map(|moving| *moving.downcast().expect("`moves` has packed it")) {
            Some(Moving { session, fetch_session, received, opened, from, history }) => {
                broker.metrics.connections_moved.add((from != broker.shard.cx.id).into());
                let session = Session::resume(listener, address, session);
                fetch_session.into_iter().for_each(|carried| session.fetch_session.resume(&broker, carried));
                (Rc::new(session), Some(received), opened, history)
            }
            None => (Rc::new(Session::new(listener, address)), None, now, MoveHistory::default()),
        };
    // In a container, the kernel's queues count as the broker's memory.
    let unsent_bytes = (connections.memory.unsent / (connections.count() + 1)).max(limits::UNSENT_BYTES_MIN);
    let lost = |error: &_| tracing::debug!("the connection of {session} was lost before it was served: {error}");
    let (read, write) = accepted.limit_unsent(unsent_bytes).and_then(|()| accepted.bind()).inspect_err(lost).ok()?;
    write.set_buffers(settings.socket_send_buffer_bytes, settings.socket_receive_buffer_bytes);
    let key = connections.open.borrow().vacant_key();
    let connection = Rc::new(Connection { opened, ..Connection::new(key, session, history, &connections.memory, now) });
    connections.open.borrow_mut().insert(connection.clone());
    connections.heavy.report(key, history.heavy_traffic, now);
    broker.metrics.connection_opened();
    if connections.closing.get() {
        connection.responses.stop_reading();
    }
    let admitted = match received {
        Some(received) => Some((FrameReader::new(read, usize::MAX).after(received), write)),
        None => authenticate::handshake_and_log_in(&broker, &connections.newcomers, &connection, (read, write)).await,
    };
    let mut answered = None;
    if let Some((frames, mut write)) = admitted {
        let frames = frames.with_buffers(connections.read_buffers.clone());
        // The reader is a separate task, so that it notices when the client leaves while the writer waits for a long poll.
        broker.rt.spawn(reader::run(broker.clone(), connections.clone(), connection.clone(), frames));
        let mut writer = writer::Writer::new(&broker, &connection, &connections.request_memory.patience);
        let payer = || connection.session.throttle.payer();
        or(meter::task(&broker.rt, payer, pin!(writer.run(&mut write))), connection.end.notified()).await;
        connection.end();
        if writer.close() { answered = Some(write) } else { write.shutdown() }
    }
    if connections.closing.get() && !connection.client_left.get() {
        connection.count_and_log_close(&broker, &Close::Stopping.into());
    }
    connections.open.borrow_mut().remove(key);
    connections.heavy.report(key, 0, now);
    connections.client_usage.collect_from(&connection.session, broker.rt.now());
    broker.metrics.connection_closed();
    moves::pack(&broker, connection, answered?)
}
