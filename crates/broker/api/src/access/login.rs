//! The SASL login state of a connection, which decides what requests the client may send.
//!
//! *Invariants*: the state changes when a request is read, not when it is answered, so it holds for all later requests.
//! A login that has expired closes the connection only at the next request: an idle client may still renew it (KIP-368).
//!
//! ```text
//! Idle --SaslHandshake--> Exchanging --SaslAuthenticate, or bare tokens after version 0--> Idle, with a grant
//!                                    `--> (Refused, with OAUTHBEARER) --> Failed: the connection closes after the response
//! ```
//!
//! When a login expires, aiokafka and versions of librdkafka before 2.2 reconnect instead of logging in again.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use auth::sasl::{Exchange, Step};
use auth::settings::{Mechanism, Sasl};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use model::Monotonic;
use runtime::{LIBRARY_CALLS_STUCK_AFTER, LibraryCallError, Rt, Urgency};

use crate::broker::Broker;
use crate::{Close, Session};

/// The least time between two renewals.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// How long a queued request may still start after its SASL session has expired. A client renews the session only with
/// its next request.
const QUEUED_GRACE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Login {
    phase: RefCell<Phase>,
    grant: Cell<Option<Grant>>,
    had_wrong_credentials: Cell<bool>,
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    /// `is_bare`: tokens come as frames without a header.
    Exchanging {
        exchange: Box<Exchange>,
        mechanism: Mechanism,
        is_bare: bool,
    },
    /// The login has failed, and the client has been sent the cause. Its next token gets the error.
    Refused {
        is_bare: bool,
    },
    Failed,
}

#[derive(Clone, Copy)]
struct Grant {
    mechanism: Mechanism,
    expires: Option<Monotonic>,
    renewed: Option<Monotonic>,
}

pub(crate) struct Reply {
    pub(crate) token: Vec<u8>,
    /// Of a completed login; zero: it has no limit, or the exchange goes on.
    pub(crate) lifetime: Duration,
}

