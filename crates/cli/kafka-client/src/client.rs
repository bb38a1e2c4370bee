//! Calls whichever of some brokers answers, and says in an operator's words why a call has failed.
//!
//! *Invariants*: every wait has a time limit. A request is sent once:
//! the caller knows whether it may be repeated. After a failure the next call connects again, and so does a call
//! whose session is about to expire. A refused certificate, login or ACL is a final failure.
//! *Not here*: finding the controller. Every broker passes requests on to it.

use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Request;

use crate::retry::Caller;
use crate::watchdog::Watchdog;
use crate::wire::{self, Wire};
use crate::{Error, Failure, Settings, check, requests};

/// How long a broker may take to accept a connection, and again for each answer until it has named its APIs. A frozen
/// broker costs no more.
const GREETING_TIME_MAX: Duration = Duration::from_secs(3);
const CLIENT_ID: &str = "chronik";
const BROKER_RESOURCE: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

pub struct Client {
    addresses: Vec<String>,
    timeout: Duration,
    settings: Settings,
    connection: Option<Wire>,
    /// What is left of the timeout, during an attempt that may be repeated.
    pub(crate) time_left: Option<Duration>,
    /// Since when the last response was due.
    pub(crate) asked_at: Instant,
}

impl Client {
    /// Connects at the first call. `timeout` applies to each response.
    pub fn new(addresses: Vec<String>, timeout: Duration, settings: Settings) -> Client {
        Client { addresses, timeout, settings, connection: None, time_left: None, asked_at: Instant::now() }
    }

    /// A client for one broker, with the same timeout and login.
    pub fn to(&self, address: &str) -> Client {
        Client {
            time_left: self.time_left,
            ..Client::new(vec![address.to_owned()], self.timeout, self.settings.clone())
        }
    }

    /// Names the profile only if the address is one of its own: `-b` can lead to another cluster.
    pub fn cluster_name(&self) -> String {
        let is_own = self.addresses.iter().any(|it| self.settings.bootstrap_servers().contains(it));
        match self.settings.profile.as_ref().filter(|_| is_own) {
            Some(profile) => format!("the cluster of the profile {profile} ({})", self.address()),
            None => format!("the cluster at {}", self.address()),
        }
    }

