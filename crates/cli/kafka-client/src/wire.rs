//! A blocking connection to a Kafka broker.
//!
//! Tests choose each request's version, and may send any bytes. Tools that run against any broker use [`Wire::greet`]
//! and [`Wire::call`], which agree on a version.
//! Invariants: every wait is bounded; a frame's length is checked before memory is allocated for it.
//! Not here: the behaviour of a real client. Nothing is retried, and no error is hidden.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

use crate::error::explain_length;
use crate::session::PreparedLogin;
use crate::stream::host_of;
use crate::{Error, Settings, Stream, check};

const FRAME_BYTES_MAX: usize = 128 << 20;
/// How long a client that has other addresses to try waits for a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The versions that a broker offers, by API key: (lowest, highest).
pub type Versions = BTreeMap<i16, (i16, i16)>;

pub struct Wire {
    stream: Stream,
    client_id: &'static str,
    /// Empty unless the connection was made by [`Wire::greet`].
    versions: Versions,
    /// Of the last request.
    correlation_id: i32,
    version: i16,
}

impl Wire {
    /// Connects to `host:port`, and sends nothing.
    pub fn open(address: &str, client_id: &'static str) -> Result<Self> {
        let socket = connect(address, TIMEOUT).with_context(|| format!("cannot connect to {address}"))?;
        set_limits(&socket, TIMEOUT)?;
        Ok(Self::over(Stream::plain(socket), client_id))
    }

    /// Connects to `host:port`, with TLS and a login if `settings` have them. A refusal is a [`Error`].
    pub fn open_with(address: &str, client_id: &'static str, settings: &Settings) -> Result<Self> {
        let stream = secure(address, TIMEOUT, client_id, settings);
        Ok(Self::over(stream.with_context(|| format!("cannot connect to {address}"))?, client_id))
    }

    /// Connects to the first of `host:port,...` that answers, and asks for its API versions.
    pub fn greet(addresses: &str, client_id: &'static str) -> Result<Self> {
        Self::greet_with(addresses, client_id, &Settings::default())
    }

    /// As [`Wire::greet`], with TLS and a login if `settings` have them.
    pub fn greet_with(addresses: &str, client_id: &'static str, settings: &Settings) -> Result<Self> {
        let greet = |address| Self::greet_over(secure(address, CONNECT_TIMEOUT, client_id, settings)?, client_id);
        let mut last = anyhow!("no bootstrap servers");
        for address in addresses.split(',').map(str::trim).filter(|address| !address.is_empty()) {
            match greet(address) {
                Ok(wire) => return Ok(wire),
                Err(error) => last = error.context(format!("cannot use {address}")),
            }
        }
        Err(last)
    }

    /// Greets one broker. The connection and each answer may take `limit`.
    pub fn greet_within(address: &str, limit: Duration, client_id: &'static str, settings: &Settings) -> Result<Self> {
        Self::greet_over(open(address, limit, limit, client_id, settings)?, client_id)
    }

    fn greet_over(stream: Stream, client_id: &'static str) -> Result<Self> {
        let mut wire = Self::over(stream, client_id);
        let response = wire.ask(&ApiVersionsRequest::default(), 0)?;
        check("cannot ask for the broker's APIs", response.error_code, None)?;
        wire.versions.extend(response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version))));
        Ok(wire)
    }

    fn over(stream: Stream, client_id: &'static str) -> Self {
        Self { stream, client_id, versions: Versions::new(), correlation_id: 0, version: 0 }
    }

    /// For the state of TLS and of the login, and to log in again.
    pub fn stream(&mut self) -> &mut Stream {
        &mut self.stream
    }

    /// See [`Stream::explain_close`].
    pub fn explain_close(self) -> Option<Error> {
        self.stream.explain_close(self.client_id)
    }

    pub fn set_limit(&self, limit: Duration) {
        self.stream.socket().set_read_timeout(Some(limit)).expect("the limit is not zero");
    }

    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Sends bytes unchanged.
    pub fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)?;
        self.stream.flush()
    }

    /// Reads the next response, without its length prefix.
    pub fn receive_raw(&mut self) -> io::Result<Bytes> {
        read_frame(&mut self.stream)
    }

    /// Sends a request, and returns its correlation id.
    pub fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<i32> {
        (self.correlation_id, self.version) = (self.correlation_id.wrapping_add(1), version);
        self.send_raw(&encode(request, version, self.correlation_id, self.client_id)?)?;
        Ok(self.correlation_id)
    }

    pub fn ask<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        self.send(request, version)?;
        self.receive_last::<R>()
    }

    /// Sends a request in the highest version up to `version_max` that both sides know. It first renews a session
    /// that is about to expire, so no other request may be outstanding then.
    pub fn send_agreed<R: Request>(&mut self, request: &R, version_max: i16) -> Result<()> {
        if self.stream.is_expiring() {
            self.stream.renew()?;
        }
        let version = agreed_version(&self.versions, R::KEY, R::VERSIONS.min, R::VERSIONS.max.min(version_max))?;
        self.send(request, version).map(drop)
    }

    /// Sends a request as [`Wire::send_agreed`] does, and waits for the response.
    pub fn call<R: Request>(&mut self, request: &R, version_max: i16) -> Result<R::Response> {
        self.send_agreed(request, version_max)?;
        self.receive_last::<R>()
    }

    /// Waits for the response to the last request, which must be an `R` and the only one that is outstanding.
    pub fn receive_last<R: Request>(&mut self) -> Result<R::Response> {
        decode::<R>(&mut self.receive_raw().context("no answer")?, self.version, self.correlation_id)
    }
}

impl AsFd for Wire {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.socket().as_fd()
    }
}

