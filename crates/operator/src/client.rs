//! A blocking Kafka client for the operator's subcommands.
//!
//! *Invariants*: every wait has a time limit; a frame's length is checked before it is read. A request is sent once:
//! the caller knows whether it may be repeated. After a failure the next call connects again, and so does a call
//! whose session is about to expire. A refused certificate, login or ACL is a final failure.
//! *Not here*: finding the controller. Every broker passes requests on to it.

use std::collections::BTreeMap;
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
use login::{Settings, Stream};
use metadata::request::SubmitError;

use crate::Failure;

/// How long a broker may take to accept a connection, and again for each answer until it has named its APIs. A frozen
/// broker costs no more.
const GREETING_TIME_MAX: Duration = Duration::from_secs(3);
const CLIENT_ID: &str = "chronik-server";
const FRAME_BYTES_MAX: u32 = 128 << 20;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const BROKER_RESOURCE: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

pub const NO_CONTROLLER: &str = "no controller: the broker that answers reaches no majority of the voters. Start \
                                        them; if they are lost for good, see \"A lost majority\" in docs/members.md";

pub struct Client {
    addresses: Vec<String>,
    timeout: Duration,
    settings: Settings,
    connection: Option<Connection>,
}

struct Connection {
    stream: Stream,
    /// The lowest and highest version of each API, by key.
    versions: BTreeMap<i16, (i16, i16)>,
    correlation_id: i32,
}

impl Client {
    /// Connects at the first call. `timeout` applies to each response.
    pub fn new(addresses: Vec<String>, timeout: Duration, settings: Settings) -> Client {
        Client { addresses, timeout, settings, connection: None }
    }

    /// A client for one broker, with the same timeout and login.
    pub fn to(&self, address: &str) -> Client {
        Client::new(vec![address.to_owned()], self.timeout, self.settings.clone())
    }

    /// Sends a request in the highest version that both sides know, and waits for the response.
    pub fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let mut connection =
            self.connection.take().filter(|it| !it.stream.is_expiring()).map_or_else(|| self.connect(), Ok)?;
        let address = &self.addresses[0];
        let api = ApiKey::try_from(R::KEY).map_or_else(|_| format!("API {}", R::KEY), |key| format!("{key:?}"));
        let offered = connection.versions.get(&R::KEY);
        let shared = offered.filter(|(min, max)| *min <= R::VERSIONS.max && R::VERSIONS.min <= *max);
        let Some(&(_, max)) = shared else {
            return Err(Failure::Final(format!("the broker at {address} does not support {api}: upgrade it first")));
        };
        match connection.exchange(request, max.min(R::VERSIONS.max), self.timeout).map_err(login::Error::from) {
            Ok(response) => {
                self.connection = Some(connection);
                Ok(response)
            }
            Err(error) => Err(match self.find_missing_login(&error).unwrap_or(error) {
                refusal if refusal.is_final() => Failure::Final(format!("{address}: {refusal}")),
                error => Failure::Transient(format!("{api} to {address}: {}", describe(&error, self.timeout))),
            }),
        }
    }

    /// Asks whether the broker has closed the connection because this client has not logged in.
    fn find_missing_login(&self, error: &login::Error) -> Option<login::Error> {
        let login::Error::Io(error) = error else { return None };
        let is_closed = matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
        if !is_closed || self.settings.credentials().is_some() {
            return None;
        }
        let connection = Connection::open(&self.addresses[0], self.timeout.min(GREETING_TIME_MAX), &self.settings);
        connection.ok()?.stream.explain_close(CLIENT_ID)
    }

    /// Repeats `attempt` while it fails for a passing reason, until the timeout is over.
    pub fn persist<T>(&mut self, attempt: impl Fn(&mut Client) -> Result<T, Failure>) -> Result<T, Failure> {
        let mut failing_since = None;
        loop {
            match attempt(self) {
                Err(Failure::Transient(_))
                    if failing_since.get_or_insert_with(Instant::now).elapsed() < self.timeout =>
                {
                    // The broker may be the one that is cut off from the others.
                    self.connection = None;
                    self.addresses.rotate_left(1);
                    std::thread::sleep(RETRY_PAUSE);
                }
                outcome => return outcome,
            }
        }
    }

    /// Adds addresses to fall back on, unless they are known.
    pub fn also(&mut self, addresses: impl IntoIterator<Item = String>) {
        let new: Vec<String> = addresses.into_iter().filter(|address| !self.addresses.contains(address)).collect();
        self.addresses.extend(new);
    }

    /// Sets or removes a dynamic config of one broker, or of all.
    pub fn set_broker_config(&mut self, broker: Option<i32>, name: &str, value: Option<&str>) -> Result<(), Failure> {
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
        let (mut errors, mut refusal, timeout) = (Vec::new(), None, self.timeout.min(GREETING_TIME_MAX));
        for _ in 0..self.addresses.len() {
            let address = &self.addresses[0];
            match Connection::open(address, timeout, &self.settings) {
                Ok(connection) => return Ok(connection),
                Err(error) if error.is_final() => refusal = Some(Failure::Final(format!("{address}: {error}"))),
                Err(error) => errors.push(format!("{address}: {}", describe(&error, timeout))),
            }
            self.addresses.rotate_left(1);
        }
        Err(refusal.unwrap_or_else(|| Failure::Transient(format!("no broker answers at {}", errors.join("; ")))))
    }
}

