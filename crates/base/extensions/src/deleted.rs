//! Describes a deleted topic to the operator's commands, for as long as it can be undeleted.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: String,
    /// As Kafka's tools write it.
    pub id: String,
    pub partitions: usize,
    pub deleted_ms_ago: u64,
    /// The time until it is purged, unless its room is needed earlier.
    pub left_ms: u64,
}
