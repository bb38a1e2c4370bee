//! Authenticates a new connection: the TLS handshake and the SASL login, before the first ordinary request.
//!
//! *Invariants*: a client that has not authenticated gets few resources: a few small requests one at a time, a
//! limited time for each, and a memory budget apart from that of authenticated clients.
//! *Not here*: how that time is counted, and which connections are closed to make room for others (`newcomers`).

use std::io;
use std::rc::Rc;

use auth::sasl::gssapi;
use auth::settings::{Mechanism, Sasl};
use bytes::{Buf, Bytes};
use futures_lite::future::{or, pending};
use net::frame::{FrameError, FrameReader};
use net::stream::{ReadHalf, WriteHalf, tls};
use runtime::Urgency;
use runtime::local::Permit;

use super::newcomers::{Newcomer, Newcomers};
use super::{CloseCause, Connection};
use crate::access::login;
use crate::broker::Broker;
use crate::{Close, CloseAfter, Session};

const REQUESTS_MAX: usize = 8;
/// A login request up to this size needs no memory budget, because it fits the buffer that every connection has.
const UNBUDGETED_REQUEST_BYTES_MAX: usize = 4 << 10;

/// Runs the TLS handshake and the SASL login that the listener requires, and returns the connection's streams. Returns
/// `None` if the connection must be closed.
pub(super) async fn handshake_and_log_in(
    broker: &Rc<Broker>,
    newcomers: &Newcomers,
    connection: &Rc<Connection>,
    halves: (ReadHalf, WriteHalf),
) -> Option<(FrameReader, WriteHalf)> {
    let session = &connection.session;
    let listener = &broker.config.process.listeners[session.listener];
    if listener.tls.is_none() && listener.sasl.is_none() {
        return Some(framed(halves));
    }
    let newcomer = newcomers.register(broker, connection.clone());
    let admitted = async {
        let (mut frames, mut write) = framed(shake_hands(broker, &newcomer, session, halves).await?);
        if let Some(sasl) = &listener.sasl {
            log_in(broker, &newcomer, session, sasl, &mut frames, &mut write).await?;
        }
        Ok(Some((frames, write)))
    };
    let timed_out = async { Err(newcomer.until_timed_out().await) };
    let ended = async {
        or(connection.end.notified(), connection.responses.reading_stopped()).await;
        Ok(None)
    };
    // Boxed, so that a connection does not keep this much state for its whole life.
    let outcome = Box::pin(or(ended, or(admitted, timed_out))).await;
    outcome.inspect_err(|why| connection.count_and_log_close(broker, why)).ok()?
}

async fn log_in(
    broker: &Rc<Broker>,
    newcomer: &Newcomer<'_>,
    session: &Rc<Session>,
    sasl: &Sasl,
    frames: &mut FrameReader,
    write: &mut WriteHalf,
) -> Result<(), CloseCause> {
    let client_left = || FrameError::Io(io::ErrorKind::UnexpectedEof.into());
    for _ in 0..REQUESTS_MAX {
        let bytes = frames.next_length().await?.ok_or_else(client_left)?;
        let checked =
            super::check_request_size(broker, bytes, (sasl.request_bytes_max, "sasl.server.max.receive.size"));
        if let Err(why) = &checked
            && session.login.is_in_sasl_exchange()
        {
            session.on_failed_login(broker, None, &why.to_string());
        }
        checked?;
        if !session.login.expects_bare_token() && bytes >= 2 {
            let key = frames.peek(2).await?.get_i16();
            if sasl.kerberos.is_some() && key.to_be_bytes()[0] == gssapi::TICKET_TOKEN_FIRST_BYTE {
                // Kafka before 4.0 accepts a Kerberos ticket without a SaslHandshake before it, and Sarama relies on
                // that.
                session.login.begin(&broker.rt, sasl, Mechanism::Gssapi.name(), true).map_err(|_| Close::NoLogin)?;
            } else {
                session.login.admits(key, &broker.rt)?;
            }
        }
        let (frame, held) = read_body(newcomer, frames, bytes).await?;
        let timeout_pause = newcomer.pause_timeout();
        let answered = async { Some(respond(broker, session, sasl, frame).await) };
        // Stop working on the login if the client disconnects while it waits for the answer. The connection then no
        // longer counts against the limits, and its queued check of the credentials does not delay other logins.
        let abandoned = async {
            frames.until_ended(UNBUDGETED_REQUEST_BYTES_MAX).await;
            // After a wrong password, keep the connection for the whole delay of a failed login, even though the client
            // has left. Otherwise a client could guess passwords faster by reconnecting.
            if session.login.had_wrong_credentials() { pending().await } else { None }
        };
        let (response, close_after) = or(answered, abandoned).await.ok_or_else(client_left)??;
        drop((held, timeout_pause));
        let slices = Vec::from_iter(response.iter().map(|piece| &piece[..]));
        write.write_all_vectored(&slices).await.map_err(FrameError::Io)?;
        if close_after != CloseAfter::No {
            return Err(Close::LoginFailed.into());
        }
        if session.login.is_granted() {
            return Ok(());
        }
    }
    Err(Close::NoLogin.into())
}

