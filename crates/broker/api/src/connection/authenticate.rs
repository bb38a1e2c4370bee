//! Authenticates a new connection: the TLS handshake and the SASL login, before the first ordinary request.
//!
//! *Invariants*: a client that is not known yet gets little: ten seconds, a few small requests one at a time, and a
//! budget that known clients do not depend on. When too many wait, the oldest is closed, so that connections which stay
//! silent cannot keep new ones out. Large requests that stay incomplete make room in the same way.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use auth::settings::Sasl;
use bytes::{Buf, Bytes};
use futures_lite::future::or;
use net::frame::{FrameError, FrameReader};
use net::stream::{ReadHalf, WriteHalf, tls};
use runtime::Urgency;
use runtime::local::{Budget, Permit};

use super::{Closed, Connection};
use crate::access::login;
use crate::broker::Broker;
use crate::{Close, CloseAfter, Session};

const TIME_MAX: Duration = Duration::from_secs(10);
const REQUESTS_MAX: usize = 8;
/// Maximum number of connections of a shard that have not logged in.
const WAITING_MAX: usize = 1024;
/// A request up to this size fits the buffer that every connection has. Larger ones share [`LARGE_BYTES_MAX`].
const SMALL_BYTES_MAX: usize = 4 << 10;
const LARGE_BYTES_MAX: usize = 4 << 20;

/// The connections of a shard that have not logged in yet.
pub(super) struct Newcomers {
    /// In the order of their arrival.
    waiting: RefCell<BTreeMap<u64, Rc<Connection>>>,
    arrivals: Cell<u64>,
    /// The sizes of the large requests that have begun to arrive, by the keys of `waiting`.
    incomplete: RefCell<BTreeMap<u64, usize>>,
    large_bytes: Budget,
}

impl Newcomers {
    pub(super) fn new() -> Newcomers {
        let (waiting, arrivals, incomplete) = Default::default();
        Newcomers { waiting, arrivals, incomplete, large_bytes: Budget::new(LARGE_BYTES_MAX) }
    }

    /// Returns the connection's streams once its client is known; `None`: it must be closed.
    pub(super) async fn admit(
        &self,
        broker: &Rc<Broker>,
        connection: &Rc<Connection>,
        halves: (ReadHalf, WriteHalf),
    ) -> Option<(FrameReader, WriteHalf)> {
        let listener = &broker.config.process.listeners[connection.session.listener];
        if listener.tls.is_none() && listener.sasl.is_none() {
            return Some(framed(halves));
        }
        let number = self.arrivals.replace(self.arrivals.get() + 1);
        self.waiting.borrow_mut().insert(number, connection.clone());
        if self.waiting.borrow().len() > WAITING_MAX {
            self.waiting.borrow_mut().pop_first().inspect(|(_, oldest)| oldest.end());
        }
        let admitted = async {
            let (mut frames, mut write) = framed(shake_hands(broker, &connection.session, halves).await?);
            if let Some(sasl) = &listener.sasl {
                self.log_in(broker, number, &connection.session, sasl, &mut frames, &mut write).await?;
            }
            Ok((frames, write))
        };
        let late = async {
            broker.rt.sleep(TIME_MAX).await;
            Err(Closed::NoLoginInTime(TIME_MAX))
        };
        let ended = async {
            or(connection.end.notified(), connection.responses.reading_stopped()).await;
            Err(Close::Stopping.into())
        };
        // Boxed, so that a connection does not keep this much state for its whole life.
        let outcome = Box::pin(or(admitted, or(late, ended))).await;
        self.waiting.borrow_mut().remove(&number);
        self.incomplete.borrow_mut().remove(&number);
        outcome.inspect_err(|why| connection.on_closed(broker, why)).ok()
    }

