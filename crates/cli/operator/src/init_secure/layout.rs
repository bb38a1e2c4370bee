//! The brokers of a folder. `brokers.txt` keeps them, a line for each, because their own folders may have been moved away.
//!
//! *Invariants*: the voters are those of the first run, so that all brokers name the same peers. No two listeners of one
//! machine have the same port.

use std::fmt;
use std::net::IpAddr;

use config::address::Advertised;

pub const PEER_OFFSET: u16 = 100;
/// The broker's own default.
pub const ADMIN_OFFSET: u16 = 4000;
const VOTERS_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Standalone,
    Voter,
    Joiner,
}

const ROLES: [(Role, &str); 3] = [(Role::Standalone, "standalone"), (Role::Voter, "voter"), (Role::Joiner, "joins")];

#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: usize,
    /// Of the Kafka listener. It has a port.
    pub(super) address: Advertised,
    pub(super) role: Role,
}

impl Node {
    pub(super) fn folder(&self) -> String {
        format!("node-{}", self.id)
    }

    pub(super) fn port(&self) -> u16 {
        self.address.port.expect("it has a port")
    }

    pub(super) fn at(&self, offset: u16) -> Advertised {
        Advertised { host: self.address.host.clone(), port: Some(self.port() + offset) }
    }

    fn has_host(&self, host: &Advertised) -> bool {
        canonical(&self.address) == canonical(host)
    }

    /// Brokers on different loopback addresses need different ports too: their admin listeners share 127.0.0.1.
    fn is_on(&self, host: &Advertised) -> bool {
        self.has_host(host) || (self.address.is_loopback() && host.is_loopback())
    }
}

/// One spelling for each host.
fn canonical(address: &Advertised) -> String {
    match address.host.trim_end_matches('.').to_ascii_lowercase() {
        name if name == "localhost" => "127.0.0.1".to_owned(),
        name => name.parse::<IpAddr>().map_or(name, |ip| ip.to_string()),
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, role) = ROLES.iter().find(|(role, _)| *role == self.role).expect("all are listed");
        write!(f, "{} {} {role}", self.folder(), self.address)
    }
}

#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) nodes: Vec<Node>,
}

impl Layout {
    pub(super) fn parse(text: &str) -> Result<Layout, String> {
        let node = |line: &str| {
            let [folder, address, role] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
            Some(Node {
                id: folder.strip_prefix("node-")?.parse::<u16>().ok()?.into(),
                address: address.parse().ok().filter(|it: &Advertised| it.port.is_some_and(has_room))?,
                role: ROLES.iter().find(|(_, name)| *name == role)?.0,
            })
        };
        let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
        let nodes =
            lines.map(|(number, line)| node(line).ok_or(format!("line {number} is not like `node-1 HOST:9092 voter`")));
        Ok(Layout { nodes: nodes.collect::<Result<_, _>>()? })
    }

    /// Adds those of `hosts` that are not there yet. A host that is named twice gets two brokers.
    pub(super) fn add(&mut self, hosts: &[Advertised], first_port: u16) -> Result<(), String> {
        if hosts.is_empty() && self.nodes.is_empty() {
            return self.push(&Advertised { host: "localhost".into(), port: None }, first_port, Role::Standalone);
        }
        let voters = if self.nodes.is_empty() { (hosts.len() - 1).min(VOTERS_MAX - 1) / 2 * 2 + 1 } else { 0 };
        let mut unnamed: Vec<usize> = (0..self.nodes.len()).collect();
        for host in hosts {
            let is_same = |node: &Node| node.has_host(host) && host.port.is_none_or(|port| port == node.port());
            match unnamed.iter().position(|&index| is_same(&self.nodes[index])) {
                Some(position) => drop(unnamed.remove(position)),
                None => {
                    self.push(host, first_port, if self.nodes.len() < voters { Role::Voter } else { Role::Joiner })?
                }
            }
        }
        Ok(())
    }

    fn push(&mut self, host: &Advertised, first_port: u16, role: Role) -> Result<(), String> {
        if let Some(first) = self.nodes.first() {
            if first.role == Role::Standalone {
                return Err(format!(
                    "this folder is for a standalone broker, which {host} cannot join; for a cluster, name a new folder and all its hosts"
                ));
            }
            if first.address.is_loopback() != host.is_loopback() {
                return Err(format!(
                    "{} and {host} cannot be in one cluster, because other machines do not reach a loopback address; \
                     name every machine as the others know it",
                    first.address.host
                ));
            }
        }
        let ports = |port: u16| [0, PEER_OFFSET, ADMIN_OFFSET].map(|offset| u32::from(port) + u32::from(offset));
        let taken: Vec<u32> = self.nodes.iter().filter(|it| it.is_on(host)).flat_map(|it| ports(it.port())).collect();
        let is_free = |port: &u16| ports(*port).iter().all(|port| !taken.contains(port));
        let port = host.port.or_else(|| (first_port..=u16::MAX).find(is_free)).filter(|port| has_room(*port));
        let port = port.ok_or_else(|| format!("{host}: the port must be from 1 to {}", u16::MAX - ADMIN_OFFSET))?;
        if !is_free(&port) {
            return Err(format!("{host}: another broker on that host needs this port, or this port + 100 or + 4000"));
        }
        let id = self.nodes.iter().map(|node| node.id).max().unwrap_or(0) + 1;
        self.nodes.push(Node { id, address: host.with_default_port(port), role });
        Ok(())
    }
}

fn has_room(port: u16) -> bool {
    (1..=u16::MAX - ADMIN_OFFSET).contains(&port)
}
