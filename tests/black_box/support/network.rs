//! A network for one test. Each broker has a machine (a network namespace), a bridge connects them with the test, and
//! the connection between any two brokers can be cut.
//!
//! Invariants: the network is removed when it is dropped. Each direction is cut separately; the test always reaches all
//! brokers.
//! A test that uses it is marked `#[ignore = "needs network namespaces"]`.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::broker::Options;
use super::clients;
use super::delay::{self, Link, MTU};

const LIMIT: Duration = Duration::from_secs(30);
/// The test's own address on the bridge.
const TEST: u8 = 254;
/// Matches the first packet of a Raft connection by the format and purpose fields that follow the 8-byte frame header.
/// With `peer.tls` they are encrypted, and nothing matches.
const RAFT_HELLO: &str = "@ih,64,32 0x08011001";

/// A network namespace for one broker.
struct Machine {
    namespace: String,
    /// The only address besides loopback.
    address: Ipv4Addr,
}

pub(crate) struct Network {
    bridge: String,
    machines: Vec<Machine>,
}

impl Network {
    /// Machines for brokers 1 to `count`.
    pub(crate) fn new(count: u8) -> Self {
        let number = (0..40).find(|number| super::reserve(format!("network-{number}"))).expect("few networks exist");
        let process = std::process::id();
        // Private addresses that are probably free: no common software uses this range by default.
        let address = |host| Ipv4Addr::new(10, 213 + number, (process % 256) as u8, host);
        let machine =
            |node| Machine { namespace: format!("chronik-{process}-{number}-{node}"), address: address(node) };
        let network = Self { bridge: format!("ch{process}-{number}"), machines: (1..=count).map(machine).collect() };
        network.build(address(TEST));
        network
    }

    fn build(&self, test: Ipv4Addr) {
        let bridge = &self.bridge;
        ip(&format!("link add {bridge} type bridge"));
        ip(&format!("address add {test}/24 dev {bridge}"));
        ip(&format!("link set {bridge} up"));
        for (index, Machine { namespace, address }) in self.machines.iter().enumerate() {
            let cable = format!("{bridge}-{index}");
            ip(&format!("netns add {namespace}"));
            ip(&format!("link add {cable} type veth peer name eth0 netns {namespace}"));
            ip(&format!("link set {cable} master {bridge} up"));
            ip(&format!("-n {namespace} link set lo up"));
            ip(&format!("-n {namespace} address add {address}/24 dev eth0"));
            ip(&format!("-n {namespace} link set eth0 up"));
            nft(namespace, "add table ip cuts");
            nft(namespace, "add chain ip cuts input { type filter hook input priority 0 ; }");
            nft(namespace, "add chain ip cuts output { type filter hook output priority 0 ; }");
            nft(namespace, "add chain ip cuts marks { type filter hook input priority -10 ; }");
            nft(namespace, &format!("add rule ip cuts marks {RAFT_HELLO} ct mark set 1"));
        }
    }

    /// Options for the broker on this machine. `ip` replaces itself with the broker, which keeps the process id.
    pub(crate) fn place(&self, node: i32, options: Options) -> Options {
        let Machine { namespace, address } = self.machine(node);
        Options { host: Some(*address), ..options }.launcher(&["/sbin/ip", "netns", "exec", namespace])
    }

    /// Routes all traffic between these machines and the others over a link that can delay it. A test that uses this
    /// also needs `TUN devices`.
    pub(crate) fn set_apart(&self, site: &[i32]) -> Link {
        let machines = || (1..).zip(&self.machines);
        let connect = |(node, Machine { namespace, address }): (i32, &Machine)| {
            let name = format!("{}t{node}", self.bridge);
            let device = delay::device(&name);
            ip(&format!("link set {name} netns {namespace}"));
            ip(&format!("-n {namespace} link set {name} mtu {MTU} txqueuelen 10000 up"));
            for (_, far) in machines().filter(|(other, _)| site.contains(other) != site.contains(&node)) {
                ip(&format!("-n {namespace} route add {} dev {name} src {address}", far.address));
            }
            (*address, device)
        };
        Link::between(machines().map(connect).collect())
    }

    /// Runs `work` on a broker's machine. The threads that it starts stay there.
    pub(crate) fn inside<T: Send>(&self, node: i32, work: impl FnOnce() -> T + Send) -> T {
        let namespace = File::open(format!("/run/netns/{}", self.machine(node).namespace)).expect("it was added");
        let enter_and_work = || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
                .expect("the thread may enter");
            work()
        };
        std::thread::scope(|scope| scope.spawn(enter_and_work).join().expect("the work succeeds"))
    }

    fn machine(&self, node: i32) -> &Machine {
        &self.machines[usize::try_from(node).expect("not negative") - 1]
    }

    /// Drops everything that one broker sends to the other from now on.
    pub(crate) fn cut(&self, from: i32, to: i32) {
        // Packets are dropped on arrival, so that the sender gets no error.
        let rule = format!("add rule ip cuts input ip saddr {} drop", self.machine(from).address);
        nft(&self.machine(to).namespace, &rule);
    }

    /// Drops everything between a broker and these others, in both directions and from the same instant on.
    pub(crate) fn cut_at_once(&self, node: i32, others: &[i32]) {
        let others = Vec::from_iter(others.iter().map(|other| self.machine(*other).address.to_string())).join(",");
        let rule = |chain, field| format!("add rule ip cuts {chain} ip {field} {{ {others} }} drop");
        nft(&self.machine(node).namespace, &format!("{} ; {}", rule("input", "saddr"), rule("output", "daddr")));
    }

    /// Drops all raft messages that one broker sends to the other from now on. Replication, heartbeats and requests to
    /// the controller still arrive. The brokers must not use `peer.tls`.
    pub(crate) fn cut_raft(&self, from: i32, to: i32) {
        let rule = format!("add rule ip cuts input ip saddr {} ct mark 1 drop", self.machine(from).address);
        nft(&self.machine(to).namespace, &rule);
    }

    /// Drops this percentage of all packets between brokers from now on.
    pub(crate) fn lose(&self, percent: u8) {
        for to in &self.machines {
            for from in self.machines.iter().filter(|from| from.address != to.address) {
                let lost = format!("numgen random mod 100 < {percent} drop");
                nft(&to.namespace, &format!("add rule ip cuts input ip saddr {} {lost}", from.address));
            }
        }
    }

    /// Restores all links and stops the packet loss.
    pub(crate) fn heal(&self) {
        for machine in &self.machines {
            nft(&machine.namespace, "flush chain ip cuts input ; flush chain ip cuts output");
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Errors are ignored: some parts may never have been created. Deleting a namespace also removes both ends of
        // its veth pair.
        let delete = |what, name| clients::run(clients::program("ip").args([what, "del", name]), b"", LIMIT);
        self.machines.iter().for_each(|machine| _ = delete("netns", machine.namespace.as_str()));
        delete("link", &self.bridge);
    }
}

fn ip(arguments: &str) {
    clients::succeed(clients::program("ip").args(arguments.split(' ')));
}

fn nft(namespace: &str, arguments: &str) {
    ip(&format!("netns exec {namespace} nft {arguments}"));
}
