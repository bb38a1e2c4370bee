//! Cluster settings: the other brokers, and the address of the peer listener.
//!
//! *Which core*: the main thread makes them; any core reads them.
//! *Invariants*: a broker is not its own peer; no peer is listed twice; a standalone broker has no cluster settings.

use std::net::{IpAddr, SocketAddr};

use model::BrokerId;
use url::Url;

use super::address::{Advertised, check_name};
use super::process::{Conflict, ProcessSettings};

const DNS_PORT: u16 = 53;
const VOTERS_BY_DNS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Standalone,
    Cluster,
}

impl Mode {
    pub(super) fn implied_by(given: &ProcessSettings) -> Mode {
        if cluster_setting(given).is_some() { Mode::Cluster } else { Mode::Standalone }
    }
}

/// The first of the given settings that only a broker of a cluster has.
fn cluster_setting(given: &ProcessSettings) -> Option<&'static str> {
    let settings = [
        ("raft-addr", given.raft_addr.is_some()),
        ("peers", given.peers.is_some()),
        ("bootstrap", given.bootstrap),
        ("cluster-id", given.cluster_id.is_some()),
        ("replace", given.replace),
        ("metadata-archive", given.metadata_archive.is_some()),
        ("dns-server", given.dns_server.is_some()),
        ("initial-voters", given.initial_voters.is_some()),
    ];
    settings.into_iter().find_map(|(name, is_given)| is_given.then_some(name))
}

/// The settings of a broker in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The address of the listener for the other brokers.
    pub raft_bind: SocketAddr,
    /// Other brokers, by id.
    pub peers: Vec<Peer>,
    /// The name whose SRV records lead to further brokers.
    pub service: Option<String>,
    /// The only server that is asked for names; `None`: those of the system.
    pub dns_server: Option<SocketAddr>,
    /// Number of voters of a cluster that this broker creates.
    pub initial_voters: usize,
    /// Whether to bootstrap a cluster with the peers if none exists yet.
    pub bootstrap: bool,
    /// The only cluster that this broker may belong to.
    pub cluster_id: Option<String>,
    /// Whether the operator allows this broker to take over its id.
    pub replace: bool,
    /// Object storage for snapshots of the metadata.
    pub metadata_archive: Option<Url>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub id: BrokerId,
    /// A name or an IP address; IPv6 without brackets.
    pub host: String,
    /// The port of the peer's listener for brokers.
    pub port: u16,
}

impl ClusterConfig {
    /// Whether a peer's address shows that it runs on the machine of the broker with this address.
    pub(super) fn has_peer_on(&self, own: &Advertised) -> bool {
        let is_loopback = |peer: &Peer| Advertised { host: peer.host.clone(), port: None }.is_loopback();
        self.peers.iter().any(|peer| is_loopback(peer) || peer.host.eq_ignore_ascii_case(&own.host))
            || self.service.is_some() && own.is_loopback()
    }
}

