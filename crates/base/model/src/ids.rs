//! Ids that are part of stored data.
//!
//! *Why* newtypes: an id is wrapped once, where it enters the system (wire, disk, metadata), and cannot be confused
//! with another kind of id afterwards.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A topic's id. After the topic is deleted, its name may be used again, but its id never is (KIP-516).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicId(pub uuid::Uuid);

/// A partition of a topic. Identifies one log in this process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId {
    pub topic_id: TopicId,
    /// The index within the topic, from 0.
    pub partition: i32,
}

/// Identifies one leadership of a partition; increases with every election (KIP-101).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaderEpoch(pub i32);

/// An idempotent producer (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProducerId(pub i64);

impl ProducerId {
    /// The bit that is set in the ids of imported batches. The controller never allocates such an id.
    pub const IMPORTED: i64 = 1 << 62;

    pub fn is_imported(self) -> bool {
        self.0 >= Self::IMPORTED
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic_id.0, self.partition)
    }
}
