//! Detects quickly that a broker's process has exited, from refused connections to its port.
//!
//! *Which core*: metadata. Pure: the time is passed in.
//! *Invariants*: a refused connection counts only against the incarnation that was registered when the attempt began.
//! That incarnation was listening before it registered, so the refusal means that it has exited. A broker whose
//! messages keep arriving despite refusals counts as alive.
//! *Not here*: what happens to the broker (`liveness`, `brokers`).
//! *Why* this hint is enough: fencing is safe at any time, and a wrong hint (for example from a firewall that rejects
//! the connection) only moves leaders once. A machine that has lost power does not refuse connections; the session
//! timeout detects it instead.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{BrokerEpoch, BrokerId, Monotonic};

use crate::image::Broker;
use crate::limits;

/// How long after the first refusal messages from an exited process may still arrive. Any later message shows that the
/// broker is alive.
const LAST_WORDS: Duration = Duration::from_millis(200);

/// How long a refusal says that a port is closed. The port is dialed again sooner, so an older refusal means that later
/// attempts got no answer at all.
const CLOSED_FOR: Duration = limits::PEER_BACKOFF_MAX.saturating_mul(3);

/// The refused connections of each broker; see the module.
#[derive(Clone, Debug, Default)]
pub struct Refusals(BTreeMap<BrokerId, Refusal>);

#[derive(Clone, Copy, Debug)]
struct Refusal {
    epoch: BrokerEpoch,
    /// When the first and the latest refused attempt began.
    first: Monotonic,
    latest: Monotonic,
}

impl Refusals {
    /// A connection attempt was refused. It began at `begun`, when the broker's epoch was `epoch`.
    pub fn on_refused(&mut self, broker: BrokerId, epoch: BrokerEpoch, begun: Monotonic) {
        let refusal = self.0.entry(broker).or_insert(Refusal { epoch, first: begun, latest: begun });
        if refusal.epoch != epoch {
            *refusal = Refusal { epoch, first: begun, latest: begun };
        }
        refusal.latest = begun;
    }

    pub fn on_reached(&mut self, broker: BrokerId) {
        self.0.remove(&broker);
    }

    /// Whether the broker's port has refused the latest connection attempts.
    pub fn still_refuses(&self, broker: BrokerId, now: Monotonic) -> bool {
        self.0.get(&broker).is_some_and(|refusal| now.since(refusal.latest) < CLOSED_FOR)
    }

    /// Whether refused connections show that this incarnation has exited. `heard` is the time of its last message.
    pub(crate) fn has_ended(&self, broker: &Broker, heard: Option<Monotonic>) -> bool {
        let is_silent =
            |refusal: &Refusal| heard.is_none_or(|at| at < refusal.latest && at.since(refusal.first) < LAST_WORDS);
        self.0.get(&broker.id).is_some_and(|refusal| refusal.epoch == broker.epoch && is_silent(refusal))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{image_of, register_and_unfence};
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic(ms * 1_000_000)
    }

    #[test]
    fn a_refused_connection_counts_for_one_broker_epoch_until_a_reconnect() {
        let image = register_and_unfence(image_of(3), 2);
        let broker = image.brokers().get(&BrokerId(2)).unwrap();
        let before = BrokerEpoch(broker.epoch.0 - 1);
        let mut refusals = Refusals::default();
        refusals.on_refused(broker.id, before, at(1));
        assert!(!refusals.has_ended(broker, None), "it was started anew");
        refusals.on_refused(broker.id, broker.epoch, at(2));
        assert!(refusals.has_ended(broker, None));
        assert!(!refusals.has_ended(image.brokers().get(&BrokerId(1)).unwrap(), None));
        refusals.on_reached(broker.id);
        assert!(!refusals.has_ended(broker, None));
    }

    #[test]
    fn a_port_counts_as_closed_only_while_it_keeps_refusing() {
        let mut refusals = Refusals::default();
        refusals.on_refused(BrokerId(2), BrokerEpoch(1), at(100));
        assert!(refusals.still_refuses(BrokerId(2), at(1_200)) && !refusals.still_refuses(BrokerId(1), at(1_200)));
        assert!(!refusals.still_refuses(BrokerId(2), at(10_000)), "it may have started behind a cut");
    }

    #[test]
    fn late_messages_do_not_revive_a_refused_broker_but_later_ones_do() {
        let image = register_and_unfence(image_of(3), 2);
        let broker = image.brokers().get(&BrokerId(2)).unwrap();
        let mut refusals = Refusals::default();
        refusals.on_refused(broker.id, broker.epoch, at(100));
        assert!(refusals.has_ended(broker, Some(at(99))));
        assert!(!refusals.has_ended(broker, Some(at(110))));
        refusals.on_refused(broker.id, broker.epoch, at(112));
        assert!(refusals.has_ended(broker, Some(at(110))), "it has said no more since");
        refusals.on_refused(broker.id, broker.epoch, at(5_000));
        assert!(!refusals.has_ended(broker, Some(at(400))), "something else refuses in its place");
    }
}
