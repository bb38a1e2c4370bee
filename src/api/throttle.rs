//! Holds a connection to its quotas. A request is answered at once, with the length of the pause that it has earned; the
//! broker then reads no further request for that time (KIP-219).
//!
//! *Invariants*: without any quota in the cluster, a request costs one comparison.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use model::Monotonic;
use security::quota::Rate;

use super::{RequestContext, Session};
use crate::broker::Broker;
use crate::security::Allowance;

/// How soon a pause ends after its quota has changed.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Throttle {
    known: RefCell<Option<Box<Known>>>,
    paused_until: Cell<Option<Monotonic>>,
    /// The connection has sat out its last pause, and has not been charged since.
    has_waited: Cell<bool>,
}

/// The allowances of a client id, as of one version of the metadata.
struct Known {
    version: u64,
    client_id: String,
    /// For producing, and for consuming.
    allowances: [Option<Arc<Allowance>>; 2],
}

/// A request's share in a quota.
pub(super) struct Metered<'a> {
    context: &'a RequestContext,
    allowance: Arc<Allowance>,
}

impl RequestContext {
    /// `None` if the client has no such quota.
    pub(super) fn metered(&self, rate: Rate) -> Option<Metered<'_>> {
        if self.broker.shard.cx.view.borrow_image().quotas().is_empty() {
            return None;
        }
        let throttle = &self.session.throttle;
        throttle.refresh(&self.broker, &self.session, self.client_id.as_deref().unwrap_or_default());
        let allowance = throttle.known.borrow().as_ref()?.allowances[usize::from(rate == Rate::Consume)].clone()?;
        Some(Metered { context: self, allowance })
    }
}

impl Metered<'_> {
    /// Returns the response's `throttle_time_ms`.
    pub(super) fn charge(&self, bytes: usize) -> i32 {
        let (broker, throttle) = (&self.context.broker, &self.context.session.throttle);
        let now = broker.rt.now();
        let pause_ms = i32::try_from(self.allowance.charge(bytes, now).as_millis()).unwrap_or(i32::MAX);
        throttle.has_waited.set(false);
        if pause_ms > 0 {
            broker.metrics.throttled.add(1);
            throttle.paused_until.set(Some(now.after(Duration::from_millis(pause_ms.unsigned_abs().into()))));
        }
        pause_ms
    }

    /// How much a fetch may read; `None`: nothing, because the quota is in debt. A connection that has paused gets one
    /// batch in any case, or others that share the quota could starve it.
    pub(super) fn readable_bytes(&self) -> Option<usize> {
        let is_in_debt = self.allowance.charge(0, self.context.broker.rt.now()).as_millis() > 0;
        if is_in_debt {
            self.context.session.throttle.has_waited.get().then_some(1)
        } else {
            Some(self.allowance.burst_bytes())
        }
    }
}

impl Throttle {
    /// Waits out the pause, if there is one.
    pub(crate) async fn pause(&self, broker: &Broker, session: &Session) {
        if self.paused_until.get().is_none() {
            return;
        }
        while let Some(left) =
            self.paused_until.get().map(|until| until.since(broker.rt.now())).filter(|it| !it.is_zero())
        {
            broker.rt.sleep(left.min(LOOK_INTERVAL)).await;
            let client_id = self.known.borrow().as_ref().map(|known| known.client_id.clone());
            self.refresh(broker, session, &client_id.unwrap_or_default());
        }
        self.paused_until.set(None);
        self.has_waited.set(true);
    }

    fn refresh(&self, broker: &Broker, session: &Session, client_id: &str) {
        let (image, mut known) = (broker.shard.cx.view.borrow_image(), self.known.borrow_mut());
        let of_client = known.as_ref().filter(|known| known.client_id == client_id);
        if of_client.is_some_and(|known| known.version == image.version()) {
            return;
        }
        let user = session.principal().strip_prefix("User:").unwrap_or_default();
        let allowances = [Rate::Produce, Rate::Consume].map(|rate| {
            Some(broker.security.allowances.of(rate, &image.quotas().find(rate, user, client_id)?, broker.rt.now()))
        });
        let identity = |all: &[Option<Arc<Allowance>>; 2]| all.each_ref().map(|it| it.as_ref().map(Arc::as_ptr));
        if of_client.is_some_and(|known| identity(&known.allowances) != identity(&allowances)) {
            self.paused_until.set(None);
        }
        *known = Some(Box::new(Known { version: image.version(), client_id: client_id.into(), allowances }));
    }
}
