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
const STEP_TIME_MAX: Duration = Duration::from_secs(10);
/// A connection that has kept the broker waiting this long during its login may be closed, if another client needs its
/// slot or its memory.
const STALLED_DELAY: Duration = Duration::from_secs(1);
/// At most this many connections that are logging in are safe from being closed for a new client. The slowest beyond
/// that number are closed however short their delay, or else a fast flood could hold all connection slots.
const PROTECTED_MAX: usize = 1024;
/// The most connections that one call of `make_room` closes. Closing several at once saves a search for each new
/// connection during a flood.
const DISPLACED_MAX: usize = 64;
/// How many times a login's clock may be paused while the client waits for the broker. Further waits count against the
/// client, which could otherwise restart its step's timeout with every byte.
const TIMEOUT_PAUSES_MAX: usize = 16;
/// How many new TLS handshakes may be queued for the helper threads. Logins that have begun wait only behind these, so
/// in a storm they finish one after another, instead of all running into their clients' timeouts together.
const NEW_HANDSHAKES_MAX: usize = 16;
/// The shard's memory for handshakes and login requests that do not fit the buffer of their connection.
const LARGE_BYTES_MAX: usize = 4 << 20;
/// The memory that a large TLS handshake reserves, which is the most that it can need. If reservations grew step by
/// step, their holders could deadlock.
const LARGE_HANDSHAKE_BYTES: usize = 104 << 10;
/// How often a large login message that waits for memory checks again.
const RESERVE_RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// The connections of one shard that have not finished their TLS handshake and SASL login.
pub(super) struct Newcomers {
    /// The connections, keyed by a number that rises with each arrival.
    entries: RefCell<BTreeMap<u64, Rc<Entry>>>,
    arrivals: Cell<u64>,
    new_handshakes: Budget,
    /// The sizes of the large messages that have reserved memory and are still arriving, keyed like `entries`.
    incomplete_messages: RefCell<BTreeMap<u64, usize>>,
    large_bytes: Budget,
    /// A lock that lets only one large message at a time wait for memory, so that those queued behind it close no
    /// connections.
    large_message_lock: Budget,
}

struct Entry {
    connection: Rc<Connection>,
    /// The total time for which the client has waited for the broker, without the current wait.
    paused_time: Cell<Duration>,
    /// When the client's current wait for the broker began; `None` while the broker waits for the client.
    paused_since: Cell<Option<Monotonic>>,
}

/// Registers a connection in [`Newcomers`] until this is dropped.
pub(super) struct Newcomer<'a> {
    broker: &'a Broker,
    all: &'a Newcomers,
    number: u64,
    entry: Rc<Entry>,
    timeout_pauses: Cell<usize>,
    /// The connection's delay (the time for which the broker has waited for it) when it last completed a step of its
    /// login.
    delay_at_step: Cell<Duration>,
}

/// Stops a login's timeout until this is dropped, because the client is waiting for the broker.
pub(super) struct TimeoutPause<'a>(&'a Newcomer<'a>);

impl Entry {
    /// The total time for which the broker has waited for this client since it connected.
    fn delay(&self, now: Monotonic) -> Duration {
        let until = self.paused_since.get().unwrap_or(now);
        until.since(self.connection.opened).saturating_sub(self.paused_time.get())
    }

    fn is_among(&self, among: MakeRoom) -> bool {
        match among {
            MakeRoom::InBroker => true,
            MakeRoom::AtListener(listener) => self.connection.session.listener == listener,
            MakeRoom::ForAddress(ip) => self.connection.session.ip() == ip,
        }
    }
}

impl Newcomers {
    pub(super) fn new() -> Newcomers {
        Newcomers {
            entries: RefCell::default(),
            arrivals: Cell::new(0),
            new_handshakes: Budget::new(NEW_HANDSHAKES_MAX),
            incomplete_messages: RefCell::default(),
            large_bytes: Budget::new(LARGE_BYTES_MAX),
            large_message_lock: Budget::new(1),
        }
    }

    pub(super) fn enter<'a>(&'a self, broker: &'a Broker, connection: Rc<Connection>) -> Newcomer<'a> {
        let number = self.arrivals.replace(self.arrivals.get() + 1);
        let entry = Rc::new(Entry { connection, paused_time: Cell::default(), paused_since: Cell::new(None) });
        self.entries.borrow_mut().insert(number, entry.clone());
        Newcomer { broker, all: self, number, entry, timeout_pauses: Cell::new(0), delay_at_step: Cell::default() }
    }

    /// Closes the connections that have been slowest to log in, because a limit of connections is reached. Returns the
    /// number closed.
    pub(super) fn make_room(&self, broker: &Broker, among: MakeRoom) -> usize {
        let now = broker.rt.now();
        let mut delays: Vec<_> = {
            let entries = self.entries.borrow();
            let candidates = entries.iter().filter(|(_, entry)| entry.is_among(among));
            candidates.map(|(number, entry)| (*number, entry.delay(now))).collect()
        };
        delays.sort_by_key(|(_, delay)| Reverse(*delay));
        let stalled = delays.partition_point(|(_, delay)| *delay >= STALLED_DELAY);
        let unprotected = delays.len().saturating_sub(PROTECTED_MAX);
        delays.truncate(stalled.max(unprotected).min(DISPLACED_MAX));
        for (number, _) in &delays {
            self.displace(broker, *number, "place within the limits of connections");
        }
        delays.len()
    }

