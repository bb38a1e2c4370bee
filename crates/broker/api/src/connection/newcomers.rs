//! The connections of a shard that have not logged in yet (*newcomers*): what they may hold, and which of them are
//! closed to make room for others.
//!
//! *Invariants*: a newcomer is judged by its *delay*, the total time for which the broker has waited for it. Time in
//! the broker's own queues does not count, and sending a trickle of bytes does not reset the delay. A newcomer is
//! closed only when another client needs what it holds: a slot within the limits of connections, or memory for a large
//! message.
//! *Why* the number of newcomers has no limit of its own: after a restart, every client is one.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mesh::message::MakeRoom;
use model::Monotonic;
use net::stream::tls::Step;
use runtime::local::{Budget, Permit};

use super::{CloseCause, Connection};
use crate::broker::Broker;

/// The time that a client gets for each step of its login. The limit is not on the whole login, because a machine that
/// starts thousands of clients is slow but makes progress.
const LOGIN_STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a listener with Kerberos. Sarama asks for its tickets only after it has connected, and loses 5 s in each
/// of up to four exchanges while one of the KDCs is silent.
const KERBEROS_LOGIN_STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection that has kept the broker waiting this long during its login may be closed. That happens only if another
/// client needs its memory, or its place under a limit on the number of connections.
const STALLED_LOGIN_DELAY: Duration = Duration::from_secs(1);
/// Only this many connections may be logging in and be protected by [`STALLED_LOGIN_DELAY`]. If there are more when a
/// limit on connections is reached, the slowest are closed even if they have not stalled. Otherwise a fast flood of new
/// connections could keep all other clients out.
const PROTECTED_LOGINS_MAX: usize = 1024;
/// The most connections that one call of `close_slow_logins` closes. Closing several at once saves a search for each
/// new connection during a flood.
const CLOSED_AT_ONCE_MAX: usize = 64;
/// How many times the timeout of one login may be paused, and restarted, because the client waits for the broker.
/// Without a limit, a client could restart its timeout forever by sending one byte at a time.
const LOGIN_TIMEOUT_PAUSES_MAX: usize = 16;
/// How many new TLS handshakes may be queued for the helper threads at once. The limit keeps that queue short for the
/// later steps of logins that have begun. When many clients connect at once, logins then finish one after another,
/// instead of all timing out together.
const QUEUED_HANDSHAKES_MAX: usize = 16;
/// The shard's memory for handshakes and login requests that do not fit the buffer of their connection.
const LARGE_LOGINS_MEMORY_BYTES: usize = 4 << 20;
/// The memory that a TLS handshake reserves once it outgrows its connection's buffer. This is the most that any
/// handshake can need. If handshakes reserved memory piece by piece, they could deadlock, each waiting for its next
/// piece.
const HANDSHAKE_RESERVATION_BYTES: usize = 104 << 10;
/// How often a large login message that waits for memory checks again.
const MEMORY_RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// Identifies a connection among the [`Newcomers`]. A later connection has a higher number.
type ArrivalNumber = u64;

/// The connections of one shard that have not finished their TLS handshake and SASL login.
pub(super) struct Newcomers {
    pending_logins: RefCell<BTreeMap<ArrivalNumber, Rc<PendingLogin>>>,
    next_arrival: Cell<ArrivalNumber>,
    /// Has one permit for each of the [`QUEUED_HANDSHAKES_MAX`] TLS handshakes that may wait for a helper thread.
    queued_handshakes: Budget,
    /// The size of each large login message that has reserved memory and has not fully arrived.
    incomplete_message_bytes: RefCell<BTreeMap<ArrivalNumber, usize>>,
    large_message_memory: Budget,
    /// Lets only one large login message at a time wait for memory. Only the holder of this lock may close stalled
    /// connections to free their memory.
    large_message_lock: Budget,
}

struct PendingLogin {
    connection: Rc<Connection>,
    /// The total time for which the client has waited for the broker, without the current wait.
    time_waited_for_broker: Cell<Duration>,
    /// When the client's current wait for the broker began; `None` while the broker waits for the client.
    waits_for_broker_since: Cell<Option<Monotonic>>,
}

/// Registers a connection in [`Newcomers`] until this is dropped.
pub(super) struct Newcomer<'a> {
    broker: &'a Broker,
    newcomers: &'a Newcomers,
    arrival: ArrivalNumber,
    login: Rc<PendingLogin>,
    timeout_pause_count: Cell<usize>,
    /// The total time for which the broker had waited for the client when the client last completed a step of its
    /// login. The timeout of the next step counts from this value.
    waited_at_last_step: Cell<Duration>,
}

