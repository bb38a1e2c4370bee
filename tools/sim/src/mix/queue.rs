//! What [`Feature::Queues`](super::Feature::Queues) adds to a mix that is otherwise complete.

use rand::RngExt;
use rand::rngs::SmallRng;

use super::{Mix, pick};
use crate::world::SECOND;

/// How long a member holds a record: the shortest time that a broker allows.
pub(crate) const LOCK_NS: u64 = SECOND;

#[derive(Clone, Debug, Default)]
pub(crate) struct QueueMix {
    /// The topic that the share group works on.
    pub topic: &'static str,
    pub delivery_limit: i16,
    /// Whether the group is emptied and reset during the faults.
    pub is_reset: bool,
    /// Whether many slow members take one record at a time. A replaced leader then still has some to deliver.
    pub is_slow: bool,
    /// Whether the share group is created while faults are injected, and begins at the topic's latest offset.
    pub begins_at_end: bool,
}

impl Mix {
    pub(super) fn draw_queue(&mut self, dice: &mut SmallRng) {
        let topics = Vec::from_iter(self.topics().filter(|it| it.import.is_none()).map(|it| it.name));
        self.queue = QueueMix {
            topic: pick(dice, &topics),
            delivery_limit: pick(dice, &[2, 3, 5, 10]),
            is_reset: dice.random(),
            is_slow: dice.random_ratio(1, 4),
            begins_at_end: dice.random_ratio(1, 3),
        };
        self.settings.extend([
            ("group.share.min.record.lock.duration.ms", "1000"),
            ("group.share.record.lock.duration.ms", "1000"),
            ("group.share.min.heartbeat.interval.ms", "500"),
            ("group.share.heartbeat.interval.ms", "500"),
            ("group.share.min.session.timeout.ms", "3000"),
            ("group.share.session.timeout.ms", "3000"),
            // A new coordinator gives every member this time.
            ("group.share.max.session.timeout.ms", "3000"),
            ("group.share.partition.max.record.locks", pick(dice, &["100", "2000"])),
        ]);
    }
}
