//! Converts Kafka's listeners for clients, and finds the address for the peer listener.
//!
//! *Invariants*: the broker listens on no more interfaces than Kafka did, and each listener keeps its protocol. A protocol
//! that is not known is a gap, so that no open broker starts by accident.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use config::address::Advertised;

use super::draft::Draft;
use super::properties::{Properties, Property, items};
use super::security::is_about_security;

const KAFKA_PORT: u16 = 9092;
const PEER_PORT: u16 = 9192;
const PLAINTEXT: &str = "PLAINTEXT";
const PROTOCOLS: [&str; 4] = [PLAINTEXT, "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const OWN_NAME: &str = "Kafka tells clients the name of its machine, which is not in the file";

#[derive(Clone, Debug)]
struct Listener {
    /// In capitals.
    name: String,
    /// Empty: all interfaces. IPv6 without brackets.
    host: String,
    port: u16,
    origin: String,
}

impl Listener {
    fn is_everywhere(&self) -> bool {
        self.host.is_empty() || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    /// What its clients are told.
    fn told<'a>(&'a self, advertised: &'a [Listener]) -> &'a Listener {
        advertised.iter().find(|told| told.name == self.name).unwrap_or(self)
    }
}

/// What the conversions of security and of the quorum need to know.
pub(super) struct Listeners {
    /// The one between Kafka's brokers comes first, because other brokers are told the host of the first.
    clients: Vec<Listener>,
    controller: Option<Listener>,
    advertised_host: Option<String>,
    /// `listener.security.protocol.map` in capitals; `None`: it cannot be read.
    protocols: Option<String>,
}

impl Listeners {
    pub(super) fn convert(properties: &mut Properties, draft: &mut Draft) -> Listeners {
        let has_map = properties.iter().any(|it| it.name == PROTOCOL_MAP && !it.is_empty());
        let mut names = |name| properties.take_words(name, draft);
        let controllers = names("controller.listener.names").unwrap_or_else(|| "CONTROLLER".into());
        let internal = names("inter.broker.listener.name").or_else(|| names("security.inter.broker.protocol"));
        let protocols = names(PROTOCOL_MAP).or((!has_map).then(String::new));
        let bound = read(properties, "listeners", ["host.name", "port"]);
        let bound = bound.unwrap_or_else(|| Ok(vec![plaintext("", KAFKA_PORT, "Kafka's default".into())]));
        let advertised = read(properties, "advertised.listeners", ["advertised.host.name", "advertised.port"]);
        let advertised = advertised.unwrap_or(Ok(Vec::new()));

        let (controllers, mut clients): (Vec<Listener>, Vec<Listener>) =
            bound.iter().flatten().cloned().partition(|it| items(&controllers).any(|name| name == it.name));
        clients.sort_by_key(|it| it.name != internal.as_deref().unwrap_or(PLAINTEXT));
        let told = clients.first().zip(advertised.as_ref().ok()).map(|(first, all)| first.told(all));
        let advertised_host = told.filter(|told| !told.is_everywhere()).map(|told| told.host.clone());
        let listeners = Listeners { clients, controller: controllers.first().cloned(), advertised_host, protocols };

        let has_own_limit = properties.iter().any(|it| it.name.ends_with(".max.connections"));
        match &listeners.clients[..] {
            [] => {
                let why = bound.as_ref().err().map_or("Kafka's node has no listener for clients", String::as_str);
                if properties.iter().any(is_about_security) || listeners.was_protected() {
                    draft.gap("listeners", why, Some("SASL_SSL://kafka1.example.com:9092"));
                } else {
                    draft.gap("kafka-port", why, Some("9092"));
                    draft.gap("bind-addr", why, Some("0.0.0.0"));
                    draft.gap("advertised-addr", why, Some("kafka1.example.com"));
                }
            }
            [only] if listeners.protocol(only) == Some(PLAINTEXT) && !has_own_limit => {
                convert_single(only, &advertised, listeners.advertised_host.as_deref(), draft);
            }
            _ => listeners.convert_named(&advertised, draft),
        }
        listeners
    }

    fn convert_named(&self, advertised: &Result<Vec<Listener>, String>, draft: &mut Draft) {
        let list = |item: &dyn Fn(&Listener) -> String| self.clients.iter().map(item).collect::<Vec<_>>().join(",");
        let url =
            |it: &Listener| format!("{}://{}", it.name, Advertised { host: it.host.clone(), port: Some(it.port) });
        draft.set("listeners", list(&url), &self.clients[0].origin);

        let known = advertised.as_deref().unwrap_or_default();
        let told = list(&|it| match it.told(known) {
            told if told.is_everywhere() => url(&Listener { host: "kafka1.example.com".into(), ..told.clone() }),
            told => url(told),
        });
        match advertised {
            Err(why) => draft.gap("advertised.listeners", why, Some(&told)),
            Ok(_) if self.clients.iter().any(|it| it.told(known).is_everywhere()) => {
                draft.gap("advertised.listeners", OWN_NAME, Some(&told));
            }
            Ok(_) => draft.set("advertised.listeners", told, &self.clients[0].told(known).origin),
        }

        let map = list(&|it| format!("{}:{}", it.name, self.protocol(it).unwrap_or("SASL_SSL")));
        match self.clients.iter().find(|it| self.protocol(it).is_none()) {
            Some(it) => {
                draft.gap(PROTOCOL_MAP, format!("the protocol of listener {} is not known", it.name), Some(&map))
            }
            None if self.clients.iter().all(|it| self.protocol(it) == Some(&it.name)) => {}
            None => draft.set(PROTOCOL_MAP, map, PROTOCOL_MAP),
        }
        for open in self.clients.iter().filter(|it| self.protocol(it) == Some(PLAINTEXT) && self.was_protected()) {
            let note =
                format!("Listener {} is open, as in Kafka. Remove it if only Kafka's brokers used it.", open.name);
            draft.notes.push(note);
        }
    }

    /// A listener that the map lacks is named after its protocol. `None`: the protocol is not known.
    fn protocol(&self, listener: &Listener) -> Option<&'static str> {
        let mut pairs = items(self.protocols.as_ref()?).filter_map(|pair| pair.split_once(':'));
        let mapped = pairs.find(|(name, _)| name.trim() == listener.name);
        let protocol = mapped.map_or(&*listener.name, |(_, protocol)| protocol.trim());
        PROTOCOLS.into_iter().find(|known| *known == protocol)
    }

    /// Whether any of Kafka's listeners had TLS or SASL, or may have had.
    pub(super) fn was_protected(&self) -> bool {
        // Kafka's controller listener is in plain text unless the map says otherwise.
        let of_controller = self.controller.iter().filter_map(|it| self.protocol(it).map(Some));
        self.protocols.is_none()
            || self.clients.iter().map(|it| self.protocol(it)).chain(of_controller).any(|it| it != Some(PLAINTEXT))
    }

    /// Whether a listener for clients, or the one of this name, may have a protocol with this word in it.
    pub(super) fn may_have(&self, name: Option<&str>, word: &str) -> bool {
        let mut named = self.clients.iter().filter(|it| name.is_none_or(|name| name == it.name.to_lowercase()));
        self.clients.is_empty() || named.any(|it| self.protocol(it).is_none_or(|protocol| protocol.contains(word)))
    }

    /// The names of the listeners for clients that have SASL.
    pub(super) fn with_sasl(&self) -> impl Iterator<Item = &str> {
        let has_sasl = |it: &&Listener| self.protocol(it).is_some_and(|protocol| protocol.starts_with("SASL"));
        self.clients.iter().filter(has_sasl).map(|it| &*it.name)
    }

    /// Whether all listeners are on loopback, so that the other brokers must be on the same machine.
    pub(super) fn are_only_local(&self) -> bool {
        let is_local = |it: &Listener| Advertised { host: it.host.clone(), port: None }.is_loopback();
        !self.clients.is_empty() && self.clients.iter().chain(&self.controller).all(is_local)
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
            port: (PEER_PORT..u16::MAX)
                .find(|port| self.clients.iter().all(|it| it.port != *port))
                .unwrap_or(PEER_PORT),
            origin: "new: Kafka's node has no controller listener".into(),
            ..client.clone()
        };
        let Some(peer) = self.controller.clone().or_else(|| self.clients.first().map(beside)) else {
            return draft.gap("raft-addr", "the listeners are not known", Some("0.0.0.0:9192"));
        };
        match bind_address(&peer, self.advertised_host.as_deref()) {
            Ok(ip) => draft.set("raft-addr", SocketAddr::new(ip, peer.port).to_string(), peer.origin),
            Err(why) => draft.gap("raft-addr", why, Some(&format!("0.0.0.0:{}", peer.port))),
        }
    }
}

