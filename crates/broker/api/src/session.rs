//! The state of a connection's client, such as its address and login, for the handlers and for log lines.

use std::cell::{Cell, OnceCell};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_lite::future::or;
use model::Monotonic;
use model::injected::InjectedFaults;
use runtime::Rt;
use security::audit::Event;

use super::account::ConnectionUsage;
use super::affinity::Affinity;
use super::authorize::AllowedTopics;
use super::memory::Held;
use super::throttle::Throttle;
use crate::access::login::Login;
use crate::broker::Broker;
use crate::records::fetch::ConnectionFetchSessions;
use crate::records::fetch::streak::FetchStreak;
use crate::records::produce::RefusedBatches;
use crate::records::share;

const ANONYMOUS: &str = "User:ANONYMOUS";

/// Longest client id in a log line, in characters; longer ones are cut.
const ID_CHARS_MAX: usize = 100;

/// Displayed as the client's address and, after its first request, its client id.
pub(crate) struct Session {
    /// An index into the listeners of the settings.
    pub(crate) listener: usize,
    address: SocketAddr,
    /// Set by the first login; a later one cannot change it.
    principal: OnceCell<Box<str>>,
    pub(crate) login: Login,
    pub(crate) throttle: Throttle,
    pub(crate) usage: ConnectionUsage,
    pub(super) allowed_topics: AllowedTopics,
    pub(super) fetch_session: ConnectionFetchSessions,
    pub(crate) fetch_streak: FetchStreak,
    pub(super) share_session: share::SessionPlace,
    pub(crate) held: Held,
    pub(crate) affinity: Affinity,
    id: OnceCell<Box<str>>,
    produces_remotely: Cell<bool>,
    /// When it last produced to a topic that does not exist.
    missed_topic_at: Cell<Option<Monotonic>>,
    pub(super) refused_batches: RefusedBatches,
    /// When the connection last made progress. `connections.max.idle.ms` counts from then.
    last_progress: Cell<Monotonic>,
}

/// What a connection takes along to another shard. Its fetch session goes along too. Nothing else of a [`Session`]
/// outlasts a request, or else it is a cache.
#[derive(Default)]
pub(crate) struct Carried {
    principal: OnceCell<Box<str>>,
    login: Login,
    throttle: Throttle,
    usage: ConnectionUsage,
    affinity: Affinity,
    id: OnceCell<Box<str>>,
    refused_batches: RefusedBatches,
}

impl Session {
    pub(crate) fn new(listener: usize, address: SocketAddr) -> Session {
        Session::resume(listener, address, Carried::default())
    }

    pub(crate) fn resume(listener: usize, address: SocketAddr, carried: Carried) -> Session {
        let Carried { principal, login, throttle, usage, affinity, id, refused_batches } = carried;
        let (allowed_topics, fetch_session, held, produces_remotely, missed_topic_at) = Default::default();
        Session {
            listener,
            address,
            principal,
            login,
            throttle,
            usage,
            allowed_topics,
            fetch_session,
            fetch_streak: FetchStreak::default(),
            share_session: share::SessionPlace::default(),
            held,
            affinity,
            id,
            produces_remotely,
            missed_topic_at,
            refused_batches,
            last_progress: Cell::new(Monotonic(0)),
        }
    }

    pub(crate) fn carry(self, injected: InjectedFaults) -> Carried {
        let Session { principal, login, throttle, usage, affinity, id, refused_batches, .. } = self;
        let principal = if injected.move_forgets_principal.is_on() { OnceCell::new() } else { principal };
        Carried { principal, login, throttle, usage, affinity, id, refused_batches }
    }

    pub(crate) fn last_progress(&self) -> Monotonic {
        self.last_progress.get()
    }

    pub(crate) fn on_progress(&self, now: Monotonic) {
        self.last_progress.set(now);
    }

    /// Awaits `work`, and keeps the connection from being closed as idle meanwhile. `work` needs a timeout of its own.
    pub(crate) async fn stay_open_during<T>(&self, rt: &Rt, work: impl Future<Output = T>) -> T {
        const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
        let show_progress = async {
            loop {
                rt.sleep(PROGRESS_INTERVAL).await;
                self.on_progress(rt.now());
            }
        };
        or(work, show_progress).await
    }

    /// Until when a produce request may wait for the metadata of an unknown topic. The connection reads nothing meanwhile,
    /// so of a series of requests for a deleted topic only the first waits.
    pub(super) fn awaits_topics_until(&self, now: Monotonic) -> Monotonic {
        match self.missed_topic_at.get() {
            Some(at) if now.since(at) < limits::MISSED_TOPIC_REMEMBERED => now,
            _ => now.after(limits::LEADERSHIP_AWAITED_MAX),
        }
    }

    pub(super) fn on_topic_missed(&self, now: Monotonic) {
        self.missed_topic_at.set(Some(now));
    }

    pub(super) fn principal(&self) -> &str {
        self.principal.get().map_or(ANONYMOUS, |principal| principal)
    }

    /// The name of the authenticated user, or `None` if the client has not logged in.
    pub(crate) fn user(&self) -> Option<&str> {
        self.principal.get()?.strip_prefix("User:")
    }

    /// Records a login. Returns false, and records nothing, if the session belongs to another user.
    pub(crate) fn log_in(&self, broker: &Broker, user: &str, method: &str) -> bool {
        let principal = format!("User:{user}");
        if **self.principal.get_or_init(|| principal.as_str().into()) != *principal {
            return false;
        }
        broker.metrics.logins.add(1);
        broker.security.record(|| Event { operation: Some(method.into()), ..self.event(broker, "login", "ok") });
        true
    }

    /// Counts and logs a login that has failed. `user` is the name that the client has given.
    pub(crate) fn on_failed_login(&self, broker: &Broker, user: Option<&str>, reason: &str) {
        let user = user.map(security::audit::cut);
        broker.metrics.logins_failed.add(1);
        if let Some(left_out) = broker.login_lines.admit(broker.rt.now()) {
            let listener = &broker.config.process.listeners[self.listener].name;
            let as_user = user.as_ref().map_or(String::new(), |user| format!(" as {user:?}"));
            tracing::info!("{self} has failed to log in{as_user} at listener {listener}: {reason}{left_out}");
        }
        let principal = user.map(|user| format!("User:{user}"));
        broker.security.record(|| Event {
            principal,
            reason: Some(reason.into()),
            ..self.event(broker, "login", "failed")
        });
    }

    /// An event of this client, for the audit log.
    pub(super) fn event(&self, broker: &Broker, event: &'static str, result: &'static str) -> Event {
        let listener = &broker.config.process.listeners[self.listener].name;
        let client_id = self.id.get().map(ToString::to_string);
        Event { client_id, ..Event::of_client(event, result, listener, self.address, self.principal()) }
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

    /// Remembers the client id of the connection's first request, for log lines.
    pub(crate) fn on_request(&self, request: &[u8]) {
        let id = || String::from_utf8_lossy(client_id(request).unwrap_or_default());
        self.id.get_or_init(|| id().chars().take(ID_CHARS_MAX).collect());
    }
}

/// Extracts the client id from a request, which is given without its length prefix. Every supported header starts with
/// the API key, version and correlation id (8 bytes), followed by the length of the client id (-1 for none) and its
/// text.
pub(crate) fn client_id(request: &[u8]) -> Option<&[u8]> {
    let (length, text) = request.get(8..)?.split_first_chunk::<2>()?;
    text.get(..usize::try_from(i16::from_be_bytes(*length)).ok()?)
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
        let session = Session::new(0, SocketAddr::from(([10, 0, 0, 7], 4711)));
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
