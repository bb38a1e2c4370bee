//! The connections of a shard that have not logged in yet: what they may hold, and which of them give way to others.
//!
//! *Invariants*: a newcomer is judged by its *delay*, the time for which it has kept the broker waiting. Time in the
//! broker's queues does not count, and a trickle of bytes takes nothing back. A newcomer gives way only when another
//! client lacks what it holds: a place within the limits of connections, or memory for a large message.
//! *Why* their number has no limit of its own: after a restart, every client is a newcomer.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mesh::message::MakeRoom;
use model::Monotonic;
use net::stream::tls::Step;
use runtime::local::{Budget, Permit};

use super::{Closed, Connection};
use crate::broker::Broker;

/// The time for each step of a login. A machine that starts thousands of clients is slow, but makes progress.
const STEP_TIME_MAX: Duration = Duration::from_secs(10);
/// A newcomer with this delay gives up its place to a client that would be refused.
const STALLED_DELAY: Duration = Duration::from_secs(1);
/// Newcomers beyond this number do so with any delay, or else a fast flood could hold all places.
const PROTECTED_MAX: usize = 1024;
/// How many give way at once, so that a flood does not cause a search for each connection.
const DISPLACED_MAX: usize = 64;
/// Further waits for the broker count as delay, and not as steps: a client could cause one with every byte.
const EXCUSES_MAX: usize = 16;
/// How many new TLS handshakes may be queued for the helper threads. Logins that have begun wait only behind these, so
/// in a storm they finish one after another, instead of all running into their clients' timeouts together.
const NEW_HANDSHAKES_MAX: usize = 16;
/// The memory for messages that exceed their connections' own.
const LARGE_BYTES_MAX: usize = 4 << 20;
/// A large handshake claims the most that it can need. If claims grew, their holders could all wait for each other.
const LARGE_HANDSHAKE_BYTES: usize = 104 << 10;
/// How often the next large message looks for memory.
const CLAIM_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct Newcomers {
    /// By the number of their arrival.
    entries: RefCell<BTreeMap<u64, Rc<Entry>>>,
    arrivals: Cell<u64>,
    new_handshakes: Budget,
    /// The sizes of the large messages that have memory and are still arriving, by the keys of `entries`.
    incomplete: RefCell<BTreeMap<u64, usize>>,
    large_bytes: Budget,
    /// Only one large message at a time waits for memory, so that those behind it displace no connection.
    large_turn: Budget,
}

struct Entry {
    connection: Rc<Connection>,
    /// The time that it has waited for the broker, without the present wait.
    excused: Cell<Duration>,
    excused_since: Cell<Option<Monotonic>>,
}

/// A connection's part in [`Newcomers`], until this is dropped.
pub(super) struct Newcomer<'a> {
    broker: &'a Broker,
    all: &'a Newcomers,
    number: u64,
    entry: Rc<Entry>,
    excuses: Cell<usize>,
    /// Its delay when it last completed a step.
    delay_at_step: Cell<Duration>,
}

/// The newcomer waits for the broker until this is dropped.
pub(super) struct Excuse<'a>(&'a Newcomer<'a>);

impl Entry {
    fn delay(&self, now: Monotonic) -> Duration {
        let until = self.excused_since.get().unwrap_or(now);
        until.since(self.connection.opened).saturating_sub(self.excused.get())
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
            incomplete: RefCell::default(),
            large_bytes: Budget::new(LARGE_BYTES_MAX),
            large_turn: Budget::new(1),
        }
    }

    pub(super) fn enter<'a>(&'a self, broker: &'a Broker, connection: Rc<Connection>) -> Newcomer<'a> {
        let number = self.arrivals.replace(self.arrivals.get() + 1);
        let entry = Rc::new(Entry { connection, excused: Cell::default(), excused_since: Cell::new(None) });
        self.entries.borrow_mut().insert(number, entry.clone());
        Newcomer { broker, all: self, number, entry, excuses: Cell::new(0), delay_at_step: Cell::default() }
    }

    /// Closes the newcomers with the longest delays, because a limit of connections is reached. Returns how many.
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

    /// Among the incomplete messages that wait for their clients, the oldest of the largest. So a usual token is the
    /// last to give way.
    fn largest_stalled(&self) -> Option<u64> {
        let entries = self.entries.borrow();
        let awaits_client = |number| entries.get(number).is_none_or(|entry| entry.excused_since.get().is_none());
        let incomplete = self.incomplete.borrow();
        let stalled = incomplete.iter().rev().filter(|(number, _)| awaits_client(*number));
        stalled.max_by_key(|(_, bytes)| **bytes).map(|(number, _)| *number)
    }

    fn displace(&self, broker: &Broker, number: u64, needed: &'static str) {
        self.incomplete.borrow_mut().remove(&number);
        if let Some(entry) = self.entries.borrow_mut().remove(&number) {
            entry.connection.close(broker, &Closed::Displaced(needed));
        }
    }
}

