//! The state of a simulated network, and its events.
//!
//! *Invariants*: an event checks the state when it is handled: its connection may have changed or ended since it was
//! scheduled.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::Waker;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::SimNetOptions;
use super::connection::{Connection, Packet};

/// Delay before a host retries an unanswered connection attempt.
const SYN_RETRY_NS: u64 = 1_000_000_000;

/// First of the ports that connecting sockets get.
const EPHEMERAL_PORT_MIN: u16 = 32768;

pub(super) type ConnectionId = u64;
pub(super) type AttemptId = u64;

/// Identifies an endpoint of a connection: 0 is the connecting side, 1 the accepting side.
pub(super) type Side = usize;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Crash {
    /// Its process dies; its kernel runs on, and ends the connections.
    Process,
    /// The machine stops, and sends nothing more.
    Power,
}

pub(super) struct Host {
    /// Number of the host's current process. Sockets of earlier processes are unusable.
    boot: u64,
    /// When the host lost its power; `None`: it is on.
    off_since_ns: Option<u64>,
    next_port: u16,
}

/// The link on which a host receives. The data of all its connections waits in one queue.
pub(super) struct Link {
    pub(super) ns_per_kib: u64,
    pub(super) busy_until_ns: u64,
}

pub(super) struct Backlog {
    pub(super) waiting: VecDeque<(ConnectionId, SocketAddr)>,
    pub(super) waiting_max: usize,
    pub(super) waker: Option<Waker>,
}

pub(super) struct Attempt {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) outcome: Option<io::Result<ConnectionId>>,
    pub(super) waker: Option<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// The first packet in flight to this end of this connection is due.
    Arrive(ConnectionId, Side),
    /// An attempt to connect reaches the other host.
    Knock(AttemptId),
    /// The answer reaches the host that wants to connect.
    Answer(AttemptId, ConnectReply),
    /// Checks whether this endpoint has timed out.
    Silence(ConnectionId, Side),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ConnectReply {
    Welcome(ConnectionId),
    Refused,
}

pub(super) struct Network {
    pub(super) now_ns: u64,
    pub(super) options: SimNetOptions,
    pub(super) dice: SmallRng,
    pub(super) send_count: u64,
    next_number: u64,
    hosts: BTreeMap<IpAddr, Host>,
    pub(super) listeners: BTreeMap<SocketAddr, Backlog>,
    pub(super) attempts: BTreeMap<AttemptId, Attempt>,
    pub(super) connections: BTreeMap<ConnectionId, Connection>,
    /// For each direction that is cut: when the cut began, in ns.
    pub(super) cuts: BTreeMap<(IpAddr, IpAddr), u64>,
    /// The directions that drop large packets.
    pub(super) narrow: BTreeSet<(IpAddr, IpAddr)>,
    /// For each delayed direction: the maximum extra latency, in ns.
    pub(super) delays: BTreeMap<(IpAddr, IpAddr), u64>,
    /// For each lossy direction: one packet in this many is lost and retransmitted.
    pub(super) losses: BTreeMap<(IpAddr, IpAddr), u32>,
    /// For each direction between distant hosts: its fixed latency, in ns.
    pub(super) distances: BTreeMap<(IpAddr, IpAddr), u64>,
    /// The hosts that receive at a limited rate.
    pub(super) links: BTreeMap<IpAddr, Link>,
    /// For each host: the answer to its SRV lookups.
    pub(super) services: BTreeMap<IpAddr, Vec<SocketAddr>>,
    events: BTreeSet<(u64, u64, Event)>,
}

impl Network {
    pub(super) fn new(seed: u64, options: SimNetOptions) -> Network {
        assert!(options.latency_min_ns <= options.latency_max_ns && options.window_bytes > 0);
        Network {
            now_ns: 0,
            options,
            dice: SmallRng::seed_from_u64(seed),
            send_count: 0,
            next_number: 0,
            hosts: BTreeMap::new(),
            listeners: BTreeMap::new(),
            attempts: BTreeMap::new(),
            connections: BTreeMap::new(),
            cuts: BTreeMap::new(),
            narrow: BTreeSet::new(),
            delays: BTreeMap::new(),
            losses: BTreeMap::new(),
            distances: BTreeMap::new(),
            links: BTreeMap::new(),
            services: BTreeMap::new(),
            events: BTreeSet::new(),
        }
    }

    pub(super) fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    /// Returns true in one of `one_in` calls on average; never if `one_in` is 0.
    pub(super) fn chance(&mut self, one_in: u32) -> bool {
        one_in > 0 && self.dice.random_range(0..one_in) == 0
    }

