//! Converts Kafka's listeners to the one listener for clients, and finds the address for the peer listener.
//!
//! *Invariants*: the broker listens on no more interfaces than Kafka did. If Kafka had any protection, `bind-addr` is a
//! gap, so that no open broker starts by accident.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use config::address::Advertised;

use super::draft::{Draft, Protection};
use super::properties::{Properties, Property, items};

const KAFKA_PORT: u16 = 9092;
const PEER_PORT: u16 = 9192;
const PLAINTEXT: &str = "PLAINTEXT";
const UNPROTECTED: &str =
    "Kafka was protected, and this broker is not: give an address that only trusted machines reach";
/// Kafka's security protocols, with the protections that they give.
const PROTOCOLS: [(&str, &[Protection]); 4] = [
    (PLAINTEXT, &[]),
    ("SSL", &[Protection::Encryption]),
    ("SASL_PLAINTEXT", &[Protection::Authentication]),
    ("SASL_SSL", &[Protection::Encryption, Protection::Authentication]),
];

#[derive(Clone, Debug)]
struct Listener {
    /// In capitals.
    name: String,
    /// Empty: all interfaces. IPv6 without brackets.
    host: String,
    port: u16,
    origin: String,
}

/// What the conversion of the quorum needs to know.
pub(super) struct Listeners {
    client: Option<Listener>,
    controller: Option<Listener>,
    advertised_host: Option<String>,
}

impl Listeners {
    pub(super) fn convert(properties: &mut Properties, draft: &mut Draft) -> Listeners {
        let mut names = |name| properties.take_words(name, draft);
        let controllers = names("controller.listener.names").unwrap_or_else(|| "CONTROLLER".into());
        let internal = names("inter.broker.listener.name");
        let protocols = names("listener.security.protocol.map").unwrap_or_default();
        let bound = read(properties, "listeners", ["host.name", "port"]);
        let bound = bound.unwrap_or_else(|| Ok(vec![plaintext("", KAFKA_PORT, "Kafka's default".into())]));
        let advertised = read(properties, "advertised.listeners", ["advertised.host.name", "advertised.port"]);

        let known = bound.iter().chain(advertised.iter().flatten()).flatten();
        for listener in known {
            for protection in protections(&listener.name, &protocols).unwrap_or_default() {
                draft.unprotected.entry(*protection).or_default().insert(format!("listener {}", listener.name));
            }
        }
        let is_controller = |listener: &&Listener| items(&controllers).any(|name| name == listener.name);
        let all = bound.as_deref().unwrap_or_default();
        let for_clients = || all.iter().filter(|listener| !is_controller(listener));
        let client = for_clients()
            .min_by_key(|it| (protections(&it.name, &protocols) != Some(&[]), Some(&it.name) == internal.as_ref()));
        for other in for_clients().filter(|other| client.is_some_and(|client| !std::ptr::eq(client, *other))) {
            let dropped = draft.dropped.entry("there is only one listener for clients".into()).or_default();
            dropped.push(format!("listener {} on port {}", other.name, other.port));
        }

        let advertised_host = match client {
            Some(client) => convert_client(client, advertised, draft),
            None => {
                let why = bound.as_ref().err().map_or("Kafka's node has no listener for clients", String::as_str);
                draft.gap("kafka-port", why, Some("9092"));
                draft.gap("bind-addr", why, Some("0.0.0.0"));
                draft.gap("advertised-addr", why, Some("kafka1.example.com"));
                None
            }
        };
        if !draft.unprotected.is_empty() {
            draft.gap("bind-addr", UNPROTECTED, Some("10.0.0.1"));
        } else if let Some(unknown) = for_clients().find(|it| protections(&it.name, &protocols).is_none()) {
            let why = format!(
                "the protocol of listener {} is not known, and this broker has neither TLS nor SASL: give an address \
                 that only trusted machines reach",
                unknown.name
            );
            draft.gap("bind-addr", why, Some("10.0.0.1"));
        }
        Listeners { client: client.cloned(), controller: all.iter().find(is_controller).cloned(), advertised_host }
    }

    /// Whether this address of a controller is that of the node's own controller listener.
    pub(super) fn is_own_controller(&self, address: &Advertised) -> bool {
        self.controller.as_ref().is_some_and(|own| {
            let is_here = address.host == own.host || Some(&address.host) == self.advertised_host.as_ref();
            address.port == Some(own.port) && (is_here || address.is_loopback())
        })
    }

