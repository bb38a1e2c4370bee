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

/// Identifies one subscription, under which a shard delivers a partition's new records to a fetch session. A later
/// subscription to the same partition has another id, so the session can ignore records that still arrive for an
/// earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscriptionId {
    pub slot: Slot,
    /// The serial number of the read request that created the subscription. Each fetch session numbers its read
    /// requests to the shards.
    pub read_number: u64,
}

/// The part of a read request that asks the shard to deliver later records through `feed`. The shard does so for each
/// partition that the request reads to the end of its log. Any earlier subscription for one of the `slots` ends.
pub struct Subscribe {
    pub feed: Arc<FeedSender>,
    pub read_number: u64,
    /// For each partition of the read request, in that order, its index in the table of the fetch session.
    pub slots: SmallVec<Slot, 2>,
}

pub struct Unsubscribe {
    pub subscriber: Subscriber,
    /// The partitions whose records the shard must stop delivering. `None` means all, because the fetch session has
    /// ended.
    pub slots: Option<Vec<Slot>>,
}
