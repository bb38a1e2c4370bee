//! How a fetch session subscribes to its partitions. Their changes then arrive through its `feed`.

use std::sync::Arc;

use model::ShardId;
use smallvec::SmallVec;

use crate::feed::FeedSender;

/// The shard of a session's connection, and a number that this shard uses only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Subscriber(pub ShardId, pub u64);

/// A session's number for one of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub usize);

/// Tells a subscription from earlier ones of its slot, whose reports may still be on their way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscriptionId {
    pub slot: Slot,
    /// The read that has begun the subscription.
    pub read_number: u64,
}

/// Goes with a read. It ends the slots' subscriptions, and begins a new one for each part that reaches its log's end.
pub struct Subscribe {
    pub feed: Arc<FeedSender>,
    pub read_number: u64,
    /// One for each part of the read.
    pub slots: SmallVec<[Slot; 2]>,
}

pub struct Unsubscribe {
    pub subscriber: Subscriber,
    /// `None`: the session has ended.
    pub slots: Option<Vec<Slot>>,
}
