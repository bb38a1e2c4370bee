//! Facts about the broker's ports, its advertised host and its peers.
//!
//! *Invariants*: names are looked up as the broker looks them up. A peer only sees a connection that is closed at once.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use config::address::{Advertised, overlap};
use config::cluster::ClusterConfig;
use config::process::ProcessConfig;
use futures_lite::future::block_on;
use net::stream::Net;

use super::read;
use crate::cli::check::facts::{Listener, Network, Peer, Port, PortState, Reach, Resolved};

/// Long enough for one lost SYN to be sent again.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// Addresses of one host that are tried.
const ADDRESSES_MAX: usize = 4;

pub(super) fn gather(process: &ProcessConfig, has_named_listeners: bool) -> Network {
    let cluster = process.cluster.as_ref();
    cluster.and_then(|cluster| cluster.dns_server).into_iter().for_each(net::dns::use_server);
    let port = |listener, address| Port { listener, address, state: port_state(address) };
    let of_clients = process.listeners.iter().map(|it| {
        let listener = if has_named_listeners { Listener::Named(it.name.clone()) } else { Listener::Kafka };
        let Some(host) = &it.bind_host else { return port(listener, it.bind) };
        match (&**host, it.bind.port()).to_socket_addrs().ok().and_then(|mut all| all.next()) {
            Some(address) => port(listener, address),
            None => Port { listener, address: it.bind, state: PortState::Unresolved(host.clone()) },
        }
    });
    let of_peers = cluster.map(|cluster| port(Listener::Peer, cluster.raft_bind));
    let advertised = process.listeners.iter().map(|listener| {
        let addresses = resolve(&listener.advertised.host)?;
        Ok(Resolved { is_local: addresses.iter().any(|ip| UdpSocket::bind((*ip, 0)).is_ok()), addresses })
    });
    Network {
        ports: of_clients.chain([port(Listener::Admin, process.admin_bind)]).chain(of_peers).collect(),
        advertised: advertised.collect(),
        peers: cluster.map(peers).unwrap_or_default(),
    }
}

fn port_state(address: SocketAddr) -> PortState {
    let Err(error) = TcpListener::bind(address) else { return PortState::Free };
    match error.kind() {
        ErrorKind::AddrInUse => PortState::Held(holders(address)),
        ErrorKind::AddrNotAvailable => PortState::NotLocal,
        ErrorKind::PermissionDenied => PortState::Privileged,
        _ => PortState::Other(error.to_string()),
    }
}

/// The ids and names of the processes that listen on `address`, as far as this user may see their descriptors.
fn holders(address: SocketAddr) -> Vec<(u32, String)> {
    const LISTENING: &str = "0A";
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| read(path).unwrap_or_default());
    let socket = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, _, LISTENING, _, _, _, _, _, inode, ..] if overlap(parse_proc_address(local)?, address) => {
            Some(PathBuf::from(format!("socket:[{inode}]")))
        }
        _ => None,
    };
    let sockets: Vec<PathBuf> = tables.iter().flat_map(|table| table.lines()).filter_map(socket).collect();
    let holder = |process: fs::DirEntry| {
        let pid = process.file_name().to_str()?.parse().ok()?;
        let descriptors = fs::read_dir(process.path().join("fd")).ok()?.flatten();
        descriptors.filter_map(|it| fs::read_link(it.path()).ok()).find(|target| sockets.contains(target))?;
        Some((pid, read(process.path().join("comm"))?))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(holder).collect()
}

/// Parses an address of /proc/net/tcp or tcp6. The kernel prints each four bytes of the IP address as a native number.
fn parse_proc_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

fn resolve(host: &str) -> Result<Vec<IpAddr>, String> {
    block_on(Net::Ring.resolve(host)).map_err(|error| error.to_string())
}

/// Tries all peers at once, so that silent ones take one time limit together.
fn peers(cluster: &ClusterConfig) -> Vec<Peer> {
    let mut targets: Vec<_> =
        cluster.peers.iter().map(|peer| (Some(peer.id.0), peer.host.clone(), peer.port)).collect();
    let mut unresolved = None;
    if let Some(name) = &cluster.service {
        match block_on(Net::Ring.lookup_service(name)) {
            Ok(found) => targets.extend(found.into_iter().map(|(host, port)| (None, host, port))),
            Err(error) => {
                let reach = Reach::Unresolved(error.to_string());
                unresolved = Some(Peer { id: None, address: format!("srv:{name}"), reach });
            }
        }
    }
    let try_peer = |(id, host, port): (Option<i32>, String, u16)| {
        let reach = resolve(&host).map_or_else(Reach::Unresolved, |addresses| connect(&addresses, port));
        Peer { id, address: Advertised { host, port: Some(port) }.to_string(), reach }
    };
    let threads = targets.iter().cloned().map(|target| runtime::spawn_unpinned("connect", move || try_peer(target)));
    let tried = Vec::from_iter(threads).into_iter().zip(targets).map(|(thread, target)| match thread {
        Ok(thread) => thread.join().expect("a connect does not panic"),
        Err(_no_thread) => try_peer(target),
    });
    tried.chain(unresolved).collect()
}

/// The best outcome among the addresses: a refusal shows at least that the machine is there.
fn connect(addresses: &[IpAddr], port: u16) -> Reach {
    let mut reach = Reach::NoAnswer;
    for ip in addresses.iter().take(ADDRESSES_MAX) {
        let begun = Instant::now();
        match TcpStream::connect_timeout(&SocketAddr::new(*ip, port), CONNECT_TIME_MAX) {
            Ok(_) => return Reach::Connected(begun.elapsed()),
            Err(_) if matches!(reach, Reach::Refused) => {}
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => reach = Reach::Refused,
            Err(error) if error.kind() == ErrorKind::TimedOut => reach = Reach::NoAnswer,
            Err(error) => reach = Reach::Other(error.to_string()),
        }
    }
    reach
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_another_address_does_not_hold_the_port() {
        let listener = TcpListener::bind("127.0.0.2:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let holds = |ip: &str| {
            holders(SocketAddr::new(ip.parse().unwrap(), port)).iter().any(|(pid, _)| *pid == std::process::id())
        };
        assert_eq!(["127.0.0.2", "::ffff:127.0.0.2", "0.0.0.0", "::"].map(holds), [true; 4]);
        assert_eq!(["127.0.0.3", "::1"].map(holds), [false; 2]);
    }

    #[test]
    fn the_kernels_addresses_are_read() {
        assert_eq!(parse_proc_address("00000000000000000000000001000000:2384"), "[::1]:9092".parse().ok());
        assert_eq!(parse_proc_address("local_address"), None);
    }
}
