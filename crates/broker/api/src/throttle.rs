//! Holds a connection to its quotas. A request is answered at once, with the length of the pause that it has earned; the
//! broker then reads no further request for that time (KIP-219).
//!
//! *Invariants*: a request waits before its body is read, so it holds no memory that others need. A new connection
//! escapes no quota. A connection that has sat out its pause is served, so others that share the quota cannot starve it.
//! *Not here*: noticing that a waiting client has left (`connection::quota`).
//!
//! A pause lasts until the quota has covered everything that its clients have used so far, or until the quota
//! changes. Heartbeats, logins and ApiVersions cause a pause of at most one second. A consumer that fetches without
//! having paused gets no records. The first produce request of a new connection waits if other new connections have
//! used up the rate, and its records are stored even if the client has disconnected meanwhile.

mod mutations;

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use auth::quota::Rate;
use kafka_protocol::messages::ApiKey;
use limits::allowance::Allowance;
use mesh::meter;
use model::Monotonic;

use super::{RequestContext, Session};
use crate::broker::Broker;
pub(super) use mutations::{EXCEEDED, EXCEEDED_MESSAGE, Mutations};

/// How soon a pause ends after its quota has changed.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The longest pause for request time that a request of this API earns. One expensive request must not end the sessions
/// and the connections of a user's other clients.
fn pause_max(key: i16) -> Duration {
    use ApiKey::{
        ApiVersions, ConsumerGroupHeartbeat, Heartbeat, SaslAuthenticate, SaslHandshake, ShareGroupHeartbeat,
    };
    match ApiKey::try_from(key) {
        Ok(
            ApiVersions | SaslHandshake | SaslAuthenticate | Heartbeat | ConsumerGroupHeartbeat | ShareGroupHeartbeat,
        ) => Duration::from_secs(1),
        _ => Duration::MAX,
    }
}

#[derive(Default)]
pub(crate) struct Throttle {
    known: RefCell<Option<Box<Known>>>,
    paused_until: Cell<Option<Monotonic>>,
    /// How long quotas have paused this connection, up to `pauses_counted_until`. A pause counts whether the broker
    /// enforces it or the client waits by itself.
    paused_time: Cell<Duration>,
    pauses_counted_until: Cell<Option<Monotonic>>,
    /// The end of the pause that the last fetch has earned.
    fetch_turn: Cell<Option<Monotonic>>,
    /// A produce request has passed the quotas.
    has_entered: Cell<bool>,
    /// The bytes that the latest produce request was charged, and whether it was the connection's first.
    charged: Cell<(usize, bool)>,
}

/// The allowances of the latest request's client id, as of one version of the metadata.
struct Known {
    version: u64,
    client_id: Box<[u8]>,
    allowances: Vec<(Rate, Arc<Allowance>)>,
}

/// A request whose body has not been read yet.
pub(crate) struct Arrival<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) session: &'a Session,
    pub(crate) key: i16,
    pub(crate) version: i16,
    pub(crate) bytes: usize,
}

impl Throttle {
    /// If not, the connection's requests need not come here at all.
    pub(crate) fn may_apply(&self, broker: &Broker) -> bool {
        self.has_quota() || !broker.shard.cx.view.borrow_image().quotas().is_empty()
    }

    /// Whether the next request must be an [`Arrival`].
    pub(crate) fn applies(&self) -> bool {
        self.has_quota() || self.paused_until.get().is_some()
    }

    pub(crate) fn payer(&self) -> meter::Payer {
        self.allowance(Rate::RequestTime)
    }

