//! The listeners for clients: `listeners`, `advertised.listeners` and `listener.security.protocol.map`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use auth::settings::{ClientAuth, Sasl, Tls};

use super::scope::{self, Scope};
use super::table::{SecuritySettings, words};
use super::{Refusal, Values};
use crate::address::{Advertised, check_name};

/// The name of the listener of a broker without `listeners`.
pub const PLAINTEXT: &str = "PLAINTEXT";
const PROTOCOLS: [&str; 4] = [PLAINTEXT, "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
/// For settings that have only `advertised.listeners`.
const KAFKAS_DEFAULT: &str = "PLAINTEXT://:9092";
const LISTENERS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// In capitals.
    pub name: String,
    pub bind: SocketAddr,
    /// The host name that it binds to, until [`crate::Config::resolve_hosts`] has put its address into `bind`.
    pub bind_host: Option<String>,
    /// The address that its clients are told to connect to.
    pub advertised: Advertised,
    pub tls: Option<Tls>,
    pub sasl: Option<Sasl>,
    pub max_connections: usize,
}

impl Listener {
    pub(crate) fn plain(bind: SocketAddr, advertised: Advertised) -> Listener {
        let (name, max_connections) = (PLAINTEXT.into(), usize::MAX);
        Listener { name, bind, bind_host: None, advertised, tls: None, sasl: None, max_connections }
    }

    /// Kafka's name for its protection.
    pub fn protocol(&self) -> &'static str {
        PROTOCOLS[usize::from(self.tls.is_some()) + 2 * usize::from(self.sasl.is_some())]
    }

    /// Whether only clients with credentials get in.
    pub fn knows_its_clients(&self) -> bool {
        self.sasl.is_some() || self.tls.as_ref().is_some_and(|tls| matches!(tls.client_auth, ClientAuth::Required(_)))
    }
}

/// `NAME://HOST:PORT`.
struct Entry<'a> {
    name: String,
    /// May be empty; IPv6 without brackets.
    host: &'a str,
    port: u16,
}

pub(super) fn parse(settings: &SecuritySettings, values: &Values) -> Result<Vec<Listener>, Refusal> {
    let bound = entries("listeners", settings.listeners.as_deref().unwrap_or(KAFKAS_DEFAULT))?;
    let advertised = entries("advertised.listeners", &settings.advertised_listeners)?;
    if !(1..=LISTENERS_MAX).contains(&bound.len()) {
        return Err(("listeners".into(), format!("give 1 to {LISTENERS_MAX} listeners")));
    }
    if let Some(stray) = advertised.iter().find(|told| bound.iter().all(|it| it.name != told.name)) {
        return Err(("advertised.listeners".into(), format!("{} is not in `listeners`", stray.name)));
    }
    let listener = |entry: &Entry<'_>| {
        let protocol = protocol_of(&entry.name, &settings.listener_security_protocol_map)?;
        let scope = Scope::of_listener(&entry.name, values);
        let has_sasl = protocol.starts_with("SASL");
        let advertised = advertised_of(entry, advertised.iter().find(|told| told.name == entry.name))?;
        let (ip, bind_host) = bind_of(entry.host, &advertised).map_err(|why| ("listeners".to_owned(), why))?;
        Ok(Listener {
            name: entry.name.clone(),
            bind: SocketAddr::new(ip, entry.port),
            bind_host,
            advertised,
            tls: protocol.ends_with("SSL").then(|| scope.tls(has_sasl)).transpose()?,
            sasl: has_sasl.then(|| scope.sasl()).transpose()?,
            max_connections: scope.max_connections(),
        })
    };
    bound.iter().map(listener).collect()
}

fn entries<'a>(setting: &str, text: &'a str) -> Result<Vec<Entry<'a>>, Refusal> {
    let parse = |word: &'a str| {
        let (name, address) = word.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        let is_name =
            (1..=64).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it));
        is_name.then_some(Entry {
            name: name.to_uppercase(),
            host: host.trim_matches(['[', ']']),
            port: port.parse().ok()?,
        })
    };
    let mut all: Vec<Entry<'_>> = Vec::new();
    for word in words(text) {
        let entry = parse(word).ok_or_else(|| (setting.to_owned(), format!("{word} is not NAME://HOST:PORT")))?;
        if all.iter().any(|other| scope::normal(&other.name) == scope::normal(&entry.name)) {
            return Err((setting.into(), format!("two listeners are named {}", entry.name)));
        }
        all.push(entry);
    }
    Ok(all)
}

fn protocol_of(name: &str, map: &str) -> Result<&'static str, Refusal> {
    let known = |text: &str| PROTOCOLS.into_iter().find(|protocol| protocol.eq_ignore_ascii_case(text.trim()));
    let (mut found, all) = (known(name), PROTOCOLS.join(", "));
    for word in words(map) {
        let pair = word.split_once(':').and_then(|(name, protocol)| Some((name.trim(), known(protocol)?)));
        let wrong =
            || ("listener.security.protocol.map".to_owned(), format!("{word} is not NAME:PROTOCOL, with one of {all}"));
        let (mapped, protocol) = pair.ok_or_else(wrong)?;
        found = if mapped.eq_ignore_ascii_case(name) { Some(protocol) } else { found };
    }
    found.ok_or_else(|| ("listeners".into(), format!("give {name} one of {all} in listener.security.protocol.map")))
}

fn advertised_of(bound: &Entry<'_>, told: Option<&Entry<'_>>) -> Result<Advertised, Refusal> {
    let is_everywhere = |host: &str| host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    let own = if is_everywhere(bound.host) { "localhost" } else { bound.host };
    let (setting, host) =
        told.filter(|it| !it.host.is_empty()).map_or(("listeners", own), |it| ("advertised.listeners", it.host));
    let advertised: Advertised = host.parse().map_err(|why| (setting.to_owned(), format!("{}: {why}", bound.name)))?;
    Ok(Advertised { port: told.map(|it| it.port).filter(|port| ![0, bound.port].contains(port)), ..advertised })
}

fn bind_of(host: &str, advertised: &Advertised) -> Result<(IpAddr, Option<String>), String> {
    match host.parse() {
        Ok(ip) => Ok((ip, None)),
        Err(_) if host.is_empty() && advertised.host.contains(':') => {
            Ok((std::net::Ipv6Addr::UNSPECIFIED.into(), None))
        }
        Err(_) if host.is_empty() => Ok((Ipv4Addr::UNSPECIFIED.into(), None)),
        Err(_) if host.eq_ignore_ascii_case("localhost") => Ok((Ipv4Addr::LOCALHOST.into(), None)),
        Err(_) => check_name(host).map(|()| (Ipv4Addr::UNSPECIFIED.into(), Some(host.to_owned()))),
    }
}
