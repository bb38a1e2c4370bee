//! Brokers find each other through SRV records. The DNS server is dnsmasq on loopback, and no other one is asked.
//!
//! Not here: third-party clients, which would ask the system's resolver for the brokers' names.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;

use harness::process::Process;

use crate::support::broker::{Options, free_port};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::wire::{FETCH_VERSION, fetch_request};
use crate::support::{eventually, temporary_folder};

const DNSMASQ: &str = "/usr/sbin/dnsmasq";
const SERVICE: &str = "_raft._tcp.chronik.test";
const TOPIC: &str = "kept";

/// A broker's id, and the address of its peer listener.
type Listener = (i32, SocketAddr);

struct Dns {
    process: Process,
    address: SocketAddr,
    _home: tempfile::TempDir,
}

impl Dns {
    fn serving(listeners: &[Listener]) -> Self {
        let home = temporary_folder("dns-");
        let process = Process::new(Command::new(DNSMASQ), home.path().join("dnsmasq.log")).expect("a log");
        let mut dns = Self { process, address: (Ipv4Addr::LOCALHOST, free_port()).into(), _home: home };
        dns.serve(listeners, listeners);
        dns
    }

    /// Restarts the server with an SRV record for each of `targets`, and an address for each of `hosts`.
    fn serve(&mut self, targets: &[Listener], hosts: &[Listener]) {
        self.stop();
        let address = self.address;
        let mut command = Command::new(DNSMASQ);
        command
            .args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/test/"])
            .args(["--bind-interfaces", "--listen-address=127.0.0.1", &format!("--port={}", address.port())])
            .args(targets.iter().map(|(node, at)| format!("--srv-host={SERVICE},{},{}", host(*node), at.port())))
            .args(hosts.iter().map(|(node, at)| format!("--host-record={},{}", host(*node), at.ip())));
        self.process.command = command;
        self.process.start().expect("dnsmasq-base is installed");
        self.process.await_until(|| TcpStream::connect(address).is_ok()).expect("dnsmasq listens");
    }

    fn stop(&mut self) {
        self.process.kill_if_running();
    }

    /// A broker for each listener, not started yet. All have `--bootstrap`, and the same `--peers`.
    fn cluster(&self, listeners: &[Listener]) -> Cluster {
        let mut cluster = Cluster::new(listeners.len(), &Options::default());
        listeners.iter().for_each(|listener| self.configure(&mut cluster, *listener, &format!("srv:{SERVICE}")));
        cluster
    }

    fn configure(&self, cluster: &mut Cluster, (node, address): Listener, peers: &str) {
        let (host, server) = (host(node), self.address);
        let line = format!(
            "--node-id {node} --advertised-addr {host} \
             raft-cluster --raft-addr {address} --peers {peers} --dns-server {server}"
        );
        cluster[node].options.command = line.split(' ').map(str::to_owned).collect();
    }
}

fn host(node: i32) -> String {
    format!("kafka{node}.chronik.test")
}

/// Brokers 1 to `count`, on new ports of 127.0.`network`.N.
fn listeners_in(network: u8, count: u8) -> Vec<Listener> {
    (1..=count).map(|node| (node.into(), ([127, 0, network, node], free_port()).into())).collect()
}

/// Creates a topic with a partition for each of three brokers to lead.
fn create_topic(cluster: &Cluster) {
    assert_eq!(cluster.create_topic(1, TOPIC), 0);
    cluster.await_alike(&NODES, 1);
}

fn produce(cluster: &Cluster, value: &str) {
    (0..3).for_each(|partition| cluster.produce(1, TOPIC, partition, -1, value.as_bytes()));
}

fn await_stored(cluster: &Cluster, offset: i64, value: &str) {
    for partition in 0..3 {
        eventually(LIMIT, &format!("partition {partition} has {value:?} at offset {offset}"), || {
            let request = fetch_request(TOPIC, [partition], offset, 1 << 20);
            let mut leader = cluster[cluster.leader(1, TOPIC, partition)?].connect();
            let batches = leader.try_ask(&request, FETCH_VERSION)?.responses.pop()?.partitions.pop()?.records?;
            batches.windows(value.len()).any(|bytes| bytes == value.as_bytes()).then_some(())
        });
    }
}

#[test]
fn three_brokers_find_each_other_and_a_fourth_joins() {
    let listeners = listeners_in(5, 4);
    let mut dns = Dns::serving(&listeners[..3]);
    let mut cluster = dns.cluster(&listeners);
    cluster.launch(&NODES);
    cluster.await_members(&NODES, &[]);
    create_topic(&cluster);
    assert_eq!(cluster.replicas(1, TOPIC, 0).len(), 3, "the defaults follow from --initial-voters");

    dns.serve(&listeners, &listeners);
    cluster.launch(&[4]);
    cluster.await_members(&NODES, &[4]);
    cluster[4].connect().create_topic_on("wide", &[4, 1, 2, 3], &[("min.insync.replicas", "4")]);
    cluster.produce(4, "wide", 0, -1, b"on all four");
}

