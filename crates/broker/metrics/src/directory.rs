//! Metrics of one data directory.
//!
//! *Which core*: written by the metadata core.

use super::instrument::{Counter, Gauge};
use super::table::metric_set;

metric_set! {
    /// The state of a data directory.
    pub struct DirectoryMetrics {
        /// The value is 1 if the directory has failed, or could not be opened. Its replicas are offline until a
        /// restart.
        failed: Gauge = "chronik_log_dir_failed";
        /// The size of the directory's file system, in bytes.
        size: Gauge = "chronik_log_dir_size_bytes";
        /// The space of that file system that is in use or reserved, in bytes.
        used: Gauge = "chronik_log_dir_used_bytes";
        /// The space that the broker may still use there, in bytes.
        free: Gauge = "chronik_log_dir_free_bytes";
        /// The used space at which `log.dir.usage.policy` applies, in bytes. With 0, there is no limit.
        limit: Gauge = "chronik_log_dir_limit_bytes";
        /// The value is 1 while the partitions with an in-sync replica in the directory refuse producers because of the
        /// limit.
        refuses: Gauge = "chronik_log_dir_refusing";
        /// Bytes of the directory's segments whose records were chosen for deletion because of the limit.
        deleted: Counter = "chronik_log_dir_deleted_bytes_total";
        /// Bytes that the kernel has written to the directory's drive or partition, for any program. Of directories on
        /// the same one, only the first counts them.
        written: Counter = "chronik_log_dir_written_bytes_total";
        /// The space that the directories which are set aside take, in bytes.
        aside_bytes: Gauge = "chronik_log_dir_set_aside_bytes";
        /// Directories that are set aside and may hold the only copy of their records.
        only_copies: Gauge = "chronik_log_dir_set_aside_only_copies";
    }
    also {
        /// The directory's path.
        path: String;
        /// How its file system can lose flushed records, and what to do about it.
        durability_risk: std::sync::OnceLock<String>;
    }
}