    /// How long one packet takes from one host to another.
    fn travel_ns(&mut self, from: IpAddr, to: IpAddr) -> u64 {
        let delay_ns = self.delays.get(&(from, to)).copied().map_or(0, |most_ns| self.dice.random_range(0..=most_ns));
        let lost_ns = self.losses.get(&(from, to)).copied().map_or(0, |one_in| self.repeat_ns(one_in));
        self.latency_ns() + self.distances.get(&(from, to)).unwrap_or(&0) + delay_ns + lost_ns
    }

    pub(super) fn latency_ns(&mut self) -> u64 {
        let options = self.options;
        let usual = self.dice.random_range(options.latency_min_ns..=options.latency_max_ns);
        if self.chance(options.slow_one_in) { usual * self.dice.random_range(2..=100) } else { usual }
    }

    fn schedule(&mut self, due_ns: u64, event: Event) {
        let number = self.number();
        self.events.insert((due_ns, number, event));
    }

    pub(super) fn schedule_arrival(&mut self, due_ns: u64, connection: ConnectionId, side: Side) {
        self.schedule(due_ns, Event::Arrive(connection, side));
    }

    pub(super) fn schedule_silence(&mut self, due_ns: u64, connection: ConnectionId, side: Side) {
        self.schedule(due_ns, Event::Silence(connection, side));
    }

    pub(super) fn next_due(&self) -> Option<u64> {
        self.events.first().map(|(due_ns, _, _)| *due_ns)
    }

    pub(super) fn run_due(&mut self, now_ns: u64) {
        assert!(now_ns >= self.now_ns, "time never goes back");
        self.now_ns = now_ns;
        while let Some((due_ns, number, event)) = self.events.first().copied()
            && due_ns <= now_ns
        {
            self.events.remove(&(due_ns, number, event));
            match event {
                Event::Arrive(connection, side) => self.arrive(connection, side),
                Event::Knock(attempt) => self.knock(attempt),
                Event::Answer(attempt, answer) => self.answer(attempt, answer),
                Event::Silence(connection, side) => self.end_if_silent(connection, side),
            }
        }
    }

    /// Whether the process `boot` of a host is alive.
    pub(super) fn lives(&self, ip: IpAddr, boot: u64) -> bool {
        self.hosts.get(&ip).is_some_and(|host| host.off_since_ns.is_none() && host.boot == boot)
    }

    pub(super) fn is_powered(&self, ip: IpAddr) -> bool {
        self.hosts.get(&ip).is_some_and(|host| host.off_since_ns.is_none())
    }

    /// When a host lost its power; `None`: it is on.
    pub(super) fn off_since_ns(&self, ip: IpAddr) -> Option<u64> {
        self.hosts.get(&ip).and_then(|host| host.off_since_ns)
    }

    pub(super) fn free_port(&mut self, ip: IpAddr) -> u16 {
        let host = self.hosts.get_mut(&ip).expect("only a live host asks");
        host.next_port = host.next_port.checked_add(1).unwrap_or(EPHEMERAL_PORT_MIN);
        host.next_port
    }

    pub(super) fn switch_on(&mut self, ip: IpAddr) -> u64 {
        let host = Host { boot: 0, off_since_ns: None, next_port: EPHEMERAL_PORT_MIN };
        let host = self.hosts.entry(ip).or_insert(host);
        if host.off_since_ns.take().is_some() {
            let boot = host.boot;
            // The restarted kernel does not know the old connections: it resets them.
            self.end_connections_of(ip, |network, id, peer| network.abandon(id, 1 - peer));
            return boot;
        }
        host.boot
    }

    pub(super) fn crash(&mut self, ip: IpAddr, crash: Crash) {
        let Some(host) = self.hosts.get_mut(&ip) else { return };
        host.boot += 1;
        host.off_since_ns = (crash == Crash::Power).then_some(self.now_ns);
        self.listeners.retain(|address, _| address.ip() != ip);
        self.attempts.retain(|_, attempt| attempt.from.ip() != ip);
        self.end_connections_of(ip, |network, id, peer| match crash {
            Crash::Process => network.say_goodbye(id, 1 - peer),
            Crash::Power => network.fall_silent(id, 1 - peer),
        });
    }

