//! How a fetch session subscribes to its partitions. Their changes then arrive through its `feed`.

use std::sync::Arc;

use model::ShardId;
use smallvec::SmallVec;

use crate::feed::FeedSender;

/// Identifies a fetch session: the shard of its connection, and a number that is unique on that shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Subscriber(pub ShardId, pub u64);

/// The index of a partition in the table of its fetch session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub usize);

/// Identifies one subscription to a partition. It differs from earlier subscriptions of the same slot, whose reports
/// may still be on their way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscriptionId {
    pub slot: Slot,
    /// The serial number, within its session, of the read that has begun the subscription.
    pub read_number: u64,
}

/// Asks a shard, along with a read, to push later records through `feed`. It ends the slots' earlier subscriptions, and
/// begins a new one for each partition that is read to the end of its log.
pub struct Subscribe {
    pub feed: Arc<FeedSender>,
    pub read_number: u64,
    /// The slot of each partition of the read, in the same order.
    pub slots: SmallVec<[Slot; 2]>,
}

pub struct Unsubscribe {
    pub subscriber: Subscriber,
    /// The slots whose subscriptions end. `None` means all, because the session has ended.
    pub slots: Option<Vec<Slot>>,
}
