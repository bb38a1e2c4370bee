//! Decides which replica a consumer with a rack reads from (KIP-392).
//!
//! *Invariants*: a leader names only a follower that is nearer to the consumer than it is, that is current, and that has
//! the consumer's listener. A follower names only its leader. Only a leader says that an offset is out of range.
//! *Why* a follower names its leader, where Kafka returns an error: franz-go stays with the follower after an error, and
//! sarama passes OFFSET_NOT_AVAILABLE on to the application. All clients follow a preferred replica.
//!
//! | Why a follower sends a consumer back | What the leader does |
//! |---|---|
//! | The follower is disconnected from the leader, has fallen behind, or has no working replica any more. | The leader serves the consumer, or names another follower. |
//! | The follower's log lacks the requested offset, or the consumer's last record. | The leader decides whether the offset is out of range or the logs have diverged. |
//! | The follower cannot read the records from its disk. | The leader sends that follower no consumers of the partition for 10 seconds. |
//! | With `safe`, the follower has waited more than 2 seconds for the leader's answer or records. | The leader makes its own check. |
//!
//! Clients also return to the leader when the follower's broker is down, and at intervals (`metadata.max.age.ms` in
//! Java). The leader redirects a consumer again as soon as a nearer follower has caught up. A consumer at the end
//! of the log is redirected when the partition gets its next record.

use mesh::message::{FetchError, FetchPart, Location};
use metadata::image::{Image, site_of};
use model::{BrokerId, PartitionId};

use super::Reads;
use crate::replicas::{Following, Leading};

/// From a consumer to a broker; the nearest comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    SameRack,
    SameSite,
    Far,
}

fn distance(image: &Image, rack: &str, broker: BrokerId) -> Distance {
    match image.brokers().get(&broker).and_then(|broker| broker.rack.as_deref()) {
        Some(theirs) if theirs == rack => Distance::SameRack,
        Some(theirs) if site_of(theirs) == site_of(rack) => Distance::SameSite,
        Some(_) | None => Distance::Far,
    }
}

impl Reads {
    /// Whether the followers on this broker are meant for a consumer in this rack.
    pub(super) fn is_near(&self, rack: &str) -> bool {
        distance(&self.cx.view.borrow_image(), rack, self.cx.me) < Distance::Far
    }

    /// The follower that should serve a read in this leader's place. It gets the high watermark now.
    pub(super) fn nearer_follower(
        &self,
        leading: &Leading,
        part: &FetchPart,
        from: &Location,
        is_in_store: bool,
    ) -> Option<BrokerId> {
        let (rack, listener) = (&*from.rack, &self.cx.config.process.listeners[from.listener].name);
        let (image, now, id) = (self.cx.view.borrow_image(), self.cx.rt.now(), part.partition);
        let (status, offsets) = (leading.leader.replica_status(), leading.leader.offsets());
        let own = distance(&image, rack, self.cx.me);
        let has_offset =
            |broker| is_in_store || (status.log_start(broker)..=offsets.high_watermark().0).contains(&part.offset);
        let willing = leading.streams.iter().filter(|stream| stream.takes_readers(id, now)).map(|stream| stream.broker);
        let current =
            willing.filter(|broker| status.is_current(*broker, offsets.log_end().0, now) && has_offset(*broker));
        let reachable =
            current.filter(|broker| image.brokers().get(broker).is_some_and(|it| it.endpoint(listener).is_some()));
        let nearer = reachable.map(|broker| (distance(&image, rack, broker), broker)).filter(|(to, _)| *to < own);
        // The order of the replicas differs from one partition to the next, which spreads the consumers.
        let place = |broker| image.partition(id).and_then(|it| it.replicas.iter().position(|other| *other == broker));
        let (_, nearest) = nearer.min_by_key(|(to, broker)| (*to, place(*broker)))?;
        leading.streams.iter().filter(|stream| stream.broker == nearest).for_each(|stream| stream.on_reader_sent());
        Some(nearest)
    }

    /// Whether a follower has reached the offset, or is about to.
    pub(super) fn follower_serves(&self, following: &Following, part: &FetchPart) -> bool {
        let (follower, offsets) = (&following.follower, following.follower.offsets());
        let end = offsets.log_end().0.max(follower.leader_high_watermark());
        following.serves_readers(part.partition, &self.cx) && part.offset <= end && !part.is_in_doubt
    }

    /// The leader to which a follower sends a consumer that it cannot serve.
    pub(super) fn leader_of(&self, id: PartitionId) -> Result<BrokerId, FetchError> {
        let leader = self.cx.view.borrow_image().partition(id).and_then(|partition| partition.leader);
        leader.filter(|leader| *leader != self.cx.me).ok_or(FetchError::NotLeader)
    }
}