    /// Finds the quotas of a client id. A change of them ends the pause.
    pub(crate) fn look_up(&self, broker: &Broker, session: &Session, client_id: &[u8]) {
        let (image, mut known) = (broker.shard.cx.view.borrow_image(), self.known.borrow_mut());
        let of_client = known.as_ref().filter(|known| *known.client_id == *client_id);
        if of_client.is_some_and(|known| known.version == image.version()) {
            return;
        }
        let (user, id) =
            (session.principal().strip_prefix("User:").unwrap_or_default(), String::from_utf8_lossy(client_id));
        let allowances = Vec::from_iter(Rate::ALL.into_iter().filter_map(|rate| {
            Some((rate, broker.security.allowances.of(rate, &image.quotas().find(rate, user, &id)?, broker.rt.now())))
        }));
        let stays = |(_, old): &(Rate, Arc<Allowance>)| allowances.iter().any(|(_, new)| Arc::ptr_eq(old, new));
        if known.as_ref().is_some_and(|known| !known.allowances.iter().all(stays)) {
            // What was earned with one allowance must not open another.
            self.has_entered.set(false);
            self.fetch_turn.set(None);
            self.set_pause(self.paused_until.get().filter(|_| of_client.is_none()), broker.rt.now());
        }
        *known = Some(Box::new(Known { version: image.version(), client_id: client_id.into(), allowances }));
    }

    /// Takes back the charge for the bytes of the present produce request, and the pause that they have earned. Only the
    /// body shows that a request is an import.
    pub(super) fn waive_produce(&self) {
        let (Some(allowance), (bytes, was_first)) = (self.allowance(Rate::Produce), self.charged.take()) else {
            return;
        };
        allowance.refund(bytes);
        if was_first {
            allowance.refund_entry(bytes);
        }
        self.paused_until.set(None);
    }

    fn has_quota(&self) -> bool {
        self.known.borrow().as_ref().is_some_and(|known| !known.allowances.is_empty())
    }

    fn allowance(&self, rate: Rate) -> Option<Arc<Allowance>> {
        self.known.borrow().as_ref()?.allowances.iter().find(|(own, _)| *own == rate).map(|(_, it)| it.clone())
    }

    /// Pauses for several quotas overlap.
    fn pause_for(&self, time: Duration, now: Monotonic) {
        self.set_pause(self.paused_until.get().max((!time.is_zero()).then(|| now.after(time))), now);
    }

    fn set_pause(&self, until: Option<Monotonic>, now: Monotonic) {
        let pauses_counted_until = self.pauses_counted_until.replace(Some(now)).unwrap_or(now);
        if let Some(former_end) = self.paused_until.replace(until) {
            self.paused_time.update(|time| time + former_end.min(now).since(pauses_counted_until));
        }
    }

    /// Returns how long quotas have paused this connection since the last call.
    pub(crate) fn take_paused_time(&self, now: Monotonic) -> Duration {
        self.set_pause(self.paused_until.get(), now);
        self.paused_time.take()
    }
}

impl Arrival<'_> {
    /// Whether the request must wait for the connection's earlier requests, because a quota is charged for it only
    /// after it has run. A client could otherwise queue many requests before the quota is charged for the first one.
    pub(crate) fn goes_alone(&self) -> bool {
        !self.is_produce() && self.charged_afterwards().next().is_some()
    }

    /// Waits until the quotas admit the request, and charges the bytes of a produce request. It may be cancelled.
    pub(crate) async fn admit(&self) {
        let (rt, throttle) = (&self.broker.rt, &self.session.throttle);
        self.charged_afterwards()
            .for_each(|allowance| throttle.pause_for(allowance.debt(rt.now()).min(pause_max(self.key)), rt.now()));
        self.pause().await;
        while let Some(allowance) = self.of_bytes() {
            let now = rt.now();
            if !throttle.has_entered.get()
                && !self.broker.config.injected.reconnect_escapes_quota.is_on()
                && let Err(wait) = allowance.enter(self.bytes, now)
            {
                throttle.pause_for(wait, now);
                self.pause().await;
            } else {
                throttle.pause_for(allowance.charge(self.bytes, now), now);
                throttle.charged.set((self.bytes, !throttle.has_entered.get()));
                break;
            }
        }
        throttle.has_entered.update(|earlier| earlier || self.is_produce());
    }

    /// Whether to serve the request at once, now that its client has left. A producer with acks=0 must not lose its last
    /// records; the next connections pay for them.
    pub(crate) fn admit_abandoned(&self) -> bool {
        let (has_entered, now) = (self.session.throttle.has_entered.get(), self.broker.rt.now());
        if let Some(allowance) = self.of_bytes().filter(|_| has_entered) {
            allowance.force_entry(self.bytes, now);
            allowance.charge(self.bytes, now);
        }
        has_entered
    }

    pub(crate) fn is_produce(&self) -> bool {
        self.key == ApiKey::Produce as i16
    }

    fn of_bytes(&self) -> Option<Arc<Allowance>> {
        self.session.throttle.allowance(Rate::Produce).filter(|_| self.is_produce())
    }

    /// The quotas that learn the request's cost too late to refuse it. It waits for their debts instead.
    fn charged_afterwards(&self) -> impl Iterator<Item = Arc<Allowance>> {
        let mutations = mutations::cannot_be_refused(self.key, self.version).then_some(Rate::Mutations);
        mutations.into_iter().chain([Rate::RequestTime]).filter_map(|rate| self.session.throttle.allowance(rate))
    }

    async fn pause(&self) {
        let (rt, throttle) = (&self.broker.rt, &self.session.throttle);
        while let Some(left) = throttle.paused_until.get().map(|until| until.since(rt.now())).filter(|it| !it.is_zero())
        {
            rt.sleep(left.min(LOOK_INTERVAL)).await;
            let client_id = throttle.known.borrow().as_ref().map(|known| known.client_id.clone());
            throttle.look_up(self.broker, self.session, &client_id.unwrap_or_default());
        }
        if let Some(end) = throttle.paused_until.get() {
            throttle.set_pause(None, end);
        }
    }
}

