//! Logs in with SaslHandshake and SaslAuthenticate, and again before the session expires (KIP-368).
//!
//! *Invariants*: the socket blocks, and no other request is outstanding.

use std::io::{self, ErrorKind, Write};
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::Request;

use crate::reason::reason;
use crate::{Conversation, Credentials, Error, Stream, requests, wire};

/// Of both requests: the first version in which a session can expire. Kafka has it since 2.2.
const VERSION: i16 = 1;
/// Java's client reserves the highest ids for SASL too.
const CORRELATION_ID: i32 = i32::MAX;
/// The most SASL messages that the client sends in one login. GSSAPI needs this many, and other mechanisms fewer.
const LOGIN_MESSAGES_MAX: usize = 3;
/// The share of a session's lifetime after which it is renewed.
const RENEW_AFTER: f64 = 0.8;
/// Brokers refuse to renew a session more often.
const RENEW_PAUSE_MIN: Duration = Duration::from_secs(1);

pub(crate) struct Session {
    credentials: Credentials,
    host: String,
    client_id: &'static str,
    lifetime: Option<Duration>,
    /// The broker has started the session between these two times.
    asked: Instant,
    granted: Instant,
}

/// A SASL login whose first message is ready. The client prepares the message before it connects, because a slow
/// Kerberos KDC can take longer than a broker waits for a login.
pub(crate) struct PreparedLogin<'a> {
    credentials: &'a Credentials,
    host: &'a str,
    /// The SASL exchange and the client's first message, or the error from preparing them. That error is held back
    /// until the SASL handshake has shown that the listener offers the mechanism.
    started_conversation: Result<(Conversation<'a>, Vec<u8>), Error>,
}

impl<'a> PreparedLogin<'a> {
    pub(crate) fn new(credentials: &'a Credentials, host: &'a str) -> PreparedLogin<'a> {
        PreparedLogin { credentials, host, started_conversation: Conversation::start(credentials, host) }
    }
}

impl Stream {
    pub(crate) fn log_in(&mut self, login: PreparedLogin<'_>, client_id: &'static str) -> Result<(), Error> {
        let PreparedLogin { credentials, host, started_conversation } = login;
        let asked = Instant::now();
        let name = credentials.mechanism().name();
        match self.handshake(name, client_id)? {
            Some(offered) if offered.iter().any(|it| it == name) => {}
            Some(offered) => {
                let offered = offered.join(", ");
                return Err(Error::Refused(format!(
                    "the listener has no {name}: set sasl.mechanism to one of {offered}"
                )));
            }
            None => {
                return Err(Error::Refused("the listener has no SASL: check the port and security.protocol".into()));
            }
        }
        let (mut conversation, mut message) = started_conversation?;
        for _ in 0..LOGIN_MESSAGES_MAX {
            let response = self.ask(&requests::sasl_authenticate(message), client_id)?;
            if let Some(error) = ResponseError::try_from_code(response.error_code) {
                let why = reason(error, response.error_message.as_deref());
                return Err(Error::Refused(format!(
                    "the broker refuses the login with {name}: {why}; its log has the cause"
                )));
            }
            let Some(next) = conversation.answer(&response.auth_bytes)? else {
                let lifetime = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
                let lifetime = lifetime.map(Duration::from_millis);
                self.session = Some(Session {
                    credentials: credentials.clone(),
                    host: host.to_owned(),
                    client_id,
                    lifetime,
                    asked,
                    granted: Instant::now(),
                });
                return Ok(());
            };
            message = next;
        }
        Err(Error::Refused(format!("the broker does not end the login with {name}")))
    }

    /// Whether the next request needs [`Stream::renew`] first, or a new connection.
    pub fn is_expiring(&self) -> bool {
        let Some(Session { lifetime: Some(lifetime), asked, .. }) = &self.session else { return false };
        asked.elapsed() >= lifetime.mul_f64(RENEW_AFTER)
    }

    /// Logs in again. The socket must block, and no request may be outstanding.
    pub fn renew(&mut self) -> Result<(), Error> {
        let Some(session) = &self.session else { return Ok(()) };
        std::thread::sleep(RENEW_PAUSE_MIN.saturating_sub(session.granted.elapsed()));
        let credentials = session.credentials.clone();
        let host = session.host.clone();
        self.log_in(PreparedLogin::new(&credentials, &host), session.client_id)
    }

    /// A listener with SASL closes the connection of a client that has not logged in, and gives no reason. This asks
    /// on a new connection whether that was the reason. The stream is of no use afterwards.
    pub fn explain_close(mut self, client_id: &'static str) -> Option<Error> {
        let offered =
            if self.session.is_none() { self.handshake("SCRAM-SHA-512", client_id).ok()?? } else { return None };
        let (protocol, offered) = (if self.is_encrypted() { "SASL_SSL" } else { "SASL_PLAINTEXT" }, offered.join(", "));
        Some(Error::Refused(format!(
            "the listener expects a login: give --command-config a file with security.protocol={protocol}, a \
             sasl.mechanism ({offered}) and sasl.jaas.config, which GSSAPI does not need after `kinit`"
        )))
    }

    /// The listener's mechanisms; `None` if it has no SASL.
    fn handshake(&mut self, mechanism: &'static str, client_id: &'static str) -> Result<Option<Vec<String>>, Error> {
        let request = requests::sasl_handshake(mechanism);
        let response = self.ask(&request, client_id)?;
        let has_sasl = response.error_code != ResponseError::IllegalSaslState.code();
        Ok(has_sasl.then(|| response.mechanisms.iter().map(|name| name.to_string()).collect()))
    }

    fn ask<R: Request>(&mut self, request: &R, client_id: &'static str) -> Result<R::Response, Error> {
        let frame = wire::encode(request, VERSION, CORRELATION_ID, client_id)?;
        self.write_all(&frame).and_then(|()| self.flush())?;
        let mut frame = wire::read_frame(self).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => {
                io::Error::new(error.kind(), "the broker closed the connection during the login")
            }
            _ => error,
        })?;
        Ok(wire::decode::<R>(&mut frame, VERSION, CORRELATION_ID)?)
    }
}