/// Stops a login's timeout until this is dropped, because the client is waiting for the broker.
pub(super) struct LoginTimeoutPause<'a>(&'a Newcomer<'a>);

impl PendingLogin {
    /// The total time for which the broker has waited for this client since it connected.
    fn time_waited_for_client(&self, now: Monotonic) -> Duration {
        let until = self.waits_for_broker_since.get().unwrap_or(now);
        until.since(self.connection.opened).saturating_sub(self.time_waited_for_broker.get())
    }

    fn counts_against(&self, reached_limit: MakeRoom) -> bool {
        match reached_limit {
            MakeRoom::InBroker => true,
            MakeRoom::AtListener(listener) => self.connection.session.listener == listener,
            MakeRoom::ForAddress(ip) => self.connection.session.ip() == ip,
        }
    }
}

impl Newcomers {
    pub(super) fn new() -> Newcomers {
        Newcomers {
            pending_logins: RefCell::default(),
            next_arrival: Cell::new(0),
            queued_handshakes: Budget::new(QUEUED_HANDSHAKES_MAX),
            incomplete_message_bytes: RefCell::default(),
            large_message_memory: Budget::new(LARGE_LOGINS_MEMORY_BYTES),
            large_message_lock: Budget::new(1),
        }
    }

    pub(super) fn register<'a>(&'a self, broker: &'a Broker, connection: Rc<Connection>) -> Newcomer<'a> {
        let arrival = self.next_arrival.replace(self.next_arrival.get() + 1);
        let login = Rc::new(PendingLogin {
            connection,
            time_waited_for_broker: Cell::default(),
            waits_for_broker_since: Cell::new(None),
        });
        self.pending_logins.borrow_mut().insert(arrival, login.clone());
        Newcomer {
            broker,
            newcomers: self,
            arrival,
            login,
            timeout_pause_count: Cell::new(0),
            waited_at_last_step: Cell::default(),
        }
    }

    /// Closes the connections that have been slowest to log in, because a limit of connections is reached. Returns the
    /// number closed.
    pub(super) fn close_slow_logins(&self, broker: &Broker, reached_limit: MakeRoom) -> usize {
        let now = broker.rt.now();
        let mut delays: Vec<_> = {
            let pending_logins = self.pending_logins.borrow();
            let candidates = pending_logins.iter().filter(|(_, login)| login.counts_against(reached_limit));
            candidates.map(|(arrival, login)| (*arrival, login.time_waited_for_client(now))).collect()
        };
        delays.sort_by_key(|(_, delay)| Reverse(*delay));
        let stalled = delays.partition_point(|(_, delay)| *delay >= STALLED_LOGIN_DELAY);
        let unprotected = delays.len().saturating_sub(PROTECTED_LOGINS_MAX);
        delays.truncate(stalled.max(unprotected).min(CLOSED_AT_ONCE_MAX));
        for (arrival, _) in &delays {
            self.close_to_free(broker, *arrival, "place within the limits of connections");
        }
        delays.len()
    }

    /// Chooses the connection to close when memory for login messages is short. Among the connections for whose bytes
    /// the broker waits, that is the one with the largest incomplete message, and the oldest among equals. Clients with
    /// a SASL token of the usual size are therefore closed last.
    fn largest_stalled_sender(&self) -> Option<ArrivalNumber> {
        let pending_logins = self.pending_logins.borrow();
        let awaits_client =
            |arrival| pending_logins.get(arrival).is_none_or(|login| login.waits_for_broker_since.get().is_none());
        let incomplete_message_bytes = self.incomplete_message_bytes.borrow();
        let stalled = incomplete_message_bytes.iter().rev().filter(|(arrival, _)| awaits_client(*arrival));
        stalled.max_by_key(|(_, bytes)| **bytes).map(|(arrival, _)| *arrival)
    }

    fn close_to_free(&self, broker: &Broker, arrival: ArrivalNumber, resource: &'static str) {
        self.incomplete_message_bytes.borrow_mut().remove(&arrival);
        if let Some(login) = self.pending_logins.borrow_mut().remove(&arrival) {
            login.connection.close(broker, &CloseCause::Displaced(resource));
        }
    }
}