/// A fetch's share in `consumer_byte_rate`.
pub(super) struct Metered<'a> {
    context: &'a RequestContext,
    allowance: Arc<Allowance>,
}

impl RequestContext {
    /// The response's `throttle_time_ms`. To be called once, when the work is done.
    pub(super) fn pause_ms(&self) -> i32 {
        let (metrics, throttle) = (&self.broker.metrics, &self.session.throttle);
        if !throttle.applies() {
            return 0;
        }
        let now = self.broker.rt.now();
        meter::settle(now);
        let for_time =
            throttle.payer().map_or(Duration::ZERO, |payer| payer.debt(now).min(pause_max(self.header.key as i16)));
        throttle.pause_for(for_time, now);
        let pause_ms = throttle.paused_until.get().map_or(0, |until| until.since(now).as_micros().div_ceil(1000));
        metrics.throttled.add((pause_ms > 0).into());
        metrics.throttled_for_time.add((!for_time.is_zero()).into());
        i32::try_from(pause_ms).unwrap_or(i32::MAX)
    }

    /// `None` if the client has no quota for consuming.
    pub(super) fn metered_fetch(&self) -> Option<Metered<'_>> {
        self.session.throttle.allowance(Rate::Consume).map(|allowance| Metered { context: self, allowance })
    }
}

impl Metered<'_> {
    /// Returns the pause that the fetch has earned.
    pub(super) fn charge(&self, bytes: usize) -> Duration {
        let (throttle, now) = (&self.context.session.throttle, self.context.broker.rt.now());
        let debt = self.allowance.charge(bytes, now);
        throttle.pause_for(debt, now);
        throttle.fetch_turn.set((!debt.is_zero()).then(|| now.after(debt)));
        debt
    }

    /// How much the fetch may read; `None`: nothing, because the quota is in debt. After its pause it gets one batch.
    pub(super) fn readable_bytes(&self) -> Option<usize> {
        let now = self.context.broker.rt.now();
        if self.allowance.debt(now).is_zero() {
            Some(self.allowance.burst())
        } else {
            self.context.session.throttle.fetch_turn.get().is_some_and(|turn| turn <= now).then_some(1)
        }
    }
}

/// A response of Kafka's protocol.
pub(super) trait NamesPause {
    /// Does nothing in a version without `throttle_time_ms`.
    fn set_pause(&mut self, _version: i16, _pause_ms: i32) {}
}

/// Implements [`NamesPause`] in `schemas`. A number is the first served version with the field.
macro_rules! pauses {
    ($($response:ident $($since:literal)?;)+) => {
        $(impl crate::throttle::NamesPause for kafka_protocol::messages::$response {
            $(fn set_pause(&mut self, version: i16, pause_ms: i32) {
                if version >= $since {
                    self.throttle_time_ms = pause_ms;
                }
            })?
        })+
    };
}
pub(super) use pauses;