impl Newcomer<'_> {
    /// Resolves when the client has used up the time for its next step.
    pub(super) async fn until_late(&self) -> Closed {
        let rt = &self.broker.rt;
        loop {
            let left = (self.delay_at_step.get() + STEP_TIME_MAX).saturating_sub(self.entry.delay(rt.now()));
            if left.is_zero() {
                return Closed::NoLoginInTime(STEP_TIME_MAX);
            }
            rt.sleep(left).await;
        }
    }

    /// The client has completed a step, and waits for the broker.
    pub(super) fn excuse(&self) -> Excuse<'_> {
        if self.excuses.replace(self.excuses.get() + 1) < EXCUSES_MAX {
            let now = self.broker.rt.now();
            self.delay_at_step.set(self.entry.delay(now));
            self.entry.excused_since.set(Some(now));
        }
        Excuse(self)
    }

    /// Waits until a step of the TLS handshake may be computed. The caller keeps the result during the step.
    pub(super) async fn admit_step(&self, step: Step) -> (Excuse<'_>, Option<Permit>) {
        let excuse = self.excuse();
        // The limits of connections allow this much for the state of TLS.
        if step.buffer_bytes > limits::CONNECTION_BYTES && !self.all.incomplete.borrow().contains_key(&self.number) {
            drop(self.claim(LARGE_HANDSHAKE_BYTES).await);
        }
        let place = if step.is_hello { Some(self.all.new_handshakes.acquire(1).await) } else { None };
        (excuse, place)
    }

    /// Beyond [`STALLED_DELAY`], a large request waits only for messages that do not depend on their clients.
    pub(super) async fn admit_large(&self, bytes: usize) -> Permit {
        let _excuse = self.excuse();
        let _turn = self.claim(bytes).await;
        self.all.large_bytes.acquire(bytes).await
    }

    /// Waits for room among the incomplete messages, and returns the turn.
    async fn claim(&self, bytes: usize) -> Permit {
        let Newcomer { broker, all, .. } = self;
        // The time counts from the request, and not for each holder: a queue of silent ones would add up their delays.
        let patient_until = broker.rt.now().after(STALLED_DELAY);
        let turn = all.large_turn.acquire(1).await;
        let others_max = LARGE_BYTES_MAX.saturating_sub(bytes);
        while all.incomplete.borrow().values().sum::<usize>() > others_max {
            let Some(number) = all.largest_stalled().filter(|_| broker.rt.now() >= patient_until) else {
                broker.rt.sleep(CLAIM_INTERVAL).await;
                continue;
            };
            // Its task may only have yielded, with the next bytes in its socket.
            broker.rt.yield_now().await;
            if all.largest_stalled() == Some(number) {
                all.displace(broker, number, "memory");
            }
        }
        all.incomplete.borrow_mut().insert(self.number, bytes);
        turn
    }

    /// The large request or the handshake has arrived in full.
    pub(super) fn on_complete(&self) {
        self.all.incomplete.borrow_mut().remove(&self.number);
    }
}

impl Drop for Newcomer<'_> {
    fn drop(&mut self) {
        self.on_complete();
        self.all.entries.borrow_mut().remove(&self.number);
    }
}

impl Drop for Excuse<'_> {
    fn drop(&mut self) {
        let Newcomer { broker, entry, .. } = self.0;
        if let Some(since) = entry.excused_since.take() {
            entry.excused.update(|time| time + broker.rt.now().since(since));
        }
    }
}
