//! The bounds that the controller's decisions depend on.

use std::time::Duration;

/// The memory that a replica of an idle partition is charged, including its metadata and its metrics.
pub const REPLICA_BYTES: usize = 12 << 10;

/// The budget for the replicas on a broker with `memory_bytes`.
pub fn partitions_bytes(memory_bytes: u64) -> usize {
    usize::try_from(memory_bytes / 8).unwrap_or(usize::MAX)
}

/// Longest pause before a peer is dialed again.
pub const PEER_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Maximum number of brokers in a cluster. Each has a connection to every other, and the controller sends its log to all.
pub const MEMBERS_MAX: usize = 500;