async fn read_body(
    newcomer: &Newcomer<'_>,
    frames: &mut FrameReader,
    bytes: usize,
) -> Result<(Bytes, Option<Permit>), FrameError> {
    if bytes <= UNBUDGETED_REQUEST_BYTES_MAX {
        return Ok((frames.body(bytes).await?, None));
    }
    // Wait for the first bytes of the body, so that a client cannot reserve memory just by sending a large length.
    frames.peek(UNBUDGETED_REQUEST_BYTES_MAX).await?;
    let held = newcomer.admit_large_request(bytes).await;
    let frame = frames.body(bytes).await?;
    newcomer.on_message_complete();
    Ok((frame, Some(held)))
}

/// The reader has no size limit: `log_in` and `read_one` call `check_request_size`, whose error names the limit.
fn framed((read, write): (ReadHalf, WriteHalf)) -> (FrameReader, WriteHalf) {
    (FrameReader::new(read, usize::MAX), write)
}

/// Performs the TLS handshake, if the listener has TLS. On a listener without SASL, it also logs the client in as the
/// user that its certificate names.
async fn shake_hands(
    broker: &Broker,
    newcomer: &Newcomer<'_>,
    session: &Session,
    halves: (ReadHalf, WriteHalf),
) -> Result<(ReadHalf, WriteHalf), CloseCause> {
    let Some((config, rules)) = broker.security.tls(session.listener) else { return Ok(halves) };
    let fail = |user: Option<&str>, reason: &str| {
        session.on_failed_login(broker, user, reason);
        CloseCause::from(Close::LoginFailed)
    };
    let admit = async |step| newcomer.admit_tls_step(step).await;
    let (read, write, certificate) =
        tls::accept(&broker.rt, halves, config, Urgency::Client, admit).await.map_err(|error| {
            // Only invalid TLS data counts as a failed login. Other errors may be a load balancer's health check, which
            // connects and leaves.
            if error.kind() == io::ErrorKind::InvalidData {
                let words = match tls::HandshakeError::of(&error) {
                    Some(tls::HandshakeError::Tls(cause)) => ::tls::explain(cause),
                    _ => None,
                };
                fail(None, &format!("TLS: {}", words.map_or_else(|| error.to_string(), str::to_owned)))
            } else if error.kind() == io::ErrorKind::ResourceBusy {
                Close::TooManyLogins.into()
            } else {
                FrameError::Io(error).into()
            }
        })?;
    newcomer.on_message_complete();
    if let Some(certificate) = certificate.filter(|_| broker.config.process.listeners[session.listener].sasl.is_none())
    {
        let subject =
            ::tls::subject(&certificate).ok_or_else(|| fail(None, "its certificate has no usable subject"))?;
        let user = rules
            .apply(&subject)
            .ok_or_else(|| fail(Some(&subject), "no rule of ssl.principal.mapping.rules matches"))?;
        session.log_in(broker, &user, "certificate");
    }
    Ok((read, write))
}

/// Answers one message of a login: a Kafka request, or a SASL token without a Kafka header. The only way to refuse such
/// a bare token is to close the connection.
async fn respond(
    broker: &Rc<Broker>,
    session: &Rc<Session>,
    sasl: &Sasl,
    frame: Bytes,
) -> Result<(Vec<Bytes>, CloseAfter), Close> {
    if session.login.expects_bare_token() {
        let token = login::step(broker, session, sasl, frame).await?.map_err(|_| Close::LoginFailed)?.token;
        if session.login.is_granted_by(Mechanism::Gssapi) {
            // Send nothing after GSSAPI's last step: the client would take even an empty token for the response to its
            // first request.
            return Ok((Vec::new(), CloseAfter::No));
        }
        return Ok((vec![Bytes::copy_from_slice(&(token.len() as u32).to_be_bytes()), token.into()], CloseAfter::No));
    }
    session.on_request(&frame);
    let response = crate::dispatch(broker, session, frame).await?.await?;
    Ok((response.frame.into_vec(), response.close_after))
}