    /// Sets `raft-addr`: the controller's listener, or else another port beside the listener for clients.
    pub(super) fn convert_peer_listener(&self, draft: &mut Draft) {
        let beside = |client: &Listener| Listener {
            port: if client.port == PEER_PORT { PEER_PORT + 1 } else { PEER_PORT },
            origin: "new: Kafka's node has no controller listener".into(),
            ..client.clone()
        };
        let Some(peer) = self.controller.clone().or_else(|| self.client.as_ref().map(beside)) else {
            return draft.gap("raft-addr", "the listeners are not known", Some("0.0.0.0:9192"));
        };
        match bind_address(&peer, self.advertised_host.as_deref()) {
            Ok(ip) if ip.is_unspecified() && !draft.unprotected.is_empty() => {
                draft.gap("raft-addr", UNPROTECTED, Some(&format!("10.0.0.1:{}", peer.port)));
            }
            Ok(ip) => draft.set("raft-addr", SocketAddr::new(ip, peer.port).to_string(), peer.origin),
            Err(why) => draft.gap("raft-addr", why, Some(&format!("0.0.0.0:{}", peer.port))),
        }
    }
}

/// Returns the advertised host, if it is known.
fn convert_client(
    client: &Listener,
    advertised: Option<Result<Vec<Listener>, String>>,
    draft: &mut Draft,
) -> Option<String> {
    draft.set("kafka-port", client.port.to_string(), &client.origin);
    let told = advertised.unwrap_or(Ok(Vec::new())).and_then(|all| {
        let told = all.into_iter().find(|told| told.name == client.name).unwrap_or_else(|| client.clone());
        match told.host.is_empty() || told.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            true => Err("Kafka tells clients the name of its machine, which is not in the file".into()),
            false => Ok(told),
        }
    });
    let host = told.as_ref().ok().map(|told| told.host.clone());
    match bind_address(client, host.as_deref()) {
        Ok(ip) => draft.set("bind-addr", ip.to_string(), &client.origin),
        Err(why) => draft.gap("bind-addr", why, Some("0.0.0.0")),
    }
    match told {
        Ok(Listener { host, port, origin, .. }) => {
            let port = Some(port).filter(|port| ![0, client.port].contains(port));
            draft.set("advertised-addr", Advertised { host, port }.to_string(), origin);
        }
        Err(why) => draft.gap("advertised-addr", why, Some("kafka1.example.com")),
    }
    host
}

fn bind_address(listener: &Listener, advertised_host: Option<&str>) -> Result<IpAddr, String> {
    match listener.host.as_str() {
        "" if advertised_host.is_some_and(|host| host.contains(':')) => Ok(Ipv6Addr::UNSPECIFIED.into()),
        "" => Ok(Ipv4Addr::UNSPECIFIED.into()),
        host if host.eq_ignore_ascii_case("localhost") => Ok(Ipv4Addr::LOCALHOST.into()),
        host => host.parse().map_err(|_| format!("Kafka binds to the name {host}: give its IP address")),
    }
}

/// `protocols` is `listener.security.protocol.map`. A listener that it lacks is named after its protocol. `None`:
/// the protocol is not known.
fn protections(listener: &str, protocols: &str) -> Option<&'static [Protection]> {
    let mapped = items(protocols).filter_map(|pair| pair.split_once(':')).find(|(name, _)| name.trim() == listener);
    let protocol = mapped.map_or(listener, |(_, protocol)| protocol.trim());
    PROTOCOLS.iter().find(|(name, _)| *name == protocol).map(|(_, protections)| *protections)
}

/// Reads a list of listeners, or else the host and port that stood for it before Kafka 3. `None`: neither is set.
fn read(properties: &mut Properties, list: &str, older: [&str; 2]) -> Option<Result<Vec<Listener>, String>> {
    if let Some(list) = properties.take(list) {
        return Some(list.value().and_then(|text| items(text).map(|item| parse(item, &list)).collect()));
    }
    let [host, port] = older.map(|name| properties.take(name));
    let origin = host.as_ref().or(port.as_ref())?.origin();
    let from_parts = || {
        let host = host.as_ref().map_or(Ok(""), Property::value)?;
        let port = match &port {
            Some(port) => port.value()?.parse().map_err(|_| format!("{} is not a port", port.origin()))?,
            None if list == "listeners" => KAFKA_PORT,
            // As in Kafka, an advertised port of 0 is the listener's.
            None => 0,
        };
        Ok(vec![plaintext(host, port, origin)])
    };
    Some(from_parts())
}

fn plaintext(host: &str, port: u16, origin: String) -> Listener {
    Listener { name: PLAINTEXT.into(), host: host.into(), port, origin }
}

fn parse(item: &str, list: &Property) -> Result<Listener, String> {
    let is_made_of = |word: &str, marks: &str| word.chars().all(|it| it.is_ascii_alphanumeric() || marks.contains(it));
    let parsed = || {
        let (name, address) = item.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']);
        let listener =
            Listener { name: name.to_uppercase(), host: host.into(), port: port.parse().ok()?, origin: list.origin() };
        (is_made_of(name, "_-") && is_made_of(host, "._-:%")).then_some(listener)
    };
    parsed().ok_or_else(|| format!("{} is not a list of NAME://HOST:PORT", list.origin()))
}
