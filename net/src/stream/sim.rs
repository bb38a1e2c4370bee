//! A simulated network: hosts, listeners and connections in virtual time. One seed determines all random choices.
//!
//! *Which core*: the simulation's one thread; the driver ([`SimNet`]) is owned by `tools/sim`. `Arc` and `Mutex` only
//! because an accepted connection must be `Send`.
//! *Invariants*: a connection delivers its bytes once and in order, or it ends; a direction holds at most
//! [`SimNetOptions::window_bytes`] unread bytes; the same seed and the same calls give the same behaviour. A crashed
//! host's sockets do nothing any more, even while their owners are being dropped.
//! *Not here*: bytes that are damaged or arrive twice: TCP and the frames' own checksums handle those.
//! *Why* a network cut holds bytes back instead of dropping them: TCP retransmits them, so they arrive after the cut
//! has healed, unless the connection has timed out by then.

mod connection;
mod host;
mod network;
mod silence;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::Net;
use network::{Link, Network};

pub(super) use connection::{SimReadHalf, SimWriteHalf};
pub use host::{SimAccepted, SimHost, SimListener};

/// How a simulated network behaves; times in ns of virtual time.
#[derive(Clone, Copy, Debug)]
pub struct SimNetOptions {
    pub latency_min_ns: u64,
    /// Maximum one-way latency, except for slow packets.
    pub latency_max_ns: u64,
    /// One packet in this many takes up to 100 times as long; 0: none does.
    pub slow_one_in: u32,
    /// One attempt to connect in this many is refused although a process listens; 0: none is.
    pub refused_one_in: u32,
    /// One read or write in this many is split into small pieces; 0: none is.
    pub pieces_one_in: u32,
    /// Maximum number of unread bytes in each direction of a connection.
    pub window_bytes: usize,
    /// Injected fault: idle connections between brokers send no keepalive probes.
    pub bug_never_probe: bool,
}

impl Default for SimNetOptions {
    fn default() -> SimNetOptions {
        SimNetOptions {
            latency_min_ns: 20_000,
            latency_max_ns: 300_000,
            slow_one_in: 500,
            refused_one_in: 200,
            pieces_one_in: 4,
            window_bytes: 256 << 10,
            bug_never_probe: false,
        }
    }
}

type Shared = Arc<Mutex<Network>>;

fn lock(shared: &Shared) -> MutexGuard<'_, Network> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The driver of a simulated network. Cheap to clone.
#[derive(Clone)]
pub struct SimNet(Shared);

impl SimNet {
    /// A network without hosts, at time 0.
    pub fn new(seed: u64, options: SimNetOptions) -> SimNet {
        SimNet(Arc::new(Mutex::new(Network::new(seed, options))))
    }

    /// Returns the network as seen from the host `ip`, and powers that host on if it is off. After
    /// [`SimNet::crash_host`], the host's next process must call this again: the old process's handles stay unusable.
    pub fn host(&self, ip: IpAddr) -> Net {
        let boot = lock(&self.0).switch_on(ip);
        Net::Sim(SimHost { shared: self.0.clone(), ip, boot })
    }

    /// Kills the host's process, but leaves its kernel running: its listeners close, and its peers see EOF or a reset
    /// on every connection (bytes in flight may still arrive). Call this before the process's tasks are dropped.
    pub fn crash_host(&self, ip: IpAddr) {
        lock(&self.0).crash(ip, network::Crash::Process);
    }

    /// Powers the host off, so that it sends nothing more. Its peers' connections hang until the host is powered on
    /// again, and are then reset; connections between brokers may time out earlier.
    pub fn power_off_host(&self, ip: IpAddr) {
        lock(&self.0).crash(ip, network::Crash::Power);
    }

    /// Blocks all packets from `from` to `to`; the other direction still works. If the cut lasts long enough,
    /// connections between brokers time out on one or both sides.
    pub fn cut(&self, from: IpAddr, to: IpAddr) {
        lock(&self.0).cut(from, to);
    }

    /// Lets only packets of up to 1,500 bytes pass from `from` to `to`, as a switch without jumbo frames does. A connection
    /// hangs at its first larger packet.
    pub fn drop_large(&self, from: IpAddr, to: IpAddr) {
        lock(&self.0).narrow.insert((from, to));
    }

    /// From now on packets from `from` to `to` take longer, by up to `most_ns`; they still arrive in order.
    pub fn delay(&self, from: IpAddr, to: IpAddr, most_ns: u64) {
        lock(&self.0).delays.insert((from, to), most_ns);
    }

    /// Packets from `from` to `to` always take `ns` longer. Healing does not change that.
    pub fn set_distance(&self, from: IpAddr, to: IpAddr, ns: u64) {
        lock(&self.0).distances.insert((from, to), ns);
    }

    /// From now on the host `to` takes this long to receive a KiB, from all hosts together. Healing does not change that.
    pub fn limit_rate(&self, to: IpAddr, ns_per_kib: u64) {
        lock(&self.0).links.insert(to, Link { ns_per_kib, busy_until_ns: 0 });
    }

    /// From now on every SRV lookup of the host `asker` finds these targets.
    pub fn set_service(&self, asker: IpAddr, targets: Vec<SocketAddr>) {
        lock(&self.0).services.insert(asker, targets);
    }

    /// From now on one packet in `one_in` from `from` to `to` is lost, and sent again later; the packets after it wait
    /// for it.
    pub fn lose(&self, from: IpAddr, to: IpAddr, one_in: u32) {
        lock(&self.0).losses.insert((from, to), one_in);
    }

    /// Changes [`SimNetOptions::refused_one_in`], and returns its former value.
    pub fn set_refused_one_in(&self, one_in: u32) -> u32 {
        std::mem::replace(&mut lock(&self.0).options.refused_one_in, one_in)
    }

    /// Ends cuts, delays and losses in one direction. Packets that were held back arrive late.
    pub fn heal(&self, from: IpAddr, to: IpAddr) {
        lock(&self.0).heal(|cut| cut == (from, to));
    }

    /// Ends cuts, delays and losses in every direction.
    pub fn heal_all(&self) {
        lock(&self.0).heal(|_| true);
    }

    /// Resets every connection between two hosts, on both sides; returns how many there were.
    pub fn reset_between(&self, one: IpAddr, other: IpAddr) -> usize {
        lock(&self.0).reset_between(one, other)
    }

    /// Number of connections whose ends are both alive.
    #[cfg(test)]
    pub(crate) fn connection_count(&self) -> usize {
        lock(&self.0).connection_count()
    }

    /// The number of writes to all simulated sockets so far. On a real socket, each write would be one system call.
    pub fn send_count(&self) -> u64 {
        lock(&self.0).send_count
    }

    /// When the next event is due, in ns of virtual time.
    pub fn next_due(&self) -> Option<u64> {
        lock(&self.0).next_due()
    }

    /// Moves time to `now_ns`, handles all events that are due, and wakes the tasks that wait for them. Call it with
    /// every step of time, also when no event is due.
    pub fn run_due(&self, now_ns: u64) {
        lock(&self.0).run_due(now_ns);
    }
}

#[cfg(test)]
mod tests;
