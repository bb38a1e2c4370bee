//! Fetches `/metrics` from the admin listener of a broker on this machine.
//!
//! *Invariants*: the password is sent only over TLS, to a listener whose certificate the command's settings trust. The
//! reason is that the local broker may belong to another cluster than the one that the password is for.

use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kafka_client::{Credentials, Settings, Stream};
use operator::Common;

use super::SectionText;
use super::capture::SECTION_BYTES_MAX;

const SOCKET_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a broker's metrics. `printed_config` is its output of `--print-config`, which names its admin port.
pub(super) fn fetch(printed_config: &str, common: &Common) -> SectionText {
    let address =
        admin_address(printed_config).ok_or("the settings name no fixed admin port: save /metrics yourself")?;
    let mut outcome = get_metrics(address, "", &Settings::default());
    if outcome.as_ref().is_err_and(|why| why.to_string().contains("https://")) {
        // The listener needs TLS. Its certificate is for one of the host names that clients use, so each is tried.
        let advertised = setting_value(printed_config, "advertised-addr").map(|host| format!("{host}:0"));
        for name in advertised.into_iter().chain(common.addresses()).chain(["localhost:0".to_owned()]) {
            outcome = get_metrics(address, &name, &common.settings());
            if !outcome.as_ref().is_err_and(|why| why.is::<kafka_client::Error>()) {
                break;
            }
        }
    }
    outcome.map_err(|why| format!("{address}: {why}"))
}

/// Returns the address that the broker's admin listener is bound to. A result of `0.0.0.0` is usable as it is, because
/// on Linux a connection to that address goes to loopback.
fn admin_address(printed_config: &str) -> Option<SocketAddr> {
    let host: IpAddr = setting_value(printed_config, "admin-bind-addr")?.parse().ok()?;
    let port = setting_value(printed_config, "admin-port")?.parse().ok().filter(|port| *port != 0)?;
    Some(SocketAddr::new(host, port))
}

/// Returns a setting's value from the output of `--print-config`. That output comments out the settings that have their
/// default value, so commented lines are read too.
fn setting_value<'a>(printed_config: &'a str, name: &str) -> Option<&'a str> {
    let rest = printed_config
        .lines()
        .find_map(|line| line.trim_start_matches("# ").strip_prefix(name)?.strip_prefix(" = "))?;
    Some(rest.split(' ').next()?.trim_matches('"'))
}

fn get_metrics(address: SocketAddr, tls_server_address: &str, settings: &Settings) -> Result<String, Box<dyn Error>> {
    let socket = TcpStream::connect_timeout(&address, SOCKET_TIMEOUT)?;
    kafka_client::wire::set_limits(&socket, SOCKET_TIMEOUT)?;
    let mut stream = Stream::open(socket, tls_server_address, settings)?;
    let login = match settings.credentials().filter(|_| stream.is_encrypted()) {
        Some(Credentials::Plain { user, password } | Credentials::Scram { user, password, .. }) => {
            format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{}", password.expose())))
        }
        Some(Credentials::Bearer(_) | Credentials::Kerberos(_)) | None => String::new(),
    };
    // In HTTP/1.0 the body has no chunks, and ends with the connection.
    stream.write_all(format!("GET /metrics HTTP/1.0\r\n{login}\r\n").as_bytes())?;
    stream.flush()?;
    let mut bytes = Vec::new();
    let length = stream.take(SECTION_BYTES_MAX).read_to_end(&mut bytes).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => format!("no answer within {} s", SOCKET_TIMEOUT.as_secs()),
        _ => error.to_string(),
    })?;
    let response = String::from_utf8_lossy(&bytes);
    let (head, body) = response.split_once("\r\n\r\n").ok_or("the answer is not HTTP")?;
    let refusal = body.lines().next().unwrap_or_default();
    match head.split(' ').nth(1) {
        Some("200") if length as u64 == SECTION_BYTES_MAX => Ok(format!("{body}\n(the rest is left out)")),
        Some("200") => Ok(body.to_owned()),
        Some("400" | "401") => {
            Err(format!("{refusal}; give --command-config, whose login is sent only over HTTPS").into())
        }
        _ => Err(refusal.into()),
    }
}
