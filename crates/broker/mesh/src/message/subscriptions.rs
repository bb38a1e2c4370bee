//! The calls with which a fetch session learns which of its partitions have changed.

use model::{LeaderEpoch, PartitionId, ShardId};

use super::Isolation;

/// The shard of a session's connection, and a number that this shard uses only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Subscriber(pub ShardId, pub u64);

/// A session's number for one of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub usize);

/// Begins or changes a subscription. The first call sets `isolation` and `may_follow`.
pub struct Subscribe {
    pub subscriber: Subscriber,
    pub isolation: Isolation,
    pub may_follow: bool,
    /// Applied before `added`.
    pub removed: Vec<Slot>,
    pub added: Vec<SubscribedPart>,
}

/// A partition as the session has last read it. If it differs by now, that is its first change.
#[derive(Clone, Copy, Debug)]
pub struct SubscribedPart {
    pub slot: Slot,
    pub partition: PartitionId,
    /// Where the read has ended.
    pub offset: i64,
    /// The leader epoch that the client knows, if it sent one.
    pub current_leader_epoch: Option<LeaderEpoch>,
    pub log_start_offset: i64,
    pub high_watermark: i64,
}

pub struct TakeChanges {
    pub subscriber: Subscriber,
    /// Whether the reply waits for a change, or for the end of the subscription. One call may wait at a time.
    pub waits: bool,
}

pub struct Unsubscribe(pub Subscriber);

pub struct Changes {
    pub shard: ShardId,
    pub changes: Vec<Change>,
}

#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub slot: Slot,
    /// `None`: a read would fail, or send the client elsewhere.
    pub readable: Option<Readable>,
}

/// The size of the records that can be read from the offset of a subscription.
#[derive(Clone, Copy, Debug)]
pub struct Readable {
    pub offset: i64,
    pub bytes: usize,
}