/// Checks and parses the settings of a cluster. Returns `None` for a standalone broker.
pub(super) fn resolve(given: &ProcessSettings, mode: Mode) -> Result<Option<ClusterConfig>, Conflict> {
    let conflict = |name, why: &str| Err(Conflict { name, why: why.into() });
    match (mode, &given.raft_addr) {
        (Mode::Standalone, _) => cluster_setting(given).map_or(Ok(None), |name| {
            conflict(name, "it is for brokers of a cluster; run `raft-cluster`, or leave it out")
        }),
        (Mode::Cluster, None) => {
            let why = "a broker of a cluster needs it, for the others to reach it: give one such as 0.0.0.0:9192";
            conflict("raft-addr", why)
        }
        (Mode::Cluster, Some(raft_addr)) => {
            let (mut peers, service) =
                parse_peers(given.peers.as_deref().unwrap_or_default()).expect("checked by its kind");
            peers.retain(|peer| peer.id.0 != given.node_id);
            let initial_voters = match (&service, given.initial_voters) {
                (Some(_), count) => count.unwrap_or(VOTERS_BY_DNS),
                (None, None) => peers.len() + 1,
                (None, Some(_)) => {
                    return conflict("initial-voters", "it is for --peers srv:NAME; a list names all voters");
                }
            };
            if peers.is_empty() && service.is_none() && !given.bootstrap {
                return conflict("peers", "give the brokers whose cluster this one shall join, or --bootstrap");
            }
            let raft_bind: SocketAddr = raft_addr.parse().expect("checked by its kind");
            let is_elsewhere = |peer: &&Peer| !Advertised { host: peer.host.clone(), port: None }.is_loopback();
            if let Some(peer) = peers.iter().find(is_elsewhere).filter(|_| raft_bind.ip().is_loopback()) {
                let why =
                    format!("{raft_bind} is loopback, where broker {} on {} cannot connect", peer.id.0, peer.host);
                return Err(Conflict { name: "raft-addr", why });
            }
            let archive = given.metadata_archive.as_deref();
            let metadata_archive = archive.map(|url| parse_archive(url).expect("checked by its kind"));
            let (bootstrap, cluster_id, replace) = (given.bootstrap, given.cluster_id.clone(), given.replace);
            let dns_server = given.dns_server.as_deref().map(|it| parse_dns_server(it).expect("checked by its kind"));
            Ok(Some(ClusterConfig {
                raft_bind,
                peers,
                service,
                dns_server,
                initial_voters,
                bootstrap,
                cluster_id,
                replace,
                metadata_archive,
            }))
        }
    }
}

pub(super) fn check_id(text: &str) -> Result<(), String> {
    let is_id = text.len() == 22 && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_id { Ok(()) } else { Err("a cluster id has 22 letters, digits, `-` and `_`, as in meta.properties".into()) }
}

pub(super) fn check_archive(text: &str) -> Result<(), String> {
    parse_archive(text).map(|_| ())
}

/// # Errors
/// The text is not the URL of a storage that this build supports.
pub fn parse_archive(text: &str) -> Result<Url, String> {
    let mut url = remote_store::parse_url(text)?;
    // The storage takes no password from the URL, and the log shows the URL. This fails if it cannot have one.
    let _ = url.set_password(None);
    Ok(url)
}

pub(super) fn check_peers(text: &str) -> Result<(), String> {
    parse_peers(text).map(|_| ())
}

pub(super) fn parse_dns_server(text: &str) -> Result<SocketAddr, String> {
    let without_port = |_| text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, DNS_PORT));
    text.parse().or_else(without_port).map_err(|_| "give an IP address, such as 10.0.0.2 or 127.0.0.1:5353".into())
}

