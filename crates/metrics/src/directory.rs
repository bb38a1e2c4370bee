//! Metrics of one data directory.
//!
//! *Which core*: written by the metadata core.

use super::instrument::Gauge;
use super::table::metric_set;

metric_set! {
    /// The state of a data directory.
    pub struct DirectoryMetrics {
        /// 1 if the directory has failed, or could not be opened. Its replicas are offline until a restart.
        failed: Gauge = "chronik_log_dir_failed";
        /// Size of the directory's file system, bytes.
        size: Gauge = "chronik_log_dir_size_bytes";
        /// Space of that file system that is in use or reserved, bytes.
        used: Gauge = "chronik_log_dir_used_bytes";
    }
    also {
        /// The directory's path.
        path: String;
    }
}
