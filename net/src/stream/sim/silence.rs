//! How network cuts affect connections: packets are held back, an endpoint that receives nothing for too long times out
//! (its kernel drops the connection), and packets that are no longer retransmitted are lost.
//!
//! *Invariants*: only connections between brokers time out, by the same rules as real sockets (`socket`). This module
//! creates no events as long as no direction is cut and all endpoints keep reading.
//! *Why* one endpoint can time out without its peer noticing: the reset is sent only once, and is lost during a cut.
//! The peer finds out through its own timeout, or from the reply to a packet that it sends after the cut.
//! *Not here*: connect timeouts (the caller of `connect` sets them).

use std::io;
use std::net::IpAddr;

use rand::RngExt;

use super::super::socket::{PROBE_INTERVAL, SILENCE_MAX};
use super::connection::Packet;
use super::network::{ConnectionId, Network, Side};

const SILENCE_NS_MAX: u64 = SILENCE_MAX.as_nanos() as u64;
const PROBE_INTERVAL_NS: u64 = PROBE_INTERVAL.as_nanos() as u64;
/// A lost packet is sent again after this time, then after twice as long, and so on.
const REPEAT_NS_MIN: u64 = 200_000_000;
/// Maximum retransmission delay. After it the packet always gets through, because the connection would otherwise time
/// out.
const REPEAT_NS_MAX: u64 = 1_600_000_000;

impl Network {
    pub(super) fn is_cut(&self, from: IpAddr, to: IpAddr) -> bool {
        self.cuts.contains_key(&(from, to))
    }

    pub(super) fn cut(&mut self, from: IpAddr, to: IpAddr) {
        if self.is_cut(from, to) {
            return;
        }
        self.cuts.insert((from, to), self.now_ns);
        for (id, side) in self.ends(|own, peer| own == to && peer == from) {
            self.expect_silence(id, side);
        }
    }

    /// Ends cuts, delays and losses in the directions that `heals` selects.
    pub(super) fn heal(&mut self, heals: impl Fn((IpAddr, IpAddr)) -> bool) {
        self.cuts.retain(|direction, _| !heals(*direction));
        self.narrow.retain(|direction| !heals(*direction));
        self.delays.retain(|direction, _| !heals(*direction));
        self.losses.retain(|direction, _| !heals(*direction));
        for (id, side) in self.ends(|_, _| true) {
            self.send_again(id, side);
        }
        let ids: Vec<ConnectionId> = self.connections.keys().copied().collect();
        for id in ids {
            self.acknowledge(id);
        }
    }

    /// All endpoints for which `is_meant(own address, peer's address)` is true.
    fn ends(&self, is_meant: impl Fn(IpAddr, IpAddr) -> bool) -> Vec<(ConnectionId, Side)> {
        let ends = self.connections.iter().flat_map(|(id, connection)| {
            let [one, other] = [0, 1].map(|side: Side| connection.ends[side].address.ip());
            [(*id, 0, one, other), (*id, 1, other, one)]
        });
        ends.filter(|(_, _, own, peer)| is_meant(*own, *peer)).map(|(id, side, _, _)| (id, side)).collect()
    }

    /// Schedules the packets that were held back on their way to this end. If there are none and the peer no longer
    /// knows the connection, schedules the reset that answers this end's next probe.
    fn send_again(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let [one, other] = &mut connection.ends;
        let (own, peer) = if side == 0 { (one, other) } else { (other, one) };
        if own.incoming.is_late(self.now_ns) {
            peer.is_held_back = false;
            let due_ns = self.now_ns + self.latency_ns();
            return self.schedule_arrival(due_ns, id, side);
        }
        let (own_ip, peer_ip) = (own.address.ip(), peer.address.ip());
        // If the other end does not know the connection, it answers a probe with a reset.
        let is_half_open = own.unknown_since_ns.is_none() && peer.unknown_since_ns.is_some();
        let is_told = own.incoming.first_due_ns().is_some();
        let is_answered = !self.is_cut(own_ip, peer_ip) && !self.is_cut(peer_ip, own_ip) && self.is_powered(peer_ip);
        if is_half_open && !is_told && is_answered && self.probes(id, side) {
            let due_ns = self.now_ns + self.dice.random_range(0..=PROBE_INTERVAL_NS) + self.latency_ns();
            self.send(id, side, due_ns, Packet::Reset);
        }
    }

    fn probes(&self, id: ConnectionId, side: Side) -> bool {
        let ends_when_silent = self.connections.get(&id).is_some_and(|it| it.ends[side].ends_when_silent);
        ends_when_silent && !self.options.bug_never_probe
    }

    /// How much later a packet arrives if one in `lost_one_in` packets is lost.
    pub(super) fn repeat_ns(&mut self, lost_one_in: u32) -> u64 {
        let (mut late_ns, mut repeat_ns) = (0, REPEAT_NS_MIN);
        while repeat_ns <= REPEAT_NS_MAX && self.chance(lost_one_in) {
            late_ns += repeat_ns;
            repeat_ns *= 2;
        }
        late_ns
    }

    /// Makes this endpoint time out when the peer's machine stops responding.
    pub(super) fn end_when_silent(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.ends[side].ends_when_silent = true;
        let (own_ip, peer_ip) = (connection.ends[side].address.ip(), connection.ends[1 - side].address.ip());
        if let Some(since_ns) = self.silent_since_ns(peer_ip, own_ip) {
            let due_ns = (since_ns + SILENCE_NS_MAX).max(self.now_ns + PROBE_INTERVAL_NS);
            self.schedule_silence(due_ns, id, side);
        }
    }