/// Why a token is refused, for the client.
pub(crate) type Refusal = (ResponseError, &'static str);

const INVALID: Refusal = (ResponseError::SaslAuthenticationFailed, "Authentication failed: invalid credentials");

impl Login {
    pub(crate) fn is_granted(&self) -> bool {
        self.grant.get().is_some()
    }

    pub(crate) fn is_granted_by(&self, mechanism: Mechanism) -> bool {
        self.grant.get().is_some_and(|grant| grant.mechanism == mechanism)
    }

    pub(crate) fn is_granted_by_password(&self) -> bool {
        self.grant.get().is_some_and(|grant| matches!(grant.mechanism, Mechanism::Plain | Mechanism::Scram(_)))
    }

    /// Whether the client's credentials were found to be wrong. The client itself learns that only after a delay.
    pub(crate) fn had_wrong_credentials(&self) -> bool {
        self.had_wrong_credentials.get()
    }

    pub(crate) fn is_in_sasl_exchange(&self) -> bool {
        matches!(*self.phase.borrow(), Phase::Exchanging { .. })
    }

    pub(crate) fn expects_bare_token(&self) -> bool {
        matches!(*self.phase.borrow(), Phase::Exchanging { is_bare: true, .. } | Phase::Refused { is_bare: true })
    }

    /// Whether a connection of a listener with SASL may send this request now. `key` may be unknown.
    pub(crate) fn admits(&self, key: i16, rt: &Rt) -> Result<(), Close> {
        let is = |api: ApiKey| key == api as i16;
        match (&*self.phase.borrow(), self.grant.get()) {
            (Phase::Failed, _) => Err(Close::LoginFailed),
            _ if is(ApiKey::SaslHandshake) || is(ApiKey::SaslAuthenticate) => Ok(()),
            (_, Some(Grant { expires: Some(expires), .. })) if rt.now() >= expires => Err(Close::LoginExpired),
            (_, Some(_)) => Ok(()),
            (Phase::Idle, None) if is(ApiKey::ApiVersions) => Ok(()),
            (_, None) => Err(Close::NoLogin),
        }
    }

    /// Whether a request that was admitted may still begin. It may have waited for long behind others.
    pub(crate) fn still_admits(&self, now: Monotonic) -> Result<(), Close> {
        let expires = self.grant.get().and_then(|grant| grant.expires);
        if expires.is_some_and(|expires| now >= expires.after(QUEUED_GRACE)) {
            Err(Close::LoginExpired)
        } else {
            Ok(())
        }
    }

    /// Begins an exchange. After an error, the connection must close.
    pub(crate) fn begin(&self, rt: &Rt, sasl: &Sasl, name: &str, is_bare: bool) -> Result<(), Refusal> {
        let is_idle = matches!(self.phase.replace(Phase::Failed), Phase::Idle);
        let mechanism = Mechanism::named(name).filter(|mechanism| sasl.mechanisms.contains(mechanism));
        let mechanism = mechanism
            .ok_or((ResponseError::UnsupportedSaslMechanism, "its mechanism is not in sasl.enabled.mechanisms"))?;
        let may_renew = |grant: Grant| {
            !is_bare
                && grant.mechanism == mechanism
                && grant.renewed.is_none_or(|last| rt.now().since(last) >= RENEWAL_PAUSE)
        };
        if !is_idle || !self.grant.get().is_none_or(may_renew) {
            return Err((ResponseError::IllegalSaslState, "it began again too soon, or in another way"));
        }
        let random = [rt.random_u128(), rt.random_u128()].map(u128::to_be_bytes);
        let nonce = *random.as_flattened().first_chunk().expect("there are more bytes");
        self.phase.replace(Phase::Exchanging {
            exchange: Box::new(Exchange::new(mechanism, nonce)),
            mechanism,
            is_bare,
        });
        Ok(())
    }
}

/// Takes the client's next token. After a refusal, the connection must close.
pub(crate) async fn step(
    broker: &Broker,
    session: &Session,
    sasl: &Sasl,
    token: Bytes,
) -> Result<Result<Reply, Refusal>, Close> {
    let login = &session.login;
    let (mut exchange, mechanism, is_bare) = match login.phase.replace(Phase::Failed) {
        Phase::Exchanging { exchange, mechanism, is_bare } => (exchange, mechanism, is_bare),
        Phase::Refused { .. } => return Ok(Err(INVALID)),
        Phase::Idle | Phase::Failed => {
            return Ok(Err((ResponseError::IllegalSaslState, "SaslHandshake must come first")));
        }
    };
    let security = broker.security.clone();
    let listener = session.listener;
    let image = broker.image();
    let now_ms = broker.rt.wall_ms();
    let work = move || (security.step(listener, &mut exchange, &token, &image, now_ms), exchange);
    let (step, exchange) = match mechanism {
        Mechanism::Gssapi => {
            broker.rt.call_library(work).await.map_err(|why| on_kerberos_library_error(broker, session, why))?
        }
        _ => broker.rt.compute(Urgency::Client, work).await.ok_or(Close::TooManyLogins)?,
    };
    let (user, reason, notice) = match step {
        Step::Challenge(token) => {
            login.phase.replace(Phase::Exchanging { exchange, mechanism, is_bare });
            return Ok(Ok(Reply { token, lifetime: Duration::ZERO }));
        }
        Step::Done { reply, user, expires_ms } if session.log_in(broker, &user, mechanism.name()) => {
            let now = broker.rt.now();
            let lifetime = lifetime(sasl.reauth_ms, expires_ms, broker.rt.wall_ms());
            let expires = lifetime.map(|lifetime| now.after(lifetime));
            let renewed = login.is_granted().then_some(now);
            login.grant.set(Some(Grant { mechanism, expires, renewed }));
            login.phase.replace(Phase::Idle);
            return Ok(Ok(Reply { token: reply, lifetime: lifetime.unwrap_or_default() }));
        }
        Step::Done { user, .. } => (Some(user), "a connection cannot change its user".to_owned(), None),
        Step::Failed { user, reason, notice } => (user, reason, notice),
    };
    session.on_failed_login(broker, user.as_deref(), &format!("{}: {reason}", mechanism.name()));
    login.had_wrong_credentials.set(true);
    broker.rt.sleep(broker.config.security.failed_login_delay).await;
    if exchange.has_failed_transiently() {
        // Close without a response. The Java client treats an authentication error as fatal, but reconnects after a
        // close.
        return Err(Close::LoginFailed);
    }
    let Some(notice) = notice else { return Ok(Err(INVALID)) };
    login.phase.replace(Phase::Refused { is_bare });
    Ok(Ok(Reply { token: notice.to_vec(), lifetime: Duration::ZERO }))
}

/// Returns the reason for closing a connection whose token the Kerberos library was too busy or too blocked to check.
/// The client gets no error response, so that it tries again.
fn on_kerberos_library_error(broker: &Broker, session: &Session, why: LibraryCallError) -> Close {
    match why {
        LibraryCallError::Busy => Close::TooManyLogins,
        LibraryCallError::Blocked => {
            let reason = format!(
                "GSSAPI: the Kerberos library has not answered for {LIBRARY_CALLS_STUCK_AFTER:?}; look for a process \
                 that locks the keytab (`lslocks`), or for a file system that hangs"
            );
            session.on_failed_login(broker, None, &reason);
            Close::LoginFailed
        }
    }
}

/// The time for which a login holds. It is never zero, which would mean no limit to the client.
fn lifetime(reauth_ms: u64, token_expires_ms: Option<i64>, now_ms: i64) -> Option<Duration> {
    const LONGEST_MS: i64 = 1 << 40;
    let of_token = token_expires_ms.map(|expires| expires.saturating_sub(now_ms).clamp(1, LONGEST_MS).cast_unsigned());
    of_token.into_iter().chain((reauth_ms > 0).then_some(reauth_ms)).min().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queued_request_does_not_begin_long_after_its_login_has_ended() {
        let (login, at) = (Login::default(), |seconds: u64| Monotonic(seconds * 1_000_000_000));
        assert_eq!(login.still_admits(at(100)), Ok(()));
        login.grant.set(Some(Grant { mechanism: Mechanism::Plain, expires: Some(at(10)), renewed: None }));
        assert_eq!([11, 15].map(|seconds| login.still_admits(at(seconds))), [Ok(()), Err(Close::LoginExpired)]);
    }

    #[test]
    fn a_login_holds_for_the_shorter_of_setting_and_token() {
        let ms = |reauth, expires| lifetime(reauth, expires, 1000).map(|time| time.as_millis());
        assert_eq!(
            [ms(0, None), ms(50, None), ms(0, Some(1070)), ms(50, Some(1070))],
            [None, Some(50), Some(70), Some(50)]
        );
        assert_eq!([ms(0, Some(990)), ms(0, Some(i64::MAX))], [Some(1), Some(1 << 40)]);
    }
}
