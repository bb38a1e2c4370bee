//! All limits of this crate that are not configurable.

/// The highest epoch that a client gets. The one above it is left for the markers that fence this one.
pub const LAST_EPOCH: i16 = i16::MAX - 1;

pub const ID_BYTES: usize = 16_000;

/// Maximum number of transactional ids in one partition, which bounds its load time and a listing.
pub(crate) const IDS: usize = 100_000;

/// Maximum numbers of partitions and topics in a transaction. With the longest names its record stays below 1 MB.
pub(crate) const PARTITIONS: usize = 20_000;
pub(crate) const TOPICS: usize = 3_000;

/// The memory of one partition, until the caller allows another amount.
pub(crate) const MEMORY_BYTES: usize = 64 << 20;

/// Maximum time that a request waits for the markers of the previous transaction.
pub(crate) const PARKED_MS: u64 = 1_000;

/// Maximum number of waiting requests of one transactional id. Each shard of each leader may send one.
pub(crate) const PARKED_REQUESTS: usize = 1_024;

/// Maximum number of ids that one `on_timer` call wakes, and that it aborts or expires. The tombstones of that many of
/// the longest ids fit into one batch.
pub(crate) const IDS_PER_TIMER: usize = 50;

/// Delay before the next write that no client waits for, after a write was refused.
pub(crate) const RETRY_MS: u64 = 1_000;

/// How far in the future a transaction may have started, by the clock of an earlier coordinator. Beyond that, its timeout
/// begins again.
pub(crate) const CLOCK_SKEW_MS: i64 = 1_000;
