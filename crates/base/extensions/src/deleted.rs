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

/// The least space that a replica with records of this size takes: a segment has space allocated ahead.
pub fn space_of(record_bytes: u64) -> u64 {
    if record_bytes == 0 { 0 } else { record_bytes.saturating_add(128 << 10) }
}

/// Whether a disk that needs space keeps deleted topics which take `bytes` together, because a purge would be no help.
pub fn fit(bytes: u64, free_bytes: u64) -> bool {
    bytes < free_bytes / 100
}
