//! A blocking Kafka client for the operator's subcommands.
//!
//! *Invariants*: every wait has a time limit; a frame's length is checked before it is read. A request is sent once:
//! the caller knows whether it may be repeated. After a failure the next call connects again.
//! *Not here*: finding the controller. Every broker passes requests on to it.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, IncrementalAlterConfigsRequest, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use metadata::request::SubmitError;

use super::operator::{Failure, pause};

/// How long a broker may take to accept a connection, and again to name its APIs. A frozen broker costs no more.
const GREETING_TIME_MAX: Duration = Duration::from_secs(3);
const FRAME_BYTES_MAX: u32 = 128 << 20;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const BROKER_RESOURCE: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) const NO_CONTROLLER: &str = "no controller: the broker that answers reaches no majority of the voters. Start \
                                        them; if they are lost for good, see \"A lost majority\" in docs/members.md";

pub(super) struct Client {
    addresses: Vec<String>,
    timeout: Duration,
    connection: Option<Connection>,
}

struct Connection {
    stream: TcpStream,
    /// The lowest and highest version of each API, by key.
    versions: BTreeMap<i16, (i16, i16)>,
    correlation_id: i32,
}

impl Client {
    /// Connects at the first call. `timeout` applies to each response.
    pub(super) fn new(addresses: Vec<String>, timeout: Duration) -> Client {
        Client { addresses, timeout, connection: None }
    }

    /// A client for one broker, with the same timeout.
    pub(super) fn to(&self, address: &str) -> Client {
        Client::new(vec![address.to_owned()], self.timeout)
    }

    /// Sends a request in the highest version that both sides know, and waits for the response.
    pub(super) fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let mut connection = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        let address = &self.addresses[0];
        let api = ApiKey::try_from(R::KEY).map_or_else(|_| format!("API {}", R::KEY), |key| format!("{key:?}"));
        let offered = connection.versions.get(&R::KEY);
        let shared = offered.filter(|(min, max)| *min <= R::VERSIONS.max && R::VERSIONS.min <= *max);
        let Some(&(_, max)) = shared else {
            return Err(Failure::Final(format!("the broker at {address} does not support {api}: upgrade it first")));
        };
        match connection.exchange(request, max.min(R::VERSIONS.max), self.timeout) {
            Ok(response) => {
                self.connection = Some(connection);
                Ok(response)
            }
            Err(error) => Err(Failure::Transient(format!("{api} to {address}: {error}"))),
        }
    }

    /// Repeats `attempt` while it fails for a passing reason, until the timeout is over.
    #[expect(clippy::disallowed_methods, reason = "the simulator runs no subcommands")]
    pub(super) fn persist<T>(&mut self, attempt: impl Fn(&mut Client) -> Result<T, Failure>) -> Result<T, Failure> {
        let mut failing_since = None;
        loop {
            match attempt(self) {
                Err(Failure::Transient(_))
                    if failing_since.get_or_insert_with(Instant::now).elapsed() < self.timeout =>
                {
                    // The broker may be the one that is cut off from the others.
                    self.connection = None;
                    self.addresses.rotate_left(1);
                    pause(RETRY_PAUSE);
                }
                outcome => return outcome,
            }
        }
    }

    /// Adds addresses to fall back on, unless they are known.
    pub(super) fn also(&mut self, addresses: impl IntoIterator<Item = String>) {
        let new: Vec<String> = addresses.into_iter().filter(|address| !self.addresses.contains(address)).collect();
        self.addresses.extend(new);
    }

    /// Sets or removes a dynamic config of one broker, or of all.
    pub(super) fn set_broker_config(
        &mut self,
        broker: Option<i32>,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), Failure> {
        let config = AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.map(text));
        let resource = AlterConfigsResource::default()
            .with_resource_type(BROKER_RESOURCE)
            .with_resource_name(text(&broker.map(|id| id.to_string()).unwrap_or_default()))
            .with_configs(vec![config]);
        let response = self.call(&IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))?;
        response.responses.iter().try_for_each(|it| check("refused", it.error_code, it.error_message.as_ref()))
    }

    /// Leaves the address that has answered at the front.
    fn connect(&mut self) -> Result<Connection, Failure> {
        let mut errors = Vec::new();
        for _ in 0..self.addresses.len() {
            match Connection::open(&self.addresses[0], self.timeout.min(GREETING_TIME_MAX)) {
                Ok(connection) => return Ok(connection),
                Err(error) => errors.push(format!("{}: {error}", self.addresses[0])),
            }
            self.addresses.rotate_left(1);
        }
        Err(Failure::Transient(format!("no broker answers at {}", errors.join("; "))))
    }
}

impl Connection {
    fn open(address: &str, timeout: Duration) -> Result<Connection, Box<dyn Error>> {
        let mut stream = Err(io::Error::other("the name has no address"));
        for resolved in address.to_socket_addrs()? {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&resolved, timeout));
        }
        let mut connection = Connection { stream: stream?, versions: BTreeMap::new(), correlation_id: 0 };
        let apis = connection.exchange(&ApiVersionsRequest::default(), 0, timeout)?.api_keys;
        connection.versions.extend(apis.iter().map(|api| (api.api_key, (api.min_version, api.max_version))));
        Ok(connection)
    }

    fn exchange<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<R::Response, Box<dyn Error>> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(StrBytes::from_static_str("chronik-server")));
        let mut frame = Vec::new();
        frame.put_u32(0);
        header.encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        let length = u32::try_from(frame.len() - 4)?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        let mut frame = self.transfer(&frame, timeout).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => format!("no response within {} s", timeout.as_secs()),
            ErrorKind::UnexpectedEof => "the connection was closed".to_owned(),
            _ => error.to_string(),
        })?;
        if ResponseHeader::decode(&mut frame, R::Response::header_version(version))?.correlation_id
            != self.correlation_id
        {
            return Err("the response belongs to another request".into());
        }
        Ok(R::Response::decode(&mut frame, version)?)
    }

    /// Writes a frame, and reads the next one without its length.
    fn transfer(&mut self, frame: &[u8], timeout: Duration) -> io::Result<Bytes> {
        self.stream.set_write_timeout(Some(timeout))?;
        self.stream.set_read_timeout(Some(timeout))?;
        self.stream.write_all(frame)?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length);
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other("this is not a Kafka listener"));
        }
        let mut response = vec![0; length as usize];
        self.stream.read_exact(&mut response)?;
        Ok(response.into())
    }
}

/// Turns an error code of a response into a failure. `what` names what was asked for.
pub(super) fn check(what: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Failure> {
    let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
    let text = match message.filter(|message| !message.is_empty()) {
        // Every broker passes requests on, so this is no reason to ask another one.
        Some(message) if message.as_str() == SubmitError::NotController { controller: None }.to_string() => {
            format!("{what}: {NO_CONTROLLER}")
        }
        Some(message) => format!("{what}: {}", message.as_str()),
        None => format!("{what}: {error}"),
    };
    Err(if error.is_retriable() { Failure::Transient(text) } else { Failure::Final(text) })
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