    async fn log_in(
        &self,
        broker: &Rc<Broker>,
        number: u64,
        session: &Rc<Session>,
        sasl: &Sasl,
        frames: &mut FrameReader,
        write: &mut WriteHalf,
    ) -> Result<(), Closed> {
        for _ in 0..REQUESTS_MAX {
            let bytes = frames.next_length().await?.ok_or(FrameError::Io(io::ErrorKind::UnexpectedEof.into()))?;
            super::check_size(broker, bytes, (sasl.request_bytes_max, "sasl.server.max.receive.size"))?;
            if !session.login.expects_bare_token() && bytes >= 2 {
                session.login.admits(frames.peek(2).await?.get_i16(), &broker.rt)?;
            }
            let (frame, held) = self.read_body(number, frames, bytes).await?;
            let (response, close_after) = respond(broker, session, sasl, frame).await?;
            drop(held);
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

    /// A large request waits for memory only behind complete ones, which do not depend on their clients.
    async fn read_body(
        &self,
        number: u64,
        frames: &mut FrameReader,
        bytes: usize,
    ) -> Result<(Bytes, Option<Permit>), FrameError> {
        if bytes <= SMALL_BYTES_MAX {
            return Ok((frames.body(bytes).await?, None));
        }
        // A length alone claims nothing.
        frames.peek(SMALL_BYTES_MAX).await?;
        self.make_room(number, bytes);
        let held = self.large_bytes.acquire(bytes).await;
        let frame = frames.body(bytes).await?;
        self.incomplete.borrow_mut().remove(&number);
        Ok((frame, Some(held)))
    }

    /// Closes other connections until all incomplete requests fit the budget. The largest goes first, so that a usual
    /// token is the last to suffer.
    fn make_room(&self, number: u64, bytes: usize) {
        let mut incomplete = self.incomplete.borrow_mut();
        while incomplete.values().sum::<usize>() + bytes > LARGE_BYTES_MAX
            && let Some((&largest, _)) = incomplete.iter().rev().max_by_key(|(_, bytes)| **bytes)
        {
            incomplete.remove(&largest);
            self.waiting.borrow().get(&largest).inspect(|connection| connection.end());
        }
        incomplete.insert(number, bytes);
    }
}

/// The reader has no size limit: `log_in` and `read_one` call `check_size`, whose error names the limit.
fn framed((read, write): (ReadHalf, WriteHalf)) -> (FrameReader, WriteHalf) {
    (FrameReader::new(read, usize::MAX), write)
}

/// Does nothing on a listener without TLS. On one without SASL, the client's certificate names its user.
async fn shake_hands(
    broker: &Broker,
    session: &Session,
    halves: (ReadHalf, WriteHalf),
) -> Result<(ReadHalf, WriteHalf), Closed> {
    let Some((config, rules)) = broker.security.tls(session.listener) else { return Ok(halves) };
    let fail = |user: Option<&str>, reason: &str| {
        session.on_failed_login(broker, user, reason);
        Closed::from(Close::LoginFailed)
    };
    let (read, write, certificate) =
        tls::accept(&broker.rt, halves, config, Urgency::Client).await.map_err(|error| {
            // A load balancer's check connects and leaves.
            if error.kind() == io::ErrorKind::InvalidData {
                let words = match tls::HandshakeError::of(&error) {
                    Some(tls::HandshakeError::Tls(cause)) => ::tls::explain(cause),
                    _ => None,
                };
                fail(None, &format!("TLS: {}", words.map_or_else(|| error.to_string(), str::to_owned)))
            } else {
                FrameError::Io(error).into()
            }
        })?;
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

/// Answers a request, or a bare token, which can only be refused by closing the connection.
async fn respond(
    broker: &Rc<Broker>,
    session: &Rc<Session>,
    sasl: &Sasl,
    frame: Bytes,
) -> Result<(Vec<Bytes>, CloseAfter), Close> {
    if session.login.expects_bare_token() {
        let token = login::step(broker, session, sasl, frame).await?.map_err(|_| Close::LoginFailed)?.token;
        return Ok((vec![Bytes::copy_from_slice(&(token.len() as u32).to_be_bytes()), token.into()], CloseAfter::No));
    }
    session.on_request(&frame);
    let response = crate::dispatch(broker, session, frame).await?.await?;
    Ok((response.frame.into_vec(), response.close_after))
}