/// One listener in plain text needs no name.
fn convert_single(
    client: &Listener,
    advertised: &Result<Vec<Listener>, String>,
    advertised_host: Option<&str>,
    draft: &mut Draft,
) {
    draft.set("kafka-port", client.port.to_string(), &client.origin);
    match bind_address(client, advertised_host) {
        Ok(ip) => draft.set("bind-addr", ip.to_string(), &client.origin),
        Err(why) => draft.gap("bind-addr", why, Some("0.0.0.0")),
    }
    match advertised.as_ref().map(|all| client.told(all)) {
        Ok(told) if told.is_everywhere() => draft.gap("advertised-addr", OWN_NAME, Some("kafka1.example.com")),
        Ok(Listener { host, port, origin, .. }) => {
            let port = Some(*port).filter(|port| ![0, client.port].contains(port));
            draft.set("advertised-addr", Advertised { host: host.clone(), port }.to_string(), origin);
        }
        Err(why) => draft.gap("advertised-addr", why, Some("kafka1.example.com")),
    }
}

fn bind_address(listener: &Listener, advertised_host: Option<&str>) -> Result<IpAddr, String> {
    match listener.host.as_str() {
        "" if advertised_host.is_some_and(|host| host.contains(':')) => Ok(Ipv6Addr::UNSPECIFIED.into()),
        "" => Ok(Ipv4Addr::UNSPECIFIED.into()),
        host if host.eq_ignore_ascii_case("localhost") => Ok(Ipv4Addr::LOCALHOST.into()),
        host => host.parse().map_err(|_| format!("Kafka binds to the name {host}: give its IP address")),
    }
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
