//! What is known about the client of a connection, for its requests and for log lines.

use std::cell::{Cell, OnceCell};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// Longest client id in a log line, in characters; longer ones are cut.
const ID_CHARS_MAX: usize = 100;

/// Displayed as the client's address and, after its first request, its client id.
pub(crate) struct Session {
    address: SocketAddr,
    id: OnceCell<Box<str>>,
    produces_remotely: Cell<bool>,
}

impl Session {
    pub(crate) fn new(address: SocketAddr) -> Session {
        Session { address, id: OnceCell::new(), produces_remotely: Cell::new(false) }
    }

    pub(crate) fn ip(&self) -> IpAddr {
        self.address.ip()
    }

    /// Whether the client has produced to a partition of another shard than its connection's.
    pub(crate) fn produces_remotely(&self) -> bool {
        self.produces_remotely.get()
    }

    pub(super) fn on_remote_produce(&self) {
        self.produces_remotely.set(true);
    }

    /// Takes the client id from the first request. `request` excludes the length prefix. Every supported header starts
    /// with the API key, version and correlation id (8 bytes), followed by the length of the client id (-1 for none)
    /// and its text.
    pub(crate) fn on_request(&self, request: &[u8]) {
        self.id.get_or_init(|| client_id(request).unwrap_or_default());
    }
}

fn client_id(request: &[u8]) -> Option<Box<str>> {
    let (length, text) = request.get(8..)?.split_first_chunk::<2>()?;
    let text = text.get(..usize::try_from(i16::from_be_bytes(*length)).ok()?)?;
    Some(String::from_utf8_lossy(text).chars().take(ID_CHARS_MAX).collect())
}

impl fmt::Display for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.address)?;
        match self.id.get() {
            // Clients choose their id. It is quoted and escaped, so that it cannot imitate another log line or another
            // client.
            Some(id) if !id.is_empty() => write!(f, " (client id {id:?})"),
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(requests: &[&[u8]]) -> String {
        let session = Session::new(SocketAddr::from(([10, 0, 0, 7], 4711)));
        requests.iter().for_each(|request| session.on_request(request));
        session.to_string()
    }

    #[test]
    fn a_client_is_named_by_its_address_and_its_id() {
        assert_eq!(shown(&[]), "10.0.0.7:4711");
        let request = b"\x00\x03\x00\x09\x00\x00\x00\x01\x00\x04app1\x00rest";
        assert_eq!(shown(&[request]), "10.0.0.7:4711 (client id \"app1\")");
    }

    #[test]
    fn a_client_id_is_escaped_and_truncated() {
        let request = |id: &str| [&[0; 8], &(id.len() as u16).to_be_bytes()[..], id.as_bytes()].concat();
        let forged = shown(&[&request("a\"\nERROR b")]);
        assert_eq!(forged, r#"10.0.0.7:4711 (client id "a\"\nERROR b")"#);
        assert!(shown(&[&request(&"x".repeat(30_000))]).len() < 150);
    }

    #[test]
    fn a_client_without_a_readable_id_is_named_by_its_address() {
        let requests: [&[u8]; 4] =
            [b"", b"\x00\x03\x00\x09", &[0xff; 10], b"\x00\x03\x00\x09\x00\x00\x00\x01\x00\x04ap"];
        requests.iter().for_each(|request| assert_eq!(shown(&[request]), "10.0.0.7:4711", "{request:?}"));
    }
}