    /// Marks this host's end of each of its connections dead, and calls `then` with the connection and its peer's side.
    fn end_connections_of(&mut self, ip: IpAddr, then: impl Fn(&mut Network, ConnectionId, Side)) {
        let ends: Vec<(ConnectionId, Side)> = self
            .connections
            .iter()
            .flat_map(|(id, connection)| (0..2).map(move |side| (*id, side, connection.ends[side].address.ip())))
            .filter(|(_, _, end_ip)| *end_ip == ip)
            .map(|(id, side, _)| (id, side))
            .collect();
        for (id, side) in ends {
            self.kill_end(id, side);
            then(self, id, 1 - side);
        }
    }

    #[cfg(test)]
    pub(super) fn connection_count(&self) -> usize {
        self.connections.values().filter(|connection| connection.ends.iter().all(|end| !end.is_closed)).count()
    }

    pub(super) fn begin_attempt(&mut self, from: SocketAddr, to: SocketAddr) -> AttemptId {
        let attempt = self.number();
        self.attempts.insert(attempt, Attempt { from, to, outcome: None, waker: None });
        let due_ns = self.now_ns + self.travel_ns(from.ip(), to.ip());
        self.schedule(due_ns, Event::Knock(attempt));
        attempt
    }

    /// Called when the task that wanted to connect no longer waits.
    pub(super) fn give_up_attempt(&mut self, attempt: AttemptId) {
        if let Some(Attempt { outcome: Some(Ok(connection)), .. }) = self.attempts.remove(&attempt) {
            self.release(connection, 0);
        }
    }

    fn knock(&mut self, attempt: AttemptId) {
        let Some(Attempt { from, to, .. }) = self.attempts.get(&attempt) else { return };
        let (from, to) = (*from, *to);
        let is_reachable = self.is_powered(to.ip());
        let is_full = self.listeners.get(&to).is_some_and(|listener| listener.waiting.len() >= listener.waiting_max);
        let is_cut = self.is_cut(from.ip(), to.ip()) || self.is_cut(to.ip(), from.ip());
        if !is_reachable || is_cut || is_full {
            let due_ns = self.now_ns + SYN_RETRY_NS;
            return self.schedule(due_ns, Event::Knock(attempt));
        }
        let refused_one_in = self.options.refused_one_in;
        let answer = if !self.listeners.contains_key(&to) || self.chance(refused_one_in) {
            ConnectReply::Refused
        } else {
            let id = self.number();
            self.connections.insert(id, Connection::new(from, to));
            self.end_when_silent(id, 0);
            let listener = self.listeners.get_mut(&to).expect("it was there just now");
            listener.waiting.push_back((id, from));
            wake(&mut listener.waker);
            ConnectReply::Welcome(id)
        };
        let due_ns = self.now_ns + self.travel_ns(to.ip(), from.ip());
        self.schedule(due_ns, Event::Answer(attempt, answer));
    }

    fn answer(&mut self, attempt: AttemptId, answer: ConnectReply) {
        let outcome = match answer {
            ConnectReply::Refused => Err(io::ErrorKind::ConnectionRefused.into()),
            ConnectReply::Welcome(id) => Ok(id),
        };
        match (self.attempts.get_mut(&attempt), outcome) {
            (Some(attempt), outcome) => {
                attempt.outcome = Some(outcome);
                wake(&mut attempt.waker);
            }
            // No task waits for this connection any more.
            (None, Ok(id)) => self.release(id, 0),
            (None, Err(_)) => {}
        }
    }

    /// Sends a packet to an endpoint. Packets arrive in the order in which they were sent.
    pub(super) fn dispatch(&mut self, id: ConnectionId, to: Side, packet: Packet) {
        let Some(connection) = self.connections.get(&id) else { return };
        let [from_ip, to_ip] = [1 - to, to].map(|side| connection.ends[side].address.ip());
        let mut sent_ns = self.now_ns;
        if let (Some(link), Packet::Data(bytes)) = (self.links.get_mut(&to_ip), &packet) {
            sent_ns = sent_ns.max(link.busy_until_ns) + bytes.len() as u64 * link.ns_per_kib / 1024;
            link.busy_until_ns = sent_ns;
        }
        let due_ns = sent_ns + self.travel_ns(from_ip, to_ip);
        self.send(id, to, due_ns, packet);
    }

    /// Like [`Network::dispatch`], for a packet that arrives at `due_ns`.
    pub(super) fn send(&mut self, id: ConnectionId, to: Side, due_ns: u64, packet: Packet) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let due_ns = connection.ends[to].incoming.push(due_ns, packet);
        self.schedule_arrival(due_ns, id, to);
    }
}

pub(super) fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