impl Connection {
    fn open(address: &str, timeout: Duration, settings: &Settings) -> Result<Connection, login::Error> {
        let mut socket = Err(io::Error::other("the name has no address"));
        for resolved in address.to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&resolved, timeout));
        }
        let socket = socket?;
        // The last message of the TLS handshake and the first request are two small writes.
        socket.set_nodelay(true)?;
        limit(&socket, timeout)?;
        let stream = Stream::open(socket, address, CLIENT_ID, settings)?;
        let mut connection = Connection { stream, versions: BTreeMap::new(), correlation_id: 0 };
        let apis = connection.exchange(&ApiVersionsRequest::default(), 0, timeout)?.api_keys;
        connection.versions.extend(apis.iter().map(|api| (api.api_key, (api.min_version, api.max_version))));
        Ok(connection)
    }

    fn exchange<R: Request>(&mut self, request: &R, version: i16, timeout: Duration) -> io::Result<R::Response> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(StrBytes::from_static_str(CLIENT_ID)));
        let mut frame = Vec::new();
        frame.put_u32(0);
        header.encode(&mut frame, R::header_version(version)).map_err(io::Error::other)?;
        request.encode(&mut frame, version).map_err(io::Error::other)?;
        let length = u32::try_from(frame.len() - 4).map_err(io::Error::other)?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        let mut frame = self.transfer(&frame, timeout)?;
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
        if header.map_err(io::Error::other)?.correlation_id != self.correlation_id {
            return Err(io::Error::other("the response belongs to another request"));
        }
        R::Response::decode(&mut frame, version).map_err(io::Error::other)
    }

    /// Writes a frame, and reads the next one without its length.
    fn transfer(&mut self, frame: &[u8], timeout: Duration) -> io::Result<Bytes> {
        limit(self.stream.socket(), timeout)?;
        self.stream.write_all(frame)?;
        self.stream.flush()?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        if let Some(refusal) = login::explain_length(length) {
            return Err(refusal.into());
        }
        let length = u32::from_be_bytes(length);
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other("this is not a Kafka listener"));
        }
        let mut response = vec![0; length as usize];
        self.stream.read_exact(&mut response)?;
        Ok(response.into())
    }
}

fn limit(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    socket.set_write_timeout(Some(timeout))?;
    socket.set_read_timeout(Some(timeout))
}

fn describe(error: &login::Error, timeout: Duration) -> String {
    let login::Error::Io(error) = error else { return error.to_string() };
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => format!("no response within {} s", timeout.as_secs()),
        ErrorKind::UnexpectedEof => "the connection was closed".to_owned(),
        _ => error.to_string(),
    }
}

/// Fails if an error code of a response says that an ACL is missing.
pub fn check_allowed(what: &str, code: i16) -> Result<(), Failure> {
    let (resource, needed) = match ResponseError::try_from_code(code) {
        Some(ResponseError::ClusterAuthorizationFailed) => {
            ("the cluster", "Describe to look at it; also Alter, AlterConfigs and DescribeConfigs to change it")
        }
        Some(ResponseError::TopicAuthorizationFailed) => {
            ("the topic", "Describe and DescribeConfigs to look at it; also AlterConfigs to change it")
        }
        Some(ResponseError::GroupAuthorizationFailed) => {
            ("the group", "Describe to look at it; Read to change its offsets")
        }
        _ => return Ok(()),
    };
    Err(Failure::Final(format!(
        "{what}: this user lacks an ACL on {resource} ({needed}). \"ACLs\" in docs/security.md lists what each \
         subcommand needs. Add it with kafka-acls.sh, or give --command-config the file of a super user"
    )))
}

/// Turns an error code of a response into a failure. `what` names what was asked for.
pub fn check(what: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Failure> {
    check_allowed(what, code)?;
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

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