#[test]
fn all_addresses_change_at_once() {
    let before = listeners_in(6, 3);
    let mut dns = Dns::serving(&before);
    let mut cluster = dns.cluster(&before).started();
    create_topic(&cluster);
    produce(&cluster, "before");
    cluster.kill(&NODES);

    let after = listeners_in(7, 3);
    after.iter().for_each(|listener| dns.configure(&mut cluster, *listener, &format!("srv:{SERVICE}")));
    cluster.launch_only(&NODES);
    // DNS lags behind the brokers.
    NODES.iter().for_each(|node| _ = cluster[*node].scrape());
    dns.serve(&after, &after);
    cluster.await_ready(&NODES);
    cluster.await_members(&NODES, &[]);
    produce(&cluster, "after");
    cluster.await_in_sync(&NODES);
    await_stored(&cluster, 0, "before");
    await_stored(&cluster, 1, "after");
}

#[test]
fn a_voter_and_an_observer_restart_while_dns_is_down() {
    // As between machines, a broker's connections come from the address on which it listens.
    let listeners = [1, 2, 3, 4].map(|node| (node, (Ipv4Addr::LOCALHOST, free_port()).into()));
    let mut dns = Dns::serving(&listeners);
    let mut cluster = dns.cluster(&listeners).started();
    cluster.await_members(&NODES, &[4]);
    assert_eq!(cluster.create_topic_with(1, TOPIC, 4, 4), 0);
    produce(&cluster, "before");
    let voter = 1 + cluster.controller(&NODES) % 3;
    let restart = |cluster: &mut Cluster, node: i32| {
        assert!(cluster[node].stop(LIMIT).success());
        // It is ready once it has copied from all leaders.
        cluster.launch(&[node]);
        cluster[node].await_logged(&format!("cannot resolve {SERVICE}"));
    };
    // The server is silent at first, and then its port is closed.
    dns.process.signal(libc::SIGSTOP).expect("it runs");
    restart(&mut cluster, 4);
    dns.stop();
    restart(&mut cluster, voter);
    produce(&cluster, "after");
    cluster.await_in_sync(&[1, 2, 3, 4]);
    await_stored(&cluster, 0, "before");
    await_stored(&cluster, 1, "after");
}

#[test]
fn a_partial_answer_creates_no_cluster_until_it_is_whole() {
    let listeners = listeners_in(8, 3);
    let mut dns = Dns::serving(&listeners[..2]);
    let mut cluster = dns.cluster(&listeners);
    // Two of three are a majority, which would be enough with a list.
    cluster.launch_only(&[1, 2]);
    for node in [1, 2] {
        cluster[node].await_logged(&format!("{SERVICE} leads to 2 of the 3 brokers that a new cluster needs"));
        assert!(!cluster[node].is_ready());
    }
    dns.serve(&listeners, &listeners);
    cluster.launch(&[3]);
    cluster.await_ready(&NODES);
    cluster.await_members(&NODES, &[]);
}

#[test]
fn a_list_adds_to_the_records_and_the_lowest_ids_vote() {
    let listeners = listeners_in(9, 3);
    let mut dns = Dns::serving(&[]);
    dns.serve(&listeners[..2], &listeners);
    let mut cluster = dns.cluster(&listeners);
    let peers = format!("srv:{SERVICE},3@{}", listeners[2].1);
    for listener in listeners {
        dns.configure(&mut cluster, listener, &peers);
        cluster[listener.0].options.arguments.extend(["--initial-voters".into(), "1".into()]);
    }
    cluster.launch(&NODES);
    cluster[1].await_logged("joins the metadata group; the voters are [1]");
    cluster.await_members(&NODES, &[]);
}

#[test]
fn a_name_that_does_not_resolve_is_named() {
    let listeners = listeners_in(10, 3);
    let mut dns = Dns::serving(&[]);
    dns.serve(&listeners, &listeners[..1]);
    let mut cluster = dns.cluster(&listeners);
    dns.configure(&mut cluster, listeners[1], "srv:_raft._tcp.mistyped.test");
    cluster.launch_only(&[1, 2]);
    for (node, name) in [(1, host(2).as_str()), (2, "_raft._tcp.mistyped.test")] {
        cluster[node].await_logged(&format!("cannot resolve {name} at {}: DNS has no such record", dns.address));
    }
}
