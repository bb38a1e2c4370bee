//! Fetches `/metrics` from the admin listener of a broker on this machine.
//!
//! *Invariants*: the password is sent only over TLS, to a listener whose certificate the command's settings trust. The
//! process may belong to another cluster than the login does.

use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kafka_client::{Credentials, Settings, Stream};
use operator::Common;

use super::Content;
use super::capture::PART_BYTES_MAX;

const SILENCE_MAX: Duration = Duration::from_secs(10);

/// `printed` is the output of `--print-config`.
pub(super) fn fetch(printed: &str, common: &Common) -> Content {
    let address = admin_address(printed).ok_or("the settings name no fixed admin port: save /metrics yourself")?;
    let mut outcome = get(address, "", &Settings::default());
    if outcome.as_ref().is_err_and(|why| why.to_string().contains("https://")) {
        // The certificate is for one of the names that clients use.
        let advertised = value(printed, "advertised-addr").map(|host| format!("{host}:0"));
        for name in advertised.into_iter().chain(common.addresses()).chain(["localhost:0".to_owned()]) {
            outcome = get(address, &name, &common.settings());
            if !outcome.as_ref().is_err_and(|why| why.is::<kafka_client::Error>()) {
                break;
            }
        }
    }
    outcome.map_err(|why| format!("{address}: {why}"))
}

/// Linux takes a connection to the address of all interfaces as one to loopback.
fn admin_address(printed: &str) -> Option<SocketAddr> {
    let host: IpAddr = value(printed, "admin-bind-addr")?.parse().ok()?;
    let port = value(printed, "admin-port")?.parse().ok().filter(|port| *port != 0)?;
    Some(SocketAddr::new(host, port))
}

/// A default is printed as a comment.
fn value<'a>(printed: &'a str, name: &str) -> Option<&'a str> {
    let rest =
        printed.lines().find_map(|line| line.trim_start_matches("# ").strip_prefix(name)?.strip_prefix(" = "))?;
    Some(rest.split(' ').next()?.trim_matches('"'))
}

fn get(address: SocketAddr, certified: &str, settings: &Settings) -> Result<String, Box<dyn Error>> {
    let socket = TcpStream::connect_timeout(&address, SILENCE_MAX)?;
    kafka_client::wire::set_limits(&socket, SILENCE_MAX)?;
    let mut stream = Stream::open(socket, certified, settings)?;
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
    let length = stream.take(PART_BYTES_MAX).read_to_end(&mut bytes).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => format!("no answer within {} s", SILENCE_MAX.as_secs()),
        _ => error.to_string(),
    })?;
    let response = String::from_utf8_lossy(&bytes);
    let (head, body) = response.split_once("\r\n\r\n").ok_or("the answer is not HTTP")?;
    let refusal = body.lines().next().unwrap_or_default();
    match head.split(' ').nth(1) {
        Some("200") if length as u64 == PART_BYTES_MAX => Ok(format!("{body}\n(the rest is left out)")),
        Some("200") => Ok(body.to_owned()),
        Some("400" | "401") => {
            Err(format!("{refusal}; give --command-config, whose login is sent only over HTTPS").into())
        }
        _ => Err(refusal.into()),
    }
}
