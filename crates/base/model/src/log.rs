//! The settings of logs, which `config` reads and `storage` obeys.

/// When a log is compacted, and how long tombstones stay.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionConfig {
    /// Records younger than this are not compacted (`min.compaction.lag.ms`).
    pub lag_min_ms: i64,
    /// New records wait for compaction at most about this long (`max.compaction.lag.ms`).
    pub lag_max_ms: i64,
    /// How long tombstones stay after the first compaction that finds them (`delete.retention.ms`).
    pub delete_retention_ms: i64,
    /// Fraction of the log that must be uncompacted before compaction runs again (`min.cleanable.dirty.ratio`).
    pub dirty_ratio_min: f64,
}

/// The limits for all logs of a shard together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLimits {
    pub open_files: usize,
    pub index_bytes: usize,
    pub abort_bytes: usize,
    /// For blocks on their way to and from the store.
    pub tier_bytes: usize,
    /// The initial memory for caching the newest records of the logs.
    pub tail_bytes: usize,
}

impl LogLimits {
    /// Limits for tests. They are so low that a shard closes files, shrinks indexes, and evicts cached aborted
    /// transactions and cached records as often as it can.
    pub const TINY: LogLimits =
        LogLimits { open_files: 1, index_bytes: 0, abort_bytes: 0, tier_bytes: 32 << 10, tail_bytes: 32 << 10 };
}