impl AsRawFd for Wire {
    fn as_raw_fd(&self) -> RawFd {
        self.stream.socket().as_raw_fd()
    }
}

/// Connects to an address. Small writes are sent at once (TCP_NODELAY).
pub fn connect(address: &str, limit: Duration) -> Result<TcpStream> {
    let mut last = None;
    for resolved in address.to_socket_addrs().with_context(|| format!("cannot resolve {address}"))? {
        match TcpStream::connect_timeout(&resolved, limit) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Err(error) => last = Some(error),
        }
    }
    Err(last.map_or_else(|| anyhow!("{address} has no address"), Into::into))
}

/// Connects within `limit`, then does the TLS handshake and logs in if `settings` ask for that.
pub fn secure(address: &str, limit: Duration, client_id: &'static str, settings: &Settings) -> Result<Stream> {
    open(address, limit, TIMEOUT, client_id, settings)
}

/// Connects within `connect_timeout`, then does the TLS handshake and logs in if `settings` ask for that. Each read and
/// write on the connection may wait for `io_timeout`.
pub fn open(
    address: &str,
    connect_timeout: Duration,
    io_timeout: Duration,
    client_id: &'static str,
    settings: &Settings,
) -> Result<Stream> {
    let login = settings.credentials().map(|credentials| PreparedLogin::new(credentials, host_of(address)));
    let socket = connect(address, connect_timeout)?;
    set_limits(&socket, io_timeout)?;
    let mut stream = Stream::open(socket, address, settings)?;
    if let Some(login) = login {
        stream.log_in(login, client_id)?;
    }
    Ok(stream)
}

/// Sets how long a read and a write may wait.
pub fn set_limits(socket: &TcpStream, limit: Duration) -> io::Result<()> {
    socket.set_read_timeout(Some(limit))?;
    socket.set_write_timeout(Some(limit))
}

/// Reads a frame, and returns it without its length prefix.
pub(crate) fn read_frame(stream: &mut Stream) -> io::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; frame_length(length)?];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}

/// The highest version of an API within `min..=max` that the broker offers.
pub fn agreed_version(versions: &Versions, api_key: i16, min: i16, max: i16) -> Result<i16> {
    let name = ApiKey::try_from(api_key).map_or_else(|_| format!("API {api_key}"), |api| format!("{api:?}"));
    let Some((broker_min, broker_max)) = versions.get(&api_key) else { bail!("the broker does not offer {name}") };
    let version = max.min(*broker_max);
    ensure!(
        version >= min.max(*broker_min),
        "{name}: the broker offers {broker_min} to {broker_max}, we {min} to {max}"
    );
    Ok(version)
}

/// Encodes a request frame, including its length.
pub fn encode<R: Request>(request: &R, version: i16, correlation_id: i32, client_id: &'static str) -> Result<BytesMut> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_static_str(client_id)));
    let (header_version, version) = (R::header_version(version), codec_version::<R>(version));
    let length = header.compute_size(header_version)? + request.compute_size(version)?;
    let mut frame = BytesMut::with_capacity(4 + length);
    frame.put_i32(i32::try_from(length)?);
    header.encode(&mut frame, header_version)?;
    request.encode(&mut frame, version)?;
    Ok(frame)
}

/// Decodes a response whose length prefix has been removed. Bytes after its end stay in `frame`.
pub fn decode<R: Request>(frame: &mut Bytes, version: i16, correlation_id: i32) -> Result<R::Response> {
    let found = ResponseHeader::decode(frame, R::Response::header_version(version))?.correlation_id;
    ensure!(found == correlation_id, "the response to request {found} came instead of that to {correlation_id}");
    R::Response::decode(frame, codec_version::<R>(version))
}

/// The codec lacks the newest versions of some requests, which have the same fields as the version before.
fn codec_version<R: Request>(version: i16) -> i16 {
    version.min(R::VERSIONS.max)
}

/// Decodes a frame's four-byte length prefix. Fails if the length is out of range.
pub fn frame_length(prefix: [u8; 4]) -> io::Result<usize> {
    if let Some(refusal) = explain_length(prefix) {
        return Err(refusal.into());
    }
    let length = i32::from_be_bytes(prefix);
    let wrong =
        || io::Error::new(ErrorKind::InvalidData, format!("this is not a Kafka listener (a frame of {length} bytes)"));
    usize::try_from(length).ok().filter(|length| (4..=FRAME_BYTES_MAX).contains(length)).ok_or_else(wrong)
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// `host:port`, with an IPv6 address in brackets.
pub fn address(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// For tests and measurements. A user gets the sentence of [`check`].
pub fn error_name(code: i16) -> String {
    match kafka_protocol::ResponseError::try_from_code(code) {
        None => "None".to_owned(),
        Some(error) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_agreed_or_refused_with_both_ranges() {
        let versions = Versions::from([(0, (3, 10)), (1, (20, 30))]);
        assert_eq!(agreed_version(&versions, 0, 3, 11).unwrap(), 10);
        assert_eq!(agreed_version(&versions, 0, 3, 7).unwrap(), 7);
        assert!(agreed_version(&versions, 1, 4, 18).unwrap_err().to_string().contains("20 to 30"));
        assert!(agreed_version(&versions, 2, 0, 1).is_err());
    }

    #[test]
    fn a_frame_length_that_cannot_be_is_refused() {
        assert_eq!(frame_length(8_i32.to_be_bytes()).unwrap(), 8);
        for wrong in [-1, 0, 3, i32::MAX] {
            assert!(frame_length(wrong.to_be_bytes()).is_err());
        }
    }

    #[test]
    fn errors_have_kafkas_names() {
        assert_eq!(error_name(19), "NotEnoughReplicas");
        assert!(error_name(12345).contains("12345"));
    }
}
