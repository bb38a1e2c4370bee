//! Finds the brokers to which this shard's replication has stalled. The heartbeats name them to the controller, which may
//! then let those followers take over.
//!
//! *Invariants*: a follower that acknowledges anything on its streams has not stalled, however far behind it is. Nor has
//! one that was sent nothing, as under a throttle.
//! *Why* not for each partition: one may wait for minutes while the stream copies others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{BrokerId, Monotonic};

use super::Leaders;
use crate::streams::traffic::Flow;

const LOOK_INTERVAL: Duration = Duration::from_millis(400);
/// A follower needs less to reconnect, or to flush on a loaded disk.
const STALLED_AFTER: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Stalls {
    looked: Monotonic,
    silent_since: BTreeMap<BrokerId, Monotonic>,
}

impl Leaders {
    /// Updates which links have stalled. Returns whether a follower is silent, so that another look is needed.
    pub(super) fn look_for_stalls(&self) -> bool {
        let (stalls, now) = (&mut *self.stalls.borrow_mut(), self.cx.rt.now());
        if now.since(stalls.looked) >= LOOK_INTERVAL {
            let before = std::mem::take(&mut stalls.silent_since);
            let silent = self.silent_followers(|broker| before.contains_key(&broker));
            stalls.silent_since = silent.into_iter().map(|id| (id, *before.get(&id).unwrap_or(&now))).collect();
            stalls.looked = now;
            for broker in before.keys() {
                let is_stalled = stalls.silent_since.get(broker).is_some_and(|at| now.since(*at) >= STALLED_AFTER);
                self.cx.metrics.links.to(*broker).inspect(|link| link.stalled.set(is_stalled.into()));
            }
        }
        !stalls.silent_since.is_empty()
    }

    fn silent_followers(&self, was_silent: impl Fn(BrokerId) -> bool) -> BTreeSet<BrokerId> {
        let (mut silent, mut following) = (BTreeSet::new(), BTreeSet::from([self.cx.me]));
        for stream in self.streams.borrow().iter() {
            let in_flight_bytes = stream.state.borrow().in_flight.bytes;
            match stream.traffic.look(in_flight_bytes) {
                Flow::Unused => continue,
                Flow::Stuck => _ = silent.insert(stream.broker),
                Flow::Unproven if was_silent(stream.broker) => _ = silent.insert(stream.broker),
                Flow::Unproven | Flow::Moving => {}
            }
            following.insert(stream.broker);
        }
        let image = self.cx.image();
        if image.live_brokers().any(|broker| !following.contains(&broker.id)) {
            for leader in self.replicas.table().iter().filter_map(|replica| replica.role.leader()) {
                silent.extend(leader.replica_status().live_followers().filter(|broker| !following.contains(broker)));
            }
        }
        silent.retain(|broker| image.lives(*broker));
        silent
    }
}
