//! The bounds that the controller's decisions depend on.

use std::time::Duration;

/// The memory that a replica of an idle partition is charged, including its metadata and its metrics.
pub const REPLICA_BYTES: usize = 12 << 10;

/// The budget for the replicas on a broker with `memory_bytes`.
pub fn partitions_bytes(memory_bytes: u64) -> usize {
    usize::try_from(memory_bytes / 8).unwrap_or(usize::MAX)
}

pub const PEER_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Maximum number of brokers in a cluster. Each has a connection to every other, and the controller sends its log to all.
pub const MEMBERS_MAX: usize = 500;

/// Number of deleted topics whose ids the metadata remembers, for brokers that were down.
pub const DELETIONS_KEPT: usize = 10_000;

/// Maximum number of tiers and purged tiers together. They fill less than half of the largest snapshot.
pub const TIERS_MAX: usize = 1_000_000;
pub const MANIFEST_NAME_BYTES_MAX: usize = 128;
/// Maximum number of ranges in the flaws of a tier.
pub const FLAWS_MAX: usize = 4;
/// Maximum number of forks that a tier remembers.
pub const FORKS_MAX: usize = 4;

/// Maximum number of groups with configs of their own, which every broker keeps in memory.
pub const CONFIGURED_GROUPS_MAX: usize = 20_000;
pub const CONFIGURED_GROUP_ID_BYTES_MAX: usize = 512;

/// Every broker keeps all ACLs, SCRAM credentials and client quotas in memory, and writes them into each snapshot.
pub const ACLS_MAX: usize = 200_000;
/// A user has one credential for each SCRAM mechanism that it uses.
pub const CREDENTIALS_MAX: usize = 50_000;
pub const QUOTAS_MAX: usize = 50_000;
/// Longest user name, principal, resource name, host or client id in any of them.
pub const ACCESS_NAME_BYTES_MAX: usize = 512;
pub const SALT_BYTES_MAX: usize = 512;
/// Maximum number of ACLs, users or entities that one request may change (Kafka's `MAX_RECORDS_PER_USER_OP`).
pub const ACCESS_ITEMS_PER_REQUEST_MAX: usize = 10_000;
/// Maximum number of ACLs that the controller reads for the filters of one request. Raft waits meanwhile.
pub const ACLS_READ_PER_REQUEST_MAX: usize = 5 * ACLS_MAX;