    /// Sends a request in the highest version that both sides know, and waits for the response.
    pub fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        self.call_in(R::VERSIONS.min..=R::VERSIONS.max, request)
    }

    /// As [`Client::call`], for a request whose fields only these versions have.
    pub fn call_in<R: Request>(&mut self, versions: RangeInclusive<i16>, request: &R) -> Result<R::Response, Failure> {
        self.exchange(versions, Duration::ZERO, request)
    }

    /// Connects ahead of a call, for a caller that must know whether its request may have been sent.
    pub fn open(&mut self) -> Result<(), Failure> {
        self.connection = Some(self.take_connection()?);
        Ok(())
    }

    fn take_connection(&mut self) -> Result<Wire, Failure> {
        self.asked_at = Instant::now();
        self.connection.take_if(|it| it.stream().is_expiring() || it.stream().is_closed());
        self.connection.take().map_or_else(|| self.connect(), Ok)
    }

    fn exchange<R: Request>(
        &mut self,
        versions: RangeInclusive<i16>,
        held: Duration,
        request: &R,
    ) -> Result<R::Response, Failure> {
        let mut connection = self.take_connection()?;
        let address = self.address();
        let api = ApiKey::try_from(R::KEY).map_or_else(|_| format!("API {}", R::KEY), |key| format!("{key:?}"));
        let Ok(version) = wire::agreed_version(connection.versions(), R::KEY, *versions.start(), *versions.end())
        else {
            let has = |key: ApiKey| connection.versions().contains_key(&(key as i16));
            return Err(Failure::Final(match has(ApiKey::Vote) && !has(ApiKey::Produce) {
                true => format!("{address} is the port of a controller: give the address of a broker"),
                false => format!("the broker at {address} does not support {api}: upgrade it first"),
            }));
        };
        let socket = connection.stream().socket();
        let watchdog = self.time_left.and_then(|_| Watchdog::start(socket, self.probe()));
        let limited = wire::set_limits(socket, self.limit() + held).map_err(Error::from);
        match limited.and_then(|()| Ok(connection.ask(request, version)?)) {
            Ok(response) => {
                self.connection = Some(connection);
                Ok(response)
            }
            Err(_) if watchdog.as_ref().is_some_and(Watchdog::has_fired) => {
                Err(Failure::Transient(format!("the broker at {address} has stopped answering")))
            }
            Err(error) => Err(match self.find_missing_login(&error).unwrap_or(error) {
                refusal if refusal.is_final() => Failure::Final(format!("{address}: {refusal}")),
                error => Failure::Transient(format!("the broker at {address}: {}", describe(&error))),
            }),
        }
    }

    /// Asks whether the broker has closed the connection because this client has not logged in.
    fn find_missing_login(&self, error: &Error) -> Option<Error> {
        let Error::Io(error) = error else { return None };
        let is_closed = matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
        if !is_closed || self.settings.credentials().is_some() {
            return None;
        }
        self.greet().ok()?.explain_close()
    }

    fn greet(&self) -> Result<Wire, Error> {
        Ok(Wire::greet_within(self.address(), self.greeting_time(), CLIENT_ID, &self.settings)?)
    }

    /// Leaves time for a second address.
    fn greeting_time(&self) -> Duration {
        (self.limit() / self.addresses.len().clamp(1, 2) as u32).min(GREETING_TIME_MAX)
    }

    /// Returns a test of whether the broker is frozen. One that refuses a connection may still finish its requests.
    fn probe(&self) -> impl Fn() -> bool + Send + use<> {
        let (address, settings) = (self.address().to_owned(), self.settings.without_login());
        move || {
            let began = Instant::now();
            Wire::greet_within(&address, GREETING_TIME_MAX, CLIENT_ID, &settings).is_err()
                && began.elapsed() > GREETING_TIME_MAX / 2
        }
    }

    /// How long the next response may take.
    pub(crate) fn limit(&self) -> Duration {
        self.time_left.unwrap_or(self.timeout)
    }

    /// The address that has answered last, or that is tried next.
    pub fn address(&self) -> &str {
        &self.addresses[0]
    }

    /// Whether the broker that has answered the last call has this API.
    pub fn supports<R: Request>(&self) -> bool {
        self.supports_version::<R>(0)
    }

    /// As [`Client::supports`], in this version or a later one.
    pub fn supports_version<R: Request>(&self, version: i16) -> bool {
        self.connection.as_ref().and_then(|it| it.versions().get(&R::KEY)).is_some_and(|(_, max)| *max >= version)
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// As [`Client::call`], for a request that the broker may hold for this long.
    pub fn call_held<R: Request>(&mut self, held: Duration, request: &R) -> Result<R::Response, Failure> {
        let outcome = self.exchange(R::VERSIONS.min..=R::VERSIONS.max, held, request);
        self.asked_at = Instant::now().min(self.asked_at + held);
        outcome
    }

    /// Lets the next call try another broker first: this one may be cut off from the others.
    pub fn move_on(&mut self) {
        self.connection = None;
        self.addresses.rotate_left(1);
    }

    /// Repeats `attempt` while it fails for a passing reason, until the timeout is over.
    pub fn persist<T>(&mut self, attempt: impl Fn(&mut Client) -> Result<T, Failure>) -> Result<T, Failure> {
        self.retry(self.timeout, attempt, |client, _, _| client.move_on())
    }

    /// Adds addresses to fall back on, unless they are known.
    pub fn also(&mut self, addresses: impl IntoIterator<Item = String>) {
        let new: Vec<String> = addresses.into_iter().filter(|address| !self.addresses.contains(address)).collect();
        self.addresses.extend(new);
    }

    /// Sets or removes a dynamic config of one broker, or of all.
    pub fn set_broker_config(&mut self, broker: Option<i32>, name: &str, value: Option<&str>) -> Result<(), Failure> {
        let broker = broker.map(|id| id.to_string()).unwrap_or_default();
        self.set_config((BROKER_RESOURCE, &broker), name, value)
    }

    /// Sets or removes a config of any resource.
    pub fn set_config(&mut self, of: requests::ConfigResource, name: &str, value: Option<&str>) -> Result<(), Failure> {
        let operation = if value.is_some() { SET } else { DELETE };
        let response = self.call(&requests::alter_config(of, operation, name, value))?;
        response.responses.iter().try_for_each(|it| check("refused", it.error_code, it.error_message.as_ref()))
    }

    /// Leaves the address that has answered at the front.
    fn connect(&mut self) -> Result<Wire, Failure> {
        let (mut errors, mut refusal) = (Vec::new(), None);
        for _ in 0..self.addresses.len() {
            let address = &self.addresses[0];
            match self.greet() {
                Ok(connection) => return Ok(connection),
                Err(error) if error.is_final() => refusal = Some(Failure::Final(format!("{address}: {error}"))),
                Err(error) => errors.push(format!("{address}: {}", describe(&error))),
            }
            self.addresses.rotate_left(1);
            if self.asked_at.elapsed() >= self.limit() {
                break;
            }
        }
        Err(refusal.unwrap_or_else(|| Failure::Transient(format!("no broker answers at {}", errors.join("; ")))))
    }
}

fn describe(error: &Error) -> String {
    let Error::Io(error) = error else { return error.to_string() };
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => "no response in time".to_owned(),
        ErrorKind::UnexpectedEof => "the connection was closed".to_owned(),
        _ => error.to_string(),
    }
}