    /// Chooses the connection to close for its memory: the one with the largest incomplete message for which the broker
    /// is waiting, and the oldest among equals. So a token of the usual size is the last to be chosen.
    fn largest_stalled_message(&self) -> Option<u64> {
        let entries = self.entries.borrow();
        let awaits_client = |number| entries.get(number).is_none_or(|entry| entry.paused_since.get().is_none());
        let incomplete_messages = self.incomplete_messages.borrow();
        let stalled = incomplete_messages.iter().rev().filter(|(number, _)| awaits_client(*number));
        stalled.max_by_key(|(_, bytes)| **bytes).map(|(number, _)| *number)
    }

    fn displace(&self, broker: &Broker, number: u64, needed: &'static str) {
        self.incomplete_messages.borrow_mut().remove(&number);
        if let Some(entry) = self.entries.borrow_mut().remove(&number) {
            entry.connection.close(broker, &CloseCause::Displaced(needed));
        }
    }
}

impl Newcomer<'_> {
    /// Resolves when the client has used up the time for the next step of its login.
    pub(super) async fn until_timed_out(&self) -> CloseCause {
        let rt = &self.broker.rt;
        loop {
            let left = (self.delay_at_step.get() + STEP_TIME_MAX).saturating_sub(self.entry.delay(rt.now()));
            if left.is_zero() {
                return CloseCause::NoLoginInTime(STEP_TIME_MAX);
            }
            rt.sleep(left).await;
        }
    }

    /// Stops the login's timeout until the result is dropped. Call this when the client has completed a step and waits
    /// for the broker.
    pub(super) fn pause_timeout(&self) -> TimeoutPause<'_> {
        if self.timeout_pauses.replace(self.timeout_pauses.get() + 1) < TIMEOUT_PAUSES_MAX {
            let now = self.broker.rt.now();
            self.delay_at_step.set(self.entry.delay(now));
            self.entry.paused_since.set(Some(now));
        }
        TimeoutPause(self)
    }

    /// Waits until a step of the TLS handshake may be computed. The caller keeps the result during the step.
    pub(super) async fn admit_step(&self, step: Step) -> (TimeoutPause<'_>, Option<Permit>) {
        let pause = self.pause_timeout();
        // The memory that is reckoned for each connection covers TLS buffers up to this size. Larger ones need a
        // reservation.
        if step.buffer_bytes > limits::CONNECTION_BYTES
            && !self.all.incomplete_messages.borrow().contains_key(&self.number)
        {
            drop(self.reserve(LARGE_HANDSHAKE_BYTES).await);
        }
        let place = if step.is_client_hello { Some(self.all.new_handshakes.acquire(1).await) } else { None };
        (pause, place)
    }

    /// Waits for memory for a large login request. After [`STALLED_DELAY`], connections that hold memory and keep the
    /// broker waiting are closed to free it.
    pub(super) async fn admit_large(&self, bytes: usize) -> Permit {
        let _pause = self.pause_timeout();
        let _turn = self.reserve(bytes).await;
        self.all.large_bytes.acquire(bytes).await
    }

    /// Reserves `bytes` for a large message that is still arriving, and closes stalled connections if that takes too
    /// long. Returns the lock that keeps other large messages waiting.
    async fn reserve(&self, bytes: usize) -> Permit {
        let Newcomer { broker, all, .. } = self;
        // The deadline counts from now, and not anew for each connection that holds memory. Otherwise a queue of silent
        // clients would add up their delays.
        let displace_from = broker.rt.now().after(STALLED_DELAY);
        let turn = all.large_message_lock.acquire(1).await;
        let others_max = LARGE_BYTES_MAX.saturating_sub(bytes);
        while all.incomplete_messages.borrow().values().sum::<usize>() > others_max {
            let Some(number) = all.largest_stalled_message().filter(|_| broker.rt.now() >= displace_from) else {
                broker.rt.sleep(RESERVE_RETRY_INTERVAL).await;
                continue;
            };
            // Let the chosen connection's task run first: it may only have yielded, with the next bytes already in its
            // socket.
            broker.rt.yield_now().await;
            if all.largest_stalled_message() == Some(number) {
                all.displace(broker, number, "memory");
            }
        }
        all.incomplete_messages.borrow_mut().insert(self.number, bytes);
        turn
    }

    /// Releases the reservation of a large request or handshake, which has now arrived in full.
    pub(super) fn on_complete(&self) {
        self.all.incomplete_messages.borrow_mut().remove(&self.number);
    }
}

impl Drop for Newcomer<'_> {
    fn drop(&mut self) {
        self.on_complete();
        self.all.entries.borrow_mut().remove(&self.number);
    }
}

impl Drop for TimeoutPause<'_> {
    fn drop(&mut self) {
        let Newcomer { broker, entry, .. } = self.0;
        if let Some(since) = entry.paused_since.take() {
            entry.paused_time.update(|time| time + broker.rt.now().since(since));
        }
    }
}
