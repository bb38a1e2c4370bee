//! Tracks when the controller last heard from each broker. This state is kept in memory, for the current term only.
//!
//! *Which core*: metadata. Pure: the time is passed in.
//! *Invariants*: a new controller waits for a full session timeout before it fences a silent broker. Only the previous
//! controller may be fenced earlier: its timeout runs from its last message before the election. Time in which the
//! controller heard no majority counts against nobody.
//! *Not here*: what follows when a broker is silent (`brokers`), brokers that refuse connections (`refusals`), brokers
//! that answer but are sick (`standing`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{BrokerId, Monotonic};

use super::Refusals;
use crate::image::{Broker, Image};
use crate::limits::PEER_BACKOFF_MAX;

#[derive(Clone, Debug)]
pub struct Liveness {
    session: Duration,
    listening_since: Monotonic,
    heard: BTreeMap<BrokerId, Heard>,
    /// The previous controller, and when this node last heard from it.
    predecessor: Option<(BrokerId, Monotonic)>,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    at: Monotonic,
    /// The version of the image that all shards of the broker have applied.
    applied: u64,
}

impl Liveness {
    /// Creates the state of a new controller. Session timeouts run from `now`.
    pub fn new(session: Duration, now: Monotonic) -> Liveness {
        Liveness { session, listening_since: now, heard: BTreeMap::new(), predecessor: None }
    }

    /// Makes the previous controller's session timeout run from its last message, not from the start of this term.
    pub fn after(self, predecessor: Option<(BrokerId, Monotonic)>) -> Liveness {
        Liveness { predecessor, ..self }
    }

    /// Records a message from the broker's current incarnation. `applied` is the image version that the broker has
    /// applied, or 0 if it has only just registered.
    pub fn on_heard(&mut self, broker: BrokerId, applied: u64, now: Monotonic) {
        self.heard.insert(broker, Heard { at: now, applied });
    }

    /// The controller has heard no majority until `at`. All sessions begin anew, once brokers have had time to connect.
    pub fn on_deaf_until(&mut self, at: Monotonic) {
        self.listening_since = self.listening_since.max(at.after(PEER_BACKOFF_MAX));
        self.predecessor.take_if(|(_, heard_at)| *heard_at < at);
    }

    /// Returns the unfenced brokers whose session has timed out or whose process has exited.
    pub fn expired(&self, image: &Image, refusals: &Refusals, now: Monotonic) -> Vec<BrokerId> {
        let is_over = |broker: &&Arc<Broker>| {
            let heard = self.heard.get(&broker.id).map(|heard| heard.at);
            let predecessor = self.predecessor.filter(|(id, _)| *id == broker.id).map(|(_, at)| at);
            let not_before = predecessor.unwrap_or(self.listening_since);
            let since = heard.map_or(not_before, |at| at.max(not_before));
            now.since(since) >= self.session || refusals.has_ended(broker, heard)
        };
        let unfenced = image.brokers().values().filter(|broker| !broker.fenced);
        unfenced.filter(is_over).map(|broker| broker.id).collect()
    }

    /// The newest image version that every live broker is known to have applied.
    pub fn known_everywhere(&self, image: &Image) -> u64 {
        let applied = |id| self.heard.get(&id).map_or(0, |heard| heard.applied);
        image.live_brokers().map(|broker| applied(broker.id)).min().unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{image_of, register_and_unfence};
    use super::*;

    const SESSION: Duration = Duration::from_secs(2);

    fn at(ms: u64) -> Monotonic {
        Monotonic(ms * 1_000_000)
    }

    #[test]
    fn a_new_controller_waits_one_session_before_it_fences_a_broker() {
        let image = register_and_unfence(image_of(3), 3);
        let mut liveness = Liveness::new(SESSION, at(10_000));
        let expired = |liveness: &Liveness, ms| liveness.expired(&image, &Refusals::default(), at(ms));
        assert_eq!(expired(&liveness, 11_999), []);
        liveness.on_heard(BrokerId(2), 0, at(11_000));
        assert_eq!(expired(&liveness, 12_000), [BrokerId(1), BrokerId(3)]);
        assert_eq!(expired(&liveness, 13_000), [BrokerId(1), BrokerId(2), BrokerId(3)]);
    }

    #[test]
    fn the_previous_controllers_session_counts_from_its_last_message() {
        let image = register_and_unfence(image_of(3), 3);
        let liveness = Liveness::new(SESSION, at(10_000)).after(Some((BrokerId(2), at(8_500))));
        let expired = |ms| liveness.expired(&image, &Refusals::default(), at(ms));
        assert_eq!(expired(10_499), []);
        assert_eq!(expired(10_500), [BrokerId(2)]);
    }

    #[test]
    fn a_new_controller_fences_a_broker_whose_port_refused_before_its_term() {
        let image = register_and_unfence(image_of(3), 3);
        let mut refusals = Refusals::default();
        refusals.on_refused(BrokerId(2), image.brokers()[&BrokerId(2)].epoch, at(9_900));
        let liveness = Liveness::new(SESSION, at(10_000));
        assert_eq!(liveness.expired(&image, &refusals, at(10_000)), [BrokerId(2)]);
    }

    #[test]
    fn time_in_which_the_controller_was_deaf_counts_against_nobody() {
        let image = register_and_unfence(image_of(3), 3);
        let mut liveness = Liveness::new(SESSION, at(10_000)).after(Some((BrokerId(2), at(5_000))));
        liveness.on_deaf_until(at(9_900));
        let expired = |ms| liveness.expired(&image, &Refusals::default(), at(ms)).len();
        assert_eq!([10_000, 12_899, 12_900].map(expired), [0, 0, 3]);

        let mut liveness = Liveness::new(SESSION, at(60_000)).after(Some((BrokerId(2), at(58_500))));
        liveness.on_deaf_until(at(9_900));
        assert_eq!(liveness.expired(&image, &Refusals::default(), at(60_500)), [BrokerId(2)], "that was long ago");
    }

    #[test]
    fn a_version_is_known_everywhere_once_every_live_broker_reported_it() {
        let image = register_and_unfence(image_of(3), 2);
        let mut liveness = Liveness::new(SESSION, at(0));
        liveness.on_heard(BrokerId(1), 7, at(1));
        assert_eq!(liveness.known_everywhere(&image), 0);
        liveness.on_heard(BrokerId(2), 9, at(1));
        assert_eq!(liveness.known_everywhere(&image), 7);
    }
}