impl Newcomer<'_> {
    /// Resolves when the client has used up the time for the next step of its login.
    pub(super) async fn until_timed_out(&self) -> CloseCause {
        let rt = &self.broker.rt;
        let listener = &self.broker.config.process.listeners[self.login.connection.session.listener];
        let has_kerberos = listener.sasl.as_ref().is_some_and(|sasl| sasl.kerberos.is_some());
        let timeout = if has_kerberos { KERBEROS_LOGIN_STEP_TIMEOUT } else { LOGIN_STEP_TIMEOUT };
        loop {
            let left =
                (self.waited_at_last_step.get() + timeout).saturating_sub(self.login.time_waited_for_client(rt.now()));
            if left.is_zero() {
                return CloseCause::NoLoginInTime(timeout);
            }
            rt.sleep(left).await;
        }
    }

    /// Stops the login's timeout until the result is dropped. Call this when the client has completed a step and waits
    /// for the broker.
    pub(super) fn pause_timeout(&self) -> LoginTimeoutPause<'_> {
        if self.timeout_pause_count.replace(self.timeout_pause_count.get() + 1) < LOGIN_TIMEOUT_PAUSES_MAX {
            let now = self.broker.rt.now();
            self.waited_at_last_step.set(self.login.time_waited_for_client(now));
            self.login.waits_for_broker_since.set(Some(now));
        }
        LoginTimeoutPause(self)
    }

    /// Waits until the broker has the memory and the room in its queue to compute a step of the TLS handshake. The
    /// caller keeps both guards during the step: one pauses the login's timeout, and the other counts a new handshake
    /// as queued.
    pub(super) async fn admit_tls_step(&self, step: Step) -> (LoginTimeoutPause<'_>, Option<Permit>) {
        let pause = self.pause_timeout();
        // Reserve memory only if the TLS buffers outgrow the fixed amount that the broker budgets for every connection.
        if step.buffer_bytes > limits::CONNECTION_BYTES
            && !self.newcomers.incomplete_message_bytes.borrow().contains_key(&self.arrival)
        {
            drop(self.reserve_message_memory(HANDSHAKE_RESERVATION_BYTES).await);
        }
        let place = if step.is_client_hello { Some(self.newcomers.queued_handshakes.acquire(1).await) } else { None };
        (pause, place)
    }

    /// Waits for memory for a large login request. After [`STALLED_LOGIN_DELAY`], connections that hold memory and keep
    /// the broker waiting are closed to free it.
    pub(super) async fn admit_large_request(&self, bytes: usize) -> Permit {
        let _pause = self.pause_timeout();
        let _turn = self.reserve_message_memory(bytes).await;
        self.newcomers.large_message_memory.acquire(bytes).await
    }

    /// Reserves `bytes` for a large login message that is still arriving. If no memory becomes free within
    /// [`STALLED_LOGIN_DELAY`], this closes stalled connections that hold some. Returns the guard of
    /// `large_message_lock`.
    async fn reserve_message_memory(&self, bytes: usize) -> Permit {
        let Newcomer { broker, newcomers, .. } = self;
        // Wait this delay only once, however many connections must be closed to free the memory. With a new delay for
        // each of them, many silent clients could hold up this login for a long time.
        let displace_from = broker.rt.now().after(STALLED_LOGIN_DELAY);
        let turn = newcomers.large_message_lock.acquire(1).await;
        let others_max = LARGE_LOGINS_MEMORY_BYTES.saturating_sub(bytes);
        while newcomers.incomplete_message_bytes.borrow().values().sum::<usize>() > others_max {
            let Some(arrival) = newcomers.largest_stalled_sender().filter(|_| broker.rt.now() >= displace_from) else {
                broker.rt.sleep(MEMORY_RETRY_INTERVAL).await;
                continue;
            };
            // Yield before closing the chosen connection, and then check again. The connection may only look stalled
            // because its task has not yet read bytes that are already in its socket.
            broker.rt.yield_now().await;
            if newcomers.largest_stalled_sender() == Some(arrival) {
                newcomers.close_to_free(broker, arrival, "memory");
            }
        }
        newcomers.incomplete_message_bytes.borrow_mut().insert(self.arrival, bytes);
        turn
    }

    /// Releases the reservation of a large request or handshake, which has now arrived in full.
    pub(super) fn on_message_complete(&self) {
        self.newcomers.incomplete_message_bytes.borrow_mut().remove(&self.arrival);
    }
}

impl Drop for Newcomer<'_> {
    fn drop(&mut self) {
        self.on_message_complete();
        self.newcomers.pending_logins.borrow_mut().remove(&self.arrival);
    }
}

impl Drop for LoginTimeoutPause<'_> {
    fn drop(&mut self) {
        let Newcomer { broker, login, .. } = self.0;
        if let Some(since) = login.waits_for_broker_since.take() {
            login.time_waited_for_broker.update(|time| time + broker.rt.now().since(since));
        }
    }
}
