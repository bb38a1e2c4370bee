//! Keeps the copying to replicas outside the ISR within the operator's limits for this broker and for the follower's.
//!
//! *Invariants*: the limits apply to replicas that a move adds, to asynchronous ones, and to those that their topic names.
//! Tools leave rates set, and those must not slow a broker that returns.
//! A follower's limit is divided equally among the brokers that it copies from.
//! *Not here*: the sum over this broker's shards (`server::metadata_core::throttle`).
//! *Why* the leaders keep the follower's limit: they push the records, and a follower that read its stream more slowly
//! would also delay the partitions in which it is in sync.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::running::Throttles;
use mesh::message::Copied;
use metadata::image::Image;
use model::{BrokerId, Monotonic, PartitionId};

use super::Leaders;
use crate::replicas::Leading;
use crate::streams::to_follower::Urgency;

/// The brokers that each follower copies from are counted at most this often, because that visits every partition.
const RECOUNT: Duration = Duration::from_secs(1);
/// A throttled stream divides a second's bytes into this many chunks, so that its rate is even.
const CHUNKS_PER_SECOND: u64 = 10;

/// For each broker, the leaders of its replicas outside the ISR.
#[derive(Default)]
pub(super) struct Sources {
    of: BTreeMap<BrokerId, BTreeSet<BrokerId>>,
    /// When they were counted, and in which version of the metadata.
    counted: Option<(Monotonic, u64)>,
}

impl Sources {
    fn count(&mut self, follower: BrokerId, image: &Image, now: Monotonic) -> u64 {
        if self.counted.is_none_or(|(at, version)| version != image.version() && now.since(at) >= RECOUNT) {
            *self = Sources { of: BTreeMap::new(), counted: Some((now, image.version())) };
            for partition in image.topics().flat_map(|topic| topic.partitions.values()) {
                for behind in partition.replicas.iter().filter(|id| !partition.isr.contains(id)) {
                    self.of.entry(*behind).or_default().extend(partition.leader);
                }
            }
        }
        self.of.get(&follower).map_or(0, BTreeSet::len).max(1) as u64
    }
}

/// Whether a value of `*.replication.throttled.replicas` names a replica.
fn names(list: &str, partition: i32, broker: BrokerId) -> bool {
    list.split(',').map(str::trim).any(|entry| match entry.split_once(':') {
        Some((index, id)) => index.parse() == Ok(partition) && id.parse() == Ok(broker.0),
        None => entry == "*",
    })
}

impl Leaders {
    pub(super) fn urgency(&self, id: PartitionId, leading: &Leading, follower: BrokerId) -> Urgency {
        match leading.urgency_of(follower) {
            Urgency::Behind if self.is_throttled(follower) && self.is_selected(id, follower) => Urgency::Throttled,
            urgency => urgency,
        }
    }

    fn is_selected(&self, id: PartitionId, follower: BrokerId) -> bool {
        let image = self.cx.image();
        let (Some(topic), Some(partition)) = (image.topic(id.topic_id), image.partition(id)) else { return false };
        let is_named = |config, broker| topic.configs.get(config).is_some_and(|list| names(list, id.partition, broker));
        partition.asynchronous.contains(&follower)
            || is_named("leader.replication.throttled.replicas", self.cx.me)
            || is_named("follower.replication.throttled.replicas", follower)
    }

    pub(super) fn is_throttled(&self, follower: BrokerId) -> bool {
        Throttles::between(&self.cx.image(), self.cx.me, follower).lowest().is_some()
    }

    /// How much to read at a time for a follower outside the ISR.
    pub(super) fn chunk_bytes(&self, follower: BrokerId) -> usize {
        let by_rate = self.throttles(follower).lowest().map_or(u64::MAX, |rate| rate.div_ceil(CHUNKS_PER_SECOND));
        by_rate.min(limits::REPLICA_READ_BYTES as u64) as usize
    }

    /// Counts bytes that were sent to a follower outside the ISR. Returns when to call again before more is sent;
    /// `None`: more may be sent now.
    pub(super) async fn spend(&self, follower: BrokerId, bytes: usize) -> Option<Monotonic> {
        let throttles = self.throttles(follower);
        throttles.lowest()?;
        let pause = self.cx.ask_metadata_core(Copied { follower, bytes, throttles }).await.ok()?;
        (!pause.is_zero()).then(|| self.cx.rt.now().after(pause))
    }

    /// This broker's limit, and its share of the follower's.
    fn throttles(&self, follower: BrokerId) -> Throttles {
        let image = self.cx.image();
        let whole = Throttles::between(&image, self.cx.me, follower);
        let share = |rate: u64| rate.div_ceil(self.sources.borrow_mut().count(follower, &image, self.cx.rt.now()));
        Throttles { follower: whole.follower.map(share), ..whole }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_all_replicas_or_pairs_of_partition_and_broker() {
        let named = ["*", "0:1, 2:3,", "", "3:2,2:30,12:3"].map(|list| names(list, 2, BrokerId(3)));
        assert_eq!(named, [true, true, false, false]);
    }
}
