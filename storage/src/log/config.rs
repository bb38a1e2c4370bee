//! The limits of a log. All of them may change while it runs.
//!
//! *Which core*: the log's.
//! *Invariants*: a changed limit applies from the next append or step of maintenance on; existing segments are not
//! rewritten.
//! *Not here*: Kafka's names and defaults (the crate `config`).

use model::injected::LogFaults;

use model::log::CompactionConfig;

#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// A segment that would grow beyond this is rolled (`segment.bytes`).
    pub segment_bytes: u64,
    /// A segment whose first record is older than this is rolled (`segment.ms`).
    pub segment_ms: i64,
    /// Each segment is rolled earlier by a time of its own, which is less than this (`segment.jitter.ms`).
    pub segment_jitter_ms: i64,
    /// Number of log bytes between two index entries (`index.interval.bytes`).
    pub index_interval_bytes: u64,
    /// How long records are kept; `None`: without limit (`retention.ms`).
    pub retention_ms: Option<i64>,
    /// How many bytes are kept; `None`: all (`retention.bytes`).
    pub retention_bytes: Option<u64>,
    /// The caller applies retention, with [`super::Log::trim`]. The log only rolls a segment whose records have expired.
    pub is_tiered: bool,
    /// The caller appends only imported batches.
    pub is_importing: bool,
    /// When the log is compacted; `None`: never (`cleanup.policy`).
    pub compaction: Option<CompactionConfig>,
    /// The largest batch that may be appended (`max.message.bytes`).
    pub max_batch_bytes: usize,
    /// How long an idle producer is remembered (`producer.id.expiration.ms`).
    pub producer_expiration_ms: i64,
    /// Flushed batches stay in memory while the tail takes at most this much: see [`super::Log::shrink_tail`].
    pub tail_cache_bytes: usize,
    /// Injected faults; all are off except in the simulator's own tests.
    pub injected: LogFaults,
}

impl Default for LogConfig {
    /// Kafka's defaults, and 4 MiB of tail.
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            retention_ms: Some(7 * 24 * 3_600_000),
            retention_bytes: None,
            is_tiered: false,
            is_importing: false,
            compaction: None,
            max_batch_bytes: 1_048_588,
            producer_expiration_ms: 24 * 3_600_000,
            tail_cache_bytes: 4 << 20,
            injected: LogFaults::default(),
        }
    }
}
