//! Judges the broker's ports, its advertised host and its peers.
//!
//! | Subject | Warning | Failure |
//! |---|---|---|
//! | Listener ports | | A process other than this directory's broker holds the port, or the address is not local. |
//! | Advertised hosts | The name does not resolve, or resolves to another machine. | |
//! | Other brokers | The connection is refused, as it is before that broker starts. | The name does not resolve, or the host does not answer within 2 seconds. |

use config::Config;
use config::address::Advertised;

use super::milliseconds;
use crate::cli::check::facts::{Listener, Network, Peer, Port, PortState, Reach, Resolved};
use crate::cli::check::report::Finding;

/// `broker_pid` is the broker that already runs on the data directory.
pub(super) fn judge(config: &Config, network: &Network, broker_pid: Option<u32>) -> Vec<Finding> {
    let ports = network.ports.iter().map(|it| port(it, broker_pid));
    let setting = if config.configured("listeners").is_some() { "advertised.listeners" } else { "advertised-addr" };
    let told = config.process.listeners.iter().zip(&network.advertised);
    let told = told.map(|(listener, resolved)| advertised(setting, &listener.advertised, resolved));
    ports.chain(told).chain(network.peers.iter().map(peer)).collect()
}

fn port(Port { listener, address, state }: &Port, broker_pid: Option<u32>) -> Finding {
    let (subject, port_setting, address_setting) = match listener {
        Listener::Kafka => ("Kafka port", "kafka-port", "bind-addr"),
        Listener::Named(name) => (&*format!("port {name}"), "its port in listeners", "its host in listeners"),
        Listener::Admin => ("admin port", "admin-port", "admin-bind-addr"),
        Listener::Peer => ("peer port", "raft-addr", "raft-addr"),
    };
    let failure = |why: &str, remedy: String| Finding::failure(subject, format!("{address} {why}"), remedy);
    match state {
        PortState::Free => Finding::ok(subject, format!("{address} is free")),
        PortState::Held(holders) => match holders.iter().find(|(pid, _)| Some(*pid) != broker_pid) {
            Some((pid, name)) => {
                failure(&format!("is held by {name} (process {pid})"), format!("stop that, or change {port_setting}"))
            }
            None if !holders.is_empty() => Finding::ok(subject, format!("{address} is held by the running broker")),
            None if broker_pid.is_some() => {
                Finding::ok(subject, format!("{address} is held, probably by the running broker"))
            }
            None => failure(
                "is held by another process",
                format!("stop that (`sudo ss -ltnp sport = {}` names it), or change {port_setting}", address.port()),
            ),
        },
        PortState::NotLocal => failure(
            "is no address of this machine",
            format!("set {address_setting} to one of `ip address`, or to 0.0.0.0"),
        ),
        PortState::Unresolved(host) => Finding::failure(
            subject,
            format!("{host} has no address"),
            format!("set {address_setting} to an IP address"),
        ),
        PortState::Privileged => {
            failure("is not allowed for this user", format!("set {port_setting} to 1024 or above"))
        }
        PortState::Other(why) => failure(&format!("cannot be used: {why}"), format!("change {address_setting}")),
    }
}

/// Only warns: what counts is how the name resolves where the clients and the peers are.
fn advertised(setting: &str, advertised: &Advertised, resolved: &Result<Resolved, String>) -> Finding {
    const SUBJECT: &str = "advertised";
    let remedy = format!("set {setting} to the name by which clients and peers reach this machine");
    let Resolved { addresses, is_local } = match resolved {
        _ if advertised.is_loopback() => {
            return Finding::ok(SUBJECT, format!("{advertised}: only clients on this machine can connect"));
        }
        Ok(resolved) => resolved,
        Err(why) => return Finding::warning(SUBJECT, why, format!("add the name to DNS, or {remedy}")),
    };
    let addresses = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let name = if addresses == advertised.host { addresses } else { format!("{} ({addresses})", advertised.host) };
    match (is_local, advertised.port) {
        (true, _) => Finding::ok(SUBJECT, format!("{name} is this machine")),
        (false, Some(port)) => Finding::ok(SUBJECT, format!("{name} must forward port {port} to this machine")),
        (false, None) => {
            Finding::warning(SUBJECT, format!("{name} is not this machine"), format!("unless NAT leads here, {remedy}"))
        }
    }
}

fn peer(Peer { id, address, reach }: &Peer) -> Finding {
    let subject = &id.map_or_else(|| "peer".to_owned(), |id| format!("peer {id}"));
    match reach {
        Reach::Connected(time) => Finding::ok(subject, format!("{address} answers in {}", milliseconds(*time))),
        Reach::Unresolved(why) => Finding::failure(
            subject,
            format!("the name does not resolve: {why}"),
            "correct peers, or add the name to DNS or /etc/hosts",
        ),
        Reach::Refused => Finding::warning(
            subject,
            format!("{address} refuses the connection: its broker is not started yet"),
            "start it; if it runs, compare this port with its raft-addr",
        ),
        Reach::NoAnswer => Finding::failure(
            subject,
            format!("{address} does not answer: a firewall drops the packets, or the machine is down"),
            "open that TCP port between all brokers",
        ),
        Reach::Other(why) => Finding::failure(
            subject,
            format!("{address} cannot be reached: {why}"),
            "check that the machine is up, and the routes and firewalls on the way",
        ),
    }
}