/// Returns the listed brokers, and the name for SRV records.
fn parse_peers(text: &str) -> Result<(Vec<Peer>, Option<String>), String> {
    let (mut peers, mut service) = (Vec::<Peer>::new(), None);
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        if let Some(name) = part.strip_prefix("srv:") {
            check_name(name)
                .map_err(|_| format!("{part}: give a name without a port, as in srv:_raft._tcp.example.com"))?;
            if service.replace(name.to_owned()).is_some() {
                return Err("srv:NAME is there twice".into());
            }
            continue;
        }
        let (id, address) = part.split_once('@').ok_or_else(|| format!("{part:?} is not ID@HOST:PORT or srv:NAME"))?;
        let id = match id.parse::<i32>() {
            Ok(id) if id >= 0 => BrokerId(id),
            _ => return Err(format!("{id:?} is no broker's number")),
        };
        let Advertised { host, port } = address.parse().map_err(|why| format!("{part}: {why}"))?;
        let port = port.ok_or_else(|| format!("{part}: the port is missing"))?;
        if peers.iter().any(|peer| peer.id == id) {
            return Err(format!("broker {} is there twice", id.0));
        }
        peers.push(Peer { id, host, port });
    }
    peers.sort_by_key(|peer| peer.id);
    Ok((peers, service))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(change: impl FnOnce(&mut ProcessSettings)) -> ProcessSettings {
        let mut given = ProcessSettings { raft_addr: Some("0.0.0.0:9192".into()), ..ProcessSettings::default() };
        change(&mut given);
        given
    }

    fn conflict(mode: Mode, change: impl FnOnce(&mut ProcessSettings)) -> Conflict {
        resolve(&given(change), mode).expect_err("a conflict")
    }

    #[test]
    fn peers_are_numbers_and_addresses() {
        let peer = |id, host: &str, port| Peer { id: BrokerId(id), host: host.into(), port };
        assert_eq!(
            parse_peers("3@localhost:9194, srv:_raft._tcp.example, 2@[::1]:9193"),
            Ok((vec![peer(2, "::1", 9193), peer(3, "localhost", 9194)], Some("_raft._tcp.example".to_owned())))
        );
        assert_eq!(parse_peers(""), Ok((Vec::new(), None)));
        for (bad, why) in [
            ("localhost:9193", "is not ID@HOST:PORT or srv:NAME"),
            ("-1@localhost:9193", "no broker's number"),
            ("2@localhost", "the port is missing"),
            ("2@::1", "the port is missing"),
            ("2@0.0.0.0:9193", "no client can connect"),
            ("2@a:1,2@b:1", "there twice"),
            ("srv:a,srv:b", "there twice"),
            ("srv:a:53", "without a port"),
        ] {
            assert!(parse_peers(bad).expect_err(bad).contains(why), "{bad}");
        }
    }

    #[test]
    fn an_archive_url_must_name_a_supported_storage() {
        assert!(parse_archive("s3://bucket/some/where").is_ok() && parse_archive("file:///some/where").is_ok());
        for text in ["", "bucket", "s4://bucket", "gs://bucket", "memory:///"] {
            assert!(parse_archive(text).is_err(), "{text}");
        }
    }

    #[test]
    fn cluster_mode_requires_a_raft_address_and_valid_peers() {
        let with_peers = |given: &mut ProcessSettings| given.peers = Some("2@localhost:9193,3@localhost:9194".into());
        let cluster = resolve(&given(with_peers), Mode::Cluster).expect("consistent").expect("a cluster");
        assert_eq!((cluster.initial_voters, cluster.bootstrap), (3, false));
        assert_eq!(conflict(Mode::Cluster, |given| given.raft_addr = None).name, "raft-addr");
        assert_eq!(conflict(Mode::Cluster, |_| {}).name, "peers");
        let shared = given(|given| given.peers = Some("1@localhost:9192,2@localhost:9193,3@localhost:9194".into()));
        assert_eq!(resolve(&shared, Mode::Cluster), Ok(Some(cluster)));
        let on_loopback = |given: &mut ProcessSettings| {
            (given.raft_addr, given.peers) = (Some("127.0.0.1:9192".into()), Some("2@kafka2:9192".into()));
        };
        assert!(conflict(Mode::Cluster, on_loopback).why.contains("broker 2 on kafka2 cannot connect"));
    }

    #[test]
    fn standalone_mode_refuses_cluster_settings() {
        assert_eq!(conflict(Mode::Standalone, |_| {}).name, "raft-addr");
        let of_peers = |given: &mut ProcessSettings| (given.raft_addr, given.peers) = (None, Some("2@a:1".into()));
        assert_eq!(conflict(Mode::Standalone, of_peers).name, "peers");
        let of_bootstrap = |given: &mut ProcessSettings| (given.raft_addr, given.bootstrap) = (None, true);
        assert_eq!(conflict(Mode::Standalone, of_bootstrap).name, "bootstrap");
        let of_archive =
            |given: &mut ProcessSettings| (given.raft_addr, given.metadata_archive) = (None, Some("s3://a".into()));
        assert_eq!(conflict(Mode::Standalone, of_archive).name, "metadata-archive");
        assert_eq!(resolve(&ProcessSettings::default(), Mode::Standalone), Ok(None));
    }
}