    /// The time at which packets stopped getting from one host to the other; `None` if they get through.
    fn silent_since_ns(&self, from: IpAddr, to: IpAddr) -> Option<u64> {
        [self.cuts.get(&(from, to)).copied(), self.off_since_ns(from)].into_iter().flatten().min()
    }

    /// Schedules a timeout check for an endpoint that might not receive anything from now on.
    fn expect_silence(&mut self, id: ConnectionId, side: Side) {
        if self.connections.get(&id).is_some_and(|connection| connection.ends[side].ends_when_silent) {
            self.schedule_silence(self.now_ns + SILENCE_NS_MAX, id, side);
        }
    }

    /// Called when the peer has no room for the data that this end wants to send.
    pub(super) fn on_blocked(&mut self, id: ConnectionId, side: Side) {
        let now_ns = self.now_ns;
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if connection.ends[side].blocked_since_ns.is_none() {
            connection.ends[side].blocked_since_ns = Some(now_ns);
            self.expect_silence(id, side);
        }
    }

    /// Called when a cut holds back packets from this end.
    pub(super) fn hold_back(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if connection.ends[side].unknown_since_ns.is_some() {
            connection.ends[1 - side].incoming.lose_packets();
            self.expect_silence(id, 1 - side);
        } else if !std::mem::replace(&mut connection.ends[side].is_held_back, true) {
            self.expect_silence(id, side);
        }
    }

    /// Drops the connection at this endpoint if it has received no data, acknowledgement or probe reply for too long.
    /// Like the kernel, also drops it if the peer responds but its receive window has been full for that long.
    pub(super) fn end_if_silent(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get(&id) else { return };
        let (own, peer) = (&connection.ends[side], &connection.ends[1 - side]);
        let (own_ip, peer_ip) = (own.address.ip(), peer.address.ip());
        if own.unknown_since_ns.is_some() || !self.is_powered(own_ip) {
            return;
        }
        let is_too_long = |since_ns: Option<u64>| since_ns.is_some_and(|since| since + SILENCE_NS_MAX <= self.now_ns);
        let is_too_large = self.narrow.contains(&(own_ip, peer_ip)) && peer.incoming.is_next_large();
        let is_unacknowledged =
            (is_too_large || self.is_cut(own_ip, peer_ip)) && is_too_long(peer.incoming.first_due_ns());
        let is_blocked = is_too_long(own.blocked_since_ns);
        let is_silent = is_too_long(self.silent_since_ns(peer_ip, own_ip)) || is_too_long(peer.unknown_since_ns);
        let hears_nothing = !own.is_closed && is_silent && self.probes(id, side);
        if is_unacknowledged || is_blocked || hears_nothing {
            self.give_up(id, side);
        }
    }

    fn give_up(&mut self, id: ConnectionId, side: Side) {
        let now_ns = self.now_ns;
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.ends[side].fail(now_ns, io::ErrorKind::TimedOut);
        let (own_ip, peer_ip) = (connection.ends[side].address.ip(), connection.ends[1 - side].address.ip());
        if self.is_cut(own_ip, peer_ip) {
            self.hold_back(id, side);
        } else if self.is_cut(peer_ip, own_ip) && self.dice.random() {
            // A kernel that still waited for an acknowledgement does not tell the other end.
            self.expect_silence(id, 1 - side);
        } else {
            if self.narrow.contains(&(own_ip, peer_ip)) {
                self.connections.entry(id).and_modify(|it| it.ends[1 - side].incoming.lose_packets());
            }
            self.abandon(id, side);
        }
    }

    /// Makes an endpoint's kernel drop the connection and send a single reset to the peer.
    pub(super) fn abandon(&mut self, id: ConnectionId, side: Side) {
        let now_ns = self.now_ns;
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.ends[side].unknown_since_ns.get_or_insert(now_ns);
        self.dispatch(id, 1 - side, Packet::Reset);
    }

    /// Called when an endpoint's process has died: its kernel closes the connection. Packets in flight to the peer may
    /// be lost.
    pub(super) fn say_goodbye(&mut self, id: ConnectionId, side: Side) {
        let loses_bytes = self.dice.random();
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if loses_bytes {
            connection.ends[1 - side].incoming.lose_packets();
            self.abandon(id, side);
        } else if connection.ends[side].unknown_since_ns.is_none() {
            self.dispatch(id, 1 - side, Packet::Fin);
        }
    }

    /// Called when an endpoint's machine has lost power.
    pub(super) fn fall_silent(&mut self, id: ConnectionId, side: Side) {
        let now_ns = self.now_ns;
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.ends[side].unknown_since_ns.get_or_insert(now_ns);
        connection.ends[1 - side].incoming.lose_packets();
        self.expect_silence(id, 1 - side);
    }

    pub(super) fn reset_between(&mut self, one: IpAddr, other: IpAddr) -> usize {
        let now_ns = self.now_ns;
        let mut count = 0;
        for connection in self.connections.values_mut() {
            let [a, b] = &mut connection.ends;
            let ips = (a.address.ip(), b.address.ip());
            if (ips == (one, other) || ips == (other, one)) && !a.is_gone && !b.is_gone {
                a.fail(now_ns, io::ErrorKind::ConnectionReset);
                b.fail(now_ns, io::ErrorKind::ConnectionReset);
                count += 1;
            }
        }
        count
    }
}
